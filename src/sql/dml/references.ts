/**
 * Enforces foreign keys after a statement, or at commit for deferred ones (foreign-key/parent-exists).
 * As in PostgreSQL, referential actions are separate statements: they lock, check and cascade like any other.
 */

import { assert } from "../../base/assert.ts";
import { equalBytes } from "../../base/bytes.ts";
import { keyName } from "../../txn/key-name.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { inheritedIndex, mapColumns, partitionMapOf } from "../catalog/partitions.ts";
import { deleteSetColumns, type Index, namesOfColumns, type Table } from "../catalog/relation.ts";
import { indexEntry, rowKey, rowOfEntry } from "../catalog/table-entries.ts";
import { findCast } from "../functions/casts.ts";
import { quotedName } from "../functions/quote.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { type PointReads, stopProgram } from "../storage/point-reads.ts";
import { PREFIX_BYTES, storageOfKey, storagePrefix } from "../storage/row-keys.ts";
import type { StatementReads, StatementWrites, StoredValues } from "../storage/statement-reads.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeSession } from "./change-execution.ts";
import { isReferring, missingParent, referencesOf, tableFields } from "./change-work.ts";
import {
  type ChildCheck,
  isUpdateCascade,
  type ParentCheck,
  parentKeyOf,
  type ReferenceCheck,
} from "./constraint-check.ts";
import { actionOf, keyTable, parentBatches } from "./parent-batches.ts";

export interface ReferenceContext {
  readonly catalog: Catalog;
  readonly environment: SqlEnvironment;
  readonly session: ChangeSession;
  /** A new statement, which sees the previous one's writes. */
  readonly writes: StatementWrites;
}

/** Actions other than NO ACTION are never deferred, even if the constraint is. */
export const isDeferrableCheck = (check: ReferenceCheck): boolean =>
  check.type === "child" || actionOf(check) === "no-action";

/** Fewer parents are checked one by one, with simpler statements. */
const BATCH_PARENTS_MIN = 4;
/** The keys that one statement remembers as existing parents, and their maximum length. */
const KNOWN_PARENTS_MAX = 65_536;
const KNOWN_KEY_BYTES_MAX = 64;

/** A parent that a statement has found stays: it is locked, or the statement's snapshot has it. */
const knownParents = new WeakMap<StatementReads, Set<string>>();

/** Fails with 23503. */
export async function checkReferences(checks: readonly ReferenceCheck[], context: ReferenceContext): Promise<void> {
  const parents = new Map<string, ParentCheck>();
  const children: ChildCheck[] = [];
  for (const old of checks) {
    const check = resolveCheck(old, context.catalog);
    if (check === undefined) continue;
    if (check.type === "child") children.push(check);
    // A parent that changed twice lost its original key only once.
    else parents.set(nameOfKey(check, check.from, context), check);
  }
  const blockerOf = (check: ParentCheck): ParentCheck | undefined => {
    if (check.to === undefined || actionOf(check) !== "cascade") return undefined;
    const other = parents.get(nameOfKey(check, check.to, context));
    return other === check ? undefined : other;
  };
  const size = context.session.batchSizes.parents;
  const batches =
    parents.size === 0 ? [] : parentBatches([...inOrder(parents.values(), blockerOf, context)], size, blockerOf);
  for (const batch of batches) {
    const run = (): Promise<void> => checkParents(batch, context);
    await (batch[0] === undefined ? run() : context.session.runAsOwner(batch[0].child, run));
  }
  for (let at = 0; at < children.length; at += size) await checkChildren(children.slice(at, at + size), context);
}

/** Returns a string that is equal exactly for equal values. */
const nameOfKey = (check: ParentCheck, values: readonly SqlValue[], { catalog }: ReferenceContext): string =>
  `${check.reference.oid} ${keyName(parentKeyOf(check, values, catalog.types))}`;

/**
 * Orders cascades so that children move to a key only after the children of its previous owner have left it. After `SET
 * id = id + 1`, the children of 2 move to 3, and then those of 1 move to 2. If parents swapped keys, no such order
 * exists: 23505, as in PostgreSQL, which hits the duplicate along the way.
 */
function* inOrder(
  parents: Iterable<ParentCheck>,
  blockerOf: (check: ParentCheck) => ParentCheck | undefined,
  context: ReferenceContext,
): Generator<ParentCheck> {
  const done = new Set<ParentCheck>();
  for (const first of parents) {
    const chain = new Set<ParentCheck>();
    for (
      let check: ParentCheck | undefined = first;
      check !== undefined && !done.has(check);
      check = blockerOf(check)
    ) {
      if (chain.has(check)) throw swappedKeys(check, context);
      chain.add(check);
    }
    for (const check of [...chain].reverse()) {
      done.add(check);
      yield check;
    }
  }
}

function swappedKeys({ table, reference }: ParentCheck, { catalog }: ReferenceContext): SqlError {
  const constraint = table.indexes.find(({ oid }) => oid === reference.parentIndex)?.name ?? "";
  return new SqlError("23505", `duplicate key value violates unique constraint "${constraint}"`, {
    detail: `Rows cannot exchange their keys while "${reference.name}" cascades.`,
    ...tableFields(table, catalog.types),
    constraint,
  });
}

/** Resolves the tables and the foreign key again: names or storages may have changed. undefined: dropped. */
function resolveCheck(check: ReferenceCheck, catalog: Catalog): ReferenceCheck | undefined {
  // A partition records its changes for the partitioned table that the foreign key names.
  const table = catalog.tableOf(check.type === "parent" ? check.reference.parent : check.table.oid);
  const child = check.type === "parent" ? catalog.tableOf(check.child.oid) : table;
  if (table === undefined || child === undefined) return undefined;
  const reference = referencesOf(child).find(({ oid }) => oid === check.reference.oid);
  if (reference === undefined) return undefined;
  return check.type === "parent" ? { ...check, table, child, reference } : { ...check, table, reference };
}

const columnTypes = ({ catalog }: ReferenceContext, table: Table, columns: readonly number[]): readonly SqlType[] =>
  columns.flatMap((number) => {
    const column = table.columns.find((candidate) => candidate.number === number);
    const type = column && catalog.types.byOid(column.type);
    return type?.base ?? type ?? [];
  });

const textOf = (values: readonly SqlValue[], types: readonly SqlType[], { environment }: ReferenceContext): string =>
  values.map((value, i) => (value === null ? "null" : (types[i]?.textOf(value, environment) ?? ""))).join(", ");

/**
 * `stored`: the children are stored rows that DDL is validating, so none has been removed meanwhile. Parents are read
 * from `stored.parents` without locks.
 */
export async function checkChildren(
  checks: readonly ChildCheck[],
  context: ReferenceContext,
  stored?: { readonly parents: StatementReads | undefined },
): Promise<void> {
  const reads = stored?.parents ?? context.writes;
  const known = knownParents.get(reads) ?? new Set<string>();
  if (checks.length > 1) knownParents.set(reads, known);
  const pending = checks.flatMap((check) => {
    const parent = context.catalog.relationOf(check.reference.parent);
    if (parent?.kind !== "table") return [];
    const entry = check.values.includes(null) ? undefined : parentEntry(check, parent, context);
    const name = entry === undefined ? "" : keyName(entry.key);
    return known.has(name) ? [] : { check, parent, rows: (entry ?? parent).rows, key: entry?.key, name };
  });
  const lookups = [...new Map(pending.map((one) => [one.name, one])).values()].filter(({ key }) => key !== undefined);
  const keys = lookups.flatMap(({ key }) => key ?? []);
  const values = await (stored?.parents?.get(keys) ?? lockParents(lookups, context.writes));
  const found = new Set(lookups.filter((_, i) => values[i] !== undefined).map(({ name }) => name));
  if (known.size > KNOWN_PARENTS_MAX) known.clear();
  for (const name of found) if (name.length <= KNOWN_KEY_BYTES_MAX) known.add(name);
  for (const { check, parent, name } of pending) {
    if (found.has(name)) continue;
    // Another referential action, or a later statement of the transaction, may have removed or changed the child again.
    if (stored === undefined && !(await hasChild(check, parent, context))) continue;
    const { reference, table } = check;
    isReferring(table, reference, check.values, context.catalog.types); // a mix of nulls and values has its own error
    const names = namesOfColumns(table, reference.columns);
    const text = textOf(check.values, columnTypes(context, table, reference.columns), context);
    const detail = `Key (${names.join(", ")})=(${text}) is not present in table "${parent.name}".`;
    throw missingParent(table, reference, detail, context.catalog.types);
  }
}

/** Reads the keys under `key-share` locks. Like UPDATE and DELETE, locks a row before its index entry. */
async function lockParents(
  lookups: readonly { readonly rows: Table["rows"]; readonly key: Uint8Array | undefined }[],
  writes: StatementWrites,
): Promise<StoredValues> {
  const parents = lookups.flatMap(({ rows, key }) => (key === undefined ? [] : { rows, key }));
  const keys = parents.map(({ key }) => key);
  const entries = parents.filter(
    ({ rows, key }) => !equalBytes(key.subarray(0, PREFIX_BYTES), storagePrefix(rows.storage)),
  );
  if (entries.length === 0) return await writes.getLocked(keys, "key-share");
  const found = await writes.get(entries.map(({ key }) => key));
  const values = new Map(entries.map(({ key }, i) => [key, found[i]]));
  const rowKeys = parents.flatMap(({ rows, key }) => {
    const value = values.get(key);
    return values.has(key) ? (value === undefined ? [] : [rowOfEntry(rows, value)]) : [key];
  });
  await writes.lock(rowKeys, "key-share", "wait");
  return await writes.getLocked(keys, "key-share");
}

/** As `checkChildren`, for a point program. It stops unless the parent exists. */
export function lockParentAtOnce(old: ChildCheck, context: ReferenceContext, reads: PointReads): void {
  const check = resolveCheck(old, context.catalog);
  const parent = check && context.catalog.tableOf(check.reference.parent);
  if (check?.type !== "child" || parent === undefined || check.values.includes(null)) stopProgram();
  const { rows, key } = parentEntry(check, parent, context) ?? stopProgram();
  if (storageOfKey(key) !== rows.storage) {
    const row = rowOfEntry(rows, reads.get([key])[0] ?? stopProgram());
    if (reads.lock(row, "key-share", "wait") === undefined) stopProgram();
  }
  if (reads.lock(key, "key-share", "wait") === undefined) stopProgram();
}

/**
 * A query with the parameters `check.from` that finds a child. If there is none, the check has nothing to do.
 * undefined: even then its action would fire the child's statement triggers.
 */
export function childQueryOf(
  check: ParentCheck,
  context: ReferenceContext,
): { readonly sql: string; readonly types: readonly number[] } | undefined {
  const { table, child, reference } = check;
  if (child.triggers?.some(({ level }) => level === "STATEMENT") === true) return undefined;
  const types = columnTypes(context, table, reference.parentColumns);
  const sql = `SELECT 1 FROM ${qualifiedName(child, context.catalog)} WHERE ${whereChild(check, types, context)} LIMIT 1`;
  return { sql, types: oidsOf(types) };
}

/** The key of the parent row, or of its entry in the referenced index. undefined: no parent can have this value. */
function parentEntry(
  { reference, values, table }: ChildCheck,
  parent: Table,
  context: ReferenceContext,
): { readonly rows: Table["rows"]; readonly key: Uint8Array } | undefined {
  const { types } = context.catalog;
  const index = parent.indexes.find(({ oid }) => oid === reference.parentIndex);
  if (index === undefined)
    throw new SqlError("XX000", `the index of the foreign key "${reference.name}" does not exist`);
  const childTypes = columnTypes(context, table, reference.columns);
  // Reorder the values as in the index, and cast them to its types, so that an int4 finds an int8.
  const ordered: SqlValue[] = [];
  for (const part of index.key) {
    const at = reference.parentColumns.indexOf(part.column ?? 0);
    const value = values[at] ?? null;
    const declared = types.byOid(part.type);
    const [from, to] = [childTypes[at], declared?.base ?? declared]; // a domain's modifier would round the value
    if (value === null || from === undefined || to === undefined || from.oid === to.oid) ordered.push(value);
    else {
      try {
        const cast = findCast(from, to, "assignment");
        assert(cast !== undefined, "the type of a child casts to that of its parent", { reference: reference.name });
        const converted = cast.convert(context.environment, value, -1, false);
        if (to.name === "name" && from.representation === "text" && converted !== value) return undefined; // truncated
        ordered.push(converted);
      } catch (error) {
        if (error instanceof SqlError) return undefined; // 5000000000 does not fit an int4
        throw error;
      }
    }
  }
  const leaf = partitionOfKey(parent, index, ordered, context);
  const own = leaf && inheritedIndex(context.catalog, leaf, index.oid);
  if (leaf === undefined || own === undefined) return undefined;
  const { rows } = leaf;
  if (own.storage === rows.storage) return { rows, key: rowKey(rows, ordered, types) };
  return { rows, key: indexEntry(own, ordered, rowKey(rows, [], types), types).key };
}

/** The table that would store a key of a unique index, which includes the partition keys of all levels. */
function partitionOfKey(
  root: Table,
  { key }: Index,
  values: readonly SqlValue[],
  context: ReferenceContext,
): Table | undefined {
  let table: Table | undefined = root;
  while (table?.partitioning !== undefined) {
    const columns = mapColumns(
      table,
      root,
      table.partitioning.key.map(({ column = 0 }) => column),
    );
    const own = columns.map((number) => values[key.findIndex(({ column }) => column === number)] ?? null);
    table = partitionMapOf(context.catalog, table)?.find(own, context.environment);
  }
  return table;
}

/** For FROM and UPDATE. A foreign key does not cover the heirs of its tables. */
export function qualifiedName(table: Table, catalog: Catalog): string {
  const schema = catalog.objectOf(table.schema);
  return `${table.partitioning === undefined ? "ONLY " : ""}${quotedName(schema?.name ?? "public")}.${quotedName(table.name)}`;
}

/** Built-in types that have operators for each other. Without a cast, an index on the child's column is usable. */
const TYPE_FAMILIES: readonly (readonly string[])[] = [
  ["int2", "int4", "int8"],
  ["float4", "float8"],
  ["text", "varchar", "name"],
  ["date", "timestamp", "timestamptz"],
];

const isOfExtension = (type: SqlType | undefined): boolean => type?.kind === "base" && type.schema !== "pg_catalog";

/** The operator of an extension's type is qualified, because its schema may not be on the search path. */
const equalityOf = (type: SqlType | undefined): string =>
  type !== undefined && isOfExtension(type) ? `OPERATOR(${quotedName(type.schema)}.=)` : "=";

/** Makes a child compare as `parentEntry` does. Otherwise `numeric = real` would compare as `double precision`. */
function castOf(from: SqlType | undefined, to: SqlType | undefined): string {
  if (from === undefined || to === undefined || from.name === to.name) return "";
  if (TYPE_FAMILIES.some((names) => names.includes(from.name) && names.includes(to.name))) return "";
  return `::${quotedName(to.schema)}.${quotedName(to.name)}`;
}

/** `types`: the parameter types, in which the values are compared. */
function whereChild(
  { child, reference: { columns } }: Pick<ParentCheck, "child" | "reference">,
  types: readonly SqlType[],
  context: ReferenceContext,
  values: readonly SqlValue[] = [],
  [table, key]: readonly [string, string] = ["", "$"],
): string {
  const childTypes = columnTypes(context, child, columns);
  return namesOfColumns(child, columns)
    .map((name, i) => {
      if (values[i] === null) return `${quotedName(name)} IS NULL`;
      return `${table}${quotedName(name)}${castOf(childTypes[i], types[i])} ${equalityOf(types[i])} ${key}${i + 1}`;
    })
    .join(" AND ");
}

const oidsOf = (types: readonly SqlType[]): readonly number[] => types.map(({ oid }) => oid);

async function hasChild(
  { table, reference, values }: ChildCheck,
  parent: Table,
  context: ReferenceContext,
): Promise<boolean> {
  const types = columnTypes(context, table, reference.columns);
  const parentTypes = columnTypes(context, parent, reference.parentColumns);
  // An extension's type may equate values that the parent's type distinguishes, as citext does for text.
  const asParent = namesOfColumns(table, reference.columns).flatMap((name, i) => {
    const cast = values[i] === null || !isOfExtension(types[i]) ? "" : castOf(types[i], parentTypes[i]);
    return cast === "" ? [] : `${quotedName(name)}${cast} ${equalityOf(parentTypes[i])} $${i + 1}${cast}`;
  });
  const where = [whereChild({ child: table, reference }, types, context, values), ...asParent].join(" AND ");
  const sql = `SELECT 1 FROM ${qualifiedName(table, context.catalog)} WHERE ${where} LIMIT 1`;
  return (await context.session.run(sql, values, oidsOf(types))).length > 0;
}

/**
 * Runs the action of a batch as one statement. If a child remains, the parents are checked one by one for the error.
 */
async function checkParents(batch: readonly ParentCheck[], context: ReferenceContext): Promise<void> {
  const [first] = batch;
  assert(first !== undefined, "a batch is not empty");
  const { table, child, reference } = first;
  const action = actionOf(first);
  const types = columnTypes(context, table, reference.parentColumns);
  const old =
    batch.length < BATCH_PARENTS_MIN
      ? undefined
      : keyTable(
          batch.map(({ from }) => from),
          types,
        );
  if (old === undefined) {
    for (const check of batch) await checkParent(check, context);
    return;
  }
  const { session } = context;
  const name = `${qualifiedName(child, context.catalog)} c`;
  const where = whereChild(first, types, context, [], ["c.", "k.k"]);
  const isCheck = action === "no-action" || action === "restrict";
  if (action === "cascade" && first.to === undefined) {
    await session.run(`DELETE FROM ${name} USING ${old.from} WHERE ${where}`, old.parameters, old.types);
  } else if (!isCheck) {
    const rows = batch.map(({ from, to = [] }) => [...from, ...to]);
    const keys = (action === "cascade" ? keyTable(rows, [...types, ...types]) : undefined) ?? old;
    const valueOf = (i: number): string =>
      action === "cascade" ? `k.k${types.length + i + 1}` : action === "set-null" ? "NULL" : "DEFAULT";
    const sets = assignedNames(first).map((column, i) => `${column} = ${valueOf(i)}`);
    await session.run(
      `UPDATE ${name} SET ${sets.join(", ")} FROM ${keys.from} WHERE ${where}`,
      keys.parameters,
      keys.types,
    );
  }
  // With LIMIT 1 the planner would expect an early match, and usually there is none.
  const query = [`SELECT count(*) > 0 FROM ${name}, ${old.from} WHERE ${where}`, old.parameters, old.types] as const;
  const latest = await session.runLatest?.(child, ...query);
  const needsOwn = mayKeepKey(first) || (isCheck && latest === undefined);
  const found = [...(latest ?? []), ...(needsOwn ? await session.run(...query) : [])];
  if (found.some(([hasChild]) => hasChild === true)) for (const check of batch) await checkParent(check, context, true);
}

/** The quoted names of the child's columns that the action sets. */
const assignedNames = ({ child, reference, to }: ParentCheck): readonly string[] =>
  namesOfColumns(child, (to === undefined ? deleteSetColumns(reference) : undefined) ?? reference.columns).map(
    quotedName,
  );

/** The statement of CASCADE, SET NULL or SET DEFAULT. Its parameters are `check.from`, and for a cascade `check.to`. */
export function actionStatementOf(
  check: ParentCheck,
  context: ReferenceContext,
): { readonly sql: string; readonly types: readonly number[] } {
  const { table, child, reference, from, to } = check;
  const [action, name] = [actionOf(check), qualifiedName(child, context.catalog)];
  const parentTypes = columnTypes(context, table, reference.parentColumns);
  const [where, types] = [whereChild(check, parentTypes, context), oidsOf(parentTypes)];
  if (action === "cascade" && to === undefined) return { sql: `DELETE FROM ${name} WHERE ${where}`, types };
  const valueOf = (i: number): string =>
    action === "cascade" ? `$${from.length + 1 + i}` : action === "set-null" ? "NULL" : "DEFAULT";
  const sets = assignedNames(check).map((column, i) => `${column} = ${valueOf(i)}`);
  const sql = `UPDATE ${name} SET ${sets.join(", ")} WHERE ${where}`;
  return { sql, types: action === "cascade" ? [...types, ...types] : types };
}

/** `isApplied`: a batch has run the action. Running it again would fire the triggers of remaining children twice. */
async function checkParent(check: ParentCheck, context: ReferenceContext, isApplied = false): Promise<void> {
  const { table, reference, from, to } = check;
  const action = actionOf(check);
  const parentTypes = columnTypes(context, table, reference.parentColumns);
  const types = oidsOf(parentTypes);
  const where = whereChild(check, parentTypes, context);
  if (action === "no-action" || action === "restrict") return await checkNoChildren(check, context, where, types, true);
  if (!isApplied) {
    const statement = actionStatementOf(check, context);
    await context.session.run(statement.sql, action === "cascade" ? [...from, ...(to ?? [])] : from, statement.types);
  }
  if (mayKeepKey(check)) await checkNoChildren(check, context, where, types);
  await checkNoNewerChild(check, context, where, types);
}

/**
 * Whether the action may assign the old key again: as the default, or because the child's type rounds the new one, as
 * an integer does when 1 becomes 1.2. The update has then changed nothing, and so checked nothing.
 */
function mayKeepKey(check: ParentCheck): boolean {
  if (!isUpdateCascade(check)) return actionOf(check) === "set-default";
  const { table, child, reference } = check;
  return reference.columns.some((number, i) => {
    const own = child.columns.find((it) => it.number === number);
    const parent = table.columns.find((it) => it.number === reference.parentColumns[i]);
    return own?.type !== parent?.type || own?.typmod !== parent?.typmod;
  });
}

/** Fails with 40001 if the action missed a child that is newer than the transaction's snapshot. */
async function checkNoNewerChild(
  { child, from }: ParentCheck,
  context: ReferenceContext,
  where: string,
  types: readonly number[],
): Promise<void> {
  const found = await context.session.runLatest?.(child, firstChild(child, where, context), from, types);
  if (found === undefined || found.length === 0) return;
  // The action itself may leave children with the old key: 1.0 cascades to 1.00, or the key is their default.
  const count = [`SELECT count(*) FROM ${qualifiedName(child, context.catalog)} WHERE ${where}`, from, types] as const;
  const [latest, own] = [await context.session.runLatest?.(child, ...count), await context.session.run(...count)];
  if (latest?.[0]?.[0] === own[0]?.[0]) return;
  throw concurrentUpdate({
    detail: `Another transaction has added a row to "${child.name}" that references the changed row.`,
    hint: "The transaction has changed nothing. It might succeed if retried.",
  });
}

const firstChild = (child: Table, where: string, context: ReferenceContext): string =>
  `SELECT 1 FROM ${qualifiedName(child, context.catalog)} WHERE ${where} LIMIT 1 FOR KEY SHARE`;

/** Fails with 23503 if a child has the old key. `isLatest`: even a child newer than the transaction's snapshot. */
async function checkNoChildren(
  check: ParentCheck,
  context: ReferenceContext,
  where: string,
  types: readonly number[],
  isLatest = false,
): Promise<void> {
  const { table, child, reference, from } = check;
  const parents = namesOfColumns(table, reference.parentColumns);
  const parentTypes = columnTypes(context, table, reference.parentColumns);
  const { session } = context;
  // Another row may have taken the key meanwhile. A row that had it only at the snapshot does not count: the unique
  // index may be newer (catalog/index-after-snapshot).
  if (actionOf(check) !== "restrict") {
    const same = parents
      .map((column, i) => `${quotedName(column)} ${equalityOf(parentTypes[i])} $${i + 1}`)
      .join(" AND ");
    const sql = `SELECT 1 FROM ${qualifiedName(table, context.catalog)} WHERE ${same} LIMIT 1`;
    const others = (await session.runLatest?.(table, sql, from, types)) ?? (await session.run(sql, from, types));
    if (others.length > 0) return;
  }
  const query = [firstChild(child, where, context), from, types] as const;
  const found = (isLatest ? await session.runLatest?.(child, ...query) : undefined) ?? (await session.run(...query));
  if (found.length === 0) return;
  const text = textOf(from, parentTypes, context);
  throw new SqlError(
    "23503",
    `update or delete on table "${table.name}" violates foreign key constraint "${reference.name}" on table "${child.name}"`,
    {
      detail: `Key (${parents.join(", ")})=(${text}) is still referenced from table "${child.name}".`,
      ...tableFields(child, context.catalog.types),
      constraint: reference.name,
    },
  );
}
