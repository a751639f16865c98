/**
 * A model of a database with prepared transactions and witness rows, and the checks of the invariants I1 to I6 over
 * several of them. The checks use only what the databases and the callers have seen, never the decision log.
 */
import { assert } from "../../../src/base/assert.ts";
import type { BranchState, Resource } from "../../../src/tm/resource.ts";
import { TransactionAborted, TransactionHeuristic, TransactionInDoubt } from "../../../src/tm/transaction-errors.ts";
import type { Outcome } from "../../../src/tm/verdict.ts";
import { parseXid } from "../../../src/tm/xid.ts";

export interface ModelClient {
  write(effect: string): void;
}

/** Carries one call to the database, and may lose or delay it. */
export type Transport = <T>(method: string, call: () => T) => Promise<T>;

interface Branch {
  readonly owner: unknown;
  readonly effects: string[];
  isPrepared: boolean;
}

export class ModelDatabase {
  readonly id: string;
  /** False: a minimal resource. It forgets ended branches, and accepts a prepare after a rollback. */
  readonly hasWitnesses: boolean;
  readonly branches = new Map<string, Branch>();
  readonly witnesses = new Map<string, BranchState>();
  readonly applied: { readonly txId: string; readonly effect: string }[] = [];
  isDown = false;

  constructor(id: string, hasWitnesses = true) {
    this.id = id;
    this.hasWitnesses = hasWitnesses;
  }

  get prepared(): readonly string[] {
    return [...this.branches].filter(([, { isPrepared }]) => isPrepared).map(([xid]) => xid);
  }

  get effects(): readonly string[] {
    return this.applied.map(({ effect }) => effect);
  }

  /** Ends the unprepared branches of one owner, or of all, as closed connections do. */
  disconnect(owner?: unknown): void {
    for (const [xid, branch] of this.branches)
      if (!branch.isPrepared && (owner === undefined || branch.owner === owner)) this.branches.delete(xid);
  }

  connect(owner: unknown, send: Transport): Resource<ModelClient> {
    const begun = new Map<string, Branch>();
    const live = (xid: string): Branch => {
      const branch = this.hasWitnesses ? this.branches.get(xid) : begun.get(xid);
      if (branch === undefined || this.witnesses.has(xid)) throw new Error(`${this.id}: the connection is closed`);
      return branch;
    };
    const minimal: Resource<ModelClient> = {
      begin: (xid) =>
        send("begin", () => {
          const branch: Branch = { owner, effects: [], isPrepared: false };
          begun.set(xid, branch);
          this.branches.set(xid, branch);
          return { write: (effect: string) => void branch.effects.push(effect) };
        }),
      prepare: (xid) => send("prepare", () => this.#prepare(xid, live(xid))),
      commit: (xid) => send("commit", () => this.commit(xid)),
      rollback: (xid) => send("rollback", () => this.rollback(xid)),
      recover: () => send("recover", () => [...this.prepared, "a transaction of another manager"]),
    };
    if (!this.hasWitnesses) return minimal;
    return {
      ...minimal,
      kind: "model",
      identify: () => send("identify", () => this.id),
      isReadOnly: (xid) => begun.get(xid)?.effects.length === 0,
      commitOnePhase: (xid) => send("commit-one-phase", () => this.#apply(xid, live(xid), "committed-one-phase")),
      prune: ({ from, to }) =>
        send("prune", () => {
          for (const xid of this.witnesses.keys()) if (xid >= from && xid < to) this.witnesses.delete(xid);
        }),
    };
  }

  commit(xid: string): BranchState | undefined {
    const branch = this.branches.get(xid);
    assert(branch?.isPrepared !== false, "tm/all-prepared: a branch is committed that has not voted", { xid });
    if (branch !== undefined) this.#apply(xid, branch, "committed");
    return this.hasWitnesses ? (this.witnesses.get(xid) ?? "rolled-back") : undefined;
  }

  rollback(xid: string): BranchState | undefined {
    this.branches.delete(xid);
    if (this.hasWitnesses && !this.witnesses.has(xid)) this.witnesses.set(xid, "rolled-back");
    return this.witnesses.get(xid);
  }

  #prepare(xid: string, branch: Branch): "prepared" | "read-only" {
    branch.isPrepared = branch.effects.length > 0;
    if (branch.isPrepared) this.branches.set(xid, branch);
    else this.branches.delete(xid);
    return branch.isPrepared ? "prepared" : "read-only";
  }

  #apply(xid: string, { effects }: Branch, state: BranchState): void {
    this.branches.delete(xid);
    if (this.hasWitnesses) this.witnesses.set(xid, state);
    for (const effect of effects) this.applied.push({ txId: parseXid(xid)?.txId ?? "", effect });
  }
}

/** One execution of a transaction's function, and everything that was reported about it. */
export interface Attempt {
  readonly txId: string;
  /** Attempts with one idempotency key have the same effect. */
  readonly effect: string;
  readonly writers: readonly ModelDatabase[];
  readonly reports: Set<Outcome>;
}

/** What an error of `tm.run` claims about the transaction. */
export function claimOf(error: unknown): Outcome {
  if (error instanceof TransactionInDoubt) return error.committed ? "committed" : "pending";
  if (error instanceof TransactionHeuristic) return "heuristic";
  assert(error instanceof TransactionAborted, "an error of tm.run is one of its three", { error: String(error) });
  return "aborted";
}

/** For the end of a run in which no database has acted on its own. */
export function checkAttempts(databases: readonly ModelDatabase[], attempts: readonly Attempt[]): void {
  for (const { id, effects, prepared } of databases) {
    assert(prepared.length === 0, "tm/no-orphan: a branch is still prepared", { id, prepared });
    assert(new Set(effects).size === effects.length, "tm/once-per-key: an effect happened twice", { id, effects });
  }
  for (const { txId, writers, reports } of attempts) {
    const applied = writers.filter((database) => database.applied.some((one) => one.txId === txId)).map(({ id }) => id);
    const details = { txId, applied, reports: [...reports] };
    assert([0, writers.length].includes(applied.length), "tm/follows-decision: the branches differ", details);
    assert(!reports.has("heuristic"), "tm/heuristic-kept: a false alarm", details);
    if (writers.length === 0) continue;
    assert(!reports.has("committed") || !reports.has("aborted"), "tm/final-decision: the outcome changed", details);
    assert(!reports.has(applied.length > 0 ? "aborted" : "committed"), "tm/no-guess: a wrong outcome", details);
  }
}
