/**
 * The parameters and variables of a routine, as the SQL in its body sees them.
 * Source  PostgreSQL 15, sections 38.5.1 and 43.11.1 of its documentation.
 */

import type { StoredExpression } from "../../catalog/bindings.ts";
import { bodyTexts, inputTypesOf, type Routine } from "../../catalog/routine.ts";
import { hasState } from "../../sql-error.ts";
import { LARGE_TEXT, type ParsedStatement, type ParseText, parseStatements } from "../../syntax/parse-statement.ts";
import { checkBodyLength } from "../../syntax/plpgsql/parse-body.ts";
import { collatedType } from "../../values/collation.ts";
import type { CompositeField, CompositeType } from "../../values/record-type.ts";
import { baseTypeOf, requireType, type SqlType, type SqlTypes } from "../../values/sql-type.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { Binding, RoutineVariables } from "./binding.ts";
import { layoutOfType, positionIn } from "./stored-names.ts";

/** The fields of a composite type, or of a `record` whose fields are known. */
export const fieldsOfType = (type: SqlType): readonly CompositeField[] | undefined =>
  (baseTypeOf(type) as Partial<CompositeType>).fields;

/** Resolves a name that may be a column or a variable. `bindColumn` fails if it is no column. */
export function columnOrVariable(
  binding: Binding,
  variables: RoutineVariables,
  { names, location }: { readonly names: readonly string[]; readonly location: number | undefined },
  bindColumn: () => Expression,
): Expression {
  const find = (isOptional: boolean): Expression | undefined => {
    const found = binding.at(location, () => variables.find(binding, names, isOptional));
    return found && { ...found, location };
  };
  if (variables.conflicts === "use_variable") return find(false) ?? bindColumn();
  let column: Expression;
  try {
    column = bindColumn();
  } catch (error) {
    const variable = hasState(error, "42703", "42P01") ? find(false) : undefined;
    if (variable === undefined) throw error;
    return variable;
  }
  if (variables.conflicts === "use_column" || find(true) === undefined) return column;
  throw binding.error("42702", `column reference "${names.join(".")}" is ambiguous`, location, {
    detail: "It could refer to either a PL/pgSQL variable or a table column.",
  });
}

export function fieldNamed(binding: Binding, argument: Expression, name: string): Expression | undefined {
  const fields = fieldsOfType(argument.dataType) ?? [];
  const index = positionIn(layoutOfType(binding, argument.dataType, fields), name);
  if (index >= 0) binding.recordField(argument.dataType, index);
  const field = fields[index];
  return field && { type: "field", argument, index, dataType: field.type, typmod: field.typmod };
}

/** The variables of an SQL routine. `argument` returns the value of an input parameter. */
export function sqlVariables(
  { name: routineName, parameters }: Pick<Routine, "name" | "parameters">,
  text: string,
  argument: (binding: Binding, index: number) => Expression,
): RoutineVariables {
  const inputs = parameters.filter(({ mode }) => mode !== "out" && mode !== "table").map(({ name }) => name);
  const find = (binding: Binding, [name = "", field, more]: readonly string[]): Expression | undefined => {
    const index = /^\$\d+$/.test(name) ? Number(name.slice(1)) - 1 : inputs.indexOf(name);
    if (index < 0 || index >= inputs.length || more !== undefined) return undefined;
    return field === undefined ? argument(binding, index) : fieldNamed(binding, argument(binding, index), field);
  };
  return {
    text,
    conflicts: "use_column",
    find: (binding, names) =>
      (names[0] === (binding.bindings?.routine ?? routineName) && names.length > 1
        ? find(binding, names.slice(1))
        : undefined) ?? find(binding, names),
  };
}

/** The variables of an SQL routine that is not polymorphic, for binding its body outside a call. */
export function declaredVariables(types: SqlTypes, routine: Routine, text: string): RoutineVariables {
  const inputs = inputTypesOf(routine);
  return sqlVariables(routine, text, (binding, i) => slotOf(binding, i, requireType(types, inputs[i] ?? 0)));
}

/** The variable in a slot, which the statement receives as a parameter. */
export function slotOf(binding: Binding, index: number, type: SqlType, typmod = -1): Expression {
  binding.usesSession = true;
  return { type: "parameter", index, dataType: currentType(binding, type), typmod };
}

/** DDL in a running routine replaces the catalog, and with it the objects of its types. */
export function currentType({ catalog }: Binding, type: SqlType): SqlType {
  const current = type.kind === "pseudo" ? type : (catalog.types.byOid(type.oid) ?? type);
  return type.collationUse === undefined ? current : collatedType(current, type.collationUse);
}

export interface BodyStatement extends ParsedStatement {
  /** Absent for a body in quotes. */
  readonly stored?: StoredExpression;
}

const bodies = new WeakMap<object, readonly BodyStatement[]>();

/** A quoted body that is too long for the main thread. It is not inlined, and needs `parseLongBody`. */
export const hasLongBody = ({ source, standardBody }: Routine): boolean =>
  standardBody === undefined && source.length >= LARGE_TEXT;

/** Afterwards `statementsOf` has the statements. */
export async function parseLongBody(routine: Routine, parse: ParseText): Promise<void> {
  checkBodyLength(routine.source.length);
  if (!bodies.has(routine)) bodies.set(routine, await parse(routine.source));
}

/** The statements of an SQL routine. */
export function statementsOf(routine: Pick<Routine, "source" | "standardBody">): readonly BodyStatement[] {
  let statements = bodies.get(routine);
  if (statements === undefined) {
    const { statements: texts = [routine.source] } = routine.standardBody ?? {};
    checkBodyLength(texts.reduce((sum, { length }) => sum + length, 0));
    statements =
      routine.standardBody === undefined
        ? parseStatements(routine.source)
        : bodyTexts(routine).flatMap((stored) => parseBodyText(routine, stored));
    bodies.set(routine, statements);
  }
  return statements;
}

export const parseBodyText = (
  routine: Pick<Routine, "standardBody">,
  stored: StoredExpression,
): readonly (ParsedStatement & { readonly stored: StoredExpression })[] =>
  parseStatements(routine.standardBody?.form === "return" ? `SELECT ${stored.sql}` : stored.sql).map((it) => ({
    ...it,
    stored,
  }));
