/**
 * Puts and deletes that commit with another subsystem's transaction, the host
 * (design/files.md#files-in-sql-transactions).
 * Leaves  locks to `database/joined-transaction.ts`, and the effect on rows to `object-changes.ts`.
 *
 * joined-write/with-commit. The rows of the objects are writes of the host. Nothing is released before it has ended.
 * joined-write/no-phantoms. The host does not lock ranges, so no decision depends on a range staying empty:
 *     - A folder that the host has emptied is removed afterwards, by a serializable transaction (`garbage.ts`).
 *     - With a quota, the host's usage counter exists before it reads the others. A writer that adds a counter later
 *       locks all existing ones, and so waits for the host.
 * joined-write/own-counters. Hosts have their own usage counters, so their locks do not delay the `ChangeQueue`.
 *
 * Example for joined-write/no-phantoms: the host deletes `a/1`, and finds `a/` empty. Before it commits, a PUT stores
 * `a/2`. If the host removed the folder, `a/2` would be unreachable.
 */
import { type HostTransaction, runJoined } from "../../database/joined-transaction.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { storedRows, TransactionRows } from "../namespace/transaction-rows.ts";
import { createCounter } from "./bucket-counts.ts";
import { bucketIn } from "./bucket-table.ts";
import { type Change, type ChangeQueueOptions, QueuedChange, sessionsOf } from "./change-queue.ts";
import { addGarbage } from "./garbage-rows.ts";
import { countKey } from "./object-keys.ts";
import { ObjectStoreError } from "./object-store.ts";
import { isInBlobs } from "./owned-content.ts";
import type { StoreParts } from "./store-parts.ts";

export type HostOutcome = "committed" | "rolled-back" | "unknown";

export interface JoinedWritesOptions extends Pick<ChangeQueueOptions, "load" | "requireSessions" | "pending"> {
  /** The components of the store, counting usage under this name. */
  readonly partsOf: (counter: string) => StoreParts;
  readonly node: string;
  /** Processes the entries `PREFIX.N` now, and wakes the task for the others. Never fails. */
  readonly removeGarbage: (prefix: string | undefined) => Promise<void>;
}

/** joined-write/own-counters. A host locks its counter while it commits. */
const LANES = 8;
/** More than one creation is needed only if quotas change meanwhile. */
const ATTEMPTS_MAX = 3;

type Attempt = { readonly work: QueuedChange; readonly garbage: string | undefined };

/** joined-write/no-phantoms. Never reaches a client unless quotas keep changing. */
class NeedsCounters extends ObjectStoreError {
  constructor() {
    super("invalid-bucket-state", "Cannot store the files: their quotas are being changed; nothing was changed; retry");
  }
}

export class JoinedWrites {
  readonly #options: JoinedWritesOptions;
  readonly #lanes: StoreParts[] = [];
  #count = 0;

  constructor(options: JoinedWritesOptions) {
    this.#options = options;
  }

  /**
   * The host's last step before its commit. Call the result when it has ended. Fails as the changes and the host do,
   * and the host must then roll back.
   */
  async join(
    host: HostTransaction,
    changesOf: (parts: StoreParts) => readonly Change<unknown>[],
    origin: string | undefined,
  ): Promise<(outcome: HostOutcome) => Promise<void>> {
    const lane = this.#count++ % LANES;
    const counter = `${this.#options.node}.${lane}`;
    const parts = (this.#lanes[lane] ??= this.#options.partsOf(counter));
    const changes = changesOf(parts);
    for (let attempt = 1; ; attempt++) {
      try {
        const done = await this.#run(host, { parts, counter, origin }, changes);
        return (outcome) => this.#ended(parts, changes, done, outcome);
      } catch (error) {
        if (!(error instanceof NeedsCounters) || attempt === ATTEMPTS_MAX) throw error;
      }
      await parts.changes.alone({
        objects: [],
        run: async ({ rows }) => {
          for (const key of await missingCounters(rows, parts, counter, changes)) createCounter(rows, key);
        },
      });
    }
  }

  #run(
    host: HostTransaction,
    { parts, counter, origin }: { parts: StoreParts; counter: string; origin: string | undefined },
    changes: readonly Change<unknown>[],
  ): Promise<Attempt> {
    const { load, requireSessions, pending } = this.#options;
    return runJoined(host, async (open): Promise<Attempt> => {
      const tx = open.withValues(storedRows);
      const work = new QueuedChange(new TransactionRows(tx, tx));
      const { rows, emptied } = work;
      work.origin = origin;
      await load(rows, changes);
      await requireSessions(tx, sessionsOf(changes));
      if ((await missingCounters(rows, parts, counter, changes)).length > 0) throw new NeedsCounters();
      const folders = [];
      for (const change of changes) {
        const { objects, contents = [] } = change;
        const { bucket = "", key = "" } = objects[0] ?? {};
        work.bucket = bucket;
        work.cause = change.cause ?? "put";
        await change.run(work);
        if (contents.some(isInBlobs)) await pending.check(rows, bucket, contents);
        const isEmptied = emptied.splice(0).some((location) => location.folders.length > 0);
        if (isEmptied) folders.push({ bucket, bucketId: (await bucketIn(rows, bucket)).id, key });
      }
      const garbage = folders.length === 0 ? undefined : parts.newId();
      folders.forEach((folder, i) => addGarbage(rows, `${garbage}.${i}`, { type: "folder", ...folder }));
      rows.flush();
      return { work, garbage };
    });
  }

  /** joined-write/with-commit */
  async #ended(
    { contents }: StoreParts,
    changes: readonly Change<unknown>[],
    { work, garbage }: Attempt,
    outcome: HostOutcome,
  ): Promise<void> {
    if (outcome === "unknown" && work.released.length > 0) contents.requestAudit();
    if (outcome !== "committed") return;
    if (work.released.length > 0) {
      contents.release(work.released);
      this.#options.pending.watch();
    }
    for (const { objects } of changes) for (const { bucket } of objects) contents.erasure?.bucketChanged(bucket);
    if (work.hasGarbage || garbage !== undefined) await this.#options.removeGarbage(garbage);
  }
}

/** The counters under a quota that the changes may write, and that do not exist. */
async function missingCounters(
  rows: TransactionRows,
  { quotas }: StoreParts,
  counter: string,
  changes: readonly Change<unknown>[],
): Promise<readonly Tuple[]> {
  const targets = [];
  for (const { bucket, key } of changes.flatMap(({ objects }) => objects))
    targets.push({ bucket: await bucketIn(rows, bucket), key });
  const limited = targets.filter(({ bucket }) => bucket.settings.quota !== undefined);
  const missing: Tuple[] = [];
  for (const key of [
    ...limited.map(({ bucket }) => countKey(bucket.id, counter)),
    ...(await quotas.load(rows, targets)),
  ])
    if ((await rows.get(key)) === undefined) missing.push(key);
  return missing;
}
