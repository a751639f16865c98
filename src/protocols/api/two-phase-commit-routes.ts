/**
 * The decision logs of transaction managers, and the prepared transactions of SQL, in the JSON API
 * (design/transactions.md#transaction-managers).
 *
 * tm-access/by-namespace. Reading a log needs `monitor` on the cluster, or `read` on its namespace. Changing it, which
 *     includes requesting a scan, needs `operate` or `work`. A list omits what the caller may not read.
 * tm-access/recorded-user. The node, and not the client, supplies the user who has resolved a transaction.
 */

import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import type { Principal } from "../../access/principal.ts";
import type { twoPhaseCommitRoutes } from "../../api/two-phase-commit.ts";
import { type InDoubtJson, type PreparedJson } from "../../api/two-phase-commit.ts";
import type { Database } from "../../database/database.ts";
import type { LivenessPorts } from "../../database/liveness.ts";
import type { Clock } from "../../ports/clock.ts";
import { allowsNamespace } from "../../services/saga-access.ts";
import { listPreparedTransactions } from "../../sql/storage/prepared-names.ts";
import { logNamespaces } from "../../tm/log/decision-log.ts";
import { LogInspector, SCAN_BYTES_MAX, surveyLogs } from "../../tm/log/log-inspector.ts";
import { checkTxId } from "../../tm/log/log-rows.ts";
import { spaceOf } from "../../tm/namespace.ts";
import { txIdOfListed } from "../../tm/xid.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { ApiCall, CallOf, Handlers } from "./route.ts";

export interface TwoPhaseCommitOptions {
  readonly db: Database;
  readonly ports: LivenessPorts;
  readonly access: Authorizer;
  /** False until the first transaction has created the keyspace. A read would create it. */
  readonly hasKeyspace: () => boolean;
  readonly service: TransactionService;
}

/** Oldest first. */
export async function listPrepared(service: TransactionService, clock: Clock): Promise<readonly PreparedJson[]> {
  return (await listPreparedTransactions(service)).map(({ gid, databaseName, owner, preparedAtMs, transaction }) => ({
    ...{ gid, database: databaseName, owner, transaction },
    ageMs: Math.max(0, clock.wallMs() - preparedAtMs),
  }));
}

const PAGE_TRANSACTIONS = 100;

export function twoPhaseCommitHandlers(options: TwoPhaseCommitOptions): Handlers<typeof twoPhaseCommitRoutes> {
  const { access } = options;
  const openLog = (
    call: ApiCall & { readonly input: { readonly namespace: string } },
    action: Use["action"],
    operation: string,
  ) => open(options, call, { namespace: call.input.namespace, action, operation });
  return {
    list: (call) => list(options, call),
    explain: async (call) => (await openLog(call, "read", "explain the transaction")).explain(txIdOf(call.names.txid)),
    outcome: async (call) => {
      const inspector = await openLog(call, "read", "read the outcome");
      const { txId, outcome, verdict } = await inspector.use((log) => log.explain(txIdOf(call.names.txid)));
      return { transaction: txId, outcome, verdict };
    },
    resolve: async (call) => {
      const inspector = await openLog(call, "work", "resolve the transaction");
      const { principal, input } = call;
      const { decision, reason, by } = input;
      const target = txIdOf(call.names.txid);
      const operator = by === undefined ? principal.user : `${principal.user} for ${by}`; // tm-access/recorded-user
      const event = { category: "admin", action: "tm.resolve", target, details: input } as const;
      const isNew = await access.audited(principal, event, () =>
        inspector.use((log) => log.resolve(target, decision, { operator, reason })),
      );
      return { transaction: target, decision, isNew };
    },
    forget: async (call) => {
      const inspector = await openLog(call, "work", "forget the transaction");
      const [target, details] = [txIdOf(call.names.txid), call.input];
      await access.audited(call.principal, { category: "admin", action: "tm.forget", target, details }, () =>
        inspector.use((log) => log.forget(target, { force: details.force })),
      );
      return { transaction: target };
    },
    scan: async (call) => {
      const { namespace, dryRun } = call.input;
      const use = { namespace, action: "work", operation: "scan the resources", bytesMax: SCAN_BYTES_MAX } as const;
      const inspector = await open(options, call, use);
      const event = { category: "admin", action: "tm.scan", target: namespace, details: { dryRun } } as const;
      return await access.audited(call.principal, event, () => inspector.scan(dryRun, call.signal));
    },
  };
}

/** An xid names its transaction, because that is what a resource shows. */
function txIdOf(name: string): string {
  const txId = txIdOfListed(name) ?? name;
  checkTxId(txId);
  return txId;
}

interface Use {
  readonly namespace: string;
  readonly action: "read" | "work";
  readonly operation: string;
  readonly bytesMax?: number;
}

/** tm-access/by-namespace */
function allows(access: Authorizer, principal: Principal, action: Use["action"], name: string): boolean {
  const onCluster = action === "read" ? MONITOR : OPERATE;
  return access.allow(principal, ...onCluster) || allowsNamespace(access, principal, action, name);
}

async function open(options: TwoPhaseCommitOptions, { principal }: ApiCall, use: Use): Promise<LogInspector> {
  const { db, ports, access } = options;
  const { namespace: name, action, operation } = use;
  spaceOf(name); // which validates it
  await access.whenCurrent(principal, allows(access, principal, action, name));
  if (allows(access, principal, action, name)) return new LogInspector(db, ports, name, use.bytesMax);
  const needed = `${action} on the sagas ${name}/*, or ${action === "read" ? "monitor" : "operate"} on the cluster`;
  throw access.denial(principal, operation, `the caller needs ${needed}`);
}

async function list(
  options: TwoPhaseCommitOptions,
  call: CallOf<typeof twoPhaseCommitRoutes.list>,
): Promise<InDoubtJson> {
  const { db, ports, access } = options;
  const { principal } = call;
  const operation = "list the transactions in doubt";
  const { namespace: only, offset = 0, limit = PAGE_TRANSACTIONS } = call.input;
  if (only !== undefined) await open(options, call, { namespace: only, action: "read", operation });
  const seesAll = access.allow(principal, ...MONITOR);
  const stored = !options.hasKeyspace() ? [] : only === undefined ? await logNamespaces(db) : [only];
  const names = stored.filter((name) => allows(access, principal, "read", name));
  const surveying = surveyLogs(db, ports, names);
  let step = await surveying.next();
  while (step.done !== true) step = await surveying.next();
  const { transactions } = step.value;
  const prepared = seesAll && only === undefined ? await listPrepared(options.service, ports.clock) : [];
  return {
    ...step.value,
    ...{ transactions: transactions.slice(offset, offset + limit), total: transactions.length },
    ...{ prepared: prepared.slice(offset, offset + limit), preparedTotal: prepared.length },
  };
}
