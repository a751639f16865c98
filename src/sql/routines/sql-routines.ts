/**
 * Functions and procedures in the language SQL.
 * Source  PostgreSQL 15, section 38.5 of its documentation.
 */
import { isInput } from "../catalog/routine.ts";
import { awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { fieldsOfType, slotOf, sqlVariables, statementsOf } from "../query/bind/routine-variables.ts";
import type { RoutineCall } from "../query/routine-call.ts";
import { resultFormOf } from "../query/routine-results.ts";
import { SqlError } from "../sql-error.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import { builtinNameOf, type SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { convert, recordFrom, recordWith, shapeOf } from "./conversions.ts";
import type { Frame, Program } from "./frame.ts";
import { inSource, StatementSite } from "./nested-statements.ts";

export class SqlProgram implements Program {
  readonly #call: RoutineCall;
  #sites: readonly StatementSite[] | undefined;

  constructor(call: RoutineCall) {
    this.#call = call;
  }

  context({ place }: Frame): string {
    return `SQL function "${this.#call.routine.name}" ${place}`;
  }

  run(frame: Frame): MaybePromise<unknown> {
    return runCoroutine(this.#run(frame));
  }

  #compile(): readonly StatementSite[] {
    const { routine, parameterTypes } = this.#call;
    const inputs = parameterTypes.filter(
      (_, i) => routine.parameters[i] !== undefined && isInput(routine.parameters[i]),
    );
    const shown = { shown: routine.source, shift: 0, context: undefined };
    try {
      return statementsOf(routine).map((statement) => {
        if ("TransactionStmt" in statement.node)
          throw new SqlError("0A000", "transaction control is not allowed in an SQL function");
        const variables = sqlVariables(routine, statement.text, (binding, i) =>
          slotOf(binding, i, inputs[i] as SqlType),
        );
        return new StatementSite({
          ...shown,
          shown: statement.text,
          statement,
          variables: () => variables,
          stored: statement.stored,
        });
      });
    } catch (error) {
      throw inSource(error, shown);
    }
  }

  *#run(frame: Frame): Coroutine<void> {
    frame.place = "during startup";
    const sites = (this.#sites ??= this.#compile());
    if (sites.length === 0) resultFormOf(this.#call, undefined);
    for (const [i, site] of sites.entries()) {
      frame.place = `statement ${i + 1}`;
      if (i < sites.length - 1 || builtinNameOf(this.#call.resultType) === "void")
        yield* site.run(frame, frame.slots, 0, false);
      else if (this.#call.routine.returnsSet) yield* this.#emitAll(frame, site);
      else {
        const { columns, rows } = yield* site.run(frame, frame.slots, 1, true);
        const valueOf = this.#resultOf(frame, columns);
        if (rows[0] !== undefined) frame.result = yield* awaited(valueOf(rows[0]));
      }
    }
  }

  *#emitAll(frame: Frame, site: StatementSite): Coroutine<void> {
    const { columns, rows } = yield* site.open(frame, frame.slots, false);
    try {
      const valueOf = this.#resultOf(frame, columns);
      for (let batch = yield* site.next(frame, rows); batch !== undefined; batch = yield* site.next(frame, rows)) {
        for (const row of batch) {
          const value = valueOf(row);
          frame.emit(value instanceof Promise ? yield* awaited(value) : value);
        }
      }
    } finally {
      yield* awaited(rows.close());
    }
  }

  #resultOf(frame: Frame, given: readonly ResultColumn[] | undefined): (row: SqlRow) => MaybePromise<SqlValue> {
    const form = resultFormOf(this.#call, given);
    const [{ resultType: type }, columns = []] = [this.#call, given];
    const fields = fieldsOfType(type);
    const from = columns[0]?.type ?? type;
    if (form === "value") return (row) => convert(frame.execution, row[0] ?? null, from, { type, typmod: -1 });
    if (fields === undefined) return (row) => recordWith(columns, row);
    return (row) => recordFrom(frame.execution, row, shapeOf(columns).oids, fields);
  }
}
