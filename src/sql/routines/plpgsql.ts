/**
 * Compiles the body of a PL/pgSQL routine to closures over a frame. Each piece of SQL is bound when it first runs.
 * Source  PostgreSQL 15, chapter 43 of its documentation.
 */
import { VOID_TYPE } from "../catalog/routine.ts";
import { andThen, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { fieldsOfType } from "../query/bind/routine-variables.ts";
import { SqlError } from "../sql-error.ts";
import type { Branch, LoopKind, SqlText, Statement } from "../syntax/plpgsql/tree.ts";
import { boolType } from "../values/number-types.ts";
import { SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { compileAssignment } from "./assignments.ts";
import { compileBlock, endTransaction } from "./blocks.ts";
import { checkRowType, isRow, recordFrom, recordWith, shapeOf } from "./conversions.ts";
import { compileClose, compileFetch, compileOpen } from "./cursors.ts";
import { type Evaluate, ExpressionSite, isPending } from "./expressions.ts";
import type { Frame, Program } from "./frame.ts";
import { compileLoop, type Jump, type Outcome, type Step, sequence } from "./loops.ts";
import { compileAssert, compileDiagnostics, compileRaise } from "./messages.ts";
import { compilePerform, compileReturnQuery, compileSql } from "./queries.ts";
import type { TypedBody } from "./variables.ts";

export interface PlpgsqlOptions {
  /** `f(integer)`, for the CONTEXT of errors. */
  readonly signature: string;
  /** The slot of each input argument. undefined: the caller fills the slots of a trigger function. */
  readonly inputs: readonly number[] | undefined;
  readonly isProcedure: boolean;
  /** CALL and DO, which start another routine. */
  compileCall(typed: TypedBody, sql: SqlText): Step;
}

const RETURN: Jump = { type: "return", label: undefined };
/** The work of one statement (routines/loops-yield). */
const STEP_WORK = 60;

export class PlpgsqlProgram implements Program {
  readonly #typed: TypedBody;
  readonly #options: PlpgsqlOptions;
  readonly #body: Step;
  readonly #initial: readonly SqlValue[];
  /** The number of statements so far. */
  #size = 0;

  constructor(typed: TypedBody, options: PlpgsqlOptions) {
    this.#typed = typed;
    this.#options = options;
    this.#body = this.#statement(typed.body.block);
    this.#initial = typed.types.map((_, slot) => (slot === typed.found ? false : null));
  }

  context({ place }: Frame): string {
    return `PL/pgSQL function ${this.#options.signature}${place === "" ? "" : ` ${place}`}`;
  }

  run(frame: Frame): MaybePromise<unknown> {
    const { inputs } = this.#options;
    const [args, slots] = [frame.slots, this.#initial.slice()];
    if (inputs === undefined) this.#triggerSlots(args, slots);
    else for (let i = 0; i < inputs.length; i++) slots[inputs[i] as number] = args[i] ?? null; // in bounds
    frame.slots = slots;
    frame.stack.session.budget.spend(this.#size * STEP_WORK);
    const outcome = this.#body(frame);
    return outcome instanceof Promise
      ? outcome.then((jump) => this.#finish(frame, jump))
      : this.#finish(frame, outcome);
  }

  /** `args`: the values of `triggerVariables`, and then the transition tables. */
  #triggerSlots(args: readonly SqlValue[], slots: SqlValue[]): void {
    const { found, transitionTables } = this.#typed;
    const count = args.length - transitionTables.length;
    for (let i = 0; i < count; i++) slots[found + 1 + i] = args[i] ?? null;
    for (let i = count; i < args.length; i++) slots.push(args[i] ?? null);
  }

  #finish(frame: Frame, jump: Jump | undefined): void {
    const { outputs, resultType, returnsSet } = this.#typed;
    frame.place = "";
    if (returnsSet) return;
    if (outputs.length > 0) frame.result = this.#outputs(frame);
    else if (resultType.oid === VOID_TYPE) frame.result = "";
    else if (jump !== RETURN) {
      const what = this.#options.inputs === undefined ? "trigger procedure" : "function";
      throw new SqlError("2F005", `control reached end of ${what} without RETURN`);
    }
  }

  #outputs({ slots }: Frame): SqlValue {
    const { outputs, resultType } = this.#typed;
    const values = outputs.map((slot) => slots[slot] ?? null);
    const isSingle = values.length === 1 && !this.#options.isProcedure;
    return isSingle ? (values[0] ?? null) : recordWith(fieldsOfType(resultType) ?? [], values);
  }

  #list(statements: readonly Statement[]): Step {
    return sequence(
      statements.map((statement) => this.#statement(statement)),
      statements.map(placeOf),
    );
  }

  #condition(sql: SqlText): ExpressionSite {
    return new ExpressionSite(this.#typed, sql, { type: boolType, typmod: -1 });
  }

  #statement(statement: Statement): Step {
    const step = this.#step(statement);
    if (!needsSession(statement)) return step;
    return (frame) => {
      frame.leaveProgram();
      return step(frame);
    };
  }

  #step(statement: Statement): Step {
    const typed = this.#typed;
    this.#size++;
    switch (statement.type) {
      case "block":
        return compileBlock(typed, statement, (list) => this.#list(list));
      case "assign":
        return compileAssignment(typed, statement.target, statement.value);
      case "if":
        return this.#branches(statement.branches, this.#list(statement.otherwise));
      case "case":
        return this.#case(statement);
      case "loop": {
        const before = this.#size;
        const body = this.#list(statement.body);
        const work = (1 + this.#size - before) * STEP_WORK;
        return compileLoop(typed, statement.kind, { label: statement.label, body, place: placeOf(statement), work });
      }
      case "exit":
      case "continue": {
        const jump: Jump = { type: statement.type, label: statement.label };
        const site = statement.when && this.#condition(statement.when);
        const choose = (value: SqlValue): Jump | undefined => (value === true ? jump : undefined);
        return site === undefined ? () => jump : (frame) => andThen(site.value(frame), choose);
      }
      case "return":
      case "return-next":
        return this.#return(statement.type === "return", statement.value);
      case "return-query":
        return stepOf(compileReturnQuery(typed, statement.query));
      case "raise":
        return compileRaise(typed, statement);
      case "assert":
        return compileAssert(typed, statement);
      case "sql":
        return stepOf(compileSql(typed, statement.query, statement.into));
      case "perform":
        return compilePerform(typed, statement.sql);
      case "call":
        return this.#options.compileCall(typed, statement.sql);
      case "diagnostics":
        return compileDiagnostics(typed, statement);
      case "open":
        return stepOf(compileOpen(typed, statement));
      case "fetch":
        return stepOf(compileFetch(typed, statement));
      case "close":
        return stepOf(compileClose(typed, statement.cursor));
      case "commit":
      case "rollback":
        return stepOf((frame) => endTransaction(frame, statement.type === "commit", statement.isChained));
    }
  }

  #branches(branches: readonly Branch[], otherwise: Step): Step {
    const tests = branches.map(({ when }) => this.#condition(when));
    const bodies = branches.map(({ body }) => this.#list(body));
    const from = (frame: Frame, first: number): Outcome => {
      for (let i = first; i < tests.length; i++) {
        const holds = (tests[i] as ExpressionSite).value(frame); // in bounds, here and below
        if (holds === true) return (bodies[i] as Step)(frame);
        if (isPending(holds)) return resume(frame, holds, i);
      }
      return otherwise(frame);
    };
    const resume = (frame: Frame, holds: Promise<SqlValue>, i: number): Outcome =>
      holds.then((value) => (value === true ? (bodies[i] as Step)(frame) : from(frame, i + 1)));
    return (frame) => from(frame, 0);
  }

  #case({ subject, branches, otherwise }: Extract<Statement, { readonly type: "case" }>): Step {
    const choose = this.#branches(branches, otherwise === undefined ? caseNotFound : this.#list(otherwise));
    if (subject === undefined) return choose;
    const site = new ExpressionSite(this.#typed, subject.value);
    return (frame) =>
      andThen(site.typed(frame), ({ value, type }) => {
        frame.slots[subject.variable.slot] = new SqlRecord([value], [type.oid]);
        return choose(frame);
      });
  }

  #return(isLast: boolean, sql: SqlText | undefined): Step {
    if (sql === undefined)
      return isLast
        ? () => RETURN
        : (frame) => {
            frame.emit(this.#typed.outputs.length > 0 ? this.#outputs(frame) : "");
            return undefined;
          };
    const evaluate = this.#result(sql, isLast);
    const deliver = (frame: Frame, value: SqlValue): Jump | undefined => {
      if (isLast) frame.result = value;
      else frame.emit(value);
      return isLast ? RETURN : undefined;
    };
    return (frame) => {
      const value = evaluate(frame);
      return value instanceof Promise ? value.then((it) => deliver(frame, it)) : deliver(frame, value);
    };
  }

  #result(sql: SqlText, isLast: boolean): Evaluate {
    const { resultType: type } = this.#typed;
    const site = new ExpressionSite(this.#typed, sql, isRow(type) ? undefined : { type, typmod: -1 });
    if (!isRow(type)) return (frame) => site.value(frame);
    const fields = fieldsOfType(type);
    const oids = fields && shapeOf(fields).oids;
    const isTrigger = this.#options.inputs === undefined;
    const mismatch = isTrigger
      ? "returned row structure does not match the structure of the triggering table"
      : isLast
        ? "returned record type does not match expected record type"
        : "wrong record type supplied in RETURN NEXT";
    const asResult = (frame: Frame, value: SqlValue): MaybePromise<SqlValue> => {
      if (value === null) return isLast || fields === undefined ? null : recordFrom(frame.execution, [], [], fields);
      if (!(value instanceof SqlRecord))
        throw new SqlError("42804", "cannot return non-composite value from function returning composite type");
      if (fields === undefined || value.typeOids === oids) return value;
      if (isLast)
        frame.place = isTrigger ? "during function exit" : "while casting return value to function's return type";
      checkRowType(frame.execution, value.typeOids, fields, mismatch);
      return recordFrom(frame.execution, value.fields, value.typeOids, fields);
    };
    return (frame) => {
      const value = site.value(frame);
      return value instanceof Promise ? value.then((it) => asResult(frame, it)) : asResult(frame, value);
    };
  }
}

/** point/no-effects: savepoints, cursors and transactions outlast a run that stops. */
function needsSession(statement: Statement): boolean {
  if (statement.type === "block") return statement.exceptions !== undefined;
  if (statement.type === "loop") return statement.kind.type === "cursor";
  return ["call", "open", "fetch", "close", "commit", "rollback"].includes(statement.type);
}

const stepOf =
  (run: (frame: Frame) => Coroutine<void>): Step =>
  (frame) =>
    runCoroutine(run(frame)) as Outcome; // it returns undefined

function caseNotFound(): never {
  throw new SqlError("20000", "case not found", { hint: "CASE statement is missing ELSE part." });
}

const loopNames: Readonly<Record<LoopKind["type"], string>> = {
  plain: "LOOP",
  while: "WHILE",
  integers: "FOR with integer loop variable",
  query: "FOR over SELECT rows",
  cursor: "FOR over cursor",
  array: "FOREACH over array",
};

const placeOf = (statement: Statement): string => `line ${statement.line} at ${nameOf(statement)}`;

function nameOf(statement: Statement): string {
  switch (statement.type) {
    case "block":
      return "statement block";
    case "assign":
      return "assignment";
    case "loop":
      return statement.kind.type === "query" && statement.kind.query.type === "dynamic"
        ? "FOR over EXECUTE statement"
        : loopNames[statement.kind.type];
    case "sql":
      return statement.query.type === "static" ? "SQL statement" : "EXECUTE";
    case "call":
      return /^do/i.test(statement.sql.text) ? "DO" : "CALL";
    case "diagnostics":
      return statement.isStacked ? "GET STACKED DIAGNOSTICS" : "GET DIAGNOSTICS";
    case "fetch":
      return statement.targets.length === 0 ? "MOVE" : "FETCH";
    default:
      return statement.type.toUpperCase().replace("-", " ");
  }
}
