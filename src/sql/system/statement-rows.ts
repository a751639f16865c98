/** The view of the extension pg_stat_statements, which sums the counters of all nodes (ADR 131). */

import type { Catalog } from "../catalog/catalog.ts";
import { installedExtensions } from "../catalog/extensions.ts";
import { oidOfRole } from "../catalog/roles.ts";
import type { SystemRelation } from "../catalog/system-relations.ts";
import type { StatementReport } from "../contract/activity.ts";
import { accessTo, askCluster } from "../execution/cluster-activity.ts";
import { EXTENSION_OIDS } from "../extensions/define-extension.ts";
import { SqlError } from "../sql-error.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";

const NAME = "pg_stat_statements";

const listOf = (type: string, names: string): readonly string[] => names.split(" ").map((name) => `${name} ${type}`);
const timesOf = (phase: string): readonly string[] =>
  ["total", "min", "max", "mean", "stddev"].map((name) => `${name}_${phase}_time float8!`);
const blocksOf = (kind: string, events: string): readonly string[] =>
  events.split(" ").map((event) => `${kind}_blks_${event} int8!`);

/** Those of version 1.10. Planning, blocks, WAL and JIT are not measured: they are zero, as when tracking is off. */
const columns = (): string =>
  [
    "userid oid, dbid oid, toplevel bool, queryid int8, query text, plans int8!",
    ...timesOf("plan"),
    "calls int8",
    ...timesOf("exec"),
    "rows int8",
    ...["shared", "local"].flatMap((kind) => blocksOf(kind, "hit read dirtied written")),
    ...blocksOf("temp", "read written"),
    ...listOf("float8!", "blk_read_time blk_write_time temp_blk_read_time temp_blk_write_time"),
    "wal_records int8!, wal_fpi int8!, wal_bytes numeric, jit_functions int8!, jit_generation_time float8!",
    ...["inlining", "optimization", "emission"].map((step) => `jit_${step}_count int8!, jit_${step}_time float8!`),
  ].join(", ");

const relationsOf = (catalog: Catalog): readonly SystemRelation[] =>
  installedExtensions(catalog)
    .filter(({ object }) => object.name === NAME)
    .map(({ available, schemaName }) => ({
      oid: available.firstOid + EXTENSION_OIDS - 1,
      kind: "view",
      schema: schemaName,
      name: NAME,
      columns: columns(),
    }));

function merged(a: StatementReport, b: StatementReport): StatementReport {
  return {
    ...a,
    calls: a.calls + b.calls,
    rows: a.rows + b.rows,
    totalMs: a.totalMs + b.totalMs,
    squaresMs: a.squaresMs + b.squaresMs,
    minMs: Math.min(a.minMs, b.minMs),
    maxMs: Math.max(a.maxMs, b.maxMs),
  };
}

async function statementRows({ execution: { owner } }: SystemCall): Promise<readonly SystemRow[]> {
  const names = new Map((await owner.services.store.databases()).map(({ oid, name }) => [oid, name]));
  const reports = await askCluster(owner, { type: "statements" });
  const groups = Map.groupBy(reports, ({ database, id, user }) => `${database} ${id} ${user}`);
  return Array.from(groups.values(), (group) => {
    const { database, user, id, query, calls, rows, totalMs, squaresMs, minMs, maxMs } = group.reduce(merged);
    // activity/own-sessions
    const isVisible = accessTo(owner, user, names.get(database) ?? "", "pg_read_all_stats") !== undefined;
    const meanMs = totalMs / calls;
    return {
      userid: oidOfRole(user),
      dbid: database,
      toplevel: true,
      queryid: isVisible ? BigInt(id) : undefined,
      query: isVisible ? query : "<insufficient privilege>",
      calls,
      rows,
      total_exec_time: totalMs,
      min_exec_time: minMs,
      max_exec_time: maxMs,
      mean_exec_time: meanMs,
      stddev_exec_time: Math.sqrt(Math.max(0, squaresMs / calls - meanMs * meanMs)),
    };
  });
}

/** Zero matches everything. An administrator of one database can reset only its entries. */
async function reset(
  { execution: { owner } }: SystemCall,
  role: number,
  database: number,
  id: bigint,
): Promise<string> {
  const { authority, catalog } = owner.roles;
  const own = owner.database.oid;
  const denied = "permission denied for function pg_stat_statements_reset";
  authority.requireAdministrator(denied);
  if (!authority.isSuperuser && database !== 0 && database !== own) throw new SqlError("42501", denied);
  const filter = {
    user: role === 0 ? undefined : (catalog.list().find(({ name }) => oidOfRole(name) === role)?.name ?? ""),
    database: database !== 0 ? database : authority.isSuperuser ? undefined : own,
    id: id === 0n ? undefined : String(id),
  };
  await askCluster(owner, { type: "reset-statements", filter });
  return "";
}

export const statementPart: SystemPart = {
  relations: relationsOf,
  liveRows: { [NAME]: statementRows },
  functions: ["", "oid", "oid, oid", "oid, oid, int8"].map((list) => ({
    ...systemFunction(`${NAME}_reset(${list}) void`, (call, role, database, id) =>
      reset(call, Number(role ?? 0), Number(database ?? 0), typeof id === "bigint" ? id : 0n),
    ),
    extension: NAME,
  })),
};
