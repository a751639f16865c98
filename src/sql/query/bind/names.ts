/**
 * Resolves column and table names, and builds the errors for unknown names.
 * Source  PostgreSQL 15, src/backend/parser/parse_relation.c, for the rules, the messages and their hints.
 */

import type { SqlError } from "../../sql-error.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import type { Binding } from "./binding.ts";
import type { NameScope, ScopeTable } from "./scope.ts";
import { systemColumnsNamed } from "./system-columns.ts";

export function findColumn(
  binding: Binding,
  scope: NameScope,
  name: string,
  location: number | undefined,
): Expression | undefined {
  for (let at: NameScope | undefined = scope; at !== undefined; at = at.parent) {
    const found = findOwnColumn(binding, at, name, location);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Like `findColumn`, without the enclosing queries. */
export function findOwnColumn(
  binding: Binding,
  scope: NameScope,
  name: string,
  location: number | undefined,
): Expression | undefined {
  const found = scope.tables.flatMap((table) => (table.hasPlainColumns ? columnsNamed(binding, table, name) : []));
  if (found.length > 1) throw binding.error("42702", `column reference "${name}" is ambiguous`, location);
  return found[0] && located(binding.recordColumn(found[0].expression), location);
}

function columnsNamed(binding: Binding, table: ScopeTable, name: string): ScopeTable["columns"] {
  const { columns, systemColumns: system } = table;
  spend(1 + (columns.length >> 3));
  const found = (system === undefined ? columns : [...columns, ...system]).filter((column) => column.name === name);
  return found.length > 0 ? found : systemColumnsNamed(binding, table, name);
}

/** Whether a wrong schema or database in a name is an error. Stored SQL may have earlier ones. */
export const checksQualifiers = ({ context, isStored }: Binding): boolean =>
  context.checksQualifiers === true && !isStored;

export function findTable(
  binding: Binding,
  scope: NameScope,
  schema: string | undefined,
  name: string,
  location: number | undefined,
): ScopeTable | undefined {
  let table: ScopeTable | undefined;
  for (let at: NameScope | undefined = scope; at !== undefined; at = at.parent) {
    spend(at.tables.length >> 2);
    const found = at.tables.filter(
      (it) => it.name === name && (schema === undefined || (it.schema ?? schema) === schema),
    );
    if (found.length > 1) throw binding.error("42P09", `table reference "${name}" is ambiguous`, location);
    if (found[0] !== undefined && (schema === undefined || (found[0].schema ?? found[0].currentSchema) === schema)) {
      table = found[0];
      break;
    }
    // A rename in 0.1.0 left an alias in stored SQL. Even there, `public.t` prefers an outer table.
    if (!checksQualifiers(binding)) table ??= found[0];
  }
  if (table?.isOwnRow === true) binding.recorder?.useRow({ name, schema: table.currentSchema });
  return table;
}

export function findQualified(
  binding: Binding,
  table: ScopeTable,
  name: string,
  location: number | undefined,
): Expression | undefined {
  const found = columnsNamed(binding, table, name);
  if (found.length > 1) throw binding.error("42702", `column reference "${name}" is ambiguous`, location);
  return found[0] && located(binding.recordColumn(found[0].expression), location);
}

function located(expression: Expression, location: number | undefined): Expression {
  return expression.type === "variable" ? variableOf(expression.variable, location) : expression;
}

export function missingTable(binding: Binding, scope: NameScope, name: string, location: number | undefined): SqlError {
  const all = [...ancestors(scope)];
  if (all.some(({ hidden, tables }) => [...hidden, ...tables].some((table) => table.name === name))) {
    return binding.error("42P01", `invalid reference to FROM-clause entry for table "${name}"`, location, {
      hint: `There is an entry for table "${name}", but it cannot be referenced from this part of the query.`,
    });
  }
  const renamed = all
    .flatMap(({ tables }) => tables)
    .find(({ columns, name: alias }) => {
      const [first] = columns;
      const variable = first?.expression.type === "variable" ? first.expression.variable : undefined;
      if (variable === undefined || variable.tableOid === 0 || alias === undefined) return false;
      return binding.catalog.relationOf(variable.tableOid)?.name === name;
    });
  if (renamed?.name !== undefined) {
    return binding.error("42P01", `invalid reference to FROM-clause entry for table "${name}"`, location, {
      hint: `Perhaps you meant to reference the table alias "${renamed.name}".`,
    });
  }
  return binding.error("42P01", `missing FROM-clause entry for table "${name}"`, location);
}

const systemColumns: ReadonlySet<string> = new Set(["ctid", "xmax", "cmin", "cmax", "tableoid"]);

export function missingColumn(
  binding: Binding,
  scope: NameScope,
  table: string | undefined,
  name: string,
  location: number | undefined,
): SqlError {
  if (systemColumns.has(name) && table !== "excluded" && scope.tables.some(({ relation }) => relation !== undefined))
    return binding.error("0A000", `the system column ${name} is not supported`, location);
  const message = table === undefined ? `column "${name}" does not exist` : `column ${table}.${name} does not exist`;
  return binding.error("42703", message, location, { hint: hintFor(scope, table, name) });
}

/**
 * Suggests the nearest column by edit distance, up to half the name's length. In a tie of two, both are suggested; in a
 * larger tie, none.
 * Source  errorMissingColumn() and updateFuzzyAttrMatchState().
 */
function hintFor(scope: NameScope, table: string | undefined, name: string): string | undefined {
  let distance = 4; // MAX_FUZZY_DISTANCE + 1
  let nearest: string[] = [];
  for (const { tables } of ancestors(scope)) {
    for (const entry of tables) {
      if (entry.name === undefined) continue;
      // for a qualified name, typos in the table name count too
      const extra = table === undefined ? 0 : editDistance(table, entry.name);
      for (const column of entry.columns) {
        const columnDistance = editDistance(name, column.name);
        if (columnDistance > name.length / 2) continue;
        const all = columnDistance + extra;
        if (all > distance || all > 3) continue;
        if (all < distance) nearest = [];
        distance = all;
        nearest.push(`"${entry.name}.${column.name}"`);
      }
    }
  }
  const [first, second, third] = nearest;
  if (first === undefined || third !== undefined) return undefined;
  return second === undefined
    ? `Perhaps you meant to reference the column ${first}.`
    : `Perhaps you meant to reference the column ${first} or the column ${second}.`;
}

function* ancestors(scope: NameScope): Iterable<NameScope> {
  for (let at: NameScope | undefined = scope; at !== undefined; at = at.parent) yield at;
}

/** Levenshtein distance with unit costs. */
function editDistance(a: string, b: string): number {
  let previous = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const current = [i];
    for (let j = 1; j <= b.length; j++) {
      const replaced = (previous[j - 1] as number) + (a[i - 1] === b[j - 1] ? 0 : 1);
      current.push(Math.min(replaced, (previous[j] as number) + 1, (current[j - 1] as number) + 1));
    }
    previous = current;
  }
  return previous[b.length] as number;
}
