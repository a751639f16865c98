/** The view of the extension pg_stat_statements, which sums the counters of all nodes (design/sql.md#activity). */

import { oidOfRole } from "../../access/role-oids.ts";
import { extensionViews } from "../catalog/extensions.ts";
import { accessTo, queryCluster } from "../execution/cluster-activity.ts";
import { sumStatements } from "../services/statement-sums.ts";
import { SqlError } from "../sql-error.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";

const NAME = "pg_stat_statements";

async function statementRows({ execution: { owner } }: SystemCall): Promise<readonly SystemRow[]> {
  const names = new Map((await owner.services.store.databases()).map(({ oid, name }) => [oid, name]));
  const reports = await queryCluster(owner, { type: "statements" });
  return sumStatements(reports).map(({ database, user, id, query, calls, rows, totalMs, squaresMs, minMs, maxMs }) => {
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

/** Zero matches everything. An administrator of one database, or with a narrowed token, resets only its entries. */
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
  if (!owner.roles.mayAdminister) throw new SqlError("42501", denied);
  const resetsAll = authority.isSuperuser && !owner.roles.isNarrowed;
  if (!resetsAll && database !== 0 && database !== own) throw new SqlError("42501", denied);
  const filter = {
    user: role === 0 ? undefined : (catalog.list().find(({ name }) => oidOfRole(name) === role)?.name ?? ""),
    database: database !== 0 ? database : resetsAll ? undefined : own,
    id: id === 0n ? undefined : String(id),
  };
  await queryCluster(owner, { type: "reset-statements", filter });
  return "";
}

export const statementPart: SystemPart = {
  relations: extensionViews,
  liveRows: { [NAME]: statementRows },
  functions: ["", "oid", "oid, oid", "oid, oid, int8"].map((list) => ({
    ...systemFunction(`${NAME}_reset(${list}) void`, (call, role, database, id) =>
      reset(call, Number(role ?? 0), Number(database ?? 0), typeof id === "bigint" ? id : 0n),
    ),
    extension: NAME,
  })),
};
