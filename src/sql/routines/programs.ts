/** Finds or compiles the program of a call. A routine is compiled once per `PlanScope` and argument types. */
import type { Table, View } from "../catalog/relation.ts";
import { isInput, isOutput, type Routine } from "../catalog/routine.ts";
import { signatureOf } from "../definitions/routine-definitions.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { bodyOf, variableTypes } from "../query/bind/declared-types.ts";
import type { RoutineCall, TriggerCall } from "../query/routine-call.ts";
import { SqlError } from "../sql-error.ts";
import { inQuery } from "../syntax/plpgsql/sql-text.ts";
import type { Body } from "../syntax/plpgsql/tree.ts";
import { builtinNameOf, requireType, type SqlType } from "../values/sql-type.ts";
import type { Frame, Program } from "./frame.ts";
import { type PlpgsqlOptions, PlpgsqlProgram } from "./plpgsql.ts";
import { SqlProgram } from "./sql-routines.ts";

type CompileCall = PlpgsqlOptions["compileCall"];

function cached(frame: Frame, owner: object, key: string, compile: () => Program): Program {
  const { programs } = frame.scope;
  const known = programs.get(owner) ?? new Map<string, Program>();
  const program = known.get(key) ?? compile();
  programs.set(owner, known.set(key, program));
  return program;
}

export function programOf(frame: Frame, call: RoutineCall, compileCall: CompileCall): Program {
  const known = frame.scope.programs.get(call)?.get("");
  if (known !== undefined) return known;
  const { routine, parameterTypes, resultType } = call;
  const compile = (): Program =>
    routine.language === "sql" ? new SqlProgram(call) : plpgsqlProgram(frame, call, undefined, compileCall);
  // Each call has its own column definition list.
  const isShared = builtinNameOf(resultType) !== "record" || routine.parameters.some(isOutput);
  const key = parameterTypes.map(({ oid, collationUse }) => `${oid} ${collationUse?.collation.id ?? ""}`).join();
  return cached(frame, call, "", () => (isShared ? cached(frame, routine, key, compile) : compile()));
}

export function triggerProgramOf(
  frame: Frame,
  routine: Routine,
  trigger: TriggerCall,
  compileCall: CompileCall,
): Program {
  const { relation, transitionTables } = trigger;
  const names = transitionTables.map(({ name }) => name);
  const key = names.length === 0 ? String(routine.oid) : `${routine.oid}\0${names.join("\0")}`;
  return (
    frame.scope.programs.get(relation)?.get(key) ??
    cached(frame, relation, key, () =>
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

/** `transitionTables` is undefined unless it is a trigger function. */
function plpgsqlProgram(
  frame: Frame,
  call: RoutineCall,
  transitionTables: readonly string[] | undefined,
  compileCall: CompileCall,
): Program {
  const { routine, resultType } = call;
  const { name, source, parameters, returnsSet } = routine;
  const { context } = frame;
  const slotsOf = (test: typeof isInput): readonly number[] =>
    parameters.flatMap((it, slot) => (test(it) ? [slot] : []));
  try {
    const body = bodyOf(routine);
    const types = variableTypes(new Binding(context, source, binders), body, { ...call, name, source });
    const typed = { body, types, resultType, returnsSet, outputs: slotsOf(isOutput), found: parameters.length };
    return new PlpgsqlProgram(
      { ...typed, transitionTables: transitionTables ?? [] },
      {
        signature: signatureOf(context, routine),
        inputs: transitionTables === undefined ? slotsOf(isInput) : undefined,
        isProcedure: routine.routineKind === "procedure",
        compileCall,
      },
    );
  } catch (error) {
    throw error instanceof SqlError ? inQuery(error, source) : error;
  }
}

/** The program of DO. Errors have positions in the body. */
export function inlineProgram(frame: Frame, source: string, body: Body, compileCall: CompileCall): Program {
  const binding = new Binding(frame.context, source, binders);
  const [name, resultType] = [INLINE_NAME, binding.type("void")];
  const types = variableTypes(binding, body, { parameterTypes: [], resultType, name, source });
  const typed = { body, types, resultType, returnsSet: false, outputs: [], found: 0, transitionTables: [] };
  return new PlpgsqlProgram(typed, { signature: name, inputs: [], isProcedure: false, compileCall });
}

export const INLINE_NAME = "inline_code_block";
