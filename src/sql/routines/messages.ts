/**
 * RAISE, ASSERT and GET DIAGNOSTICS.
 * Source  PostgreSQL 15, sections 43.5.5, 43.6.8.1 and 43.9 of its documentation.
 */
import { sendNotice } from "../execution/notices.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { RAISE_ROUTINE, SqlError } from "../sql-error.ts";
import { isSqlState, statesOfCondition } from "../syntax/plpgsql/conditions.ts";
import type { Statement } from "../syntax/plpgsql/tree.ts";
import { boolType, int8Type } from "../values/number-types.ts";
import type { SqlNotice } from "../values/sql-row.ts";
import { textType } from "../values/text-types.ts";
import { compileStore } from "./assignments.ts";
import { ExpressionSite } from "./expressions.ts";
import type { Frame } from "./frame.ts";
import type { TypedBody } from "./variables.ts";

type Step = (frame: Frame) => MaybePromise<undefined>;
type Of<T> = Extract<Statement, { readonly type: T }>;

/** Formatting and sending a message. */
const NOTICE_WORK = 20_000;

export function compileRaise(typed: TypedBody, statement: Of<"raise">): Step {
  const { format, condition, options } = statement;
  if (format === undefined && condition === undefined && options.length === 0) return raiseAgain;
  const sites = [...statement.args, ...options.map(([, value]) => value)].map((sql) => new ExpressionSite(typed, sql));
  return (frame) =>
    andThen(
      mapInOrder(sites, (site) => site.text(frame)),
      (texts) => raise(frame, statement, texts),
    );
}

function raiseAgain(frame: Frame): never {
  if (frame.handled === undefined)
    throw new SqlError("0Z002", "RAISE without parameters cannot be used outside an exception handler");
  frame.place = frame.handled.place;
  throw frame.handled.error;
}

function raise(
  frame: Frame,
  { level, format, condition, options }: Of<"raise">,
  texts: readonly (string | null)[],
): MaybePromise<undefined> {
  let at = 0;
  const given = new Map<string, string>();
  if (format !== undefined)
    given.set(
      "message",
      format.replace(/%%?/g, (mark) => (mark === "%%" ? "%" : (texts[at++] ?? "<NULL>"))),
    );
  if (condition !== undefined) given.set("errcode", condition.name);
  for (const [name] of options) {
    const text = texts[at++] ?? null;
    if (text === null) throw new SqlError("22004", "RAISE statement option cannot be null");
    if (given.has(name)) throw new SqlError("42601", `RAISE option already specified: ${name.toUpperCase()}`);
    given.set(name, text);
  }
  const code = given.get("errcode");
  const named = code === undefined || isSqlState(code) ? code : statesOfCondition(code)[0];
  if (code !== undefined && named === undefined)
    throw new SqlError("42704", `unrecognized exception condition "${code}"`);
  const usual = level === "exception" ? "P0001" : level === "warning" ? "01000" : "00000";
  const sqlState = named === undefined || named === "00000" ? usual : named;
  const message = given.get("message") ?? code ?? sqlState;
  const [detail, hint, column, constraint, dataType, table, schema] = fieldNames.map((name) => given.get(name));
  if (level === "exception")
    throw new SqlError(sqlState, message, {
      detail,
      hint,
      column,
      constraint,
      dataType,
      table,
      schema,
      routine: RAISE_ROUTINE,
    });
  const severity = level.toUpperCase() as SqlNotice["severity"]; // the parser accepts no others
  const { session } = frame.stack;
  sendNotice(session, { severity, sqlState, message, detail, hint, where: frame.callStack() });
  session.budget.spend(NOTICE_WORK + 4 * message.length);
  return session.listener.flush?.()?.then(() => {
    session.check();
    return undefined;
  });
}

const fieldNames = ["detail", "hint", "column", "constraint", "datatype", "table", "schema"];

export function compileAssert(typed: TypedBody, { condition, message }: Of<"assert">): Step {
  const test = new ExpressionSite(typed, condition, { type: boolType, typmod: -1 });
  const text = message && new ExpressionSite(typed, message);
  const fail = (given: string | null | undefined): never => {
    throw new SqlError("P0004", given ?? "assertion failed");
  };
  return (frame) => {
    if (!frame.stack.session.settings.isOn("plpgsql.check_asserts")) return undefined;
    return andThen(test.value(frame), (holds) => (holds === true ? undefined : andThen(text?.text(frame), fail)));
  };
}

const errorItems: Readonly<Record<string, (error: SqlError) => string | undefined>> = {
  returned_sqlstate: ({ sqlState }) => sqlState,
  message_text: ({ message }) => message,
  pg_exception_detail: ({ detail }) => detail,
  pg_exception_hint: ({ hint }) => hint,
  column_name: ({ column }) => column,
  constraint_name: ({ constraint }) => constraint,
  pg_datatype_name: ({ fields }) => fields.dataType,
  table_name: ({ table }) => table,
  schema_name: ({ schema }) => schema,
};

function textItem(frame: Frame, item: string): string {
  const { handled, place } = frame;
  if (item === "pg_context" || handled === undefined) return frame.callStack();
  if (item !== "pg_exception_context") return errorItems[item]?.(handled.error) ?? "";
  frame.place = handled.place;
  const lines = [handled.error.fields.where, frame.callStack()];
  frame.place = place;
  return lines.filter((line) => line !== undefined).join("\n");
}

export function compileDiagnostics(typed: TypedBody, { isStacked, items }: Of<"diagnostics">): Step {
  const stores = items.map(([target, item]) => ({ store: compileStore(typed, target), item }));
  return (frame) => {
    if (isStacked && frame.handled === undefined)
      throw new SqlError("0Z002", "GET STACKED DIAGNOSTICS cannot be used outside an exception handler");
    const stored = mapInOrder(stores, ({ store, item }) =>
      item === "row_count"
        ? store(frame, BigInt(frame.rowCount), int8Type)
        : store(frame, textItem(frame, item), textType),
    );
    return andThen(stored, () => undefined);
  };
}
