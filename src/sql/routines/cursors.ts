/**
 * The cursors of PL/pgSQL. They are those of the session, so a caller can fetch from one by its name.
 * Source  PostgreSQL 15, section 43.7 of its documentation.
 */

import { awaited, type Coroutine } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import { Cursor } from "../state/cursor.ts";
import { PORTAL_BYTES, Portal } from "../state/portal.ts";
import type { Statement, Variable } from "../syntax/plpgsql/tree.ts";
import { int4Type } from "../values/number-types.ts";
import { compileAssignment, compileRowStore } from "./assignments.ts";
import { ExpressionSite } from "./expressions.ts";
import type { Frame } from "./frame.ts";
import { StatementSite } from "./nested-statements.ts";
import { compileCommand, openQuery } from "./queries.ts";
import { type TypedBody, typeOfVariable } from "./variables.ts";

type Open = Pick<Extract<Statement, { readonly type: "open" }>, "cursor" | "query" | "args" | "scroll">;
type Fetch = Pick<Extract<Statement, { readonly type: "fetch" }>, "cursor" | "targets" | "direction" | "count">;

function checkCursor(typed: TypedBody, variable: Variable): void {
  if (typeOfVariable(typed, variable).type.name === "refcursor") return;
  throw new SqlError("42804", `variable "${variable.name}" must be of type cursor or refcursor`);
}

/** Assigns the arguments of a bound cursor to its parameters. */
export function compileArguments(
  typed: TypedBody,
  cursor: Variable,
  args: Open["args"],
): (frame: Frame) => Coroutine<void> {
  const steps = args.map((arg, i) =>
    compileAssignment(typed, { variable: cursor.cursor?.parameters[i] as Variable }, arg),
  );
  return function* (frame) {
    const name = frame.slots[cursor.slot];
    if (typeof name === "string" && frame.stack.session.portals.has(name))
      throw new SqlError("42P03", `cursor "${name}" already in use`);
    for (const step of steps) yield* awaited(step(frame));
  };
}

export function compileOpen(
  typed: TypedBody,
  { cursor: variable, query, args, scroll }: Open,
): (frame: Frame) => Coroutine<void> {
  checkCursor(typed, variable);
  const [assignArguments, commandOf] = [compileArguments(typed, variable, args), compileCommand(typed, query)];
  return function* (frame) {
    const { stack, slots } = frame;
    const { session } = stack;
    yield* assignArguments(frame);
    if (slots[variable.slot] === null && variable.isConstant === true)
      throw new SqlError("22005", `variable "${variable.name}" is declared CONSTANT`);
    const command = yield* awaited(commandOf(frame));
    const { source } = command.sites[0] ?? {};
    const stored = source && session.runner.setup.cursorRows(frame.scope.catalog, source.statement.node);
    const sites =
      source === undefined || stored === undefined
        ? command.sites
        : command.sites.with(
            0,
            new StatementSite({ ...source, statement: { ...source.statement, node: stored.query } }),
          );
    const { site, ...whole } = yield* openQuery(frame, () => ({ ...command, sites }));
    const { columns, rows } = (yield* awaited(stored?.visible(whole, session.begin().transaction))) ?? whole;
    let name = slots[variable.slot];
    while (typeof name !== "string" || session.portals.has(name)) name = `<unnamed portal ${++stack.unnamedCursors}>`;
    const portal = new Portal(name, { type: "rows", columns, rows, tag: "SELECT" }, { isHeld: false });
    portal.declared = {
      text: site.source.shown,
      at: session.runner.setup.now(),
      isScrollable: scroll !== "no-scroll",
      reads: whole.reads ?? [],
    };
    const options = { isForwardOnly: scroll === "no-scroll", keepsAll: scroll === "scroll", budget: session.budget };
    const cursor = new Cursor(portal, columns, { ...options, stored });
    session.cursors.set(name, cursor);
    session.portals.set(name, portal);
    cursor.hold(10 * PORTAL_BYTES);
    slots[variable.slot] = name;
  };
}

function cursorIn({ slots, stack }: Frame, variable: Variable): Cursor {
  const name = slots[variable.slot];
  if (typeof name !== "string") throw new SqlError("22004", `cursor variable "${variable.name}" is null`);
  const cursor = stack.session.cursors.get(name);
  if (cursor === undefined) throw new SqlError("34000", `cursor "${name}" does not exist`);
  stack.session.roles.checkCursor(cursor.portal);
  return cursor;
}

export function compileFetch(
  typed: TypedBody,
  { cursor: variable, targets, direction, count }: Fetch,
): (frame: Frame) => Coroutine<void> {
  checkCursor(typed, variable);
  const store = targets.length === 0 ? undefined : compileRowStore(typed, targets);
  const site = typeof count === "number" ? undefined : new ExpressionSite(typed, count, { type: int4Type, typmod: -1 });
  return function* (frame) {
    const cursor = cursorIn(frame, variable);
    const distance = site === undefined ? count : yield* awaited(site.value(frame));
    if (typeof distance !== "number") throw new SqlError("22004", "relative or absolute cursor position is null");
    const rows = yield* awaited(cursor.fetch(direction, distance));
    frame.refresh();
    yield* awaited(store?.(frame, cursor.columns, rows[0]));
    frame.rowCount = rows.length;
    frame.slots[typed.found] = rows.length > 0;
  };
}

export function compileClose(typed: TypedBody, variable: Variable): (frame: Frame) => Coroutine<void> {
  checkCursor(typed, variable);
  return function* (frame) {
    const name = frame.slots[variable.slot];
    if (typeof name === "string") frame.stack.session.runner.routines.checkUnpinned(name);
    const { portal } = cursorIn(frame, variable);
    portal.checkInactive();
    frame.stack.session.cursors.delete(portal.name);
    frame.stack.session.portals.delete(portal.name);
    yield* awaited(portal.close());
  };
}
