/**
 * Converts values for assignments in routines: with an assignment cast if there is one, and otherwise through text.
 * Source  PostgreSQL 15, section 43.5.1 of its documentation.
 */
import { RECORD_TYPE } from "../catalog/routine.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { coerce } from "../query/bind/coercion.ts";
import type { ValueType } from "../query/bind/declared-types.ts";
import { currentType, fieldsOfType } from "../query/bind/routine-variables.ts";
import type { Expression } from "../query/bound/bound-tree.ts";
import { variableOf } from "../query/bound/expression.ts";
import { expressionPlanner } from "../query/plan-query.ts";
import { compileAsync } from "../query/run/compile-expression.ts";
import type { AsyncCompute } from "../query/run/compute.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { Runtime } from "../query/run/runtime.ts";
import { SqlError } from "../sql-error.ts";
import type { CompositeField } from "../values/record-type.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { baseTypeOf, isUnknownType, requireType, type SqlType } from "../values/sql-type.ts";
import { SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { checkedIfNested } from "../values/value-size.ts";

export const isRow = (type: SqlType): boolean => type.representation === "record" && type.kind !== "domain";

/** The conversion as part of an expression. undefined: it needs the value, because it is that of a row. */
export function converted(binding: Binding, e: Expression, { type, typmod }: ValueType): Expression | undefined {
  if (isRow(type)) return e.dataType.oid === type.oid && type.oid !== RECORD_TYPE ? e : undefined;
  if (type.representation === "record" && e.dataType.oid !== type.oid && e.dataType.oid !== baseTypeOf(type).oid)
    return undefined;
  const text = binding.type("text");
  const isUntyped = isUnknownType(e.dataType) && e.type !== "constant";
  const source: Expression = isUntyped ? { type: "relabel", argument: e, dataType: text, typmod: -1 } : e;
  return (
    coerce(binding, source, type, { typmod, context: "assignment" }) ?? throughText(binding, source, { type, typmod })
  );
}

function throughText(binding: Binding, e: Expression, { type, typmod }: ValueType): Expression {
  const [from, text] = [e.dataType, binding.type("text")];
  const printed: Expression = {
    type: "call",
    call: {
      name: "text",
      casts: [undefined],
      argumentTypes: [from],
      resultType: text,
      isStrict: true,
      volatility: "stable",
      evaluate: (environment, value: SqlValue) => from.textOf(value, environment),
    },
    args: [e],
    dataType: text,
    typmod: -1,
  };
  const parsed = coerce(binding, printed, baseTypeOf(type), { context: "explicit" }); // a domain would truncate
  const result = parsed && coerce(binding, parsed, type, { typmod, context: "assignment" });
  if (result === undefined) throw new SqlError("42846", `cannot cast type ${from.sqlName} to ${type.sqlName}`);
  return result;
}

interface Conversion {
  readonly compute: AsyncCompute;
  /** Set if a constant in it depends on the settings or on the start of the transaction. */
  readonly onlyFor: { readonly values: unknown; readonly startedAt: unknown } | undefined;
}

/** By catalog version, and by the two types and the typmod. */
const conversions = new WeakMap<object, Map<string, Conversion>>();

export function convert(
  execution: SessionExecution,
  value: SqlValue,
  from: SqlType,
  to: ValueType,
): MaybePromise<SqlValue> {
  const { type, typmod } = to;
  if (isRow(type)) return value === null ? null : convertToRow(execution, value, from, type);
  if (from.oid === type.oid && typmod < 0) return value;
  const base = baseTypeOf(type);
  if (isRow(base) && from.oid !== base.oid)
    return andThen(convert(execution, value, from, { type: base, typmod }), (row) => convert(execution, row, base, to));
  return cast(execution, value, from, to);
}

function cast(execution: SessionExecution, value: SqlValue, from: SqlType, to: ValueType): MaybePromise<SqlValue> {
  const { catalog, owner, block } = execution;
  const known = conversions.get(catalog) ?? new Map<string, Conversion>();
  // authority/in-plan-key: the checks of a domain, also of one in an array or a row, can call functions.
  const role = to.type.schema === "pg_catalog" ? "" : owner.roles.authority.key;
  const key = `${from.oid} ${to.type.oid} ${to.typmod} ${role}`;
  const [{ values }, { startedAt }] = [owner.settings, block];
  const { onlyFor, compute: cached } = known.get(key) ?? {};
  let compute =
    onlyFor === undefined || (onlyFor.values === values && onlyFor.startedAt === startedAt) ? cached : undefined;
  if (compute === undefined) {
    // The session creates every execution with a version.
    const context = owner.runner.setup.context(block, catalog as Parameters<typeof owner.runner.setup.context>[1], []);
    const binding = new Binding(context, "", binders);
    const variable = binding.variable("value", currentType(binding, from));
    const { layout, prepare } = expressionPlanner(binding, [variable]);
    const e = variableOf(variable);
    const target = { ...to, type: currentType(binding, to.type) };
    compute = compileAsync(prepare(converted(binding, e, target) ?? throughText(binding, e, target)), layout);
    conversions.set(
      catalog,
      known.set(key, { compute, onlyFor: binding.isReusable ? undefined : { values, startedAt } }),
    );
  }
  return compute([value], new Runtime(execution));
}

function convertToRow(
  execution: SessionExecution,
  value: SqlValue,
  from: SqlType,
  to: SqlType,
): MaybePromise<SqlValue> {
  const fields = fieldsOfType(to);
  if (value instanceof SqlRecord) {
    const known = fields === undefined && from.kind === "composite" ? fieldsOfType(from) : undefined;
    if (known?.length === value.fields.length) return recordWith(known, value.fields); // for `declaredFields`
    if (fields === undefined || (from.oid === to.oid && to.oid !== RECORD_TYPE)) return value;
    return recordFrom(execution, value.fields, value.typeOids, fields);
  }
  if (fields === undefined) throw new SqlError("42804", "cannot assign non-composite value to a record variable");
  return cast(execution, value, from, { type: to, typmod: -1 });
}

interface Shape {
  readonly oids: readonly number[];
  readonly names: readonly string[];
}

const shapes = new WeakMap<object, Shape>();
const shapeFields = new WeakMap<Shape["oids"], readonly CompositeField[]>();

/** The fields of a record from `recordWith`. Unlike the record, they have typmods and collations. */
export const declaredFields = ({ typeOids }: SqlRecord): readonly CompositeField[] | undefined =>
  shapeFields.get(typeOids);

/** Records with the same columns share these arrays, so that shapes compare quickly. */
export function shapeOf(fields: readonly CompositeField[]): Shape {
  let shape = shapes.get(fields);
  if (shape === undefined) {
    shape = { oids: fields.map(({ type }) => type.oid), names: fields.map(({ name }) => name) };
    shapes.set(fields, shape);
    shapeFields.set(shape.oids, fields);
  }
  return shape;
}

export function recordWith(fields: readonly CompositeField[], values: SqlRow): SqlRecord {
  const { oids, names } = shapeOf(fields);
  return checkedIfNested(new SqlRecord(values, oids, names));
}

/** Assigns values to fields by position. Missing ones are null, and further ones are ignored. */
export function recordFrom(
  execution: SessionExecution,
  values: SqlRow,
  oids: readonly number[],
  fields: readonly CompositeField[],
): MaybePromise<SqlRecord> {
  const { types } = execution.catalog;
  let at = 0;
  const next = (field: CompositeField): MaybePromise<SqlValue> => {
    const oid = oids[at] ?? field.type.oid;
    return convert(
      execution,
      values[at++] ?? null,
      oid === field.type.oid ? field.type : requireType(types, oid),
      field,
    );
  };
  return andThen(mapInOrder(fields, next), (row) => recordWith(fields, row));
}

const UNKNOWN_TYPE = 705;

/** Results are not converted: their columns must have the expected types. Fails with 42804. */
export function checkRowType(
  { catalog }: SessionExecution,
  oids: readonly number[],
  fields: readonly CompositeField[],
  message: string,
): void {
  for (const [i, { type }] of fields.entries()) {
    const oid = oids[i] ?? type.oid;
    if (oid === type.oid || oid === UNKNOWN_TYPE) continue;
    const detail = `Returned type ${requireType(catalog.types, oid).sqlName} does not match expected type ${type.sqlName} in column ${i + 1}.`;
    throw new SqlError("42804", message, { detail });
  }
  if (oids.length === fields.length) return;
  const detail = `Number of returned columns (${oids.length}) does not match expected column count (${fields.length}).`;
  throw new SqlError("42804", message, { detail });
}
