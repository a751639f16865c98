/**
 * PL/pgSQL blocks: their variables and exception handlers; and COMMIT and ROLLBACK.
 * Source  PostgreSQL 15, sections 43.6.8 and 43.8 of its documentation.
 */

import { limitErrorOf } from "../budget/budget.ts";
import { withoutHiddenRows } from "../execution/hidden-rows.ts";
import { changeSetting, formatSetting } from "../execution/transaction-settings.ts";
import { andThen, awaited, type Coroutine, runCoroutine } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import type { Block, Statement, Variable } from "../syntax/plpgsql/tree.ts";
import { textType } from "../values/text-types.ts";
import { compileAssignment, compileStore } from "./assignments.ts";
import type { Frame } from "./frame.ts";
import { type Jump, type Step, sequence } from "./loops.ts";
import { type TypedBody, typeOfVariable } from "./variables.ts";

type CompileList = (statements: readonly Statement[]) => Step;

export function compileBlock(typed: TypedBody, block: Block, compileList: CompileList): Step {
  const { variables, exceptions, label } = block;
  const body = compileList(block.body);
  const steps = [
    ...variables.map((it) => initialize(typed, it)),
    exceptions ? guarded(block, exceptions, body, compileList) : body,
  ];
  const places = variables.map(({ line }) => `line ${line} during statement block local variable initialization`);
  const run =
    steps.length === 1
      ? (steps[0] as Step)
      : sequence(steps, [...places, `line ${block.line} during statement block entry`]);
  if (label === undefined) return run;
  const leave = (jump: Jump | undefined): Jump | undefined =>
    jump?.type === "exit" && jump.label === label ? undefined : jump;
  return (frame) => andThen(run(frame), leave);
}

function initialize(typed: TypedBody, variable: Variable): Step {
  const { slot, cursor, name } = variable;
  if (variable.default !== undefined) return compileAssignment(typed, { variable }, variable.default);
  if (typeOfVariable(typed, variable).type.kind === "domain") {
    const store = compileStore(typed, { variable });
    return (frame) => store(frame, null, textType); // the domain may forbid null
  }
  const value = cursor === undefined ? null : name;
  return ({ slots }) => {
    slots[slot] = value;
    return undefined;
  };
}

/** A category such as `23000` matches all codes of its class. */
function matches(condition: string, sqlState: string): boolean {
  if (condition === "others") return sqlState !== "57014" && sqlState !== "P0004";
  return condition === sqlState || (condition.endsWith("000") && sqlState.startsWith(condition.slice(0, 2)));
}

function guarded(
  { line }: Block,
  exceptions: NonNullable<Block["exceptions"]>,
  body: Step,
  compileList: CompileList,
): Step {
  const handlers = exceptions.handlers.map((handler) => ({
    conditions: handler.conditions,
    body: compileList(handler.body),
  }));
  function* run(frame: Frame): Coroutine<Jump | undefined> {
    const { subtransactions, session } = frame.stack;
    // An error of the calling statement's own rows must not reach the handlers. A stable routine sends those rows only
    // if it calls a volatile one, so `isInFailedStatement` is checked too.
    if (!frame.options.isReadOnly) yield* frame.prepareCallers();
    const subtransaction = subtransactions.begin(frame.block);
    try {
      const outcome = body(frame);
      const jump = outcome instanceof Promise ? yield* awaited(outcome) : outcome;
      frame.place = `line ${line} during statement block exit`;
      yield* awaited(subtransactions.release(subtransaction)); // it sends the block's pending writes, which may fail
      return jump;
    } catch (thrown) {
      const [error, { place }] = [limitErrorOf(thrown) ?? withoutHiddenRows(thrown, frame.stack.session), frame];
      try {
        yield* subtransactions.rollBack(subtransaction);
      } catch {
        throw error; // the whole transaction has ended, or the statement was cancelled
      }
      if (!(error instanceof SqlError) || frame.isInFailedStatement) throw error;
      const handler = handlers.find(({ conditions }) => conditions.some((it) => matches(it, error.sqlState)));
      if (handler === undefined) throw error;
      session.check();
      session.budget.checkTimeout(); // routines/loops-yield: a handler must not outlast the timeout
      frame.refresh();
      return yield* handle(frame, handler.body, { error, place });
    }
  }
  function* handle(frame: Frame, handler: Step, handled: NonNullable<Frame["handled"]>): Coroutine<Jump | undefined> {
    const outer = frame.handled;
    frame.handled = handled;
    frame.slots[exceptions.state.slot] = handled.error.sqlState;
    frame.slots[exceptions.message.slot] = handled.error.message;
    frame.stack.session.budget.spend(ERROR_WORK);
    try {
      return yield* awaited(handler(frame));
    } finally {
      frame.handled = outer;
    }
  }
  return (frame) => runCoroutine(run(frame));
}

/** Creating an error with its stack trace. */
const ERROR_WORK = 20_000;

export function* endTransaction(frame: Frame, isCommit: boolean, isChained: boolean): Coroutine<undefined> {
  const { stack } = frame;
  const { session } = stack;
  if (!frame.options.mayEndTransaction) throw new SqlError("2D000", "invalid transaction termination");
  if (stack.subtransactions.isActive)
    throw new SqlError("2D000", `cannot ${isCommit ? "commit" : "roll back"} while a subtransaction is active`);
  for (const loop of stack.loops) yield* loop.readRest();
  const modes = isChained ? ["isolation", "read_only", "deferrable"].map((mode) => `transaction_${mode}`) : [];
  const values = modes.map((name) => formatSetting(session, name));
  stack.transactionsEnded++;
  if (isCommit) yield* awaited(session.commit());
  else session.rollBack();
  session.begin();
  for (const [i, name] of modes.entries()) changeSetting(session, name, values[i] ?? "", true);
  yield* awaited(session.runner.setup.loadNewest());
  frame.refresh();
}
