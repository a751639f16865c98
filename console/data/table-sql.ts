/**
 * The statements of the table browser. Values are literals without a type, so the column's own type parses their text.
 *
 * console/row-as-seen. A row is updated or deleted only in the version that the page has read, and an update writes
 *     only the columns that the user has changed.
 * console/page-by-key. A page continues after the key of the previous one, and rows are never counted. Without a key
 *     it skips the rows of the pages that the user has turned.
 */

import type { SqlTable } from "../../src/api/console-pages.ts";
import type { ColumnOutline, RelationOutline } from "../../src/sql/contract/outline.ts";
import { quoteIdentifier, quoteLiteral } from "../../src/sql/functions/quote.ts";

export const operators = ["=", "≠", "<", "≤", ">", "≥", "contains", "is null", "is not null"] as const;
export type Operator = (typeof operators)[number];
export type RowFilter = readonly [column: string, operator: Operator, value: string];

export interface Sort {
  readonly column: string;
  readonly isDescending: boolean;
}

export interface Selection {
  readonly filters: readonly RowFilter[];
  readonly sort: Sort | undefined;
}

export interface BrowsedRow {
  /** In the order of the relation's columns. */
  readonly values: readonly (string | null)[];
  /** The positions of the values that are only a start. */
  readonly clipped: readonly number[];
  /** Its `tableoid`, `ctid` and `xmin`. Empty for a row of a view. */
  readonly version: readonly (string | null)[];
}

/** A page begins `skip` rows after the row `after`, or after the start. */
export interface PageStart {
  readonly after?: BrowsedRow | undefined;
  readonly skip: number;
}

/** By column. Undefined is the column's default. */
export type Edits = ReadonlyMap<string, string | null | undefined>;

const VERSION = ["tableoid", "ctid", "xmin"];
/** Types whose text compares as their value does, when it is written as a literal. */
const KEY_TYPE = /^(?:smallint|integer|bigint|numeric|real|double|text|character|uuid|date|time|boolean|bytea|inet)\b/;

export const fullName = ({ schema, name }: Pick<RelationOutline, "schema" | "name">): string =>
  `${quoteIdentifier(schema)}.${quoteIdentifier(name)}`;

export const hasValue = (operator: Operator): boolean => !operator.startsWith("is ");

/** Parses the filters of a link. Undefined: they are malformed. */
export function parseFilters(json: string): readonly RowFilter[] | undefined {
  const isFilter = (one: unknown): one is RowFilter =>
    Array.isArray(one) &&
    one.length === 3 &&
    one.every((part) => typeof part === "string") &&
    operators.some((operator) => operator === one[1]);
  try {
    const parsed: unknown = JSON.parse(json);
    return Array.isArray(parsed) && parsed.every(isFilter) ? parsed : undefined;
  } catch {
    return undefined;
  }
}

function conditionOf([column, operator, value]: RowFilter): string {
  const name = quoteIdentifier(column);
  if (!hasValue(operator)) return `${name} ${operator}`;
  if (operator === "contains") return `${name}::text ilike ${quoteLiteral(`%${value.replace(/[\\%_]/g, "\\$&")}%`)}`;
  const spelled: Partial<Record<Operator, string>> = { "≠": "is distinct from", "≤": "<=", "≥": ">=" };
  return `${name} ${spelled[operator] ?? operator} ${quoteLiteral(value)}`;
}

/** The columns of the primary key, in its order. */
export function keyOf({ columns, indexes }: RelationOutline): readonly ColumnOutline[] {
  const key = indexes.find(({ isPrimary }) => isPrimary)?.key ?? [];
  return key.flatMap((part) => columns.find(({ name }) => quoteIdentifier(name) === part) ?? []);
}

/** The sorted column, and then the primary key, which breaks ties. */
function orderOf(relation: RelationOutline, sort: Sort | undefined): readonly ColumnOutline[] {
  return [...new Set([...relation.columns.filter(({ name }) => name === sort?.column), ...keyOf(relation)])];
}

/** The rows after `row`. NULL is the greatest value. Each level begins with a bound that an index can use. */
function afterCondition(relation: RelationOutline, sort: Sort | undefined, { values }: BrowsedRow): string {
  const isDescending = sort?.isDescending === true;
  const beyond = isDescending ? "<" : ">";
  return orderOf(relation, sort).reduceRight((rest, column) => {
    const [name, value = null] = [quoteIdentifier(column.name), values[relation.columns.indexOf(column)]];
    if (value === null) return isDescending ? `(${name} is not null or ${rest})` : `(${name} is null and ${rest})`;
    const strictly = `${name} ${beyond} ${quoteLiteral(value)}`;
    if (rest === "") return strictly;
    const after = `(${name} ${beyond}= ${quoteLiteral(value)} and (${strictly} or ${rest}))`;
    return isDescending || column.isNotNull ? after : `(${after} or ${name} is null)`;
  }, "");
}

function selectText(relation: RelationOutline, more: readonly string[], conditions: readonly string[]): string {
  const names = [...relation.columns.map(({ name }) => quoteIdentifier(name)), ...more];
  const where = conditions.length === 0 ? "" : ` where ${conditions.join(" and ")}`;
  return `select ${names.join(", ")} from ${fullName(relation)}${where}`;
}

function orderText(relation: RelationOutline, sort: Sort | undefined): string {
  const names = orderOf(relation, sort).map(({ name }) => quoteIdentifier(name));
  // Unsorted, a table without a key is read in storage order. Ordering by `ctid` would sort all of it.
  if (names.length > 0 && relation.kind === "table" && keyOf(relation).length === 0) names.push("tableoid", "ctid");
  const direction = sort?.isDescending === true ? " desc" : "";
  return names.length === 0 ? "" : ` order by ${names.map((name) => name + direction).join(", ")}`;
}

/** All selected rows. */
export const selectionQuery = (relation: RelationOutline, { filters, sort }: Selection): string =>
  selectText(relation, [], filters.map(conditionOf)) + orderText(relation, sort);

/** console/page-by-key. `rowsOf` reads its result. */
export function pageQuery(
  relation: RelationOutline,
  { filters, sort }: Selection,
  start: PageStart,
  limit: number,
): string {
  const conditions = filters.map(conditionOf);
  if (start.after !== undefined) conditions.push(afterCondition(relation, sort, start.after));
  const select = selectText(relation, relation.kind === "table" ? VERSION : [], conditions);
  return `${select}${orderText(relation, sort)} limit ${limit}${start.skip === 0 ? "" : ` offset ${start.skip}`}`;
}

export function rowsOf({ kind }: RelationOutline, { columns, rows, clipped = [] }: SqlTable): readonly BrowsedRow[] {
  const width = columns.length - (kind === "table" ? VERSION.length : 0);
  return rows.map((row, i) => {
    const positions = clipped.filter(([at]) => at === i).map(([, column]) => column);
    const version = positions.some((column) => column >= width) ? [] : row.slice(width);
    return { values: row.slice(0, width), clipped: positions, version };
  });
}

export function nextStart(
  relation: RelationOutline,
  sort: Sort | undefined,
  start: PageStart,
  rows: readonly BrowsedRow[],
): PageStart {
  const last = rows.at(-1);
  const isUsable = (column: ColumnOutline): boolean =>
    KEY_TYPE.test(column.type) && last?.clipped.includes(relation.columns.indexOf(column)) === false;
  const hasKey = keyOf(relation).length > 0 && orderOf(relation, sort).every(isUsable);
  return hasKey ? { after: last, skip: 0 } : { after: start.after, skip: start.skip + rows.length };
}

const valueText = (value: string | null | undefined): string =>
  value === undefined ? "default" : value === null ? "null" : quoteLiteral(value);

export function insertText(relation: RelationOutline, edits: Edits): string {
  if (edits.size === 0) return `insert into ${fullName(relation)} default values`;
  const [names, values] = [Array.from(edits.keys(), quoteIdentifier), Array.from(edits.values(), valueText)];
  return `insert into ${fullName(relation)} (${names.join(", ")}) values (${values.join(", ")})`;
}

/** console/row-as-seen. Without edits it deletes the row. A second statement reads the row as it is afterwards. */
export function changeText(relation: RelationOutline, { version }: BrowsedRow, edits?: Edits): string {
  const conditions = VERSION.map((name, i) => `${name} = ${valueText(version[i] ?? null)}`);
  const assignments = Array.from(edits ?? [], ([name, value]) => `${quoteIdentifier(name)} = ${valueText(value)}`);
  const change =
    edits === undefined
      ? `delete from ${fullName(relation)}`
      : `update ${fullName(relation)} set ${assignments.join(", ")}`;
  return `${change} where ${conditions.join(" and ")}; ${selectText(relation, VERSION, conditions.slice(0, 2))}`;
}

/** Why the statements of `changeText` have changed nothing, and the row as it is now. Undefined: they have. */
export function refusalOf(
  relation: RelationOutline,
  row: BrowsedRow,
  [change, reread]: readonly SqlTable[],
): { readonly reason: string; readonly current: BrowsedRow | undefined } | undefined {
  if (change?.tag.endsWith(" 0") !== true) return undefined;
  const [current] = reread === undefined ? [] : rowsOf(relation, reread);
  if (current === undefined) return { reason: "it was deleted, or its key was changed, after it was loaded", current };
  const isSame = current.version.join() === row.version.join();
  return { reason: isSame ? "a policy or a trigger prevents it" : "it was changed after it was loaded", current };
}
