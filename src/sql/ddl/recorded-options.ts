/**
 * CLUSTER and REPLICA IDENTITY. CLUSTER is only validated and recorded in the catalog, so that dumps keep it: rows are
 * always stored in the order of their primary key.
 * Source  PostgreSQL 15, ATExecReplicaIdentity() and check_index_is_clusterable(), for the messages.
 */
import type { AlterTableCmd, ClusterStmt } from "@pgsql/types";
import { accessMethodOf, type Index, type Table } from "../catalog/relation.ts";
import { as } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";

function indexOf(ddl: DdlContext, table: Table, name: string): Index {
  const index = table.indexes.find((it) => it.name === name);
  if (index !== undefined) return index;
  if (ddl.change.catalog.index(name, [ddl.schemaName(table.schema)]) !== undefined)
    throw ddl.error("42809", `"${name}" is not an index for table "${table.name}"`);
  throw ddl.error("42704", `index "${name}" for table "${table.name}" does not exist`);
}

/** CLUSTER ON. Without a name: SET WITHOUT CLUSTER. */
export function withClusteredIndex(ddl: DdlContext, table: Table, name: string | undefined): Table {
  if (name === undefined) return { ...table, clusteredIndex: undefined };
  const index = indexOf(ddl, table, name);
  if (table.partitioning !== undefined) throw ddl.error("0A000", "cannot mark index clustered in partitioned table");
  if (!["btree", "gist"].includes(accessMethodOf(index)))
    throw ddl.error("0A000", `cannot cluster on index "${name}" because access method does not support clustering`);
  if (index.where !== undefined) throw ddl.error("0A000", `cannot cluster on partial index "${name}"`);
  return { ...table, clusteredIndex: index.oid };
}

export function cluster(ddl: DdlContext, { relation, indexname }: ClusterStmt): string {
  if (relation === undefined) return "CLUSTER";
  const table = ddl.table({ ...relation, location: -1 });
  ddl.authority.requireOwner(table);
  if (indexname !== undefined) ddl.change.put(withClusteredIndex(ddl, table, indexname));
  else if (!table.indexes.some(({ oid }) => oid === table.clusteredIndex))
    throw ddl.error("42704", `there is no previously clustered index for table "${table.name}"`);
  return "CLUSTER";
}

export function withReplicaIdentity(ddl: DdlContext, table: Table, { def }: AlterTableCmd): Table {
  const { identity_type: type, name = "" } = as(def, "ReplicaIdentityStmt") ?? {};
  if (type !== "i") return { ...table, replicaIdentity: type === "f" ? "full" : type === "n" ? "nothing" : undefined };
  const index = indexOf(ddl, table, name);
  const reject = (sqlState: string, kind: string): Error =>
    ddl.error(sqlState, `cannot use ${kind} index "${name}" as replica identity`);
  if (index.isDeferrable === true) throw reject("0A000", "non-immediate");
  if (!index.isUnique) throw reject("42809", "non-unique");
  if (index.key.some(({ column }) => column === undefined)) throw reject("0A000", "expression");
  if (index.where !== undefined) throw reject("0A000", "partial");
  const nullable = table.columns.find((it) => !it.isNotNull && index.key.some(({ column }) => column === it.number));
  if (nullable !== undefined) {
    const message = `index "${name}" cannot be used as replica identity because column "${nullable.name}" is nullable`;
    throw ddl.error("42809", message);
  }
  return { ...table, replicaIdentity: index.oid };
}
