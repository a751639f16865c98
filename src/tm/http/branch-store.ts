/**
 * Where a participant stores its branches: in its own database, so that a branch changes in the same transaction as
 * the data. This file has the contract, and the store in Althing's keyspace.
 */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { Database, DatabaseTransaction } from "../../database/database-api.ts";
import { jsonValues } from "../../database/value-codec.ts";
import type { Xid } from "../xid.ts";

/** The stored form of a branch. */
export type StoredBranch = {
  readonly state: "active" | "prepared" | "read-only" | "committed" | "rolled-back";
  /** Wall-clock milliseconds: the deadline of an active branch, otherwise the time at which it got its state. */
  readonly atMs: number;
  /** JSON. */
  readonly calls: string;
};

/** Durable storage for the branches of a participant. `C` is what the handlers receive to change their data. */
export interface BranchStore<C> {
  /**
   * Calls `change` in one transaction, and stores the branch that it returns. Calls for one xid are serialized, also
   * if the branch does not exist. If `change` returns undefined, it has written nothing. It may be retried.
   * `change` takes at most `timeoutMs`. A store should release the branch if its process is silent for longer.
   */
  update(
    xid: Xid,
    change: (branch: StoredBranch | undefined, db: C) => Promise<StoredBranch | undefined>,
    timeoutMs?: number,
  ): Promise<void>;
  /** Lists branches in a state, by xid in bytewise order. */
  list(state: "active" | "prepared", after: Xid, limit: number): Promise<readonly { xid: Xid; atMs: number }[]>;
  /** Deletes up to `limit` branches that have ended before `beforeMs`, and returns their number. */
  purge(beforeMs: number, limit: number): Promise<number>;
  /** Stores `proposed` unless the store has an identity, and returns the stored one. */
  identity(proposed: string): Promise<string>;
}

/** Stores branches in Althing, under tuple keys that begin with `prefix`. Each participant needs its own prefix. */
export function databaseStore<V>(
  database: Database<V>,
  options: { readonly prefix?: string } = {},
): BranchStore<DatabaseTransaction<V>> {
  checkKnownOptions("create a branch store", options, ["prefix"]);
  const { prefix = "tx_branch" } = options;
  if (typeof database?.transaction !== "function" || typeof prefix !== "string")
    throw new AlthingError("REQUEST_INVALID", "Cannot create a branch store: pass node.db, and a string as the prefix");
  const db = database.withValues(jsonValues);
  const indexOf = (xid: Xid, { state, atMs }: StoredBranch): readonly (string | number)[] =>
    state === "active" || state === "prepared" ? [prefix, state, xid] : [prefix, "ended", atMs, xid];
  return {
    update: (xid, change) =>
      database.transaction(async (tx) => {
        const own = tx.withValues(jsonValues);
        const before = await own.get<StoredBranch>([prefix, "branch", xid], { lock: "update" });
        const after = await change(before, tx);
        if (after === undefined) return;
        if (before !== undefined) own.delete(indexOf(xid, before));
        own.put([prefix, "branch", xid], after);
        own.put(indexOf(xid, after), after.atMs);
      }),
    list: async (state, after, limit) => {
      const found: { xid: Xid; atMs: number }[] = [];
      const span = { from: [prefix, state, `${after}\u0000`], to: [prefix, `${state}\u0000`], limit };
      for await (const [key, atMs] of db.scan(span)) found.push({ xid: key[2] as Xid, atMs: Number(atMs) });
      return found;
    },
    purge: (beforeMs, limit) =>
      db.transaction(async (tx) => {
        let count = 0;
        for await (const [key] of tx.scan({ from: [prefix, "ended"], to: [prefix, "ended", beforeMs], limit })) {
          tx.delete(key);
          tx.delete([prefix, "branch", key[3] as Xid]);
          count++;
        }
        return count;
      }),
    identity: async (proposed) => (await db.update<string>([prefix, "identity"], (id = proposed) => id)) ?? proposed,
  };
}
