/**
 * Binds calls of user-defined aggregates. Their support functions may wait, and the executor's aggregates cannot. So a
 * built-in aggregate collects the arguments of each group, and a session call then folds them.
 * Source  PostgreSQL 15, section 38.12 of its documentation.
 */
import type { AggregateParts, SupportFunction } from "../../catalog/routine.ts";
import { actualType, isPolymorphic, matchGenerics } from "../../functions/common-type.ts";
import type { ResolvedAggregate } from "../../functions/resolved-call.ts";
import { awaited, type Coroutine, runCoroutine } from "../../maybe-promise.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import { requireType, type SqlType } from "../../values/sql-type.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { constantOf, variableOf } from "../bound/expression.ts";
import type { Execution, SessionFunction } from "../query-plan.ts";
import { compileAsync } from "../run/compile-expression.ts";
import type { AsyncCompute } from "../run/compute.ts";
import { positionsOf } from "../run/operator.ts";
import { RowLayout, Slots } from "../run/row-layout.ts";
import { bytesOf, Runtime } from "../run/runtime.ts";
import type { Binding } from "./binding.ts";
import { argumentType, coerce } from "./coercion.ts";
import { checkedInput } from "./domain-checks.ts";
import { callOf, convertArguments } from "./operations.ts";
import { findFunction } from "./resolution.ts";
import { routineExpression } from "./routine-calls.ts";
import { applyRoutine, type ResolvedRoutine } from "./routine-resolution.ts";

interface Collected {
  readonly rows: SqlRecord[];
  bytes: number;
}

export function aggregateOf(
  binding: Binding,
  { call, args }: ResolvedRoutine,
): { readonly collect: ResolvedAggregate; readonly finish: (collected: Expression) => Expression } {
  const { routine, resultType } = call;
  const parts = routine.aggregate as AggregateParts; // it is an aggregate
  const argumentTypes = args.map((arg) => argumentType(binding, arg));
  const { types } = binding.catalog;
  const declared = routine.parameters.map(({ type }) => requireType(types, type).name);
  const state = requireType(types, parts.stateType);
  const generics = matchGenerics(declared, argumentTypes, types);
  const stateType =
    generics !== undefined && isPolymorphic(state.name) ? actualType(state.name, generics, types) : state;
  const oids = argumentTypes.map(({ oid }) => oid);
  const collect: ResolvedAggregate = {
    // Plans recognize built-in aggregates by name, and a user may create another `max`.
    name: `arguments of ${routine.name}`,
    casts: [],
    argumentTypes,
    resultType: binding.type("record[]"),
    isStrict: false,
    kind: "normal",
    start: (): Collected => ({ rows: [], bytes: 0 }),
    add: (given, _, ...values) => {
      const collected = given as Collected; // from `start`, here and below
      collected.rows.push(new SqlRecord(values, oids));
      collected.bytes += 64 + bytesOf(values);
      return collected;
    },
    bytesOf: (given) => (given as Collected).bytes,
    merge: undefined,
    finish: (given) => new SqlArray((given as Collected).rows.slice()),
  };
  const fold = foldOf(binding, parts, [stateType, ...argumentTypes], resultType);
  binding.usesSession = true;
  const session: SessionFunction = {
    name: routine.name,
    routine: { oid: routine.oid, volatility: "stable" },
    argumentTypes: [collect.resultType],
    resultType,
    isStrict: false,
    evaluate: (execution, rows) => runCoroutine(fold(execution, rows instanceof SqlArray ? rows.items : [])),
  };
  return {
    collect,
    finish: (collected) => ({
      type: "session-call",
      call: session,
      args: [collected],
      dataType: resultType,
      typmod: -1,
      location: collected.location,
    }),
  };
}

/** The call of a function that the catalog names, with positional arguments. */
export function supportCall(
  binding: Binding,
  { oid, name }: SupportFunction,
  args: readonly Expression[],
): { readonly expression: Expression; readonly isStrict: boolean } {
  const routine = oid === undefined ? undefined : binding.catalog.objectOf(oid);
  if (routine?.kind === "routine")
    return { expression: routineExpression(binding, applyRoutine(binding, routine, args)), isStrict: routine.isStrict };
  const found = findFunction(binding, routine === undefined ? ["pg_catalog", name] : [name], args, {});
  if (found.type === "missing") throw found.error;
  if (found.type === "scalar")
    return { expression: callOf(binding, found.call, args, undefined), isStrict: found.call.isStrict };
  if (found.type !== "session")
    throw new SqlError("42804", `function ${name} cannot support an aggregate or an operator`);
  const { call } = found;
  const converted = convertArguments(binding, call, args, undefined);
  return {
    expression: { type: "session-call", call, args: converted, dataType: call.resultType, typmod: -1 },
    isStrict: call.isStrict,
  };
}

/** `types`: that of the state, and those of the arguments. */
function foldOf(
  binding: Binding,
  parts: AggregateParts,
  types: readonly SqlType[],
  resultType: SqlType,
): (execution: Execution, rows: readonly SqlValue[]) => Coroutine<SqlValue> {
  const variables = types.map((type) => binding.variable("", type));
  const [{ type: stateType }] = variables as [Variable];
  const planInner = (): never => {
    throw new TypeError("unreachable: the call of a support function has no subquery");
  };
  const layout = new RowLayout(positionsOf(variables), { slots: new Slots(), frame: undefined, planInner });
  const compile = (e: Expression, to: SqlType): AsyncCompute => compileAsync(coerce(binding, e, to) ?? e, layout);
  const [state, ...args] = variables.map((variable) => variableOf(variable)) as [Expression, ...Expression[]];
  const transition = supportCall(binding, parts.transition, [state, ...args]);
  const advance = compile(transition.expression, stateType);
  const extra = parts.hasFinalExtra ? args.map(({ dataType }) => constantOf(null, dataType)) : [];
  const finish = parts.final && compile(supportCall(binding, parts.final, [state, ...extra]).expression, resultType);
  const checked = compile(checkedInput(binding, state), stateType);
  return function* (execution, rows) {
    const runtime = new Runtime(execution);
    let value = parts.initialState === undefined ? null : stateType.parse(parts.initialState, -1, runtime.environment);
    if (value !== null) yield* awaited(checked([value], runtime)); // domain/checked-on-entry
    // With a strict transition function and no initial state, the first value becomes the state.
    let takesFirst = transition.isStrict && value === null;
    for (const row of rows) {
      const { fields } = row as SqlRecord; // as collected
      yield* awaited(runtime.spend(1));
      if (transition.isStrict && fields.includes(null)) continue;
      const next: SqlRow = [value, ...fields];
      value = takesFirst ? (fields[0] ?? null) : yield* awaited(advance(next, runtime));
      takesFirst = false;
    }
    return finish === undefined ? value : yield* awaited(finish([value], runtime));
  };
}
