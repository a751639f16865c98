/**
 * The decision logs of transaction managers, and the prepared transactions of SQL, in the JSON API
 * (design/transactions.md#transaction-managers).
 *
 * tm-access/by-namespace. Reading a log needs `monitor` on the cluster, or `read` on its namespace. Changing it, which
 *     includes requesting a scan, needs `operate` or `work`. A list omits what the caller may not read.
 * tm-access/recorded-user. The node, and not the client, supplies the user who has resolved a transaction.
 */
import * as v from "valibot";
import { MONITOR, OPERATE } from "../../access/access-rule.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import type { Principal } from "../../access/principal.ts";
import type { Database } from "../../database/database.ts";
import type { LivenessPorts } from "../../database/liveness.ts";
import type { Clock } from "../../ports/clock.ts";
import { allowsNamespace } from "../../services/saga-access.ts";
import { listPreparedTransactions } from "../../sql/storage/prepared-names.ts";
import type { InDoubtJson, PreparedJson } from "../../tm/in-doubt-json.ts";
import { IN_DOUBT_MAX, logNamespaces } from "../../tm/log/decision-log.ts";
import { LogInspector, SCAN_BYTES_MAX, surveyLogs } from "../../tm/log/log-inspector.ts";
import { checkTxId } from "../../tm/log/log-rows.ts";
import { DEFAULT_NAMESPACE, spaceOf } from "../../tm/namespace.ts";
import { txIdOfListed } from "../../tm/xid.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { fields, flag, integerText, oneOf, parseRequest, shortName, text } from "./fields.ts";
import type { ApiCall, ApiRoute } from "./route.ts";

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
const REASON_CHARS_MAX = 1_000;

const namespace = v.optional(text, DEFAULT_NAMESPACE);
const pageSize = v.pipe(integerText(1), v.maxValue(IN_DOUBT_MAX, `must be at most ${IN_DOUBT_MAX}`));
const listFields = fields({
  namespace: v.exactOptional(text),
  ...{ offset: v.exactOptional(integerText(0)), limit: v.exactOptional(pageSize) },
});
const readFields = fields({ namespace });
const resolveFields = fields({
  ...{ namespace, decision: oneOf(["commit", "abort"]), by: v.exactOptional(shortName) },
  reason: v.pipe(
    text,
    v.regex(/\S/, "must not be empty"),
    v.maxLength(REASON_CHARS_MAX, `must have at most ${REASON_CHARS_MAX} characters`),
  ),
});
const forgetFields = fields({ namespace, force: v.optional(flag, false) });
const scanFields = fields({ namespace, dryRun: v.optional(flag, false) });

export function twoPhaseCommitRoutes(options: TwoPhaseCommitOptions): readonly ApiRoute[] {
  const { access } = options;
  const route = (method: ApiRoute["method"], path: string, handle: ApiRoute["handle"]): ApiRoute => ({
    ...{ method, path: `two-phase-commit/${path}` },
    ...{ rule: "handler", handle },
  });
  const read = (call: ApiCall, operation: string): Promise<LogInspector> =>
    open(options, call, { ...parseRequest(readFields, call.input, operation), action: "read", operation });
  return [
    route("GET", "transactions", (call) => list(options, call)),
    route("GET", "transactions/{}", async (call) =>
      (await read(call, "explain the transaction")).explain(txIdOf(call)),
    ),
    route("GET", "transactions/{}/outcome", async (call) => {
      const inspector = await read(call, "read the outcome");
      const { txId, outcome, verdict } = await inspector.use((log) => log.explain(txIdOf(call)));
      return { transaction: txId, outcome, verdict };
    }),
    route("POST", "transactions/{}/resolve", async (call) => {
      const operation = "resolve the transaction";
      const { by, ...details } = parseRequest(resolveFields, call.input, operation);
      const inspector = await open(options, call, { namespace: details.namespace, action: "work", operation });
      const { principal } = call;
      const { decision, reason } = details;
      const target = txIdOf(call);
      const operator = by === undefined ? principal.user : `${principal.user} for ${by}`; // tm-access/recorded-user
      const event = { category: "admin", action: "tm.resolve", target, details: { ...details, by } } as const;
      const isNew = await access.audited(principal, event, () =>
        inspector.use((log) => log.resolve(target, decision, { operator, reason })),
      );
      return { transaction: target, decision, isNew };
    }),
    route("POST", "transactions/{}/forget", async (call) => {
      const operation = "forget the transaction";
      const details = parseRequest(forgetFields, call.input, operation);
      const inspector = await open(options, call, { namespace: details.namespace, action: "work", operation });
      const target = txIdOf(call);
      await access.audited(call.principal, { category: "admin", action: "tm.forget", target, details }, () =>
        inspector.use((log) => log.forget(target, { force: details.force })),
      );
      return { transaction: target };
    }),
    { ...route("POST", "scan", (call) => scan(options, call)), isLongPoll: true },
  ];
}

/** An xid names its transaction, because that is what a resource shows. */
function txIdOf({ names: [name = ""] }: ApiCall): string {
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

async function list(options: TwoPhaseCommitOptions, call: ApiCall): Promise<InDoubtJson> {
  const { db, ports, access } = options;
  const { principal } = call;
  const operation = "list the transactions in doubt";
  const { namespace: only, offset = 0, limit = PAGE_TRANSACTIONS } = parseRequest(listFields, call.input, operation);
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

async function scan(options: TwoPhaseCommitOptions, call: ApiCall): Promise<object> {
  const operation = "scan the resources";
  const { namespace: target, dryRun } = parseRequest(scanFields, call.input, operation);
  const use = { namespace: target, action: "work", operation, bytesMax: SCAN_BYTES_MAX } as const;
  const inspector = await open(options, call, use);
  const event = { category: "admin", action: "tm.scan", target, details: { dryRun } } as const;
  return await options.access.audited(call.principal, event, () => inspector.scan(dryRun, call.signal));
}
