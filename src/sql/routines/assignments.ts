/** Assigns values and rows to the variables of a PL/pgSQL routine, or to their parts. */
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { withPart } from "../query/bind/assignments.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import type { ValueType } from "../query/bind/declared-types.ts";
import { fieldsOfType, slotOf } from "../query/bind/routine-variables.ts";
import { NameScope } from "../query/bind/scope.ts";
import { bindSubscripts } from "../query/bind/subscripts.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { SqlError } from "../sql-error.ts";
import { PATH_PREFIX, parsePath } from "../syntax/plpgsql/sql-text.ts";
import type { SqlText, Target, Variable } from "../syntax/plpgsql/tree.ts";
import type { CompositeField } from "../values/record-type.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { baseTypeOf, type SqlType } from "../values/sql-type.ts";
import { SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { characterCount } from "../values/text-order.ts";
import { textType } from "../values/text-types.ts";
import { checkedIfNested } from "../values/value-size.ts";
import { convert, converted, declaredFields, isRow, recordFrom, recordWith, shapeOf } from "./conversions.ts";
import { type Evaluate, ExpressionSite, isPending, overSlots } from "./expressions.ts";
import type { Frame, PlanScope } from "./frame.ts";
import { type Guard, inSource, whileUnchanged } from "./nested-statements.ts";
import {
  boundVariable,
  fieldsOfRecord,
  hasFields,
  isDynamicRecord,
  noField,
  notAssigned,
  type TypedBody,
  typeChanged,
  typeOfVariable,
  variablesAt,
} from "./variables.ts";

/** Converts a value and assigns it. */
export type Store = (frame: Frame, value: SqlValue, from: SqlType) => MaybePromise<undefined>;

/** Assigns a value that has the target's type. */
type Put = (frame: Frame, value: SqlValue) => undefined;

function putVariable({ slot, name, isNotNull }: Variable): Put {
  return (frame, value) => {
    if (value === null && isNotNull === true)
      throw new SqlError("22004", `null value cannot be assigned to variable "${name}" declared NOT NULL`);
    frame.slots[slot] = value;
  };
}

function withField(
  before: SqlValue | undefined,
  fields: readonly CompositeField[],
  index: number,
  value: SqlValue,
): SqlRecord {
  const values = before instanceof SqlRecord ? before.fields.slice() : fields.map((): SqlValue => null);
  values[index] = value;
  return before instanceof SqlRecord
    ? checkedIfNested(new SqlRecord(values, before.typeOids, before.names))
    : recordWith(fields, values);
}

function putField(variable: Variable, fields: readonly CompositeField[], index: number): Put {
  const [{ slot }, { oids }, name] = [variable, shapeOf(fields), fields[index]?.name];
  return ({ slots }, value) => {
    const before = slots[slot];
    const isOther = before instanceof SqlRecord && before.typeOids !== oids && declaredFields(before) !== undefined;
    if (isOther && !hasFields(before, fields, name)) throw typeChanged(variable);
    slots[slot] = withField(before, fields, index, value);
  };
}

/** domain/checked-on-entry: the variable keeps its value if the changed row violates the domain. */
function domainFieldStore(typed: TypedBody, variable: Variable, field: string): Store {
  const { type } = typeOfVariable(typed, variable);
  const [storeRow, fields = []] = [compileStore(typed, { variable }), fieldsOfType(type)];
  const index = fields.findIndex(({ name }) => name === field);
  return (frame, value, from) => {
    const to = fields[index];
    if (to === undefined) throw noField(variable, field);
    return andThen(convert(frame.execution, value, from, to), (it) =>
      storeRow(frame, withField(frame.slots[variable.slot], fields, index, it), baseTypeOf(type)),
    );
  };
}

/** The type and the assignment of a target, if they do not depend on the values of variables. */
function staticTarget(
  typed: TypedBody,
  { variable, field, path }: Target,
): { readonly to: ValueType; readonly put: Put } | undefined {
  const whole = typeOfVariable(typed, variable);
  if (path !== undefined) return undefined;
  if (field === undefined) return { to: whole, put: putVariable(variable) };
  if (whole.type.kind === "domain") return undefined;
  const fields = fieldsOfType(whole.type) ?? [];
  const index = fields.findIndex(({ name }) => name === field);
  const to = fields[index];
  return to && { to, put: putField(variable, fields, index) };
}

export function compileStore(typed: TypedBody, target: Target): Store {
  const { variable, field = "", path } = target;
  if (path !== undefined) return partStore(typed, variable, path);
  const known = staticTarget(typed, target);
  if (known !== undefined) {
    const { to, put } = known;
    return (frame, value, from) => {
      const result = convert(frame.execution, value, from, to);
      return result instanceof Promise ? result.then((it) => put(frame, it)) : put(frame, result);
    };
  }
  const { type } = typeOfVariable(typed, variable);
  if (type.kind === "domain") return domainFieldStore(typed, variable, field);
  const isDynamic = isDynamicRecord(type);
  return (frame, value, from) => {
    const record = frame.slots[variable.slot];
    if (!(record instanceof SqlRecord)) throw isDynamic ? notAssigned(variable) : noField(variable, field);
    const fields = fieldsOfRecord(frame.scope.catalog.types, record);
    const index = fields.findIndex(({ name }) => name === field);
    const to = fields[index];
    if (to === undefined) throw noField(variable, field);
    return andThen(convert(frame.execution, value, from, to), (it) => {
      frame.slots[variable.slot] = withField(record, fields, index, it);
      return undefined;
    });
  };
}

export function compileAssignment(
  typed: TypedBody,
  target: Target,
  value: SqlText,
): (frame: Frame) => MaybePromise<undefined> {
  const known = staticTarget(typed, target);
  const site = new ExpressionSite(typed, value, known?.to);
  if (known === undefined) {
    const store = compileStore(typed, target);
    return (frame) => andThen(site.typed(frame), (it) => store(frame, it.value, it.type));
  }
  const { put } = known;
  const putLater = (frame: Frame, result: Promise<SqlValue>): Promise<undefined> => result.then((it) => put(frame, it));
  return (frame) => {
    const result = site.value(frame);
    return isPending(result) ? putLater(frame, result) : put(frame, result);
  };
}

interface PartPlan {
  readonly scope: PlanScope;
  readonly guards: readonly Guard[];
  readonly to: ValueType;
  readonly whole: Evaluate;
}

/** `a[i] := …`, `r.a.b := …`. The new part is passed in the slot after all others. */
function partStore(typed: TypedBody, variable: Variable, path: SqlText): Store {
  const slot = typed.types.length + typed.transitionTables.length;
  const text = PATH_PREFIX + path.text;
  const put = putVariable(variable);
  const prepare = (frame: Frame): PartPlan => {
    const guards: Guard[] = [];
    const binding = new Binding(
      { ...frame.context, variables: variablesAt(typed, path, text, frame, guards) },
      text,
      binders,
    );
    const [scope, steps] = [new NameScope(undefined), parsePath(path.text)];
    const old = boundVariable(binding, typed, variable, frame, guards);
    if (isDynamicRecord(old.dataType)) throw notAssigned(variable);
    const { dataType: type, typmod } = bindSubscripts(binding, scope, old, steps);
    const changed = withPart(binding, scope, old, steps, slotOf(binding, slot, type, typmod));
    const whole = overSlots(
      binding,
      converted(binding, changed, { type: old.dataType, typmod: old.typmod }) ?? changed,
    );
    if (!binding.isReusable) guards.push(whileUnchanged(frame));
    return { scope: frame.scope, guards, to: { type, typmod }, whole };
  };
  let known: PartPlan | undefined;
  return (frame, value, from) => {
    try {
      if (known?.scope !== frame.scope || !known.guards.every((holds) => holds(frame)))
        known = withinSteps(() => prepare(frame));
    } catch (error) {
      const shift = characterCount(variable.name) - PATH_PREFIX.length;
      throw inSource(error, { shown: variable.name + path.text, shift, context: undefined });
    }
    const { to, whole } = known;
    return andThen(convert(frame.execution, value, from, to), (part) => {
      frame.slots[slot] = part;
      return andThen(whole(frame), (it) => put(frame, it));
    });
  };
}

/** Assigns a row to one record or to several scalars. Without a row, it assigns nulls. */
export type RowStore = (
  frame: Frame,
  columns: readonly CompositeField[],
  row: SqlRow | undefined,
) => MaybePromise<unknown>;

export function compileRowStore(typed: TypedBody, targets: readonly Target[]): RowStore {
  const [first] = targets;
  const whole = first?.field === undefined && first?.path === undefined ? first?.variable : undefined;
  const type = whole && typeOfVariable(typed, whole).type;
  if (whole !== undefined && type?.representation === "record" && targets.length === 1) {
    const [put, fields] = [putVariable(whole), fieldsOfType(type)];
    const store = isRow(type) ? put : compileStore(typed, { variable: whole });
    if (fields === undefined)
      return (frame, columns, row) => put(frame, recordWith(columns, row ?? columns.map(() => null)));
    return (frame, columns, row) => {
      const current = fieldsOfType(frame.scope.catalog.types.byOid(type.oid) ?? type) ?? fields; // DDL may have run
      return andThen(recordFrom(frame.execution, row ?? [], shapeOf(columns).oids, current), (it) =>
        store(frame, it, baseTypeOf(type)),
      );
    };
  }
  const stores = targets.map((target, at) => ({ store: compileStore(typed, target), at }));
  return (frame, columns, row) =>
    mapInOrder(stores, ({ store, at }) => {
      const from = columns[at]?.type ?? textType;
      // domain/checked-on-entry: without a row, the null is no value of the column's domain.
      return row === undefined ? store(frame, null, baseTypeOf(from)) : store(frame, row[at] ?? null, from);
    });
}
