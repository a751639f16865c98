/**
 * Calls the routines of one session: functions, trigger functions, CALL and DO.
 * Owns    the stack of frames, and the settings and the current user during a call.
 * Leaves  the bodies to `plpgsql.ts` and `sql-routines.ts`.
 *
 * routines/bounded-depth. Recursion ends with 54001 at `DEPTH_MAX`. After every few levels a call continues in a
 *     microtask, which empties JavaScript's stack.
 */

import type { CallStmt, DoStmt, Node } from "@pgsql/types";
import { isOutput, isTriggerFunction, type Routine, unknownLanguage } from "../catalog/routine.ts";
import type { StatementDescription } from "../contract/sql-session.ts";
import type { ChangeWork } from "../dml/change-work.ts";
import type { ActiveRelations } from "../execution/active-tables.ts";
import { CatalogOutdated } from "../execution/checked-statement.ts";
import { currentParameters } from "../execution/current-parameters.ts";
import { checkResult } from "../execution/result-check.ts";
import type { RunOptions, SessionContext, SessionExecution, SessionRoutines } from "../execution/session-context.ts";
import { StatementAttempts } from "../execution/statement-attempts.ts";
import { afterWrites, isRetryable } from "../execution/statement-setup.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding, type RoutineVariables } from "../query/bind/binding.ts";
import { fieldsOfType } from "../query/bind/routine-variables.ts";
import { parameterTypesOf } from "../query/plan-query.ts";
import type { RoutineCall, TriggerCall } from "../query/routine-call.ts";
import { rowExpression } from "../query/row-expressions.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { inMemoryRows, type StatementRun } from "../state/portal.ts";
import { restrictedKeys } from "../state/setting-definitions.ts";
import type { SessionSettings } from "../state/settings.ts";
import { stopProgram } from "../storage/point-reads.ts";
import { as, nameOf, namesOf, optionNamed } from "../syntax/node-tag.ts";
import { checkDistinctOptions } from "../syntax/option-value.ts";
import type { ParsedStatement, ParseText } from "../syntax/parse-statement.ts";
import { inStatement } from "../syntax/plpgsql/sql-text.ts";
import { findVariable, type SqlText, type Target } from "../syntax/plpgsql/tree.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { compileStore } from "./assignments.ts";
import { recordWith } from "./conversions.ts";
import { type Evaluate, overSlots, sourceOf } from "./expressions.ts";
import { CallStack, Frame, type FrameOptions, type PlanScope, type Program, withContext } from "./frame.ts";
import type { Step } from "./loops.ts";
import { type Guard, inSource, type StatementSource } from "./nested-statements.ts";
import { type BoundCall, bindProcedureCall } from "./procedure-calls.ts";
import { inlineBody, inlineProgram, programOf, rowTypeOfRelation, triggerProgramOf } from "./programs.ts";
import type { TypedBody } from "./variables.ts";

/** routines/bounded-depth. PostgreSQL reaches a similar depth with its default `max_stack_depth`. */
const DEPTH_MAX = 1_000;
const LEVELS_PER_STACK = 24;
/** routines/loops-yield */
const CALL_WORK = 300;

/** Returns the program, and may complete the frame. */
type Prepare = (frame: Frame) => MaybePromise<Program>;

export class RoutineRunner implements SessionRoutines {
  readonly #stack: CallStack;

  constructor(session: SessionContext) {
    this.#stack = new CallStack(session);
  }

  readonly parse: ParseText = (text) => this.#stack.session.runner.parse(text);

  get isRunning(): boolean {
    return this.#stack.top !== undefined;
  }

  get storedCode(): readonly Routine[] {
    const routines: Routine[] = [];
    for (let frame = this.#stack.top; frame !== undefined; frame = frame.parent)
      if (frame.routine !== undefined) routines.push(frame.routine);
    return routines;
  }

  /** The relations that the callers of the running routines, their FOR loops and the session's cursors use. */
  activeRelations(): ActiveRelations {
    const { top, loops, session } = this.#stack;
    const works: ChangeWork[] = [];
    for (let frame = top; frame !== undefined; frame = frame.parent)
      if (frame.options.caller !== undefined) works.push(frame.options.caller.work);
    // A cursor WITH HOLD has read all its rows.
    const cursors = [...session.portals.values()].flatMap(({ declared, isHeld }) => (isHeld ? [] : (declared ?? [])));
    return {
      changed: works.flatMap(({ targets }) => targets ?? []),
      read: [...works, ...loops, ...cursors].flatMap(({ reads }) => reads ?? []),
    };
  }

  checkNotInDdl(): void {
    this.#stack.checkNotInDdl();
  }

  checkUnpinned(cursor: string | undefined): void {
    const name = this.#stack.pinned.find((it) => it === (cursor ?? it));
    if (name !== undefined) throw new SqlError("24000", `cannot drop pinned portal "${name}"`);
  }

  get triggerDepth(): number {
    let depth = this.#stack.session.runner.constraints.actionDepth;
    for (let frame = this.#stack.top; frame !== undefined; frame = frame.parent) if (frame.isTrigger) depth++;
    return depth;
  }

  call(call: RoutineCall, caller: SessionExecution, args: readonly SqlValue[]): MaybePromise<SqlValue> {
    return andThen(this.#function(call, caller, args), resultOf);
  }

  rows(call: RoutineCall, caller: SessionExecution, args: readonly SqlValue[]): MaybePromise<readonly SqlValue[]> {
    return andThen(this.#function(call, caller, args), ({ rows }) => rows ?? []);
  }

  #function(call: RoutineCall, caller: SessionExecution, args: readonly SqlValue[]): MaybePromise<Frame> {
    // The routine may have been replaced, and its effects must not happen before that is known.
    const checked = caller.isExpression === true || caller.checked.mayWrite ? undefined : caller.checked.check();
    if (checked !== undefined) return checked.then(() => this.#function(call, caller, args));
    const { routine } = call;
    const options = { caller, isReadOnly: routine.volatility !== "volatile", mayEndTransaction: false };
    return invoke(this.#stack, routine, options, args, (frame) => programOf(frame, call, compileCall));
  }

  trigger(oid: number, caller: SessionExecution, call: TriggerCall): MaybePromise<SqlRow | null> {
    const routine = caller.catalog.objectOf(oid);
    if (routine?.kind !== "routine") throw new SqlError("XX000", `cache lookup failed for function ${oid}`);
    const options = { caller, isReadOnly: routine.volatility !== "volatile", mayEndTransaction: false };
    const ended = invoke(this.#stack, routine, options, NONE, (frame) => {
      frame.isTrigger = true;
      frame.slots = triggerValues(frame, call);
      return triggerProgramOf(frame, routine, call, compileCall);
    });
    return andThen(ended, rowOf);
  }

  async describe(statement: ParsedStatement, parameterTypes: readonly number[]): Promise<StatementDescription> {
    const { session } = this.#stack;
    const [{ setup }, block] = [session.runner, session.begin()];
    const binding = new Binding(
      setup.context(block, await setup.current(block), parameterTypes),
      statement.text,
      binders,
    );
    const { columns } = bindProcedureCall(binding, as(statement.node, "CallStmt") ?? {});
    return { parameterTypes: parameterTypesOf(binding), columns };
  }

  /** As another statement without BEGIN, it is retried after a conflict, unless it has committed something. */
  async run(statement: ParsedStatement, options: RunOptions): Promise<StatementRun> {
    const stack = this.#stack;
    const { session } = stack;
    const [mayEndTransaction, ended] = [!session.isInBlock, stack.transactionsEnded];
    const isSingle = options.mayCommit && session.begin().isUntouched;
    let block = session.begin();
    const attempts = new StatementAttempts(session, statement.node, block);
    try {
      for (; ; block = session.begin()) {
        block.isUsed = true;
        try {
          const run = await this.#runOnce(statement, options, mayEndTransaction);
          if (run.type === "rows") await runCoroutine(checkResult(session, run, options));
          if (isSingle) {
            await session.commit();
            session.budget.endLimits();
          }
          return run;
        } catch (error) {
          const mayRetry =
            isSingle && stack.transactionsEnded === ended && isRetryable(afterWrites(error), block, true);
          if (!mayRetry) throw afterWrites(error);
          attempts.prepareRetry(error, block, undefined);
          session.rollBack();
          session.check();
        }
      }
    } finally {
      attempts.end();
    }
  }

  async #runOnce(statement: ParsedStatement, options: RunOptions, mayEndTransaction: boolean): Promise<StatementRun> {
    const { node, text } = statement;
    const { session } = this.#stack;
    const [{ setup }, block] = [session.runner, session.begin()];
    const catalog = await setup.current(block);
    if ("DoStmt" in node) {
      await runInline(this.#stack, node.DoStmt, text, mayEndTransaction);
      return { type: "done", tag: "DO" };
    }
    const types = options.described?.parameterTypes.map(({ oid }) => oid) ?? [];
    const variables = statement.variables as RoutineVariables | undefined; // as `planStatement` does
    const context = { ...setup.context(block, catalog, types), variables, hasParameters: types.length > 0 };
    const binding = new Binding(context, text, binders);
    const bound = bindProcedureCall(binding, as(node, "CallStmt") ?? {});
    const parameters = currentParameters(options.parameters, options.described?.parameterTypes, context.environment);
    const execution = { ...setup.execution(block, catalog, parameters), isExpression: true };
    if (binding.callsVolatile) await execution.statement.timestamp(); // routines/snapshots
    const args = await rowExpression(binding, bound.args, []).evaluate([], execution);
    const row = await runProcedure(this.#stack, bound, args, mayEndTransaction);
    if (bound.columns === undefined) return { type: "done", tag: "CALL" };
    return {
      type: "rows",
      columns: bound.columns,
      rows: inMemoryRows([row]),
      all: [row],
      tag: "CALL",
      isCompleteTag: true,
    };
  }
}

const NONE: readonly never[] = [];
const resultOf = ({ result }: Frame): SqlValue => result;
const rowOf = ({ result }: Frame): SqlRow | null => (result instanceof SqlRecord ? result.fields : null);

// Frames

/** Returns the frame after the routine has ended. */
function invoke(
  stack: CallStack,
  routine: Routine | undefined,
  options: FrameOptions,
  args: readonly SqlValue[],
  prepare: Prepare,
): MaybePromise<Frame> {
  const { session, top } = stack;
  const depth = top?.depth ?? 0;
  if (depth >= DEPTH_MAX)
    throw new SqlError("54001", "stack depth limit exceeded", {
      hint: `Routines can be nested ${DEPTH_MAX} levels deep.`,
    });
  if (routine !== undefined) options.caller?.admit?.(routine);
  session.budget.spend(CALL_WORK);
  const isPlain = routine === undefined || (routine.settings.length === 0 && !routine.isSecurityDefiner);
  const isDeep = depth % LEVELS_PER_STACK === LEVELS_PER_STACK - 1;
  if (isPlain && !isDeep && !session.budget.isDue) return runFrame(stack, routine, options, args, prepare);
  const run = (): MaybePromise<Frame> => runFrame(stack, routine, options, args, prepare);
  const enter = isPlain ? run : (): MaybePromise<Frame> => asRoutine(session, routine, run);
  if (!isDeep && !session.budget.isDue) return enter();
  if (options.caller?.nested !== undefined) stopProgram();
  session.check();
  return ((session.budget.isDue ? session.budget.pause() : undefined) ?? Promise.resolve()).then(enter);
}

function runFrame(
  stack: CallStack,
  routine: Routine | undefined,
  options: FrameOptions,
  args: readonly SqlValue[],
  prepare: Prepare,
): MaybePromise<Frame> {
  const frame = new Frame(stack, options, args as SqlValue[]); // programs copy them before they assign
  frame.routine = routine;
  stack.enter(frame);
  let outcome: unknown;
  try {
    const program = prepare(frame);
    outcome = program instanceof Promise ? program.then((it) => start(frame, it)) : start(frame, program);
  } catch (error) {
    return failed(frame, error);
  }
  if (!(outcome instanceof Promise)) return stack.leave(frame);
  return outcome.then(
    () => stack.leave(frame),
    (error: unknown) => failed(frame, error),
  );
}

function start(frame: Frame, program: Program): unknown {
  frame.program = program;
  return program.run(frame);
}

function failed(frame: Frame, error: unknown): never {
  frame.stack.leave(frame);
  // A volatile routine retries its own statements. Its caller must not be retried for them after other effects.
  throw withContext(
    error instanceof CatalogOutdated && frame.options.isReadOnly ? error : afterWrites(error),
    frame.program?.context(frame),
  );
}

/** The right to set these is checked at each call, because it depends on the current user. */
const privilegedKeys = ["role", "session_authorization", ...restrictedKeys];

const derivedSettings = new WeakMap<SessionSettings, WeakMap<Routine, SessionSettings>>();

/** Cached, because plans and environments are found by the identity of the settings. */
function settingsDuring(routine: Routine, before: SessionSettings): SessionSettings {
  const known = derivedSettings.get(before) ?? new WeakMap<Routine, SessionSettings>();
  const during =
    known.get(routine) ?? routine.settings.reduce((settings, [name, value]) => settings.set(name, value, true), before);
  if (!routine.settings.some(([name]) => privilegedKeys.includes(name.toLowerCase())))
    derivedSettings.set(before, known.set(routine, during));
  return during;
}

/** Applies SECURITY DEFINER and the SET clauses. */
function asRoutine(session: SessionContext, routine: Routine, run: () => MaybePromise<Frame>): MaybePromise<Frame> {
  function* withSettings(): Coroutine<Frame> {
    const before = session.settings;
    if (routine.settings.length === 0) return yield* awaited(run());
    const during = settingsDuring(routine, before);
    const { block } = session;
    const leave = session.valueSettings.enter();
    try {
      session.settings = during;
      return yield* awaited(run());
    } finally {
      const now = session.settings;
      const names = routine.settings.map(([name]) => name);
      if (session.block === block) session.settings = now === during ? before : now.withLocalsOf(before, names);
      leave();
    }
  }
  const enter = (): MaybePromise<Frame> => runCoroutine(withSettings());
  // DDL binds defaults and index expressions without privileges, and then evaluates them.
  if (routine.isSecurityDefiner && routine.acl !== undefined && !isTriggerFunction(routine))
    session.roles.authority.require(routine, "X", routine.routineKind);
  return routine.isSecurityDefiner ? session.roles.runAs(routine, enter) : enter();
}

// Triggers

const argumentLists = new WeakMap<object, SqlArray>();
const transitionRows = new WeakMap<object, SqlArray>();

/** The values of `triggerVariables`, and then the transition tables. */
function triggerValues(frame: Frame, call: TriggerCall): SqlValue[] {
  const { relation, arguments: given } = call;
  const fields = fieldsOfType(rowTypeOfRelation(frame, relation)) ?? [];
  const schema = frame.scope.catalog.schemaOf(relation.schema)?.name ?? null;
  if (given.length > 0 && !argumentLists.has(given)) argumentLists.set(given, new SqlArray(given, [given.length], [0]));
  const values: SqlValue[] = [
    call.new === undefined ? null : recordWith(fields, call.new),
    call.old === undefined ? null : recordWith(fields, call.old),
    call.name,
    call.when,
    call.level,
    call.operation,
    relation.oid,
    relation.name,
    relation.name,
    schema,
    given.length,
    given.length === 0 ? null : (argumentLists.get(given) ?? null),
  ];
  for (const { rows } of call.transitionTables) {
    if (!transitionRows.has(rows)) transitionRows.set(rows, new SqlArray(rows.map((row) => recordWith(fields, row))));
    values.push(transitionRows.get(rows) ?? null);
  }
  return values;
}

// DO and CALL

async function runInline(
  stack: CallStack,
  { args = [] }: DoStmt,
  text: string,
  mayEndTransaction: boolean,
): Promise<void> {
  const { session } = stack;
  checkDistinctOptions(args, text);
  const language = optionNamed(args, "language");
  const name = language === undefined ? "plpgsql" : nameOf(language.arg);
  if (name === "sql") throw new SqlError("0A000", 'language "sql" does not support inline code execution');
  if (name !== "plpgsql") throw unknownLanguage(name);
  const code = optionNamed(args, "as");
  if (code === undefined) throw new SqlError("42601", "no inline code specified");
  const source = nameOf(code.arg);
  const located = (error: unknown): never => {
    throw inStatement(error, source, text);
  };
  const body = await inlineBody(session, source).catch(located);
  const options = { caller: undefined, isReadOnly: false, mayEndTransaction };
  await invoke(stack, undefined, options, NONE, (frame) => {
    return inlineProgram(frame, source, body, compileCall).catch(located);
  });
}

function runProcedure(
  stack: CallStack,
  { call, columns = [] }: BoundCall,
  args: SqlValue,
  mayEnd: boolean,
): MaybePromise<SqlRow> {
  const { routine } = call;
  const mayEndTransaction = mayEnd && routine.settings.length === 0 && !routine.isSecurityDefiner;
  const options = { caller: undefined, isReadOnly: false, mayEndTransaction };
  const values = args instanceof SqlRecord ? args.fields : NONE;
  const ended = invoke(stack, routine, options, values, (frame) => programOf(frame, call, compileCall));
  return andThen(ended, (frame) => rowOf(frame) ?? columns.map(() => null));
}

interface CallPlan {
  readonly scope: PlanScope;
  readonly guards: readonly Guard[];
  readonly bound: BoundCall;
  readonly args: Evaluate;
  readonly stores: readonly ReturnType<typeof compileStore>[];
}

/** CALL and DO in PL/pgSQL. They may end the transaction if their caller may. */
function compileCall(typed: TypedBody, sql: SqlText): Step {
  let [source, known]: [StatementSource | undefined, CallPlan | undefined] = [undefined, undefined];
  function* run(frame: Frame, from: StatementSource): Coroutine<undefined> {
    const { stack, options } = frame;
    const { node, text } = from.statement;
    if (options.isReadOnly)
      throw new SqlError("0A000", `${"DoStmt" in node ? "DO" : "CALL"} is not allowed in a non-volatile function`);
    if (frame.block !== stack.session.block) throw notSupported("CALL during an online schema change");
    frame.statementContext = from.context;
    try {
      if ("DoStmt" in node) {
        yield* awaited(runInline(stack, node.DoStmt, text, options.mayEndTransaction));
        return undefined;
      }
      if (known?.scope !== frame.scope || !known.guards.every((holds) => holds(frame)))
        known = planCall(typed, sql, from, frame);
      const { bound, args, stores } = known;
      const row = yield* awaited(runProcedure(stack, bound, yield* awaited(args(frame)), options.mayEndTransaction));
      frame.refresh();
      for (const [i, { type }] of (bound.columns ?? []).entries())
        yield* awaited(stores[i]?.(frame, row[i] ?? null, type));
    } catch (error) {
      throw inSource(error, from);
    } finally {
      frame.statementContext = undefined;
    }
  }
  return (frame) =>
    andThen(runCoroutine(run(frame, (source ??= sourceOf(typed, sql)))), () => {
      frame.refresh();
      return undefined;
    });
}

function planCall(typed: TypedBody, sql: SqlText, source: StatementSource, frame: Frame): CallPlan {
  const guards: Guard[] = [];
  const binding = new Binding(
    { ...frame.context, variables: source.variables(frame, guards) },
    source.statement.text,
    binders,
  );
  // The parser has seen CALL.
  const bound = bindProcedureCall(binding, as(source.statement.node, "CallStmt") as CallStmt);
  const parameters = bound.call.routine.parameters.filter(isOutput);
  const stores = bound.outputs.map((node, i) => {
    const target = targetOf(sql, node);
    if (target?.variable.isConstant === true)
      throw new SqlError("22005", `variable "${target.variable.name}" is declared CONSTANT`);
    if (target !== undefined) return compileStore(typed, target);
    const name = parameters[i]?.name === "" ? String(i + 1) : `"${parameters[i]?.name}"`;
    throw new SqlError(
      "42601",
      `procedure parameter ${name} is an output parameter but corresponding argument is not writable`,
    );
  });
  if (!binding.isReusable) guards.push(() => false);
  return { scope: frame.scope, guards, bound, args: overSlots(binding, bound.args), stores };
}

function targetOf(sql: SqlText, node: Node | undefined): Target | undefined {
  const number = as(node, "ParamRef")?.number;
  const found = findVariable(sql, number === undefined ? namesOf(as(node, "ColumnRef")?.fields) : [`$${number}`]);
  return found && { variable: found.variable, field: found.rest[0] };
}
