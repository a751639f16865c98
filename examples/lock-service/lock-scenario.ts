/**
 * Workers increment a counter in a storage service with a read-modify-write under the lock. The lock is correct, but
 * updates can still be lost, because a worker may not know that its lease has expired. If its requests wait for a
 * paused node, or a response is delayed, it overwrites the next holder's write. With `fencing`, the storage rejects any
 * token older than the newest it has seen.
 */
import { type GroupSimNode, replicatedGroup, type SimClient, type SimulationPlan } from "althing/sim";
import { acquireCommand, LockMachine, type LockResult, type LockState, releaseCommand } from "./lock-machine.ts";

export type LockNode = GroupSimNode<LockResult, undefined, LockState>;

const LEASE_MS = 1_000;
const WORKERS = 3;

/** The storage that the lock protects. It is external to the cluster, as in production, and never fails. */
class Storage {
  #value = 0;
  #newestToken = 0;
  readonly #fencing: boolean;

  constructor(fencing: boolean) {
    this.#fencing = fencing;
  }

  get value(): number {
    return this.#value;
  }

  /** Returns undefined if the token is rejected because a later holder has accessed the storage. */
  read(token: number): number | undefined {
    return this.#admits(token) ? this.#value : undefined;
  }

  write(token: number, value: number): boolean {
    if (!this.#admits(token)) return false;
    this.#value = value;
    return true;
  }

  #admits(token: number): boolean {
    if (this.#fencing && token < this.#newestToken) return false;
    this.#newestToken = Math.max(this.#newestToken, token);
    return true;
  }
}

/** Builds the scenario. `fencing: false` enables the deliberate bug. */
export function lockScenario({ fencing }: { readonly fencing: boolean }): (seed: number) => SimulationPlan<LockNode> {
  return () => {
    const storage = new Storage(fencing);
    let additions = 0;
    return {
      ...replicatedGroup({ machine: () => new LockMachine() }),
      faults: { kinds: ["crash", "pause", "partition"], electionMs: 1_000, meanGapMs: 1_000 },
      durationMs: 20_000,
      clients: WORKERS,
      client: async (worker) => {
        while (!worker.stopping) {
          await worker.sleep(worker.random.below(200));
          if (await addOne(worker, storage)) additions++;
        }
      },
      check: () => {
        if (storage.value !== additions) {
          throw new Error(`lost update: ${additions} additions were made, and the number is ${storage.value}`);
        }
      },
    };
  };
}

/** One increment: lock, read, work, write, unlock. Returns true if the storage accepted the write. */
async function addOne(worker: SimClient<LockNode>, storage: Storage): Promise<boolean> {
  const acquire = acquireCommand(worker.number, worker.nowMs, LEASE_MS);
  const lock = await worker.call(worker.anyNode(), ({ group }) => group.propose(acquire), { what: "acquire" });
  if (lock.type !== "response" || lock.value.type !== "committed") return false;
  const { result } = lock.value;
  if (!result.granted) return false;
  worker.progress();
  const before = storage.read(result.token);
  if (before === undefined) return false;
  await worker.sleep(worker.random.below(100)); // simulates work
  const written = storage.write(result.token, before + 1);
  const release = releaseCommand(worker.number, result.token);
  await worker.call(worker.anyNode(), ({ group }) => group.propose(release), { what: "release" });
  return written;
}
