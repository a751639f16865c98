/**
 * Adds the constraints of domains to the expressions that produce their values.
 * Source  PostgreSQL 15, CREATE DOMAIN in its documentation, for the order of the tests.
 *
 * domain/checked-on-entry. A value is checked whenever it acquires a domain type: by a cast or an assignment, as a
 *     parameter, as a default, in COPY, or as a part of an array, row or range that does so. A value that already has
 *     the type is not checked again.
 *
 *     5::positive   →   let value = 5 in positive_check(value, NOT (value > 0))
 */
import type { Node } from "@pgsql/types";
import { type Domain, domainChain } from "../../catalog/domains.ts";
import type { StoredExpression } from "../../catalog/relation.ts";
import { quoteIdentifier } from "../../functions/quote.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { awaited, type Coroutine, runCoroutine } from "../../maybe-promise.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { hasState, SqlError } from "../../sql-error.ts";
import { parseStored } from "../../syntax/stored-text.ts";
import { hasDomainParts, involvesDomain, partTypesOf } from "../../values/domain-type.ts";
import { Multirange, Range } from "../../values/range.ts";
import { baseTypeOf, requireType, type SqlType } from "../../values/sql-type.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { variableOf } from "../bound/expression.ts";
import type { Execution, SessionFunction } from "../query-plan.ts";
import { compileAsync } from "../run/compile-expression.ts";
import { RowLayout, Slots } from "../run/row-layout.ts";
import { Runtime } from "../run/runtime.ts";
import type { Binding } from "./binding.ts";
import { NameScope } from "./scope.ts";

function relabeled(argument: Expression, dataType: SqlType, typmod = -1): Expression {
  if (argument.dataType.oid === dataType.oid) return argument;
  return { type: "relabel", argument, dataType, typmod, location: argument.location };
}

/** Operations on a value of a domain are those of its base type. */
export const asBaseType = (e: Expression): Expression =>
  e.dataType.base === undefined ? e : relabeled(e, e.dataType.base, e.dataType.baseTypmod);

/** True exactly if the value violates the check. */
function violation(binding: Binding, { domain }: Domain, check: StoredExpression, value: Expression): Expression {
  const { node, text } = parseStored(check.sql);
  // As in PostgreSQL 15, VALUE has the collation of the base type, not that of the domain.
  const dataType = requireType(binding.catalog.types, domain.base);
  const expression: Expression =
    value.dataType.collationUse === undefined
      ? relabeled(value, dataType, domain.typmod)
      : { type: "relabel", argument: value, dataType, typmod: domain.typmod };
  const scope = new NameScope(undefined);
  scope.tables = [{ name: undefined, columns: [{ name: "value", expression }], hasPlainColumns: true }];
  scope.clause = "check constraints";
  const negated: Node = { BoolExpr: { boolop: "NOT_EXPR", args: [node] } };
  try {
    return binding.within(text, check, () => binding.binders.expression(binding, scope, negated));
  } catch (error) {
    if (!(error instanceof SqlError)) throw error;
    throw new SqlError(error.sqlState, error.message, { ...error.fields, position: undefined }); // of the stored text
  }
}

/** Returns `value` unless `isViolated` is true. */
function guarded(name: string, value: Expression, isViolated: Expression, error: () => SqlError): Expression {
  const { dataType, typmod } = value;
  const call: ResolvedCall = {
    name,
    casts: [undefined, undefined],
    argumentTypes: [dataType, isViolated.dataType],
    resultType: dataType,
    isStrict: false,
    volatility: "immutable",
    evaluate(_, result: SqlValue, fails: SqlValue) {
      if (fails === true) throw error();
      return result;
    },
  };
  return { type: "call", call, args: [value, isViolated], dataType, typmod };
}

/** domain/checked-on-entry: converts `e`, which has the base type, to the domain. */
export function withDomainChecks(binding: Binding, e: Expression, type: SqlType): Expression {
  const chain = domainChain(binding.catalog, type.oid);
  if (chain.every(({ domain }) => !domain.isNotNull && domain.checks.length === 0)) return relabeled(e, type);
  const variable = binding.variable("VALUE", e.dataType, e.typmod);
  const value = variableOf(variable);
  const prefix = binding.searchPath.includes(type.schema) ? "" : `${quoteIdentifier(type.schema)}.`;
  const title = `domain ${prefix}${quoteIdentifier(type.name)}`;
  const fields = { schema: type.schema, dataType: type.name };
  let body = value;
  if (chain.some(({ domain }) => domain.isNotNull)) {
    // IS NULL would also be true for a row whose fields are all null.
    const isNull: Expression = {
      type: "is",
      argument: value,
      value: null,
      isNegated: false,
      dataType: binding.type("bool"),
      typmod: -1,
    };
    const error = (): SqlError => new SqlError("23502", `${title} does not allow null values`, fields);
    body = guarded("domain_not_null", body, isNull, error);
  }
  for (const domain of binding.context.skipsViews === true ? [] : chain) {
    for (const { name, expression } of domain.domain.checks.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
      const message = `value for ${title} violates check constraint "${name}"`;
      const error = (): SqlError => new SqlError("23514", message, { ...fields, constraint: name });
      body = guarded("domain_check", body, violation(binding, domain, expression, value), error);
    }
  }
  const { dataType, typmod, location } = e;
  return relabeled({ type: "let", variable, value: e, body, dataType, typmod, location }, type);
}

type ValueCheck = (value: SqlValue, runtime: Runtime) => Coroutine<void>;

function partsOf(value: SqlValue): readonly SqlValue[] {
  if (value instanceof SqlArray) return value.items;
  if (value instanceof SqlRecord) return value.fields;
  const ranges = value instanceof Multirange ? value.ranges : value instanceof Range ? [value] : [];
  return ranges.flatMap(({ lower, upper }) => [lower.value, upper.value].filter((bound) => bound !== null));
}

const noSubqueries = (): never => {
  throw new SqlError("XX000", "a domain constraint contains a subquery");
};

/** Checks the parts of a value, and then the value if its type is a domain. */
function valueCheck(binding: Binding, type: SqlType): ValueCheck | undefined {
  if (!involvesDomain(type)) return undefined;
  const parts = partTypesOf(type).map((part) => binding.nested(() => valueCheck(binding, part)));
  const variable = binding.variable("VALUE", baseTypeOf(type));
  const layout = new RowLayout(new Map([[variable.id, 0]]), {
    slots: new Slots(),
    frame: undefined,
    planInner: noSubqueries,
  });
  const own = type.base && compileAsync(withDomainChecks(binding, variableOf(variable), type), layout);
  return function* (value, runtime) {
    for (const [i, part] of partsOf(value).entries()) {
      const check = parts[value instanceof SqlRecord ? i : 0];
      if (check !== undefined) yield* check(part, runtime);
    }
    const pause = runtime.spend(1);
    if (pause !== undefined) yield* awaited(pause);
    const result = own?.([value], runtime);
    if (result instanceof Promise) yield* awaited(result);
  };
}

export type InputCheck = (execution: Execution, value: SqlValue) => MaybePromise<SqlError | undefined>;

/** Finds the violation of a domain in a value of this type. Undefined: the type involves no domain. */
export function inputCheck(binding: Binding, type: SqlType): InputCheck | undefined {
  const check = valueCheck(binding, type);
  if (check === undefined) return undefined;
  // The checks have their own slots, so they cannot share the runtime of the enclosing expression.
  const runtimes = new WeakMap<Execution, Runtime>();
  function* violationIn(execution: Execution, value: SqlValue, run: ValueCheck): Coroutine<SqlError | undefined> {
    const runtime = runtimes.getOrInsertComputed(execution, () => new Runtime(execution));
    try {
      yield* run(value, runtime);
      return undefined;
    } catch (error) {
      if (hasState(error, "23502", "23514")) return error;
      throw error;
    }
  }
  return (execution, value) => runCoroutine(violationIn(execution, value, check));
}

/** Whether a value that an input function has produced satisfies the domains in its type. */
export function satisfiesDomains(binding: Binding, e: Expression): Expression {
  const [check, bool] = [inputCheck(binding, e.dataType), binding.type("bool")];
  const call: SessionFunction = {
    name: `domain_test_${e.dataType.oid}`,
    argumentTypes: [e.dataType],
    resultType: bool,
    isStrict: false,
    evaluate: (execution, value) => andThen(check?.(execution, value ?? null), (error) => error === undefined),
  };
  binding.usesSession = true;
  return { type: "session-call", call, args: [e], dataType: bool, typmod: -1 };
}

/** domain/checked-on-entry: checks the elements, fields or bounds of `e`, whose type is no domain. */
export function withPartChecks(binding: Binding, e: Expression): Expression {
  const { dataType, typmod, location } = e;
  const check = e.type === "constant" && e.value === null ? undefined : inputCheck(binding, dataType);
  if (check === undefined) return e;
  const call: SessionFunction = {
    name: `domain_check_${dataType.oid}`,
    argumentTypes: [dataType],
    resultType: dataType,
    isStrict: true,
    evaluate: (execution, value) =>
      andThen(check(execution, value), (error) => {
        if (error !== undefined) throw error;
        return value;
      }),
  };
  binding.usesSession = true;
  return { type: "session-call", call, args: [e], dataType, typmod, location };
}

/** domain/checked-on-entry, for a value that an input function has produced. */
export function checkedInput(binding: Binding, e: Expression): Expression {
  const { dataType } = e;
  if (!involvesDomain(dataType)) return e;
  const base = hasDomainParts(dataType) ? withPartChecks(binding, asBaseType(e)) : asBaseType(e);
  return dataType.base === undefined ? base : withDomainChecks(binding, base, dataType);
}

/** Whether the function or operator builds rows from text. The last two belong to hstore. */
export const isPopulating = (name: string): boolean =>
  /^(jsonb?_(populate|to)_record(set)?|populate_record|#=)$/.test(name);
