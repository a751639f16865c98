/**
 * The comparisons of branches that run on this node.
 * Leaves  SQL to `sql/diff/`, and files to `fs/objects/file-changes.ts`.
 *
 * branch-diff/polled. A client repeats one request, which starts the comparison if this node does not have it. So it
 *     survives the loss of a node, by starting again. A comparison that no client polls any more is stopped.
 */
import type { BranchDiff, DiffRequest, DiffState } from "../api/branch-admin.ts";
import { AlthingError } from "../base/errors.ts";
import { newSnapshot, renewHold } from "../database/held-snapshot.ts";
import { transactionsAt } from "../database/past-reads.ts";
import { jsonValues } from "../database/value-codec.ts";
import { bucketDiffs } from "../fs/objects/file-changes.ts";
import { sleep, type Timer } from "../ports/clock.ts";
import type { Ports } from "../ports/ports.ts";
import { SqlError } from "../sql/sql-error.ts";
import type { OpenBranches } from "./open-branches.ts";

interface Comparison {
  readonly progress: { current: string; rows: number; files: number };
  readonly result: Promise<BranchDiff>;
  readonly stop: AbortController;
  expiry?: Timer;
}

const POLL_MS = 1_000;
const ABANDONED_MS = 15_000;
const COMPARISONS_MAX = 8;
/** The time after which a comparison yields to the event loop. */
const SLICE_MS = 2;

export class BranchDiffs {
  readonly #branches: Pick<OpenBranches, "open">;
  readonly #ports: Pick<Ports, "clock" | "random">;
  readonly #running = new Map<string, Comparison>();

  constructor(branches: Pick<OpenBranches, "open">, ports: Pick<Ports, "clock" | "random">) {
    this.#branches = branches;
    this.#ports = ports;
  }

  /** branch-diff/polled. Fails with NOT_FOUND, QUOTA_EXCEEDED, and as reads do. */
  async poll(request: DiffRequest): Promise<DiffState> {
    const { clock } = this.#ports;
    const key = JSON.stringify([request.id, request.from, request.to]);
    // Progress is never reported for a branch that does not exist.
    if (!this.#running.has(key)) for (const name of [request.from, request.to]) await this.#branches.open(name);
    const comparison = this.#running.getOrInsertComputed(key, () => this.#start(request));
    comparison.expiry?.cancel();
    comparison.expiry = clock.timer(ABANDONED_MS, () => this.#remove(key));
    const answered = new AbortController();
    try {
      const result = (await Promise.race([comparison.result, sleep(clock, POLL_MS, answered.signal)])) ?? null;
      if (result !== null) this.#remove(key);
      return { progress: { ...comparison.progress }, result };
    } catch (error) {
      this.#remove(key);
      throw error;
    } finally {
      answered.abort();
    }
  }

  async close(): Promise<void> {
    const results = [...this.#running.values()].map(({ result }) => result);
    for (const key of this.#running.keys()) this.#remove(key);
    await Promise.allSettled(results);
  }

  #remove(key: string): void {
    const comparison = this.#running.get(key);
    this.#running.delete(key);
    comparison?.expiry?.cancel();
    comparison?.stop.abort(new AlthingError("CLOSED", "Cannot compare the branches: the node is closing"));
  }

  #start(request: DiffRequest): Comparison {
    const action = `Cannot compare ${request.from} with ${request.to}`;
    if (this.#running.size >= COMPARISONS_MAX)
      throw new AlthingError("QUOTA_EXCEEDED", `${action}: this node runs ${COMPARISONS_MAX} comparisons; retry later`);
    const [progress, stop] = [{ current: "", rows: 0, files: 0 }, new AbortController()];
    const result = this.#compare(request, progress, stop.signal).catch((cause: unknown) => {
      if (!(cause instanceof SqlError)) throw cause;
      throw new AlthingError("CONFLICT", `${action}: ${cause.message}; try again`, { cause });
    });
    result.catch(() => undefined); // the next poll gets the error
    return { progress, result, stop };
  }

  async #compare({ from, to }: DiffRequest, progress: Comparison["progress"], stop: AbortSignal): Promise<BranchDiff> {
    const { clock } = this.#ports;
    const { databaseDiffs } = await import("../sql/diff/database-diff.ts");
    const [first, second] = [await this.#branches.open(from), await this.#branches.open(to)];
    const signal = AbortSignal.any([stop, first.keyspace.ended, second.keyspace.ended]);
    await using holds = new AsyncDisposableStack();
    const sideOf = async ({ sql, objects }: typeof first) => {
      const source = await sql.diffSource(); // a new cluster creates its first database now
      const at = await newSnapshot(source.transactions);
      const { database, names } = objects.parts;
      const hold = renewHold(database.withValues(jsonValues), this.#ports, { at });
      holds.defer(() => hold.end());
      return {
        ...source,
        at,
        names,
        database: database.withValues(jsonValues).through((service) => transactionsAt(service, at)),
      };
    };
    let sliceEndMs = 0;
    const pause = async (): Promise<void> => {
      signal.throwIfAborted();
      if (clock.monotonicMs() < sliceEndMs) return;
      await new Promise<void>((resolve) => clock.laterIteration(resolve));
      sliceEndMs = clock.monotonicMs() + SLICE_MS;
    };
    const onRows = (table: string, count: number): void => {
      [progress.current, progress.rows] = [table, progress.rows + count];
    };
    const onFiles = (bucket: string, count: number): Promise<void> => {
      [progress.current, progress.files] = [bucket, progress.files + count];
      return pause();
    };
    try {
      const [a, b] = [await sideOf(first), await sideOf(second)];
      const databases = await Array.fromAsync(databaseDiffs(a, b, { pause, onRows }));
      return { databases, buckets: await Array.fromAsync(bucketDiffs(a, b, onFiles)) };
    } catch (error) {
      signal.throwIfAborted(); // a branch that was deleted meanwhile fails in other ways too
      throw error;
    }
  }
}
