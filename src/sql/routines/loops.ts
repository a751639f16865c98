/**
 * Sequences and loops of PL/pgSQL statements. They are synchronous until a statement returns a promise.
 * Source  PostgreSQL 15, section 43.6 of its documentation.
 *
 * routines/loops-yield. Each iteration and each call counts as work, so an endless loop yields to the event loop, and
 *     ends at a cancel request or the statement timeout.
 */
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { mapInOrder } from "../query/run/operator.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { SqlError } from "../sql-error.ts";
import type { LoopKind, SqlText, Target, Variable } from "../syntax/plpgsql/tree.ts";
import { boolType, int4Type } from "../values/number-types.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { compileRowStore, compileStore } from "./assignments.ts";
import { compileArguments, compileClose, compileFetch, compileOpen } from "./cursors.ts";
import { ExpressionSite } from "./expressions.ts";
import type { Frame, Place, QueryLoop } from "./frame.ts";
import { compileCommand, type OpenQuery, openQuery } from "./queries.ts";
import { fieldsOfRecord, type TypedBody, typeOfVariable } from "./variables.ts";

/** Leaves the normal order of statements. */
export interface Jump {
  readonly type: "return" | "exit" | "continue";
  readonly label: string | undefined;
}

export type Outcome = MaybePromise<Jump | undefined>;
export type Step = (frame: Frame) => Outcome;

export function sequence(steps: readonly Step[], places: readonly Place[]): Step {
  const from = (frame: Frame, first: number): Outcome => {
    for (let i = first; i < steps.length; i++) {
      frame.place = places[i] as Place; // one for each step
      const outcome = (steps[i] as Step)(frame);
      if (outcome === undefined) continue;
      return outcome instanceof Promise ? resume(frame, outcome, i + 1) : outcome;
    }
    return undefined;
  };
  const resume = (frame: Frame, outcome: Promise<Jump | undefined>, next: number): Outcome =>
    outcome.then((jump) => jump ?? from(frame, next));
  return (frame) => from(frame, 0);
}

export interface Loop {
  readonly label: string | undefined;
  readonly body: Step;
  readonly place: Place;
  /** The work of one iteration (routines/loops-yield). */
  readonly work: number;
}

/** Prepares the next iteration, and returns whether there is one. */
type Advance = (frame: Frame) => MaybePromise<boolean>;

/** A jump that ends the loop, and has no effect after it. */
const END: Jump = { type: "exit", label: undefined };

/** Returns undefined if the loop continues. */
function afterBody({ label }: Loop, jump: Jump): Jump | undefined {
  if (jump.type === "return" || (jump.label !== undefined && jump.label !== label)) return jump;
  return jump.type === "exit" ? END : undefined;
}

/** Runs iterations until one ends the loop or has to wait. A promise of undefined means that the loop continues. */
function iterate(frame: Frame, loop: Loop, advance: Advance): Jump | Promise<Jump | undefined> {
  for (;;) {
    const pause = frame.spend(loop.work); // routines/loops-yield
    if (pause !== undefined) return iterationAfter(pause, frame, loop, advance);
    const outcome = iteration(frame, loop, advance);
    if (outcome !== undefined) return outcome;
  }
}

const iterationAfter = (pause: Promise<void>, frame: Frame, loop: Loop, advance: Advance): Promise<Jump | undefined> =>
  pause.then(() => iteration(frame, loop, advance));

function iteration(frame: Frame, loop: Loop, advance: Advance): Outcome {
  frame.place = loop.place;
  const hasNext = advance(frame);
  if (hasNext === true) return runBody(frame, loop);
  return hasNext === false ? END : runBodyLater(frame, loop, hasNext);
}

const runBodyLater = (frame: Frame, loop: Loop, hasNext: Promise<boolean>): Outcome =>
  hasNext.then((it) => (it ? runBody(frame, loop) : END));

function runBody(frame: Frame, loop: Loop): Outcome {
  const outcome = loop.body(frame);
  if (outcome === undefined) return undefined;
  return outcome instanceof Promise ? afterBodyLater(loop, outcome) : afterBody(loop, outcome);
}

const afterBodyLater = (loop: Loop, outcome: Promise<Jump | undefined>): Outcome =>
  outcome.then((jump) => jump && afterBody(loop, jump));

function repeat(frame: Frame, loop: Loop, advance: Advance): Outcome {
  const first = iterate(frame, loop, advance);
  if (first instanceof Promise) return repeatLater(frame, loop, advance, first);
  return first === END ? undefined : first;
}

/** A loop instead of a chain of promises, which would grow with the number of iterations. */
async function repeatLater(
  frame: Frame,
  loop: Loop,
  advance: Advance,
  first: Promise<Jump | undefined>,
): Promise<Jump | undefined> {
  let jump = await first;
  while (jump === undefined) jump = await iterate(frame, loop, advance);
  return jump === END ? undefined : jump;
}

/** FOR and FOREACH set FOUND when they end. */
const withFound = (frame: Frame, typed: TypedBody, outcome: Outcome, hasRun: () => boolean): Outcome =>
  andThen(outcome, (jump) => {
    frame.slots[typed.found] = hasRun();
    return jump;
  });

export function compileLoop(typed: TypedBody, kind: LoopKind, loop: Loop): Step {
  switch (kind.type) {
    case "plain":
      return (frame) => repeat(frame, loop, always);
    case "while": {
      const site = new ExpressionSite(typed, kind.condition, { type: boolType, typmod: -1 });
      const advance: Advance = (frame) => andThen(site.value(frame), isTrue);
      return (frame) => repeat(frame, loop, advance);
    }
    case "integers":
      return overIntegers(typed, kind, loop);
    case "array":
      return overArray(typed, kind, loop);
    case "query": {
      const commandOf = compileCommand(typed, kind.query);
      return overRows(typed, kind.targets, loop, (frame) => openQuery(frame, commandOf));
    }
    case "cursor": {
      if (typed.body.texts.some(({ text }) => /\bcurrent\s+of\b/i.test(text))) return overPortal(typed, kind, loop);
      const assignArguments = compileArguments(typed, kind.cursor, kind.args);
      // The cursor is bound, so it has a query.
      const commandOf = compileCommand(typed, { type: "static", sql: kind.cursor.cursor?.query as SqlText });
      const open = function* (frame: Frame): Coroutine<OpenQuery> {
        yield* assignArguments(frame);
        return yield* openQuery(frame, commandOf);
      };
      return overRows(typed, [{ variable: kind.record }], loop, open, kind.cursor);
    }
  }
}

const always = (): boolean => true;
const isTrue = (value: SqlValue): boolean => value === true;

function overIntegers(typed: TypedBody, kind: LoopKind & { readonly type: "integers" }, loop: Loop): Step {
  const {
    variable: { slot },
    isReverse,
  } = kind;
  const bounds = (
    [
      [kind.from, "lower bound"],
      [kind.to, "upper bound"],
      [kind.step, "BY value"],
    ] as const
  ).flatMap(([sql, what]) =>
    sql === undefined ? [] : [{ site: new ExpressionSite(typed, sql, { type: int4Type, typmod: -1 }), what }],
  );
  const run = (frame: Frame, [from = 0, to = 0, step = 1]: readonly number[]): Outcome => {
    if (step <= 0) throw new SqlError("22023", "BY value of FOR loop must be greater than zero");
    let next = from;
    const advance: Advance = ({ slots }) => {
      if (isReverse ? next < to : next > to) return false;
      slots[slot] = next;
      next += isReverse ? -step : step;
      return true;
    };
    return withFound(frame, typed, repeat(frame, loop, advance), () => next !== from);
  };
  return (frame) => {
    const values = mapInOrder(bounds, ({ site, what }) =>
      andThen(site.value(frame), (value) => {
        if (typeof value !== "number") throw new SqlError("22004", `${what} of FOR loop cannot be null`);
        return value;
      }),
    );
    return andThen(values, (known) => run(frame, known));
  };
}

function overArray(
  typed: TypedBody,
  { array: sql, slice, targets }: LoopKind & { readonly type: "array" },
  loop: Loop,
): Step {
  const site = new ExpressionSite(typed, sql);
  const first = targets[0] as Target; // the parser requires one
  const [store, storeRow] = [compileStore(typed, first), compileRowStore(typed, targets)];
  const isArray = targets.length === 1 && typeOfVariable(typed, first.variable).type.element !== undefined;
  const run = (frame: Frame, array: SqlValue, type: SqlType): Outcome => {
    if (array === null) throw new SqlError("22004", "FOREACH expression must not be null");
    const { element } = type;
    if (!(array instanceof SqlArray) || element === undefined)
      throw new SqlError("42804", `FOREACH expression must yield an array, not type ${type.sqlName}`);
    const { items, lengths, lowerBounds } = array;
    if (slice > lengths.length)
      throw new SqlError("2202E", `slice dimension (${slice}) is out of the valid range 0..${lengths.length}`);
    if (slice > 0 && !isArray) throw new SqlError("42804", "FOREACH ... SLICE loop variable must be of an array type");
    if (slice === 0 && isArray) throw new SqlError("42804", "FOREACH loop variable must not be of an array type");
    const size = slice === 0 ? 1 : lengths.slice(-slice).reduce((product, length) => product * length, 1);
    const assign = (at: number): MaybePromise<unknown> => {
      if (slice > 0)
        return store(
          frame,
          new SqlArray(items.slice(at, at + size), lengths.slice(-slice), lowerBounds.slice(-slice)),
          type,
        );
      const item = items[at] ?? null;
      if (targets.length === 1) return store(frame, item, element);
      if (item instanceof SqlRecord)
        return storeRow(frame, fieldsOfRecord(frame.scope.catalog.types, item), item.fields);
      if (item === null) return storeRow(frame, [], undefined);
      throw new SqlError("42804", "cannot assign non-composite value to a row variable");
    };
    let next = 0;
    const advance: Advance = () => next < items.length && andThen(assign((next += size) - size), always);
    return withFound(frame, typed, repeat(frame, loop, advance), () => next > 0);
  };
  return (frame) => andThen(site.typed(frame), ({ value, type }) => run(frame, value, type));
}

/** The body cannot close the cursor of the loop. */
function* repeatPinned(
  frame: Frame,
  loop: Loop,
  cursor: Variable | undefined,
  advance: Advance,
): Coroutine<Jump | undefined> {
  const { pinned } = frame.stack;
  const name = cursor === undefined ? null : frame.slots[cursor.slot];
  // No other cursor gets the number 0.
  pinned.push(typeof name === "string" ? name : "<unnamed portal 0>");
  try {
    return yield* awaited(repeat(frame, loop, advance));
  } finally {
    pinned.pop();
  }
}

function overRows(
  typed: TypedBody,
  targets: readonly Target[],
  loop: Loop,
  open: (frame: Frame) => Coroutine<OpenQuery>,
  cursor?: Variable,
): Step {
  const store = compileRowStore(typed, targets);
  function* run(frame: Frame): Coroutine<Jump | undefined> {
    const query = yield* open(frame);
    const rows = new LoopRows(frame, query);
    try {
      const assign = (row: SqlRow | undefined): MaybePromise<boolean> =>
        row !== undefined && andThen(store(frame, query.columns, row), always);
      const jump = yield* repeatPinned(frame, loop, cursor, () => andThen(rows.next(), assign));
      if (rows.count === 0) yield* awaited(store(frame, query.columns, undefined));
      frame.slots[typed.found] = rows.count > 0;
      return jump;
    } finally {
      yield* awaited(rows.close());
    }
  }
  return (frame) => runCoroutine(run(frame));
}

/** WHERE CURRENT OF needs a cursor of the session, which is slower. */
function overPortal(
  typed: TypedBody,
  { cursor, args, record }: LoopKind & { readonly type: "cursor" },
  loop: Loop,
): Step {
  const query = { type: "static", sql: cursor.cursor?.query as SqlText } as const; // it is bound
  const [open, close] = [compileOpen(typed, { cursor, query, args, scroll: "no-scroll" }), compileClose(typed, cursor)];
  const fetch = compileFetch(typed, { cursor, targets: [{ variable: record }], direction: "forward", count: 1 });
  function* run(frame: Frame): Coroutine<Jump | undefined> {
    yield* open(frame);
    let count = 0;
    const isOnRow = (): boolean => frame.rowCount > 0 && ++count > 0;
    const jump = yield* repeatPinned(frame, loop, cursor, () => andThen(runCoroutine(fetch(frame)), isOnRow));
    yield* close(frame);
    frame.slots[typed.found] = count > 0;
    return jump;
  }
  return (frame) => runCoroutine(run(frame));
}

/** Reads a query as the loop proceeds. Before a COMMIT or ROLLBACK in the loop, it reads all remaining rows. */
class LoopRows implements QueryLoop {
  readonly reads: readonly number[];
  count = 0;
  readonly #frame: Frame;
  readonly #query: OpenQuery;
  #batch: readonly SqlRow[] = [];
  #at = 0;
  #isAtEnd = false;

  constructor(frame: Frame, query: OpenQuery) {
    this.#frame = frame;
    this.#query = query;
    this.reads = query.reads ?? [];
    frame.stack.loops.add(this);
  }

  next(): MaybePromise<SqlRow | undefined> {
    if (this.#at < this.#batch.length) {
      this.count++;
      return this.#batch[this.#at++];
    }
    if (this.#isAtEnd) return undefined;
    return andThen(runCoroutine(this.#query.site.next(this.#frame, this.#query.rows, LOOP_ROWS)), (batch) => {
      [this.#batch, this.#at, this.#isAtEnd] = [batch ?? [], 0, batch === undefined];
      return this.next();
    });
  }

  *readRest(): Coroutine<void> {
    this.#frame.stack.loops.delete(this);
    if (this.#isAtEnd) return;
    const [frame, { site, rows }, rest] = [this.#frame, this.#query, this.#batch.slice(this.#at)];
    for (let batch = yield* site.next(frame, rows); batch !== undefined; batch = yield* site.next(frame, rows)) {
      for (const row of batch) {
        frame.hold(bytesOf(row));
        rest.push(row);
      }
    }
    [this.#batch, this.#at, this.#isAtEnd] = [rest, 0, true];
  }

  close(): void | Promise<void> {
    this.#frame.stack.loops.delete(this);
    return this.#query.rows.close();
  }
}

/** As in PostgreSQL, the functions of the query run for this many rows ahead of the loop. */
const LOOP_ROWS = 10;
