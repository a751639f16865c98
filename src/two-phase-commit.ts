/**
 * `althing/two-phase-commit`: atomic transactions over several databases and services.
 *
 * ```ts
 * import { mysqlResource, openTransactionManager, postgresResource } from "althing/two-phase-commit";
 *
 * await using tm = await openTransactionManager({
 *   dir: "decisions",
 *   resources: { billing: postgresResource(billingPool), stock: mysqlResource(stockPool) },
 * });
 * await tm.run(async (tx) => {
 *   await (await tx.use("billing")).query("update accounts set balance = balance - 40 where id = 7");
 *   await (await tx.use("stock")).query("update items set count = count - 1 where id = 12");
 * });
 * ```
 *
 * The guide is `docs/guide/two-phase-commit.md`.
 */

import { hostname } from "node:os";
import { AlthingError } from "./base/errors.ts";
import { checkKnownOptions } from "./base/known-options.ts";
import { inNamespace } from "./base/namespace-name.ts";
import { internalDatabase } from "./database/database.ts";
import type { Database } from "./database/database-api.ts";
import { NodeClock } from "./host/node-clock.ts";
import { NodeRandom } from "./host/node-random.ts";
import { NodeOutbound } from "./host/outbound/node-outbound.ts";
import type { Clock } from "./ports/clock.ts";
import { type WaitOptions, waitOptionNames, withDeadline } from "./ports/deadline.ts";
import { type HttpResource, type HttpResourceOptions, ParticipantClient } from "./tm/http/http-resource.ts";
import { Manager } from "./tm/manager.ts";
import type { ManagerEvent, TransactionManager } from "./tm/manager-api.ts";
import { checkSettings, type ManagerSettings, settingNames } from "./tm/manager-settings.ts";
import { DEFAULT_NAMESPACE } from "./tm/namespace.ts";
import type { Resources } from "./tm/resource.ts";

export { AlthingError, type ErrorCode, errors } from "./base/errors.ts";
export { althingResource } from "./client/resources/althing-resource.ts";
export type { SqlResourceOptions } from "./client/resources/dialect.ts";
export { type MysqlCallbackPool, type MysqlPool, mysqlResource } from "./client/resources/mysql-resource.ts";
export { type PostgresPool, postgresResource } from "./client/resources/postgres-resource.ts";
export type { HttpBranch, HttpResource, HttpResourceOptions } from "./tm/http/http-resource.ts";
export { BranchRejected, type BranchStatus } from "./tm/http/protocol.ts";
export type { BranchView, ForgetOptions, InDoubtTransaction, ResolveOptions } from "./tm/log/log-views.ts";
export type { Decision, HeuristicRecord, ResourceScan, ScannedBranch } from "./tm/log/records.ts";
export type { ManagerEvent, RunOptions, RunResult, Transaction, TransactionManager } from "./tm/manager-api.ts";
export type {
  BeginOptions,
  BranchState,
  CallOptions,
  ClientOf,
  PreparedBranch,
  Resource,
  Resources,
  Vote,
  XidRange,
} from "./tm/resource.ts";
export {
  type AbortReason,
  TransactionAborted,
  TransactionHeuristic,
  TransactionInDoubt,
} from "./tm/transaction-errors.ts";
export type { Outcome } from "./tm/verdict.ts";
export { parseXid, type Xid } from "./tm/xid.ts";

/** The options of `openTransactionManager`. `signal` and `timeoutMs` apply to that call only. */
export interface TransactionManagerOptions<R extends Resources = Resources> extends ManagerSettings<R>, WaitOptions {
  /**
   * The cluster that stores the decisions: a node (`start`) or a client (`connect`), which the caller closes after the
   * manager. Managers that share it take over from each other. Default: an embedded node of the manager's own.
   */
  readonly log?: { readonly db: Database } | undefined;
  /**
   * The data directory of that embedded node. It must survive restarts: only it has the outcome of the
   * branches that a crash has left prepared. Default `althing-tm` in the working directory.
   */
  readonly dir?: string | undefined;
}

const ACTION = "open the transaction manager";

/**
 * Opens a transaction manager in this process. Until it is closed, it keeps the process alive, and finishes the
 * transactions that dead managers have left in its resources. Fails with `AlthingError` CONFIG_INVALID or
 * REQUEST_INVALID for invalid options or a misconfigured resource, and as `start` or a transaction does. A resource
 * that is unreachable does not fail it.
 */
export async function openTransactionManager<R extends Resources>(
  options: TransactionManagerOptions<R>,
): Promise<TransactionManager<R>> {
  checkKnownOptions(ACTION, options ?? null, [...settingNames, "log", "dir", ...waitOptionNames]);
  checkSettings(options); // before a directory is created
  const { log, dir } = options;
  const invalid = (why: string): AlthingError => new AlthingError("CONFIG_INVALID", `Cannot ${ACTION}: ${why}`);
  if (log !== undefined && dir !== undefined) throw invalid("dir is for an embedded node; pass either log or dir");
  if (log !== undefined && typeof log?.db?.transaction !== "function")
    throw invalid('log must be the result of `await start(…)`, or of `await connect(…)` of "althing/client"');
  const clock = new NodeClock({ keepsAlive: true });
  return await withDeadline(clock, ACTION, options, (signal) => open(options, clock, signal));
}

/**
 * An HTTP service as a resource; see `docs/guide/two-phase-commit.md`. The URL may have a private address, so it must
 * come from your configuration. Throws `AlthingError` REQUEST_INVALID for an invalid URL or option.
 */
export const httpResource = (url: string, options?: HttpResourceOptions): HttpResource =>
  new ParticipantClient({ outbound: new NodeOutbound({ allowPrivate: true }), clock: new NodeClock() }, url, options);

async function open<R extends Resources>(
  options: TransactionManagerOptions<R>,
  clock: Clock,
  signal: AbortSignal | undefined,
): Promise<TransactionManager<R>> {
  const { db, release } = await openLog(options, signal);
  const onEvent = (event: ManagerEvent): void => {
    warn(event, options.namespace ?? DEFAULT_NAMESPACE);
    options.onEvent?.(event);
  };
  const settings = { ...options, name: options.name ?? `${hostname().slice(0, 100)}:${process.pid}`, onEvent };
  const ports = { db: internalDatabase(db), clock, random: new NodeRandom(), release };
  const manager = await Manager.open(ports, settings).catch(async (error: unknown) => {
    await release();
    throw error;
  });
  if (signal?.aborted !== true) return manager;
  await manager.close(); // the caller has given up, and would never close it
  throw signal.reason;
}

async function openLog(
  { log, dir = "althing-tm" }: Pick<TransactionManagerOptions, "log" | "dir">,
  signal: AbortSignal | undefined,
): Promise<{ readonly db: Database; readonly release: () => Promise<void> }> {
  if (log !== undefined) return { db: log.db, release: () => Promise.resolve() };
  const { start } = await import("./althing.ts");
  const node = await start({ dir, signal });
  return { db: node.db, release: () => node.close() };
}

/** Events that need an operator must be visible, even if the application did not subscribe to events. */
function warn(event: ManagerEvent, namespace: string): void {
  const type = "AlthingTransaction";
  if (event.type === "heuristic") {
    const next = inNamespace(`see althing tx why ${event.txId}`, namespace);
    process.emitWarning(`A resource has ended its branch against the decision; ${next}`, type);
  }
  if (event.type === "orphan-found") {
    const state = `The branch ${event.xid} holds locks in ${event.resource}, and the log lacks its decision`;
    process.emitWarning(`${state}; see althing tx ls --in-doubt`, type);
  }
}
