/**
 * Resolves and applies user-defined operators. They become calls of their functions, so the planner assumes nothing
 * from their names.
 * Source  PostgreSQL 15, section 10.2 of its documentation.
 *
 * user-operators/not-for-engine. The statements of the engine, such as referential actions, use no user-defined
 *     operator. Otherwise an `=` on the caller's search path would run as the owner of the referencing table.
 */
import { nameKey } from "../../catalog/bindings.ts";
import { builtins } from "../../catalog/builtin-names.ts";
import { extensionOfMember } from "../../catalog/extensions.ts";
import { operandsOf, visibleOperators } from "../../catalog/operators.ts";
import type { UserOperator } from "../../catalog/relation.ts";
import { chooseCandidate, type OverloadCandidate } from "../../functions/choose-candidate.ts";
import { ambiguousOperator, operatorText } from "../../functions/function-resolution.ts";
import { awaited, type Coroutine, runCoroutine } from "../../maybe-promise.ts";
import { SqlError } from "../../sql-error.ts";
import { baseTypeOf, isUnknownType, requireType, type SqlType } from "../../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { constantOf, variableOf } from "../bound/expression.ts";
import type { Execution, SessionFunction } from "../query-plan.ts";
import { compileAsync } from "../run/compile-expression.ts";
import { positionsOf } from "../run/operator.ts";
import { RowLayout, Slots } from "../run/row-layout.ts";
import { Runtime } from "../run/runtime.ts";
import type { Binding } from "./binding.ts";
import { coerce, isUnknown, resolveUnknown } from "./coercion.ts";
import { operatorDefinitions, splitOperator } from "./resolution.ts";
import { nameInSignature } from "./routine-resolution.ts";

/** Undefined: no user-defined operator matches, or another one matches better. */
export function findUserOperator(
  binding: Binding,
  qualifiedName: string,
  actual: readonly SqlType[],
): UserOperator | undefined {
  const { catalog, bindings, recorder } = binding;
  const { name, schema } = splitOperator(qualifiedName);
  const recorded = (): readonly [key: string, signature: string] => [
    nameKey("operator", name, schema),
    actual.map(({ oid }) => oid).join(),
  ];
  let found: UserOperator | undefined;
  if (bindings === undefined) found = bestOperator(binding, name, schema, actual);
  else if (bindings.routines !== undefined) {
    const [key, signature] = recorded();
    const object = catalog.objectOf(bindings.routines[key]?.[signature] ?? 0);
    found = object?.kind === "operator" ? object : undefined;
  }
  if (found === undefined) return undefined;
  binding.requireUsage(schema);
  binding.requireInlinedUsage(catalog.schemaOf(found.schema)?.name);
  if (found.routine === 0) throw new SqlError("42883", `operator is only a shell: ${operatorText(name, actual)}`);
  if (recorder !== undefined) {
    const [key, signature] = recorded();
    (recorder.routines[key] ??= {})[signature] = found.oid;
  }
  binding.recordObject(found.oid);
  binding.resolvesNames = true;
  return found;
}

function bestOperator(
  binding: Binding,
  name: string,
  schema: string | undefined,
  actual: readonly SqlType[],
): UserOperator | undefined {
  const { catalog, searchPath, context } = binding;
  const { types } = catalog;
  // user-operators/not-for-engine
  if (context.hasStoredParameters === true && !binding.isStored && binding.inlining.length === 0) return undefined;
  const operators = visibleOperators(catalog, searchPath, name, schema);
  if (operators.length === 0) return undefined;
  const own = operators
    .map((definition) => ({
      definition,
      arguments: operandsOf(definition).map((oid) => nameInSignature(requireType(types, oid))),
    }))
    .filter((it) => it.arguments.length === actual.length);
  if (chooseCandidate(own, actual, types).type === "missing") return undefined;
  const others = operatorDefinitions(binding, schema, name).filter((it) => it.arguments.length === actual.length);
  const ranked = [
    ...others.map(({ arguments: declared, oid }) => ({
      candidate: { definition: undefined, arguments: declared },
      at: searchPath.indexOf(extensionOfMember(catalog, oid ?? 0)?.schemaName ?? "pg_catalog"),
    })),
    ...own.map((candidate) => ({
      candidate,
      at: searchPath.indexOf(catalog.schemaOf(candidate.definition.schema)?.name ?? ""),
    })),
  ].sort((a, b) => a.at - b.at);
  const candidates = new Map<string, OverloadCandidate<UserOperator | undefined>>();
  for (const { candidate } of ranked)
    candidates.getOrInsert(candidate.arguments.map((it) => types.byName(it)?.oid).join(), candidate);
  // An untyped literal takes the type of the other operand, if such an operator exists.
  const [known, second] = actual.filter((type) => !isUnknownType(type));
  const assumed = actual.length === 2 && known !== undefined && second === undefined ? [known, baseTypeOf(known)] : [];
  const [direct] = assumed.flatMap(({ oid }) => candidates.get(`${oid},${oid}`) ?? []);
  if (direct !== undefined) return direct.definition;
  const choice = chooseCandidate([...candidates.values()], actual, types);
  if (choice.type === "ambiguous") throw ambiguousOperator(name, actual);
  return choice.type === "found" ? choice.candidate.definition : undefined;
}

/** The call of the operator's function. */
export function applyOperator(binding: Binding, operator: UserOperator, args: readonly Expression[]): Expression {
  const builtin = builtins("functions").byOid.get(operator.routine);
  if (builtin === undefined) return binding.binders.support(binding, { oid: operator.routine, name: "" }, args);
  const declared = operandsOf(operator).map((oid) => requireType(binding.catalog.types, oid));
  const converted = args.map((arg, i) => {
    const type = declared[i] as SqlType; // one for each operand
    return (type.kind === "pseudo" ? undefined : coerce(binding, arg, type)) ?? arg;
  });
  return binding.binders.support(binding, { name: builtin.name }, converted);
}

/** `left operator ANY (right)`, or ALL. It evaluates each operand once. */
export function quantifiedOperator(
  binding: Binding,
  operator: UserOperator,
  [left, right]: readonly [Expression, Expression],
  isAll: boolean,
): Expression {
  const { types } = binding.catalog;
  const [leftType, itemType] = [requireType(types, operator.left), requireType(types, operator.right)];
  const value =
    (leftType.kind === "pseudo" ? undefined : coerce(binding, left, leftType)) ?? resolveUnknown(binding, left);
  const { arrayOid } = itemType.kind === "pseudo" ? value.dataType : itemType;
  const arrayType = itemType.kind === "pseudo" && !isUnknown(right) ? undefined : types.byOid(arrayOid);
  const array = (arrayType && coerce(binding, right, arrayType)) ?? right;
  const { element } = baseTypeOf(array.dataType);
  if (element === undefined) throw new SqlError("42809", "op ANY/ALL (array) requires array on right side");
  const variables = [value.dataType, element].map((type) => binding.variable("", type));
  const test = applyOperator(
    binding,
    operator,
    variables.map((variable) => variableOf(variable)),
  );
  const bool = binding.type("bool");
  if (test.dataType.oid !== bool.oid)
    throw new SqlError("42809", "op ANY/ALL (array) requires operator to yield boolean");
  const planInner = (): never => {
    throw new TypeError("unreachable: the call of an operator has no subquery");
  };
  const compute = compileAsync(
    test,
    new RowLayout(positionsOf(variables), { slots: new Slots(), frame: undefined, planInner }),
  );
  function* evaluate(execution: Execution, operand: SqlValue, items: SqlValue): Coroutine<SqlValue> {
    if (!(items instanceof SqlArray)) return null;
    const runtime = new Runtime(execution);
    let result: boolean | null = isAll;
    for (const item of items.items) {
      yield* awaited(runtime.spend(1));
      const holds = yield* awaited(compute([operand, item], runtime));
      if (holds === !isAll) return holds;
      if (holds === null) result = null;
    }
    return result;
  }
  const routine = binding.catalog.objectOf(operator.routine);
  const builtin = test.type === "call" ? test.call.volatility : "volatile";
  const volatility = routine?.kind === "routine" ? routine.volatility : builtin;
  // The last argument keeps the keys of ANY and ALL apart.
  const args = [value, array, constantOf(isAll, bool)];
  const call: SessionFunction = {
    name: `${operator.name} ${isAll ? "ALL" : "ANY"}`,
    routine: { oid: operator.routine, volatility },
    argumentTypes: args.map(({ dataType }) => dataType),
    resultType: bool,
    isStrict: false,
    hasSideEffects: volatility === "volatile",
    evaluate: (execution, operand: SqlValue, items: SqlValue) => runCoroutine(evaluate(execution, operand, items)),
  };
  binding.usesSession = true;
  return { type: "session-call", call, args, dataType: bool, typmod: -1 };
}
