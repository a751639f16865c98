/** Binds a body in the standard's syntax (BEGIN ATOMIC or RETURN), to find the objects and columns that it uses. */
import type { Node, RangeVar } from "@pgsql/types";
import { possibleUsers } from "../../catalog/name-mentions.ts";
import type { CatalogObject, Oid } from "../../catalog/relation.ts";
import { isInput, type Routine } from "../../catalog/routine.ts";
import { signatureOf } from "../../definitions/routine-definitions.ts";
import type { PlanContext } from "../../query/query-plan.ts";
import { SqlError } from "../../sql-error.ts";
import { as, nameOf, replaceNode, visit } from "../../syntax/node-tag.ts";
import { type ParsedStatement, parseStatements } from "../../syntax/parse-statement.ts";
import type { DdlContext } from "../ddl-context.ts";
import type { Dependency } from "../object-kind.ts";
import { namedArbiter, objectsIn, rewritten } from "../stored-names.ts";
import { referencesOf } from "../stored-references.ts";
import { planBodyStatement } from "./validation.ts";

export interface BodyText {
  /** Freshly parsed and not shared. For RETURN, a SELECT of its expression. */
  readonly node: Node;
  /** The relations in FROM and USING, which may have an alias list. */
  readonly ranges: readonly (readonly [RangeVar, Oid])[];
  readonly dependencies: readonly Dependency[];
  /** False if it could be bound only in part. */
  readonly isValid: boolean;
}

/** One element for each statement. Empty for a body in quotes, which as in PostgreSQL depends on nothing. */
export function readBody(context: PlanContext, routine: Routine): readonly BodyText[] {
  const { form, statements = [] } = routine.standardBody ?? {};
  return statements
    .flatMap((sql) => parseStatements(form === "return" ? `SELECT ${sql}` : sql))
    .map((statement) => readStatement(context, routine, statement));
}

function readStatement(context: PlanContext, routine: Routine, statement: ParsedStatement): BodyText {
  const { catalog } = context;
  const { node, text } = statement;
  const named = new Map<object, Oid>();
  const found = new Map<string, Dependency>();
  // The binder also reports what the views, defaults and checks of the named relations use.
  const add = (source: string, oid: Oid, column?: number): void => {
    if (source === text && oid !== 0 && oid !== routine.oid) found.set(`${oid}.${column ?? 0}`, { oid, column });
  };
  const tracking: PlanContext = {
    ...context,
    authority: undefined,
    onRelation(range, oid, source) {
      named.set(range, oid);
      add(source, oid);
    },
    onColumn: ({ tableOid, columnNumber }, source) =>
      add(source, tableOid, columnNumber > 0 ? columnNumber : undefined),
    onObject: (oid, source) => add(source, oid),
    onLiteral(literal) {
      for (const oid of [literal.type.oid, ...referencesOf(literal)]) add(literal.statement, oid);
    },
  };
  let isValid = true;
  try {
    planBodyStatement(tracking, routine, statement);
  } catch (error) {
    if (!(error instanceof SqlError) || error.sqlState.startsWith("57")) throw error;
    isValid = false;
  }
  const searchPath = routine.standardBody?.searchPath ?? [];
  if (text.includes("val(")) for (const oid of objectsIn(catalog, { sql: text, searchPath }, "query")) add(text, oid);
  const ranges: (readonly [RangeVar, Oid])[] = [];
  visit(node, (inner) => {
    const range = as(inner, "RangeVar");
    const oid = range && named.get(range);
    if (range !== undefined && oid !== undefined) ranges.push([range, oid]);
    add(text, namedArbiter(catalog, inner, searchPath)?.constraint ?? 0);
  });
  return { node, ranges, dependencies: [...found.values()], isValid };
}

export const bodyDependencies = (context: PlanContext, routine: Routine): readonly Dependency[] =>
  readBody(context, routine).flatMap(({ dependencies }) => dependencies);

/**
 * A body may qualify a parameter with the name of its routine. After a rename such a reference is `$1`, which no table
 * can capture. So is a field of a parameter that has the new name.
 */
export function withOwnQualifier(context: PlanContext, routine: Routine, oldName: string): Routine {
  const body = routine.standardBody;
  if (body === undefined || oldName === routine.name) return routine;
  const inputs = routine.parameters.filter(isInput).map(({ name }) => name);
  const statements = body.statements.map((sql) => {
    const text = body.form === "return" ? `SELECT ${sql}` : sql;
    const [statement] = parseStatements(text);
    const fields = new Map<number | undefined, boolean>();
    if (statement === undefined) return sql;
    const onParameter = (location: number | undefined, isField: boolean): void => void fields.set(location, isField);
    readStatement({ ...context, onParameter }, { ...routine, name: oldName }, statement);
    const stored = { sql, searchPath: body.searchPath };
    return rewritten(stored, body.form === "return" ? "expression" : "query", (node) => {
      const { fields: parts = [], location } = as(node, "ColumnRef") ?? {};
      const isField = fields.get(location);
      if (isField === undefined || parts.length < 2 || ![oldName, routine.name].includes(nameOf(parts[0])))
        return false;
      const [name, ...indirection] = parts.slice(isField ? -2 : -1);
      const arg: Node = { ParamRef: { number: inputs.indexOf(nameOf(name)) + 1 } };
      replaceNode(node, isField ? { A_Indirection: { arg, indirection } } : arg);
      return true;
    }).sql;
  });
  return { ...routine, standardBody: { ...body, statements } };
}

/** The routines whose bodies may use the relation. */
export const possibleReaders = ({ change: { catalog } }: DdlContext, relation: CatalogObject): readonly Routine[] =>
  possibleUsers(catalog, [relation])
    .filter((object) => object.kind === "routine")
    .filter(({ standardBody }) =>
      standardBody?.statements.some((sql) => sql.includes(relation.name.replaceAll('"', '""'))),
    );

/** Fails with 0A000, for a change of the column's type. */
export function checkNoBodyUses(ddl: DdlContext, table: CatalogObject, column: number): void {
  const user = possibleReaders(ddl, table).find((routine) =>
    bodyDependencies(ddl.plan, routine).some((it) => it.oid === table.oid && it.column === column),
  );
  if (user === undefined) return;
  throw ddl.error("0A000", "cannot alter type of a column used by a function or procedure").with({
    detail: `function ${signatureOf(ddl.plan, user)} depends on the column`,
  });
}
