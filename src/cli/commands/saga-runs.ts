/** `althing saga start | run | fork | export | replay`: starts runs, and checks saga code against exported journals. */

import { Console } from "node:console";
import { hash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { Readable } from "node:stream";
import { pathToFileURL } from "node:url";
import path from "node:path";
import { hasCode, messageOf } from "../../base/errors.ts";
import { inNamespace } from "../../base/namespace-name.ts";
import { shellWord } from "../../base/shell-word.ts";
import { clock } from "../../client/clock.ts";
import { moduleTypeAdvice } from "../../host/module-type.ts";
import { afterMicrotasks } from "../../ports/clock.ts";
import type { StartRunOptions } from "../../saga/engine/engine-options.ts";
import type { RunView } from "../../saga/journal.ts";
import { DEFAULT_NAMESPACE } from "../../saga/namespace.ts";
import { encodePayload, plainPayload } from "../../saga/payload.ts";
import { type ExportedRun, replayRun } from "../../saga/rehearsal/replay.ts";
import type { AnySaga } from "../../saga/saga.ts";
import { saga as define } from "../../saga/saga.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { parseJson } from "../json.ts";
import { withSagas } from "../sagas/connection.ts";
import { jsonOrText, type RunFilter, selectRuns } from "../sagas/select-runs.ts";

interface SagaStartOptions extends ClientOptions {
  readonly id?: string;
  readonly sagaVersion?: number;
  readonly queue?: string;
  readonly concurrencyKey?: string;
  readonly priority?: number;
  readonly delay?: number;
  readonly startAt?: number;
}

interface SagaRunOptions extends SagaStartOptions {
  readonly namespace?: string;
  readonly allowPrivate?: boolean;
}

interface SagaForkOptions extends ClientOptions, RunFilter {
  readonly before?: string;
  readonly id?: string;
}

/** Any process that has registered the saga executes it. */
export async function start(
  context: CommandContext,
  name: string,
  input: string | undefined,
  options: SagaStartOptions,
): Promise<void> {
  const { sagaVersion: version = 1 } = options;
  const unknown = define(name, { version }, () => Promise.resolve()); // only the name is used
  await withSagas(context, options, async (engine) => {
    const run = await engine.start(unknown, jsonOrText(input), startOptions(options));
    context.output.record({ run: run.id, saga: name, version });
    context.output.line(run.id);
  });
}

/** Executes a saga in this process, and waits for its result. */
export async function run(
  context: CommandContext,
  file: string,
  name: string | undefined,
  input: string | undefined,
  options: SagaRunOptions,
): Promise<void> {
  const sagas = await loadSagas(context, file);
  const chosen = selectSaga(sagas, file, name, options.sagaVersion);
  const { output } = context;
  const execute = { sagas, allowPrivate: options.allowPrivate === true };
  await withSagas(
    context,
    options,
    async (engine) => {
      const started = await engine.start(chosen, jsonOrText(input), startOptions(options));
      output.note(`${started.id} survives this process: another worker that has registered ${chosen.name} resumes it`);
      try {
        const result = plainPayload(encodePayload(await started.result()));
        output.record({ run: started.id, status: "completed", result });
        output.line(JSON.stringify(result));
      } catch (error) {
        if (!hasCode(error, "SAGA_ABORTED") && !hasCode(error, "SAGA_PARKED")) throw error;
        const show = inNamespace(`saga show ${shellWord(started.id)}`, options.namespace ?? DEFAULT_NAMESPACE);
        const next = `see ${clusterHint(show)}`;
        throw new CliFailure("failure", error.message, { code: error.code, next, cause: error });
      }
    },
    execute,
  );
}

const FORK_ID = /^fork-[0-9a-f]{24}$/;

/** `--all` gives each run one fork, so that a repeated command does not execute its steps once more. */
const forkIdOf = ({ id, createdMs }: RunView): string => `fork-${hash("sha256", `${createdMs} ${id}`).slice(0, 24)}`;

export async function fork(context: CommandContext, run: string | undefined, options: SagaForkOptions): Promise<void> {
  const { before, id, all } = options;
  if (all === true && id !== undefined) throw new CliFailure("usage", "Cannot use one id for several runs: omit --id");
  const chosen = { ...(before === undefined ? {} : { before }), ...(id === undefined ? {} : { id }) };
  await withSagas(context, options, async (engine) => {
    const sources = new Map<string, string>(); // lists all runs first, so that the new runs are not forked too
    for await (const source of selectRuns(engine, run, options)) {
      const isEarlierFork = run === undefined && FORK_ID.test(source.id) && source.status !== "aborted";
      if (!isEarlierFork) sources.set(source.id, forkIdOf(source));
    }
    for (const [from, forkId] of sources) {
      try {
        const forked = await engine.fork(from, run === undefined ? { ...chosen, id: forkId } : chosen);
        context.output.record({ run: forked.id, from });
        context.output.line(run === undefined ? `${forked.id} from ${from}` : forked.id);
      } catch (error) {
        if (run !== undefined || !(hasCode(error, "CONFLICT") || hasCode(error, "NOT_FOUND"))) throw error;
        context.output.note(`skipped ${from}: ${error.message}`);
      }
    }
  });
}

/** Each run takes several round trips. The output keeps its order. */
const READ_AHEAD = { concurrency: 16 };

/** Prints one JSON object per line, with or without `--json`. */
export async function exportRuns(
  context: CommandContext,
  id: string | undefined,
  options: ClientOptions & RunFilter,
): Promise<void> {
  await withSagas(context, options, async (engine) => {
    const read = async ({ id: run }: RunView): Promise<ExportedRun> => {
      const { saga, version, input, seed, createdMs } = await engine.run(run).status();
      const entries = await engine.run(run).entries();
      return { run, saga, version, input, seed, createdMs, entries };
    };
    const runs: AsyncIterable<ExportedRun> = Readable.from(selectRuns(engine, id, options)).map(read, READ_AHEAD);
    for await (const exported of runs) {
      if (context.output.json) context.output.record(exported);
      else context.output.line(JSON.stringify(exported));
    }
  });
}

/** Fails if the saga code requests different steps than a journal records. */
export async function replay(context: CommandContext, file: string, journals: string): Promise<ExitName> {
  const { output } = context;
  const sagas = await loadSagas(context, file);
  const text = await readFile(journals, "utf8").catch((cause: unknown) => {
    throw new CliFailure("usage", `Cannot read ${journals}: ${messageOf(cause)}`, { cause });
  });
  let count = 0;
  let incompatible = 0;
  for (const [index, line] of text.split("\n").entries()) {
    if (line.trim() === "") continue;
    const nextTick = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
    const real = { tick: nextTick, afterMicrotasks: (callback: () => void) => afterMicrotasks(clock, callback) };
    const { run: id, saga, difference } = await replayRun(sagas, parsed(line, `${journals}, line ${index + 1}`), real);
    count++;
    if (difference !== undefined) incompatible++;
    output.record({ run: id, saga, difference: difference ?? null });
    if (difference !== undefined) output.line(`${id}: ${difference}`);
  }
  output.line(`${count - incompatible} of ${count} runs are compatible with ${file}`);
  return incompatible === 0 ? "success" : "failure";
}

function parsed(line: string, where: string): ExportedRun {
  const run = parseJson(line) as ExportedRun | undefined; // only the fields that are likely to be wrong are checked
  if (typeof run?.run === "string" && Array.isArray(run.entries)) return run;
  throw new CliFailure("usage", `Cannot read ${where}: it is not output of \`althing saga export\``);
}

function selectSaga(
  sagas: readonly AnySaga[],
  file: string,
  name: string | undefined,
  version: number | undefined,
): AnySaga {
  const matching = sagas.filter((one) => (name ?? one.name) === one.name && (version ?? one.version) === one.version);
  const newest = matching.toSorted((a, b) => b.version - a.version)[0];
  const names = [...new Set(sagas.map((one) => one.name))].join(", ");
  if (newest === undefined) throw new CliFailure("usage", `Cannot find that saga in ${file}: it exports ${names}`);
  if (new Set(matching.map((one) => one.name)).size === 1) return newest;
  throw new CliFailure("usage", `Cannot choose a saga of ${file}: it exports ${names}`);
}

const startOptions = ({
  id,
  queue,
  concurrencyKey: key,
  priority,
  delay,
  startAt,
}: SagaStartOptions): StartRunOptions => ({
  ...(id === undefined ? {} : { id }),
  ...{ queue, key, priority, delayMs: delay, startAt },
});

/** The sagas that a TypeScript or JavaScript file exports. */
async function loadSagas({ output }: CommandContext, file: string): Promise<readonly AnySaga[]> {
  // With `--json`, stdout contains only records, so what the sagas log goes to stderr until the process ends.
  if (output.json) globalThis.console = new Console(process.stderr);
  let module: object;
  try {
    module = (await import(pathToFileURL(path.resolve(file)).href)) as object; // a module is an object of its exports
  } catch (cause) {
    throw new CliFailure("usage", `Cannot load ${file}: ${messageOf(cause)}${moduleTypeAdvice(cause)}`, { cause });
  }
  const sagas = Object.values(module).flat().filter(isSaga);
  if (sagas.length > 0) return sagas;
  throw new CliFailure("usage", `Cannot find a saga in ${file}: export what saga() returns`);
}

const isSaga = (value: unknown): value is AnySaga =>
  typeof value === "object" &&
  value !== null &&
  typeof Reflect.get(value, "name") === "string" &&
  typeof Reflect.get(value, "version") === "number" &&
  typeof Reflect.get(value, "run") === "function";
