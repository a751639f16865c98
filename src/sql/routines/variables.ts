/** The types of the variables of a PL/pgSQL routine, and how the binder sees the variables. */
import { BYTE_WORK } from "../budget/budget.ts";
import { RECORD_TYPE } from "../catalog/routine.ts";
import type { Binding, RoutineVariables } from "../query/bind/binding.ts";
import { recordOf } from "../query/bind/coercion.ts";
import { parameterType } from "../query/bind/collations.ts";
import type { ValueType } from "../query/bind/declared-types.ts";
import { fieldNamed, fieldsOfType, slotOf } from "../query/bind/routine-variables.ts";
import type { Expression } from "../query/bound/bound-tree.ts";
import { SqlError } from "../sql-error.ts";
import { type Body, findVariable, type Variable, type Visible } from "../syntax/plpgsql/tree.ts";
import type { CompositeField } from "../values/record-type.ts";
import { isUnknownType, requireType, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import { SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { declaredFields, recordWith } from "./conversions.ts";
import type { Frame } from "./frame.ts";
import type { Guard } from "./nested-statements.ts";

/** A body with the types of one call. */
export interface TypedBody {
  readonly body: Body;
  /** By slot. */
  readonly types: readonly ValueType[];
  readonly resultType: SqlType;
  readonly returnsSet: boolean;
  /** The slots of the output parameters, and that of FOUND. */
  readonly outputs: readonly number[];
  readonly found: number;
  /** The transition tables are arrays of rows, in the slots after those of the variables. */
  readonly transitionTables: readonly string[];
}

export const typeOfVariable = ({ types }: TypedBody, { slot }: Variable): ValueType => types[slot] as ValueType;

/** A variable of type `record`, whose fields are those of its current value. */
export const isDynamicRecord = (type: SqlType): boolean => type.oid === RECORD_TYPE && fieldsOfType(type) === undefined;

export function fieldsOfRecord(types: SqlTypes, record: SqlRecord): readonly CompositeField[] {
  const declared = declaredFields(record);
  return record.typeOids.map((oid, i) => {
    const type = parameterType(requireType(types, oid), declared?.[i]?.type.collationUse);
    return {
      name: record.names?.[i] ?? `f${i + 1}`,
      type: (isUnknownType(type) && types.byName("text")) || type,
      typmod: declared?.[i]?.typmod ?? -1,
    };
  });
}

export const notAssigned = ({ name }: Variable): SqlError =>
  new SqlError("55000", `record "${name}" is not assigned yet`, {
    detail: "The tuple structure of a not-yet-assigned record is indeterminate.",
  });

export const noField = ({ name }: Variable, field: string): SqlError =>
  new SqlError("42703", `record "${name}" has no field "${field}"`);

const isSameList = <T>(a: readonly T[] | undefined, b: readonly T[] | undefined): boolean =>
  a === b || (a?.length === b?.length && a?.every((item, i) => item === b?.[i]) === true);

export const typeChanged = ({ name }: Variable): SqlError =>
  new SqlError("0A000", `the type of variable "${name}" was altered while the routine was running`, {
    hint: "Assign the variable again with SELECT INTO, or declare it as record.",
  });

/** Whether the row has exactly these fields, or has the field `only` at the same position. */
export function hasFields({ names, typeOids }: SqlRecord, fields: readonly CompositeField[], only?: string): boolean {
  if (only === undefined && typeOids.length !== fields.length) return false;
  return fields.every(
    ({ name, type }, i) => name !== (only ?? name) || ((names?.[i] ?? name) === name && typeOids[i] === type.oid),
  );
}

function modifiersOf(record: SqlRecord): readonly unknown[] {
  const declared = declaredFields(record);
  return record.typeOids.flatMap((_, i) => [
    declared?.[i]?.typmod ?? -1,
    declared?.[i]?.type.collationUse?.collation.id,
  ]);
}

function sameShape(slot: number, value: SqlValue | undefined): Guard {
  if (!(value instanceof SqlRecord)) return ({ slots }) => slots[slot] === null;
  const { typeOids, names } = value;
  const modifiers = modifiersOf(value);
  return ({ slots }) => {
    const now = slots[slot];
    if (!(now instanceof SqlRecord) || !isSameList(now.names, names)) return false;
    return now.typeOids === typeOids || (isSameList(now.typeOids, typeOids) && isSameList(modifiersOf(now), modifiers));
  };
}

export function boundVariable(
  binding: Binding,
  typed: TypedBody,
  variable: Variable,
  frame: Pick<Frame, "slots">,
  guards: Guard[],
  field?: string,
): Expression {
  const { type, typmod } = typeOfVariable(typed, variable);
  const value = frame.slots[variable.slot];
  if (!isDynamicRecord(type)) {
    const e = slotOf(binding, variable.slot, type, typmod);
    const [declared, current] = [fieldsOfType(type), fieldsOfType(e.dataType)];
    if (declared === undefined || current === undefined || hasFields(recordWith(declared, []), current)) return e;
    // DDL has changed the type since the routine started.
    guards.push(sameShape(variable.slot, value));
    if (value instanceof SqlRecord && !hasFields(value, current, field)) throw typeChanged(variable);
    return e;
  }
  guards.push(sameShape(variable.slot, value));
  const known = value instanceof SqlRecord ? recordOf(binding, fieldsOfRecord(binding.catalog.types, value)) : type;
  return slotOf(binding, variable.slot, known);
}

/** `text`: the SQL that is bound. */
export function variablesAt(
  typed: TypedBody,
  visible: Visible,
  text: string,
  frame: Frame,
  guards: Guard[],
): RoutineVariables {
  const isRecord = (variable: Variable): boolean => typeOfVariable(typed, variable).type.representation === "record";
  // A plan may keep this object to bind the statement again, so it keeps the values of now, and not the frame.
  const snapshot = { slots: shapesIn(frame) };
  return {
    text,
    // The setting accepts only the values of this field.
    conflicts: typed.body.conflicts ?? (frame.stack.session.settings.get("plpgsql.variable_conflict") as "error"),
    find(binding, names, isOptional) {
      const found = findVariable(visible, names, isRecord);
      if (found === undefined || found.rest.length > 1) return undefined;
      const {
        variable,
        rest: [field],
      } = found;
      const e = boundVariable(binding, typed, variable, snapshot, guards, field);
      if (field === undefined) return e;
      const part = fieldNamed(binding, e, field);
      if (part !== undefined || isOptional) return part;
      throw isDynamicRecord(e.dataType) ? notAssigned(variable) : noField(variable, field);
    },
    relation: (binding, name) => transitionTable(binding, typed, name, typed.types.length),
  };
}

const SHAPE_BYTES = 80;

/** The records of a frame without their values. The array is sparse, because each expression of a body retains one. */
function shapesIn({ slots, stack }: Frame): SqlValue[] {
  const shapes: SqlValue[] = [];
  let count = 0;
  for (let slot = 0; slot < slots.length; slot++) {
    const value = slots[slot];
    if (!(value instanceof SqlRecord)) continue;
    shapes[slot] = new SqlRecord([], value.typeOids, value.names);
    count++;
  }
  stack.session.budget.created(count * SHAPE_BYTES, slots.length * BYTE_WORK);
  return shapes;
}

/** `first`: the slot of the first transition table. */
export function transitionTable(
  binding: Binding,
  typed: TypedBody,
  name: string,
  first: number,
): Expression | undefined {
  const index = typed.transitionTables.indexOf(name);
  return index < 0
    ? undefined
    : slotOf(binding, first + index, requireType(binding.catalog.types, typed.resultType.arrayOid));
}
