/** Binds a built-in function that needs the session and returns a set: of records, or of its only field. */
import { andThen } from "../../maybe-promise.ts";
import type { CompositeField } from "../../values/record-type.ts";
import { type SqlArray, SqlRecord } from "../../values/sql-value.ts";
import type { Expression, SetFunction } from "../bound/bound-tree.ts";
import type { SessionFunction } from "../query-plan.ts";
import type { Binding } from "./binding.ts";
import { recordOf } from "./coercion.ts";
import { convertArguments } from "./operations.ts";

export function sessionSet(
  binding: Binding,
  call: SessionFunction,
  fields: readonly CompositeField[],
  given: readonly Expression[],
  location: number | undefined,
): SetFunction {
  const { name, argumentTypes, isStrict } = call;
  const only = fields.length === 1 ? fields[0] : undefined;
  const resultType = only?.type ?? recordOf(binding, fields);
  const columns = [{ name, type: resultType }];
  const [oids, names] = [fields.map(({ type }) => type.oid), fields.map((field) => field.name)];
  const volatility = call.hasSideEffects === true ? "volatile" : "stable";
  return {
    call: { name, casts: [], argumentTypes, resultType, isStrict, volatility, columns, rows: () => [] },
    sessionRows: (execution, values) =>
      andThen(call.evaluate(execution, ...values), (records) =>
        // As `SessionFunction.fields` describes.
        (records as SqlArray).items.map((record) => {
          const row = (record as SqlRecord).fields;
          return only === undefined ? new SqlRecord(row, oids, names) : (row[0] ?? null);
        }),
      ),
    args: convertArguments(binding, call, given, location),
    variables: [binding.variable(name, resultType)],
    columns,
  };
}
