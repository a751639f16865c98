/**
 * PostgreSQL's physical storage options: storage parameters and tablespaces.
 * Source  PostgreSQL 15, src/backend/access/common/reloptions.c, for names, ranges and messages.
 *
 * None of them affects how Althing stores rows. Each is either rejected, or validated and recorded in the catalog so
 * that `\d` and `pg_dump` show it. Validation matters because PostgreSQL must be able to restore a dump. The
 * parameters of automatic ANALYZE do have an effect (`statistics/analyze-policy.ts`).
 */

import type { AlterTableCmd, Node } from "@pgsql/types";
import { inOidOrder, ownedSequences, referencingTables } from "../catalog/catalog-indexes.ts";
import { libcCollations, requireCollations } from "../catalog/collations.ts";
import type { OperatorClass } from "../catalog/operator-classes.ts";
import { publicationsOf } from "../catalog/publications.ts";
import type { AccessMethod, CollationId, Column, StorageParameters, Table } from "../catalog/relation.ts";
import { referencesOf } from "../dml/change-work.ts";
import { collationFor } from "../query/bind/collations.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import { optionText } from "../syntax/option-value.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import { withClusteredIndex, withReplicaIdentity } from "./recorded-options.ts";

type Rule =
  | "boolean"
  | "on-off-auto"
  | "local-cascaded"
  | { readonly min: number; readonly max: number; readonly isReal?: boolean };

const count = { min: 0, max: 2_147_483_647 };
const percentage = { min: 0, max: 100, isReal: true };
const distinctValues = { min: -1, max: Number.MAX_VALUE, isReal: true };
const fillfactor = { min: 10, max: 100 };

type Kind = "table" | "column" | "view" | AccessMethod;

const rules: Readonly<Record<Kind, Readonly<Record<string, Rule>>>> = {
  table: {
    fillfactor,
    autovacuum_enabled: "boolean",
    autovacuum_vacuum_threshold: count,
    autovacuum_vacuum_insert_threshold: { ...count, min: -1 },
    autovacuum_analyze_threshold: count,
    autovacuum_vacuum_scale_factor: percentage,
    autovacuum_vacuum_insert_scale_factor: percentage,
    autovacuum_analyze_scale_factor: percentage,
    autovacuum_vacuum_cost_delay: percentage,
    autovacuum_vacuum_cost_limit: { min: 1, max: 10_000 },
    parallel_workers: { min: 0, max: 1_024 },
    toast_tuple_target: { min: 128, max: 8_160 },
    vacuum_truncate: "boolean",
    vacuum_index_cleanup: "on-off-auto",
    log_autovacuum_min_duration: { ...count, min: -1 },
    autovacuum_freeze_min_age: { min: 0, max: 1_000_000_000 },
    autovacuum_freeze_max_age: { min: 100_000, max: 2_000_000_000 },
    autovacuum_freeze_table_age: { min: 0, max: 2_000_000_000 },
    autovacuum_multixact_freeze_min_age: { min: 0, max: 1_000_000_000 },
    autovacuum_multixact_freeze_max_age: { min: 10_000, max: 2_000_000_000 },
    autovacuum_multixact_freeze_table_age: { min: 0, max: 2_000_000_000 },
  },
  column: { n_distinct: distinctValues, n_distinct_inherited: distinctValues },
  btree: { fillfactor, deduplicate_items: "boolean" },
  hash: { fillfactor },
  gin: { fastupdate: "boolean", gin_pending_list_limit: { ...count, min: 64 } },
  gist: { fillfactor, buffering: "on-off-auto" },
  spgist: { fillfactor },
  brin: { pages_per_range: { min: 1, max: 131_072 }, autosummarize: "boolean" },
  hnsw: { m: { min: 2, max: 100 }, ef_construction: { min: 4, max: 1_000 } },
  ivfflat: { lists: { min: 1, max: 32_768 } },
  view: { security_barrier: "boolean", security_invoker: "boolean", check_option: "local-cascaded" },
};

/** PostgreSQL has these too. */
const unsupportedParameters = /^(toast\.|user_catalog_table$|oids$)/;

/** Merges the parameters of `WITH (…)` or `SET (…)` into `before`. Returns an empty object if there are none. */
export function withParameters(
  kind: Kind,
  nodes: readonly Node[] | undefined,
  before?: StorageParameters,
): { readonly parameters?: StorageParameters } {
  return mergeParameters(rules[kind], nodes, before);
}

/** The parameters of an operator class: `gist_trgm_ops (siglen = 32)`. */
export function classParameters({ method, name }: OperatorClass, nodes: readonly Node[]): StorageParameters {
  const known: Record<string, Rule> = {};
  if (method === "gist" && /tsvector|trgm|hstore|ltree/.test(name)) known["siglen"] = { min: 1, max: 2_024 };
  else if (name.endsWith("_multi_ops")) known["values_per_range"] = { min: 8, max: 256 };
  else if (name.endsWith("_bloom_ops")) {
    known["n_distinct_per_range"] = { ...count, min: -1, isReal: true };
    known["false_positive_rate"] = { min: 0.0001, max: 0.25, isReal: true };
  } else throw new SqlError("22023", `operator class ${name} has no options`);
  return mergeParameters(known, nodes).parameters ?? {};
}

function mergeParameters(
  rulesByName: Readonly<Record<string, Rule>>,
  nodes: readonly Node[] | undefined,
  before?: StorageParameters,
): { readonly parameters?: StorageParameters } {
  const known: ReadonlyMap<string, Rule> = new Map(Object.entries(rulesByName));
  const given = new Map<string, string>();
  for (const node of nodes ?? []) {
    const [name, value] = [parameterName(node), optionText(as(node, "DefElem")?.arg) ?? "true"];
    if (name === "oids" && /^(false|off|0)$/i.test(value)) continue;
    const rule = known.get(name);
    if (rule === undefined && unsupportedParameters.test(name)) throw notSupported(`the storage parameter ${name}`);
    if (rule === undefined) throw new SqlError("22023", `unrecognized parameter "${name}"`);
    if (given.has(name)) throw new SqlError("22023", `parameter "${name}" specified more than once`);
    checkValue(name, value, rule);
    given.set(name, value);
  }
  const all = [...Object.entries(before ?? {}).filter(([name]) => !given.has(name)), ...given];
  return all.length === 0 ? {} : { parameters: Object.fromEntries(all) };
}

function parameterName(node: Node): string {
  const { defnamespace, defname = "" } = as(node, "DefElem") ?? {};
  return defnamespace === undefined ? defname : `${defnamespace}.${defname}`;
}

function checkValue(name: string, value: string, rule: Rule): void {
  const invalid = (kind: string): SqlError =>
    new SqlError("22023", `invalid value for ${kind} option "${name}": ${value}`);
  if (rule === "boolean") {
    if (!/^(t|true|f|false|on|off|y|yes|n|no|0|1)$/i.test(value)) throw invalid("boolean");
    return;
  }
  if (rule === "on-off-auto") {
    if (/^(on|off|auto)$/i.test(value)) return;
    throw invalid("enum").with({ detail: 'Valid values are "on", "off", and "auto".' });
  }
  if (rule === "local-cascaded") {
    if (/^(local|cascaded)$/i.test(value)) return;
    throw invalid("enum").with({ detail: 'Valid values are "local" and "cascaded".' });
  }
  const isReal = rule.isReal === true;
  if (!(isReal ? /^-?(\d+(\.\d*)?|\.\d+)(e-?\d)?$/ : /^-?(0|[1-9]\d*)$/).test(value))
    throw invalid(isReal ? "floating point" : "integer");
  if (Number(value) >= rule.min && Number(value) <= rule.max) return;
  throw new SqlError("22023", `value ${value} out of bounds for option "${name}"`, {
    detail: `Valid values are between "${rule.min}" and "${rule.max}".`,
  });
}

/** `SET (…)` and `RESET (…)` of ALTER TABLE, ALTER INDEX and ALTER VIEW. */
export function alterParameters<T extends { readonly parameters?: StorageParameters }>(
  kind: Kind,
  object: T,
  { subtype, def }: AlterTableCmd,
): T {
  const nodes = as(def, "List")?.items ?? [];
  if (subtype === "AT_SetRelOptions" || subtype === "AT_SetOptions")
    return { ...object, ...withParameters(kind, nodes, object.parameters) };
  const names = nodes.map(parameterName);
  const remaining = Object.entries(object.parameters ?? {}).filter(([name]) => !names.includes(name));
  return { ...object, parameters: Object.fromEntries(remaining) };
}

/** Only the default tablespace exists. */
export function checkTablespace(name: string | undefined): void {
  if (name === undefined || name === "pg_default") return;
  throw new SqlError("42704", `tablespace "${name}" does not exist`);
}

export function checkAccessMethod(name: string | undefined): void {
  if (name !== undefined && name !== "heap") throw new SqlError("42704", `access method "${name}" does not exist`);
}

/** Undefined: there is no clause, or it names the default collation of a type that has no other. */
export function collationOf(
  ddl: DdlContext,
  names: readonly Node[] | undefined,
  type: SqlType,
  location?: number,
): CollationId | undefined {
  if (names === undefined) return undefined;
  const id = collationFor(ddl.binding(), namesOf(names), type, location);
  if (typeof id === "string" && libcCollations().has(id)) requireCollations(ddl.change.store, `collation "${id}"`);
  return id === "default" && type.collationUse === undefined ? undefined : id;
}

/** SET STATISTICS, SET STORAGE, and the options of a column. */
export function alterColumnStorage(ddl: DdlContext, column: Column, command: AlterTableCmd): Column {
  const { subtype, def } = command;
  if (subtype === "AT_SetOptions" || subtype === "AT_ResetOptions") return alterParameters("column", column, command);
  if (subtype === "AT_SetStatistics") return { ...column, statisticsTarget: statisticsTargetOf(command) };
  const word = optionText(def)?.toLowerCase() ?? "";
  if (!["plain", "main", "external", "extended"].includes(word))
    throw new SqlError("22023", `invalid storage type "${word}"`);
  const type = ddl.change.catalog.types.byOid(column.type);
  if (type === undefined || type.length < 0) return { ...column, storageMode: word };
  if (word === "plain") return column;
  throw new SqlError("0A000", `column data type ${type.sqlName} can only have storage PLAIN`);
}

export function statisticsTargetOf({ def }: AlterTableCmd): number {
  const target = Number(optionText(def) ?? -1);
  if (target < -1) throw new SqlError("22023", `statistics target ${target} is too low`);
  return Math.min(target, 10_000);
}

/** The ALTER TABLE commands that concern storage or are no-ops here. Fails with 0A000 for any other. */
export function alterTableStorage(ddl: DdlContext, table: Table, command: AlterTableCmd): Table {
  const { subtype, name } = command;
  switch (subtype) {
    case "AT_SetRelOptions":
    case "AT_ResetRelOptions":
      return alterParameters("table", table, command);
    case "AT_SetLogged":
    case "AT_SetUnLogged":
      return withLogging(ddl, table, subtype === "AT_SetUnLogged");
    case "AT_ClusterOn":
    case "AT_DropCluster":
      return withClusteredIndex(ddl, table, name);
    case "AT_ReplicaIdentity":
      return withReplicaIdentity(ddl, table, command);
    case "AT_SetTableSpace":
      checkTablespace(name);
      return table;
    case "AT_SetAccessMethod":
      checkAccessMethod(name);
      return table;
    case "AT_SetCompression":
      throw notSupported("COMPRESSION").with({ hint: "pg_dump omits it with --no-toast-compression." });
    case "AT_SetExpression":
      throw notSupported("SET EXPRESSION").with({ hint: "Drop the generated column, and add it again." });
    // drizzle-kit writes this one before each DROP TABLE.
    case "AT_DisableRowSecurity":
    case "AT_NoForceRowSecurity":
    case "AT_DropOids":
      return table;
    default:
      throw notSupported(`ALTER TABLE (${(subtype ?? "").replace(/^AT_/, "")})`);
  }
}

/** SET LOGGED and SET UNLOGGED. A logged table never refers to an unlogged one, and no publication lists one. */
function withLogging(ddl: DdlContext, table: Table, isUnlogged: boolean): Table {
  const members = publicationsOf(ddl.change.catalog).flatMap((it) => it.members);
  if (isUnlogged && members.some(({ target }) => target === table.oid)) {
    throw new SqlError("55000", `cannot change table "${table.name}" to unlogged because it is part of a publication`, {
      detail: "Unlogged relations cannot be replicated.",
    });
  }
  const refers = (child: Table, parent: Table): boolean => referencesOf(child).some((it) => it.parent === parent.oid);
  const { catalog } = ddl.change;
  const parents = referencesOf(table).flatMap(({ parent }) => catalog.tableOf(parent) ?? []);
  for (const other of inOidOrder([...parents, ...referencingTables(catalog, [table.oid])])) {
    if (other.oid === table.oid || (other.isUnlogged === true) === isUnlogged) continue;
    if (!(isUnlogged ? refers(other, table) : refers(table, other))) continue;
    const [own, its] = isUnlogged ? ["unlogged", "logged"] : ["logged", "unlogged"];
    const message = `could not change table "${table.name}" to ${own} because it references ${its} table "${other.name}"`;
    throw new SqlError("42P16", message);
  }
  for (const owned of ownedSequences(catalog, table.oid)) ddl.change.put({ ...owned, isUnlogged });
  return { ...table, isUnlogged };
}
