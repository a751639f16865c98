/** Resolves the declared types of PL/pgSQL variables and of parameters, including %TYPE and %ROWTYPE. */

import type { TypeName } from "@pgsql/types";
import type { Steps } from "../../budget/steps.ts";
import { withDeclaredCollation } from "../../catalog/collations.ts";
import {
  EVENT_TRIGGER_TYPE,
  isOutput,
  RECORD_TYPE,
  type Routine,
  TRIGGER_TYPE,
  VOID_TYPE,
} from "../../catalog/routine.ts";
import { NAME_BYTES_MAX } from "../../name-limit.ts";
import { SqlError } from "../../sql-error.ts";
import { namesOf } from "../../syntax/node-tag.ts";
import { type BodyHeader, compilationContext, parseBody } from "../../syntax/plpgsql/parse-body.ts";
import { parseTypeName, shifted, TYPE_PREFIX } from "../../syntax/plpgsql/sql-text.ts";
import { positionAt } from "../../syntax/plpgsql/tokens.ts";
import { type Body, findVariable, type Variable } from "../../syntax/plpgsql/tree.ts";
import type { CompositeField } from "../../values/record-type.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { RoutineCall } from "../routine-call.ts";
import type { Binding } from "./binding.ts";
import { collationFor, parameterType } from "./collations.ts";
import { checkName } from "./qualified-names.ts";
import { fieldsOfType } from "./routine-variables.ts";
import { findType, typeOf } from "./type-names.ts";

export interface ValueType {
  readonly type: SqlType;
  readonly typmod: number;
}

/** The type of the rows of a table, view or composite type. */
function rowTypeOf(binding: Binding, names: readonly string[]): SqlType {
  const [name = "", schema] = names.toReversed();
  checkName({ parts: names, kind: "relation" }, binding.context.database);
  binding.requireUsage(schema);
  const type = findType(binding, schema, name);
  if (type?.kind === "composite") return type;
  throw new SqlError("42P01", `relation "${names.join(".")}" does not exist`);
}

function columnType(binding: Binding, names: readonly string[]): CompositeField {
  const field = fieldsOfType(rowTypeOf(binding, names.slice(0, -1)))?.find(({ name }) => name === names.at(-1));
  if (field !== undefined) return field;
  throw new SqlError("42703", `column "${names.at(-1)}" of relation "${names.at(-2)}" does not exist`);
}

/** The type of a parameter or result. It has no typmod. */
export function signatureType(binding: Binding, name: TypeName | undefined): SqlType {
  if (name?.pct_type === true) return columnType(binding, namesOf(name.names)).type;
  return typeOf(binding, { ...name, setof: false }).type;
}

/** Resolving a type name takes some microseconds. */
const VARIABLES_PER_PIECE = 32;

/** The types of all variables, by slot. Errors have positions in the body. */
export function* variableTypes(
  binding: Binding,
  { variables }: Body,
  call: Pick<RoutineCall, "parameterTypes" | "resultType"> & { readonly name: string; readonly source: string },
): Steps<readonly ValueType[]> {
  const types: ValueType[] = [];
  const names = new Map<string, TypeName>();
  const resolve = ({ type: declared }: Variable): ValueType => {
    if (declared.type === "builtin") return { type: binding.type(declared.name), typmod: -1 };
    if (declared.type === "parameter")
      return { type: call.parameterTypes[declared.index] ?? call.resultType, typmod: -1 };
    if (declared.type === "name") {
      try {
        return binding.within(TYPE_PREFIX + declared.text, { searchPath: binding.searchPath }, () => {
          binding.isStored = false; // the names in a body are checked for each role that runs it
          const name = names.get(declared.text) ?? parseTypeName(declared.text);
          names.set(declared.text, name);
          checkName({ parts: namesOf(name?.names), kind: "other" }, binding.context.database);
          return typeOf(binding, name);
        });
      } catch (error) {
        throw shifted(error, positionAt(call.source, declared.offset) - 1 - TYPE_PREFIX.length);
      }
    }
    if (declared.type === "%rowtype") return { type: rowTypeOf(binding, declared.names), typmod: -1 };
    const found = findVariable(declared.scope, declared.names, () => false);
    if (found !== undefined) return types[found.variable.slot] as ValueType; // declared earlier
    if (declared.names.length > 1) return columnType(binding, declared.names);
    throw new SqlError("42601", `invalid type name "${declared.names.join(".")}%TYPE"`);
  };
  // Without its own collation, a variable has that of the call's arguments.
  const ofCall = call.parameterTypes.find(({ collationUse }) => collationUse !== undefined)?.collationUse;
  const collated = ({ collation }: Variable, type: SqlType): SqlType =>
    collation === undefined
      ? parameterType(type, ofCall)
      : withDeclaredCollation(binding.catalog, type, collationFor(binding, collation, type));
  for (const variable of variables) {
    try {
      const resolved = resolve(variable);
      const { kind, oid, sqlName } = resolved.type;
      if (variable.type.type === "name" && kind === "pseudo" && oid !== RECORD_TYPE)
        throw new SqlError("0A000", `variable "${variable.name}" has pseudo-type ${sqlName}`);
      types.push({ ...resolved, type: collated(variable, resolved.type) });
    } catch (error) {
      if (!(error instanceof SqlError) || error.position !== undefined) throw error;
      throw error.with({ where: compilationContext(call.name, variable.line) });
    }
    const isLong = variable.type.type === "name" && variable.type.text.length > NAME_BYTES_MAX;
    if (isLong || types.length % VARIABLES_PER_PIECE === 0) yield 0;
  }
  return types;
}

const plainResults: Readonly<Record<number, BodyHeader["result"]>> = {
  [VOID_TYPE]: "void",
  [TRIGGER_TYPE]: "trigger",
  [EVENT_TRIGGER_TYPE]: "event",
};

const bodies = new WeakMap<Routine, Body>();

/** The compiled programs of a routine account for its parsed body. Without one, the caller must forget it. */
export const forgetBody = (routine: Routine): void => void bodies.delete(routine);

/** The parsed body of a PL/pgSQL routine. */
export function* bodyOf(routine: Routine): Steps<Body> {
  let body = bodies.get(routine);
  if (body !== undefined) return body;
  const { name, source, parameters, resultType, returnsSet, routineKind } = routine;
  const plain = plainResults[resultType] ?? "value";
  const result = routineKind === "procedure" ? "procedure" : parameters.some(isOutput) ? "outputs" : plain;
  body = yield* parseBody(source, {
    name,
    parameters: parameters.map((parameter) => parameter.name),
    result,
    returnsSet,
  });
  bodies.set(routine, body);
  return body;
}
