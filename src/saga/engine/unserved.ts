/**
 * Runs whose saga or version no process has registered. They are parked until one does.
 * Source  design/sagas.md#workers.
 *
 * saga-unserved/computed. This status is computed, not stored. In the journal the run is unowned, and readers compare
 *     its version with those that the workers registered when they joined. So the first worker that has the version
 *     claims it, and no deployment can race with parking and resuming.
 *
 *     process A has version 1, process B version 2      run 7, of version 1, is running in A
 *     A is stopped                                      parked: no process has registered version 1, only version 2
 *     process C starts with both                        running in C
 */
import { type Journal, LATEST_VERSION, type RunView, type Served } from "../journal.ts";
import { awake, isClaimable } from "../journals/journal-rules.ts";
import type { SagaEvent } from "./engine-options.ts";

/** The maximum number of other sagas named in a note. */
const NAMED_MAX = 10;

/** Also true for an evicted run, which needs its version when it wakes up. */
export const isFree = (run: RunView): boolean => isClaimable(awake(run), "");

export const nameOf = ({ saga, version }: Served): string =>
  version === LATEST_VERSION ? saga : `${saga}, version ${version}`;

/** Describes the mismatch and its fix. Undefined if a process has registered the version. */
export function unservedReason(required: Served, deployed: readonly Served[]): string | undefined {
  const versions = new Set(deployed.filter(({ saga }) => saga === required.saga).map(({ version }) => version));
  if (required.version === LATEST_VERSION ? versions.size > 0 : versions.has(required.version)) return undefined;
  const sagas = [...new Set(deployed.map(({ saga }) => saga))].toSorted();
  const named = sagas.length > NAMED_MAX ? [...sagas.slice(0, NAMED_MAX), "…"] : sagas;
  const others = versions.size > 0 ? `version ${[...versions].toSorted((a, b) => a - b).join(", ")}` : named.join(", ");
  const difference = others === "" ? ", nor any other saga" : `, only ${others}`;
  const next = "start one that has it among the sagas of openEngine, and the run resumes automatically";
  return `no process has registered ${nameOf(required)}${difference}; ${next}`;
}

/** saga-unserved/computed: returns the runs with the status that users see. */
export async function withEffectiveStatus(
  journal: Pick<Journal, "deployed">,
  runs: readonly RunView[],
): Promise<readonly RunView[]> {
  if (!runs.some(isFree)) return runs;
  const deployed = await journal.deployed();
  return runs.map((run) => {
    const note = isFree(run) ? unservedReason(run, deployed) : undefined;
    return note === undefined ? run : { ...run, status: "parked", note };
  });
}

/** Reports once each version that has runs but no process. It must be seen twice: a deployment may be in progress. */
export class UnservedAlarm {
  readonly #journal: Journal;
  readonly #emit: (event: SagaEvent) => void;
  /** The number of consecutive observations. */
  #seen: ReadonlyMap<string, number> = new Map();

  constructor(journal: Journal, emit: (event: SagaEvent) => void) {
    this.#journal = journal;
    this.#emit = emit;
  }

  async views(): Promise<void> {
    const waiting = await this.#journal.waiting();
    const deployed = waiting.length === 0 ? [] : await this.#journal.deployed();
    const seen = new Map<string, number>();
    for (const first of waiting) {
      const reason = unservedReason(first, deployed);
      if (reason === undefined) continue;
      const count = (this.#seen.get(nameOf(first)) ?? 0) + 1;
      seen.set(nameOf(first), count);
      if (count === 2) this.#emit({ type: "run-unserved", run: first.id, saga: first.saga, reason });
    }
    this.#seen = seen;
  }
}
