/** The decision logs of transaction managers, and the prepared transactions of SQL. */

import * as v from "valibot";
import { IN_DOUBT_MAX, type ScanResult, type Survey, type TransactionReport } from "../tm/log/operator-reports.ts";
import { DEFAULT_NAMESPACE } from "../tm/namespace.ts";
import {
  fields,
  flag,
  integerText,
  list,
  matching,
  nullable,
  number,
  oneOf,
  optional,
  record,
  shortName,
  text,
  textUpTo,
  typed,
} from "./fields.ts";
import { route } from "./route.ts";

/** A row of `pg_prepared_xacts`. `transaction` is that of the keyspace which holds its locks. */
const prepared = record({ gid: text, database: text, owner: text, ageMs: number, transaction: text });
export type PreparedJson = v.InferOutput<typeof prepared>;

/** `transactions` and `prepared` are the same page of their lists. */
export interface InDoubtJson extends Survey {
  readonly total: number;
  readonly prepared: readonly PreparedJson[];
  readonly preparedTotal: number;
}

const error = nullable(text);
const branches = list(record({ xid: text, resource: text, state: text, error }));
const log = record({
  ...{ namespace: text, oldestMs: number, isTruncated: flag, liveManagers: number, deadManagers: number, error },
  counts: record({ committing: number, aborting: number, undecided: number, orphaned: number, heuristic: number }),
  managers: list(record({ epoch: text, name: text, isLive: flag, silentMs: number, resources: list(text) })),
  unreachable: list(record({ resource: text, error: text, ageMs: number })),
});
const inDoubt = record({
  namespace: text,
  transaction: text,
  state: text,
  ageMs: number,
  branches,
  branchCount: number,
});
const namespace = v.optional(text, DEFAULT_NAMESPACE);
const request = fields({ namespace });
const reason = v.pipe(matching(/\S/, "must not be empty"), textUpTo(1_000));

export const twoPhaseCommitRoutes = {
  /**
   * Pages cover the oldest 1,000 of all readable namespaces, each with up to 8 branches. `prepared` is the same page of
   * `pg_prepared_xacts`, and is empty with `namespace`, or without `monitor`.
   */
  list: route("GET two-phase-commit/transactions", "handler", "list the transactions in doubt", {
    request: fields({
      namespace: optional(text),
      offset: optional(integerText(0)),
      limit: optional(integerText(1, IN_DOUBT_MAX)),
    }),
    response: typed<InDoubtJson>({
      ...{ logs: list(log), transactions: list(inDoubt), prepared: list(prepared) },
      ...{ total: number, preparedTotal: number, isTruncated: flag },
    }),
  }),
  explain: route("GET two-phase-commit/transactions/{txid}", "handler", "explain the transaction", {
    request,
    response: typed<TransactionReport>({
      ...{ namespace: text, transaction: text, why: text, ageMs: nullable(number), branches, unserved: list(text) },
      ...{ outcome: text, verdict: text, basis: text, state: nullable(text), heuristic: nullable(text) },
      manager: nullable(record({ name: text, isLive: flag })),
      resolution: nullable(record({ decision: text, operator: text, reason: text, resolvedAtMs: number })),
    }),
  }),
  /**
   * The inquiry of a participant. A prepared branch follows `verdict`: `commit`, `abort`, `wait` (ask again), or
   * `unknown` (stay prepared until an operator has decided). `outcome` is `committed`, `aborted`, `pending`,
   * `heuristic`, `forgotten` or `unknown`.
   */
  outcome: route("GET two-phase-commit/transactions/{txid}/outcome", "handler", "read the outcome", {
    request,
    response: typed<Pick<TransactionReport, "transaction" | "outcome" | "verdict">>(),
  }),
  /**
   * Stores `decision` (`commit` or `abort`), which the next scan applies. Fails with `CHECK_FAILED` if the log has the
   * opposite decision, and with `CONFLICT` if the manager may still decide or may have committed in one phase.
   */
  resolve: route("POST two-phase-commit/transactions/{txid}/resolve", "handler", "resolve the transaction", {
    effect: "idempotent",
    request: fields({ namespace, decision: oneOf(["commit", "abort"]), by: optional(shortName), reason }),
    response: record({ transaction: text, decision: text, isNew: flag }),
  }),
  /** Deletes a heuristic outcome. `force` also gives up unfinished branches. */
  forget: route("POST two-phase-commit/transactions/{txid}/forget", "handler", "forget the transaction", {
    request: fields({ namespace, force: v.optional(flag, false) }),
    response: record({ transaction: text }),
  }),
  /** Has the live `managers` scan their resources, and waits up to 30 s. With `dryRun` they finish no branch. */
  scan: route("POST two-phase-commit/scan", "handler", "scan the resources", {
    ...{ effect: "idempotent", isLongPoll: true },
    request: fields({ namespace, dryRun: v.optional(flag, false) }),
    response: typed<ScanResult>({
      managers: number,
      resources: list(record({ resource: text, kind: text, branchCount: number, foreignCount: number, error })),
      branches: list(
        record({ xid: text, resource: text, ageMs: number, finished: flag, error, verdict: text, basis: text }),
      ),
    }),
  }),
};
