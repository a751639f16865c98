/**
 * `pg_stat_activity`, `pg_locks`, `pg_stat_ssl` and `pg_stat_database` for the whole cluster, and the views of the
 * session's own prepared statements and cursors (design/sql.md#activity). A statement collects the sessions once for
 * each view.
 */
import { oidOfRole } from "../../access/role-oids.ts";
import type { RelationCounts } from "../catalog/relation-counters.ts";
import type { LockReport, SessionReport } from "../contract/activity.ts";
import { accessTo, queryCluster } from "../execution/cluster-activity.ts";
import { ownerOfPrepared, preparedTransactions } from "../execution/prepared-lookup.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { wallMicros } from "../execution/wall-micros.ts";
import { hashOf } from "../values/comparison.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";
import { typeOfColumn } from "./system-table.ts";

const timestampOf = (ms: number | undefined): bigint | undefined =>
  ms === undefined ? undefined : wallMicros({ wallMs: () => ms });

/** An xid has 32 bits, of which the lowest values are reserved. */
const xidOf = (transaction: string): number => Math.max(3, hashOf(transaction));

export const inetOf = ({ environment }: SessionExecution, address: string | undefined): SqlValue | undefined =>
  address === undefined
    ? undefined
    : typeOfColumn("inet").parse(address.replace(/^::ffff:(?=\d+\.)|%.*/g, ""), -1, environment);

const collected = new WeakMap<SystemCall, Promise<readonly SessionReport[]>>();

/** A function may be called for each row of a view, so a statement asks the nodes only once. */
function sessionsOf(call: SystemCall): Promise<readonly SessionReport[]> {
  return collected.getOrInsertComputed(call, () => queryCluster(call.execution.owner, { type: "sessions" }));
}

/** activity/own-sessions */
const isVisible = ({ owner }: SessionExecution, { processId, user, database }: SessionReport): boolean =>
  processId === owner.processId || accessTo(owner, user, database.name, "pg_read_all_stats") !== undefined;

function activityRow(execution: SessionExecution, session: SessionReport): SystemRow {
  const { database, user, client, state, transaction } = session;
  const common = {
    datid: database.oid,
    datname: database.name,
    pid: session.processId,
    usesysid: oidOfRole(user),
    usename: user,
    application_name: session.application,
    backend_xid: transaction === undefined ? undefined : xidOf(transaction),
  };
  if (!isVisible(execution, session)) return { ...common, query: "<insufficient privilege>" };
  const lock = session.locks.find(({ isGranted }) => !isGranted)?.type;
  const [waitType, wait] =
    state === "active" ? [lock === undefined ? undefined : "Lock", lock] : ["Client", "ClientRead"];
  return {
    ...common,
    client_addr: inetOf(execution, client.address),
    client_port: client.port ?? -1,
    backend_start: timestampOf(session.startedAtMs),
    xact_start: timestampOf(session.transactionAtMs),
    query_start: timestampOf(session.queryAtMs),
    state_change: timestampOf(session.stateAtMs),
    wait_event_type: waitType,
    wait_event: wait,
    state,
    query: session.query,
    backend_type: "client backend",
  };
}

function lockTarget(lock: LockReport, database: number): SystemRow {
  if (lock.type === "relation") return { database, relation: lock.relation };
  if (lock.type === "transactionid") return { transactionid: xidOf(lock.transaction) };
  const [first = 0n, second] = lock.key.split(",").map(BigInt);
  const oid = (value: bigint): number => Number(BigInt.asUintN(32, value));
  return second === undefined
    ? { database, classid: oid(first >> 32n), objid: oid(first), objsubid: 1 }
    : { database, classid: oid(first), objid: oid(second), objsubid: 2 };
}

const lockRows = ({ processId, database, locks, transaction }: SessionReport): readonly SystemRow[] =>
  locks.map((lock) => ({
    locktype: lock.type,
    ...lockTarget(lock, database.oid),
    virtualtransaction: `${processId}/${transaction === undefined ? 0 : xidOf(transaction)}`,
    pid: processId,
    mode: lock.mode,
    granted: lock.isGranted,
    fastpath: false,
  }));

function sslRow({ processId, client: { tls } }: SessionReport): SystemRow {
  const bits = tls && (/AES_?128/.test(tls.cipher) ? 128 : 256);
  return { pid: processId, ssl: tls !== undefined, version: tls?.version, cipher: tls?.cipher, bits };
}

/** What no node counts, such as blocks, is null. So are the rows read (statistics-rows/no-hidden-counts). */
async function databaseRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const { owner } = call.execution;
  const sessions = await sessionsOf(call);
  const reports = await queryCluster(owner, { type: "databases" }, true);
  return (await owner.services.store.databases()).map(({ oid, name }) => {
    const sum = (field: "commits" | "rollbacks" | "sessions" | "terminated"): number =>
      reports.reduce((total, report) => total + (report.database === oid ? report[field] : 0), 0);
    let relations: Promise<readonly RelationCounts[]> | undefined;
    const changed = (field: "inserted" | "updated" | "deleted") => async (): Promise<number> => {
      relations ??= queryCluster(owner, { type: "relations", database: oid });
      return (await relations).reduce((total, counts) => total + counts[field], 0);
    };
    return {
      datid: oid,
      datname: name,
      tup_inserted: changed("inserted"),
      tup_updated: changed("updated"),
      tup_deleted: changed("deleted"),
      numbackends: sessions.filter(({ database }) => database.oid === oid).length,
      xact_commit: sum("commits"),
      xact_rollback: sum("rollbacks"),
      sessions: sum("sessions"),
      sessions_killed: sum("terminated"),
      conflicts: 0,
    };
  });
}

const preparedRows = ({ execution: { owner } }: SystemCall): readonly SystemRow[] =>
  [...owner.prepared.values()]
    .filter(({ name }) => name !== "")
    .map(({ name, text, sqlText, preparedAtMs, description }) => ({
      name,
      statement: sqlText ?? text,
      prepare_time: timestampOf(preparedAtMs),
      parameter_types: description.parameterTypes.map(({ oid }) => oid),
      result_types: description.columns?.map(({ type }) => type.oid),
      from_sql: sqlText !== undefined,
    }));

/** As in PostgreSQL, the owner is null once its role is dropped. */
const preparedTransactionRows = async ({ execution: { owner } }: SystemCall): Promise<readonly SystemRow[]> =>
  (await preparedTransactions(owner))
    .filter(({ databaseName }) => owner.roles.mayConnectTo(databaseName))
    .map((prepared) => ({
      transaction: xidOf(prepared.transaction),
      gid: prepared.gid,
      prepared: timestampOf(prepared.preparedAtMs),
      owner: ownerOfPrepared(owner, prepared),
      database: prepared.databaseName,
    }));

const cursorRows = ({ execution: { owner } }: SystemCall): readonly SystemRow[] =>
  Array.from(owner.portals.values(), ({ name, prepared, declared, isHeld }) => ({
    name,
    statement: declared?.text ?? prepared?.text,
    is_holdable: isHeld,
    is_binary: declared?.isBinary === true,
    is_scrollable: declared?.isScrollable === true,
    creation_time: declared?.at,
  }));

async function blockingIds(call: SystemCall, id: number): Promise<SqlArray> {
  const sessions = await sessionsOf(call);
  const blockers = new Set(sessions.find(({ processId }) => processId === id)?.blockers);
  const blocking = blockers.size === 0 ? [] : sessions.filter(({ holders }) => holders.some((it) => blockers.has(it)));
  return new SqlArray(blocking.map(({ processId }) => processId).filter((other) => other !== id));
}

export const activityPart: SystemPart = {
  builtinRows: {
    pg_wait_events: () => [
      { type: "Client", name: "ClientRead", description: "Waiting to read data from the client" },
      { type: "Lock", name: "advisory", description: "Waiting to acquire an advisory user lock" },
      { type: "Lock", name: "relation", description: "Waiting to acquire a lock on a relation" },
      { type: "Lock", name: "transactionid", description: "Waiting for a transaction to finish" },
    ],
  },
  liveRows: {
    pg_stat_activity: async (call) => (await sessionsOf(call)).map((session) => activityRow(call.execution, session)),
    pg_locks: async ({ execution }) =>
      (await queryCluster(execution.owner, { type: "sessions", withLocks: true })).flatMap(lockRows),
    pg_stat_ssl: async (call) => (await sessionsOf(call)).filter((it) => isVisible(call.execution, it)).map(sslRow),
    pg_stat_gssapi: async (call) =>
      (await sessionsOf(call))
        .filter((it) => isVisible(call.execution, it))
        .map(({ processId }) => ({
          pid: processId,
          gss_authenticated: false,
          encrypted: false,
          credentials_delegated: false,
        })),
    pg_stat_database: databaseRows,
    pg_prepared_statements: preparedRows,
    pg_prepared_xacts: preparedTransactionRows,
    pg_cursors: cursorRows,
  },
  functions: [
    systemFunction("pg_blocking_pids(int4) int4[]", blockingIds),
    systemFunction("inet_client_addr() inet", ({ execution }) =>
      inetOf(execution, execution.owner.activity.client.address),
    ),
    systemFunction("inet_client_port() int4", ({ execution }) => execution.owner.activity.client.port),
    systemFunction("pg_stat_clear_snapshot() void", () => ""),
  ],
};
