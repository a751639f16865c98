/**
 * Finds or compiles the program of a call. A routine is compiled once per `PlanScope` and argument types, and again
 * after an eviction (charged-cache/largest-holder-pays).
 *
 * routines/compiled-in-slices. A long body is parsed and typed in time slices, and its long statements are parsed off
 *     the main thread. A short one is compiled synchronously.
 */
import type { CacheSlot } from "../budget/charged-cache.ts";
import { runSteps, type Steps, withoutPauses } from "../budget/steps.ts";
import type { Table, View } from "../catalog/relation.ts";
import { EVENT_TRIGGER_TYPE, isInput, isOutput, type Routine } from "../catalog/routine.ts";
import { signatureOf } from "../definitions/routine-definitions.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { bodyOf, forgetBody, variableTypes } from "../query/bind/declared-types.ts";
import { hasLongBody, parseLongBody } from "../query/bind/routine-variables.ts";
import type { RoutineCall, TriggerCall } from "../query/routine-call.ts";
import { SqlError } from "../sql-error.ts";
import { LARGE_TEXT } from "../syntax/parse-statement.ts";
import { parseBody } from "../syntax/plpgsql/parse-body.ts";
import { checkSql, inQuery } from "../syntax/plpgsql/sql-text.ts";
import type { Body, SqlText } from "../syntax/plpgsql/tree.ts";
import { builtinNameOf, requireType, type SqlType } from "../values/sql-type.ts";
import type { Frame, Program } from "./frame.ts";
import { type PlpgsqlOptions, PlpgsqlProgram } from "./plpgsql.ts";
import { SqlProgram } from "./sql-routines.ts";

type CompileCall = PlpgsqlOptions["compileCall"];

/** TG_EVENT and TG_TAG follow FOUND. */
const EVENT_SLOTS = [1, 2];
const INLINE_NAME = "inline_code_block";
/** The parsing of one character of SQL. */
const CHARACTER_WORK = 1_000;

/** The estimated memory of a program with its parse tree and its plans: fixed, and for each character of its source. */
const PROGRAM_BYTES = 8_192;
const CHARACTER_BYTES = 512;

/** Where a program is cached: by an object of its scope, and a further key. */
type Place = readonly [owner: object, key: string];

/** Stores the program in all `places`. Only the last one can have it already. */
function cached(
  { scope: { programs }, stack: { session } }: Frame,
  routine: Routine,
  places: readonly Place[],
  compile: () => MaybePromise<Program>,
): MaybePromise<Program> {
  const store = (slot: CacheSlot<Program>): void => {
    for (const [owner, key] of places)
      programs.set(owner, (programs.get(owner) ?? new Map<string, CacheSlot<Program>>()).set(key, slot));
  };
  const shared = places.map(([owner, key]) => programs.get(owner)?.get(key)).at(-1);
  if (shared?.value !== undefined) {
    store(shared);
    return shared.value;
  }
  return andThen(compile(), (program) => {
    const { pool, account } = session.budget;
    const bytes = PROGRAM_BYTES + CHARACTER_BYTES * routine.source.length;
    store(pool.routines.add(account, program, bytes, forgetting(routine)));
    return program;
  });
}

/** Separate from `cached`, whose closures would keep the session alive. */
const forgetting = (routine: Routine) => (): void => forgetBody(routine);

const inSlices = <T>(session: SessionContext, steps: Steps<T>): Promise<T> =>
  runSteps(steps, { environment: session, check: () => session.check() });

async function checkTexts(session: SessionContext, source: string, texts: readonly SqlText[]): Promise<void> {
  for (const sql of texts) {
    await checkSql(source, sql, session.runner.routines.parse);
    session.budget.spend(CHARACTER_WORK * (20 + Math.min(sql.text.length, LARGE_TEXT)));
    if (session.budget.isDue) await session.budget.pause();
    session.check();
  }
}

export function programOf(frame: Frame, call: RoutineCall, compileCall: CompileCall): MaybePromise<Program> {
  const known = frame.scope.programs.get(call)?.get("")?.value;
  if (known !== undefined) return known;
  const { routine, parameterTypes, resultType } = call;
  const compile = (): MaybePromise<Program> =>
    routine.language === "sql" ? sqlProgram(frame, call) : plpgsqlProgram(frame, call, undefined, compileCall);
  // Each call has its own column definition list.
  const isShared = builtinNameOf(resultType) !== "record" || routine.parameters.some(isOutput);
  const key = parameterTypes.map(({ oid, collationUse }) => `${oid} ${collationUse?.collation.id ?? ""}`).join();
  const own: Place = [call, ""];
  return cached(frame, routine, isShared ? [own, [routine, key]] : [own], compile);
}

export function triggerProgramOf(
  frame: Frame,
  routine: Routine,
  trigger: TriggerCall,
  compileCall: CompileCall,
): MaybePromise<Program> {
  const { relation, transitionTables } = trigger;
  const names = transitionTables.map(({ name }) => name);
  const key = names.length === 0 ? String(routine.oid) : `${routine.oid}\0${names.join("\0")}`;
  return (
    frame.scope.programs.get(relation)?.get(key)?.value ??
    cached(frame, routine, [[relation, key]], () =>
      plpgsqlProgram(
        frame,
        { routine, parameterTypes: [], resultType: rowTypeOfRelation(frame, relation) },
        names,
        compileCall,
      ),
    )
  );
}

/** The rows of a trigger's relation. Its descriptor belongs to the catalog of the calling statement. */
export function rowTypeOfRelation(frame: Frame, relation: Table | View): SqlType {
  const { types } = frame.options.caller?.catalog ?? frame.scope.catalog;
  return requireType(types, relation.rowType);
}

function sqlProgram({ stack }: Frame, call: RoutineCall): MaybePromise<Program> {
  const program = new SqlProgram(call);
  if (!hasLongBody(call.routine)) return program;
  return parseLongBody(call.routine, stack.session.runner.routines.parse).then(() => program);
}

/** `transitionTables` is undefined unless it is a trigger function. */
function plpgsqlProgram(
  frame: Frame,
  call: RoutineCall,
  transitionTables: readonly string[] | undefined,
  compileCall: CompileCall,
): MaybePromise<Program> {
  const steps = plpgsqlSteps(frame, call, transitionTables, compileCall);
  return hasLongBody(call.routine) ? compileLong(frame.stack.session, call.routine, steps) : withoutPauses(steps);
}

/** routines/compiled-in-slices */
async function compileLong(session: SessionContext, routine: Routine, steps: Steps<Program>): Promise<Program> {
  const program = await inSlices(session, steps);
  const long = withoutPauses(bodyOf(routine)).texts.filter(({ text }) => text.length >= LARGE_TEXT); // it is cached
  try {
    await checkTexts(session, routine.source, long);
  } catch (error) {
    throw error instanceof SqlError ? inQuery(error, routine.source) : error;
  }
  return program;
}

function* plpgsqlSteps(
  frame: Frame,
  call: RoutineCall,
  transitionTables: readonly string[] | undefined,
  compileCall: CompileCall,
): Steps<Program> {
  const { routine, resultType } = call;
  const { name, source, parameters, returnsSet } = routine;
  const { context } = frame;
  const slotsOf = (test: typeof isInput): readonly number[] =>
    parameters.flatMap((it, slot) => (test(it) ? [slot] : []));
  const inputs = routine.resultType === EVENT_TRIGGER_TYPE ? EVENT_SLOTS : slotsOf(isInput);
  try {
    const body = yield* bodyOf(routine);
    const types = yield* variableTypes(new Binding(context, source, binders), body, { ...call, name, source });
    const typed = { body, types, resultType, returnsSet, outputs: slotsOf(isOutput), found: parameters.length };
    return new PlpgsqlProgram(
      { ...typed, transitionTables: transitionTables ?? [] },
      {
        signature: signatureOf(context, routine),
        inputs: transitionTables === undefined ? inputs : undefined,
        isProcedure: routine.routineKind === "procedure",
        compileCall,
      },
    );
  } catch (error) {
    throw error instanceof SqlError ? inQuery(error, source) : error;
  }
}

/** Parses the body of DO, with all its SQL. Errors have positions in the body. */
export async function inlineBody(session: SessionContext, source: string): Promise<Body> {
  const header = { name: INLINE_NAME, parameters: [], result: "void", returnsSet: false } as const;
  const body = await inSlices(session, parseBody(source, header));
  await checkTexts(session, source, body.texts);
  return body;
}

/** The program of DO. Errors have positions in the body. */
export async function inlineProgram(
  frame: Frame,
  source: string,
  body: Body,
  compileCall: CompileCall,
): Promise<Program> {
  const binding = new Binding(frame.context, source, binders);
  const [name, resultType] = [INLINE_NAME, binding.type("void")];
  const types = await inSlices(
    frame.stack.session,
    variableTypes(binding, body, { parameterTypes: [], resultType, name, source }),
  );
  const typed = { body, types, resultType, returnsSet: false, outputs: [], found: 0, transitionTables: [] };
  return new PlpgsqlProgram(typed, { signature: name, inputs: [], isProcedure: false, compileCall });
}
