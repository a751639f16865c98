/** The PL/pgSQL statements that run SQL: static and dynamic commands, INTO, PERFORM and RETURN QUERY. */

import { intoOf } from "../execution/planned-statement.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import type { RoutineVariables } from "../query/bind/binding.ts";
import { fieldsOfType, slotOf } from "../query/bind/routine-variables.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { Into, Query, SqlText } from "../syntax/plpgsql/tree.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { isUnknownType, type SqlType } from "../values/sql-type.ts";
import { textType } from "../values/text-types.ts";
import { compileRowStore } from "./assignments.ts";
import { checkRowType, isRow, recordFrom, recordWith, shapeOf } from "./conversions.ts";
import { ExpressionSite, sourceOf } from "./expressions.ts";
import type { Frame } from "./frame.ts";
import { inSource, type NestedResult, StatementSite } from "./nested-statements.ts";
import { type TypedBody, transitionTable } from "./variables.ts";

/** The statements of a command, with the values of their parameters. Only a dynamic command may have several. */
interface Command {
  readonly sites: readonly StatementSite[];
  readonly parameters: SqlRow;
}

type CommandOf = (frame: Frame) => MaybePromise<Command>;

/** A longer dynamic command is parsed each time, so that no routine keeps its tree. */
const CACHED_LENGTH_MAX = 8 * 1024;

export function compileCommand(typed: TypedBody, query: Query): CommandOf {
  if (query.type === "dynamic") return dynamicCommand(typed, query);
  let sites: readonly StatementSite[] | undefined;
  // The statement may still read its parameters after the variables have changed.
  return (frame) => ({
    sites: (sites ??= [new StatementSite(sourceOf(typed, query.sql))]),
    parameters: frame.slots.slice(),
  });
}

function dynamicCommand(typed: TypedBody, { command, using }: Query & { readonly type: "dynamic" }): CommandOf {
  const textSite = new ExpressionSite(typed, command);
  const args = using.map((arg) => new ExpressionSite(typed, arg));
  let last:
    | { readonly text: string; readonly types: readonly SqlType[]; readonly sites: readonly StatementSite[] }
    | undefined;
  function* prepare(frame: Frame): Coroutine<Command> {
    const text = yield* awaited(textSite.text(frame));
    if (text === null) throw new SqlError("22004", "query string argument of EXECUTE is null");
    const values = yield* awaited(mapInOrder(args, (arg) => arg.typed(frame)));
    const types = values.map(({ type }) => (isUnknownType(type) ? textType : type));
    const tables = typed.transitionTables.map((_, i) => frame.slots[typed.types.length + i] ?? null);
    const parameters = [...values.map(({ value }) => value), ...tables];
    if (last?.text === text && last.types.every((type, i) => type === types[i]))
      return { sites: last.sites, parameters };
    const sites = yield* dynamicSites(frame, text, {
      text,
      conflicts: "use_column",
      find: (binding, [name = "", field]) => {
        const index = /^\$\d+$/.test(name) && field === undefined ? Number(name.slice(1)) - 1 : -1;
        return types[index] && slotOf(binding, index, types[index]);
      },
      relation: (binding, name) => transitionTable(binding, typed, name, types.length),
    });
    if (text.length <= CACHED_LENGTH_MAX) last = { text, types, sites };
    return { sites, parameters };
  }
  return (frame) => runCoroutine(prepare(frame));
}

function* dynamicSites(frame: Frame, text: string, variables: RoutineVariables): Coroutine<readonly StatementSite[]> {
  const source = { shown: text, shift: 0, context: `SQL statement "${text}"`, variables: () => variables };
  let statements: readonly ParsedStatement[];
  try {
    statements = yield* awaited(frame.stack.session.runner.parse(text));
  } catch (error) {
    throw inSource(error, source);
  }
  return statements.map((statement) => {
    const select = as(statement.node, "SelectStmt");
    if (select !== undefined && intoOf(select) !== undefined) {
      throw new SqlError("0A000", "EXECUTE of SELECT ... INTO is not implemented", {
        hint: "You might want to use EXECUTE ... INTO or EXECUTE CREATE TABLE ... AS instead.",
      });
    }
    if ("TransactionStmt" in statement.node)
      throw new SqlError("0A000", "EXECUTE of transaction commands is not implemented");
    return new StatementSite({ ...source, statement });
  });
}

export interface OpenQuery extends NestedResult {
  readonly site: StatementSite;
  readonly columns: NonNullable<NestedResult["columns"]>;
}

/** Starts a command that returns rows. The caller must close them. */
export function* openQuery(frame: Frame, commandOf: CommandOf): Coroutine<OpenQuery> {
  const { sites, parameters } = yield* awaited(commandOf(frame));
  const [site, other] = sites;
  if (site === undefined || other !== undefined) throw new SqlError("42P11", "cannot open multi-query plan as cursor");
  const { columns, rows, reads } = yield* site.open(frame, parameters, true);
  if (columns !== undefined) return { site, columns, rows, reads, count: 0 };
  throw new SqlError("42P11", `cannot open ${/\w+/.exec(site.source.shown)?.[0].toUpperCase()} query as cursor`);
}

const changes = ["InsertStmt", "UpdateStmt", "DeleteStmt", "MergeStmt"];

export function compileSql(typed: TypedBody, query: Query, into: Into | undefined): (frame: Frame) => Coroutine<void> {
  const commandOf = compileCommand(typed, query);
  const store = into && compileRowStore(typed, into.targets);
  const [isStatic, isStrict] = [query.type === "static", into?.isStrict === true];
  return function* (frame) {
    const { sites, parameters } = yield* awaited(commandOf(frame));
    for (const site of sites.slice(0, -1)) yield* site.run(frame, parameters, 0, false);
    const site = sites.at(-1);
    if (site === undefined) {
      frame.rowCount = 0;
      return;
    }
    const isChange = changes.some((tag) => tag in site.source.statement.node);
    const isSingle = isStrict || (isStatic && isChange);
    const stops = isStatic && store !== undefined;
    const { columns, rows, count } = yield* site.run(frame, parameters, isSingle ? 2 : 1, stops);
    frame.rowCount = count;
    if (isStatic && (isChange || columns !== undefined)) frame.slots[typed.found] = count > 0;
    if (store === undefined) {
      if (columns === undefined || !isStatic) return;
      const hint = isChange ? undefined : "If you want to discard the results of a SELECT, use PERFORM instead.";
      throw new SqlError("42601", "query has no destination for result data", { hint });
    }
    if (columns === undefined) throw new SqlError("42601", "INTO used with a command that cannot return data");
    if (isStrict && count === 0) throw new SqlError("P0002", "query returned no rows");
    if (isSingle && count > 1) {
      const hint = isStatic ? "Make sure the query returns a single row, or use LIMIT 1." : undefined;
      throw new SqlError("P0003", "query returned more than one row", { hint });
    }
    yield* awaited(store(frame, columns, rows[0]));
  };
}

export function compilePerform(typed: TypedBody, sql: SqlText): (frame: Frame) => MaybePromise<undefined> {
  let site: StatementSite | undefined;
  return (frame) => {
    site ??= new StatementSite(sourceOf(typed, sql));
    return andThen(runCoroutine(site.run(frame, frame.slots, 0, false)), ({ count }) => {
      frame.rowCount = count;
      frame.slots[typed.found] = count > 0;
      return undefined;
    });
  };
}

export function compileReturnQuery(typed: TypedBody, query: Query): (frame: Frame) => Coroutine<void> {
  const commandOf = compileCommand(typed, query);
  const { resultType } = typed;
  const fields = isRow(resultType) ? fieldsOfType(resultType) : [{ name: "", type: resultType, typmod: -1 }];
  return function* (frame) {
    const { site, columns, rows } = yield* openQuery(frame, commandOf);
    let count = 0;
    try {
      try {
        if (fields !== undefined)
          checkRowType(
            frame.execution,
            shapeOf(columns).oids,
            fields,
            "structure of query does not match function result type",
          );
      } catch (error) {
        throw inSource(error, site.source);
      }
      const needsTypmods = fields?.some(({ typmod }, i) => typmod >= 0 && typmod !== columns[i]?.typmod) === true;
      for (let batch = yield* site.next(frame, rows); batch !== undefined; batch = yield* site.next(frame, rows)) {
        for (const row of batch) {
          if (needsTypmods) frame.emit(yield* awaited(recordFrom(frame.execution, row, shapeOf(columns).oids, fields)));
          else frame.emit(isRow(resultType) ? recordWith(fields ?? columns, row) : (row[0] ?? null));
        }
        count += batch.length;
      }
    } finally {
      yield* awaited(rows.close());
    }
    frame.rowCount = count;
    frame.slots[typed.found] = count > 0;
  };
}
