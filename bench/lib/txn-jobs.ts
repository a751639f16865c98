/** The orders of `npm run bench tx` to its node processes, and their responses. */

export interface TxnJob {
  /**
   * - `write`: writes one key in each of `tablets` tablets in one transaction;
   * - `adjacent`: writes as many keys in one tablet, which needs no two-phase commit;
   * - `snapshot`: reads ten keys in different tablets from one snapshot;
   * - `counter`: all clients read and increase the same number;
   * - `locked-counter`: they lock it first;
   * - `updated-counter`: they call `db.update`.
   */
  readonly type: "write" | "adjacent" | "snapshot" | "counter" | "locked-counter" | "updated-counter";
  readonly tablets: number;
  readonly clients: number;
  readonly seconds: number;
  /** The number of different keys that the load uses in each tablet. */
  readonly keys: number;
}

export interface TxnMeasure {
  readonly count: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export type TxnRequest =
  | TxnJob
  /** Creates a tablet for each first part of the load's keys. Responds with the number of tablets. */
  | { readonly type: "prepare"; readonly tablets: number }
  /** The nodes that lead the tablets, in order. */
  | { readonly type: "leaders" }
  /** The value of the counter. */
  | { readonly type: "count" }
  | { readonly type: "stop" };
