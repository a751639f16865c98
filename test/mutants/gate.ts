/**
 * The mutation gate: each mutant is applied, and a run must detect it within a budget of CPU time.
 *
 * gate/control-run. An attempt that finds a mutant passes without it: it is repeated on an unmodified copy.
 * gate/clean-baseline. Before a run of all mutants, each engine spends its whole budget on an unmodified copy, and must
 *     find nothing.
 * gate/no-survivors. A mutant that survives, or that cannot run at all, fails the gate.
 */
import { codeOf } from "./code.ts";
import { Control } from "./control.ts";
import type { HuntVerdict } from "./hunt.ts";
import { Hunter } from "./hunter.ts";
import { type Engine, type Mutant, UNIT } from "./mutant.ts";
import { type MutantCopy, MutantWorkspace } from "./mutant-workspace.ts";
import { type Entry, ResultLog } from "./result-log.ts";

export interface GateOptions {
  readonly mutants: readonly Mutant[];
  /** CPU seconds for each hunt. */
  readonly budgetSeconds: number;
  readonly workers: number;
  /** Whether to check gate/clean-baseline. */
  readonly baseline: boolean;
  /** Results of earlier runs on the same code are taken from here, and new ones are noted. */
  readonly ledger: string | undefined;
  /** Called with each result. */
  readonly report: (line: string) => void;
}

export interface MutantResult {
  readonly mutant: Mutant;
  readonly verdict: HuntVerdict;
  /** gate/control-run: what the same attempt found in the unmodified copy. Expected to be undefined. */
  readonly unproven: string | undefined;
}

export interface GateResult {
  readonly results: readonly MutantResult[];
  /** gate/clean-baseline: the engines that found something in the unmodified copy. */
  readonly baseline: readonly { readonly engine: Engine; readonly verdict: HuntVerdict }[];
}

export const isKilled = ({ verdict, unproven }: MutantResult): boolean =>
  verdict.type === "killed" && unproven === undefined;

export const hasPassed = ({ results, baseline }: GateResult): boolean =>
  results.every(isKilled) && baseline.every(({ verdict }) => verdict.type === "survived");

export class Gate {
  readonly #options: GateOptions;
  readonly #workspace = new MutantWorkspace();
  readonly #hunter = new Hunter();
  readonly #control = new Control(this.#workspace.clean);
  readonly #ledger: ResultLog | undefined;

  constructor(options: GateOptions) {
    this.#options = options;
    const { ledger, budgetSeconds } = options;
    if (ledger !== undefined) this.#ledger = new ResultLog(ledger, budgetSeconds);
  }

  async run(): Promise<GateResult> {
    const { mutants, workers, baseline } = this.#options;
    // A test that a mutant names runs on the unmodified copy anyway (gate/control-run).
    const engines = baseline ? [...new Set(mutants.flatMap((m) => (m.test === undefined ? [m.engine] : [])))] : [];
    const clean: GateResult["baseline"][number][] = [];
    await forEachConcurrently(engines, workers, async (engine) => {
      const { verdict } = await this.#once(engine, codeOf(this.#workspace.clean, engine), async () => ({
        of: engine,
        verdict: await this.#hunter.hunt(this.#workspace.clean, engine, this.#options.budgetSeconds),
      }));
      clean.push({ engine, verdict });
      this.#options.report(`${engine}, without a mutant: ${describe(verdict)}`);
    });
    if (clean.some(({ verdict }) => verdict.type !== "survived")) return { results: [], baseline: clean };

    const results = new Map<Mutant, MutantResult>();
    const benches = Array.from({ length: Math.min(workers, mutants.length) }, () => this.#workspace.bench());
    await forEachConcurrently(mutants, workers, async (mutant) => {
      const bench = benches.pop();
      if (bench === undefined) throw new Error("Cannot hunt: there are fewer copies than workers");
      const code = codeOf(this.#workspace.clean, mutant.engine, mutant.edits, mutant.test);
      const { verdict, unproven } = await this.#once(mutant.name, code, () => this.#hunt(mutant, bench));
      const result: MutantResult = { mutant, verdict, unproven };
      benches.push(bench);
      results.set(mutant, result);
      this.#options.report(
        `${isKilled(result) ? "✓" : "✗"} ${mutant.name}: ${describe(result.verdict)}${result.unproven ?? ""}`,
      );
    });
    return { results: mutants.flatMap((mutant) => results.get(mutant) ?? []), baseline: clean };
  }

  async #once(of: string, code: string, find: () => Promise<Entry>): Promise<Entry> {
    const known = this.#ledger?.find(of, code);
    if (known !== undefined) return known;
    const entry = await find();
    if (entry.verdict.type !== "broken") this.#ledger?.note(entry, code); // which says nothing of the mutant
    return entry;
  }

  async #hunt(mutant: Mutant, bench: MutantCopy): Promise<Entry> {
    const of = mutant.name;
    const restore = bench.make(mutant);
    const verdict =
      (await this.#tryAgain(of, bench)) ??
      (mutant.test === undefined
        ? await this.#hunter.hunt(bench.folder, mutant.engine, this.#options.budgetSeconds)
        : await this.#hunter.attempt(bench.folder, `${UNIT}${mutant.test}`));
    restore();
    if (verdict.type !== "killed") return { of, verdict };
    const found = await this.#control.attempt(verdict.attempt);
    return {
      of,
      verdict,
      unproven: found === undefined ? undefined : `, but it also fails without the mutant: ${shorten(found)}`,
    };
  }

  /** Repeats the attempt that found the mutant in older code (result-log/hint). */
  async #tryAgain(of: string, bench: MutantCopy): Promise<HuntVerdict | undefined> {
    const before = this.#ledger?.hint(of)?.verdict;
    if (before?.type !== "killed" || before.cpuSeconds > this.#options.budgetSeconds) return undefined;
    const now = await this.#hunter.attempt(bench.folder, before.attempt);
    return now.type === "killed" ? { ...before, caught: now.caught } : undefined;
  }

  close(): void {
    this.#hunter.close();
    this.#control.close();
    this.#workspace.close();
  }
}

/** Processes the items in order, at most `workers` of them concurrently. */
async function forEachConcurrently<T>(
  items: readonly T[],
  workers: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const waiting = [...items];
  const lane = async (): Promise<void> => {
    for (let item = waiting.shift(); item !== undefined; item = waiting.shift()) await work(item);
  };
  await Promise.all(Array.from({ length: workers }, lane));
}

export function describe(verdict: HuntVerdict): string {
  switch (verdict.type) {
    case "killed":
      return `${verdict.attempt} after ${verdict.cpuSeconds.toFixed(1)} s, ${verdict.attempts} runs: ${shorten(verdict.caught)}`;
    case "survived":
      return `${verdict.attempts} runs in ${verdict.cpuSeconds.toFixed(1)} s found nothing`;
    case "broken":
      return `it cannot run (${verdict.attempt}): ${shorten(verdict.caught)}`;
  }
}

const shorten = (text: string): string => (text.length > 160 ? `${text.slice(0, 160)}…` : text);
