/** Functions, operators and aggregates of ranges and multiranges. */

import { checkItemCount } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import {
  type Bound,
  EMPTY_RANGE,
  hullOf,
  includesLower,
  includesUpper,
  lowerBound,
  Multirange,
  Range,
  type RangeAlgebra,
  upperBound,
} from "../values/range.ts";
import { isRangeType, type RangeType } from "../values/range-types.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { signatureNameOf } from "../values/type-registry.ts";
import { folding } from "./aggregates.ts";
import { comparisonsOf } from "./comparison-operators.ts";
import {
  type AggregateBody,
  aggregate,
  type CallTypes,
  type FunctionDefinition,
  fn,
  generic,
  genericOperator,
  lax,
  setOf,
} from "./define-function.ts";
import type { Evaluate } from "./resolved-call.ts";

type RangeSet = Range | Multirange;

const KINDS = ["anyrange", "anymultirange"] as const;

/** Every signature here has a range or a multirange as its result or among its first two arguments. */
const algebraOf = ({ typeOf, resultType }: CallTypes): RangeAlgebra =>
  ([typeOf(0), typeOf(1), resultType].find(isRangeType) as RangeType).algebra;

const rangesOf = (set: RangeSet): readonly Range[] =>
  set instanceof Multirange ? set.ranges : set.isEmpty ? [] : [set];

type Relation = (algebra: RangeAlgebra, a: RangeSet, b: RangeSet) => boolean;

/** A relation that depends only on the outermost bounds, and is false if a set is empty. */
const positional =
  (test: (compare: (x: Bound, y: Bound) => number, a: Range, b: Range) => boolean): Relation =>
  (algebra, left, right) => {
    const [a, b] = [hullOf(left), hullOf(right)];
    return !a.isEmpty && !b.isEmpty && test((x, y) => algebra.compareBounds(x, y), a, b);
  };

const contains: Relation = (algebra, a, b) =>
  a instanceof Range ? algebra.contains(a, hullOf(b)) : algebra.differenceOfAll(rangesOf(b), a.ranges).length === 0;

const relations: Readonly<Record<string, Relation>> = {
  "&&": (algebra, a, b) =>
    a instanceof Range && b instanceof Range
      ? algebra.overlaps(a, b)
      : algebra.intersectionOfAll(rangesOf(a), rangesOf(b)).length > 0,
  "@>": contains,
  "<@": (algebra, a, b) => contains(algebra, b, a),
  "<<": positional((compare, a, b) => compare(a.upper, b.lower) <= 0),
  ">>": positional((compare, a, b) => compare(a.lower, b.upper) >= 0),
  "&<": positional((compare, a, b) => compare(a.upper, b.upper) <= 0),
  "&>": positional((compare, a, b) => compare(a.lower, b.lower) >= 0),
  "-|-": positional((compare, a, b) => compare(a.upper, b.lower) === 0 || compare(b.upper, a.lower) === 0),
};

function hasElement(algebra: RangeAlgebra, set: RangeSet, value: SqlValue): boolean {
  const point = new Range(lowerBound(value, true), upperBound(value, true));
  return rangesOf(set).some((range) => algebra.contains(range, point));
}

function contiguous(ranges: readonly Range[], operation: string): Range {
  if (ranges.length > 1) throw new SqlError("22000", `result of range ${operation} would not be contiguous`);
  return ranges[0] ?? EMPTY_RANGE;
}

function union(algebra: RangeAlgebra, a: Range, b: Range): Range {
  contiguous(algebra.multirange([a, b]).ranges, "union");
  return algebra.hull(a, b);
}

const intersection = (algebra: RangeAlgebra, a: RangeSet, b: RangeSet): RangeSet =>
  a instanceof Range && b instanceof Range
    ? algebra.intersection(a, b)
    : new Multirange(algebra.intersectionOfAll(rangesOf(a), rangesOf(b)));

/** An operator whose code receives the algebra of its operands. */
function rangeOperator<A extends SqlValue, B extends SqlValue>(
  signature: string,
  evaluate: (algebra: RangeAlgebra, a: A, b: B) => SqlValue,
): FunctionDefinition {
  return genericOperator(signature, (call) => {
    const algebra = algebraOf(call);
    return (_, a, b) => evaluate(algebra, a as A, b as B); // as the signature declares
  });
}

const accessors: Readonly<Record<string, (range: Range) => SqlValue>> = {
  "lower anyelement": ({ lower }) => lower.value,
  "upper anyelement": ({ upper }) => upper.value,
  "isempty bool": ({ isEmpty }) => isEmpty,
  "lower_inc bool": includesLower,
  "upper_inc bool": includesUpper,
  "lower_inf bool": ({ lower, isEmpty }) => !isEmpty && lower.value === null,
  "upper_inf bool": ({ upper, isEmpty }) => !isEmpty && upper.value === null,
};

interface Collected {
  readonly ranges: Range[];
  bytes: number;
}

/** The state is undefined until the first row. */
const collecting = (algebra: RangeAlgebra): AggregateBody => ({
  start: () => undefined,
  add(state, _, value) {
    const collected = (state as Collected | undefined) ?? { ranges: [], bytes: 0 };
    for (const range of rangesOf(value as RangeSet)) checkItemCount(collected.ranges.push(range));
    collected.bytes += 4 * (value as RangeSet).byteSize;
    return collected;
  },
  bytesOf: (state) => (state as Collected | undefined)?.bytes ?? 0,
  merge: undefined,
  finish: (state) => (state === undefined ? null : algebra.multirange((state as Collected).ranges)),
});

/** The functions behind the operators: `range_contains`, `range_contains_multirange`. */
const verbs = { "&&": "overlaps", "@>": "contains", "<@": "contained_by", "-|-": "adjacent" };

function named(definition: FunctionDefinition): readonly FunctionDefinition[] {
  const verb = Object.entries(verbs).find(([symbol]) => symbol === definition.name)?.[1];
  const [left, right] = definition.arguments.map((type) => type.slice("any".length).replace("element", "elem"));
  if (verb === undefined) return [definition];
  const name = left === "range" && right === "range" ? `range_${verb}` : `${left}_${verb}_${right}`;
  return [definition, { ...definition, name }];
}

const ofKind = (kind: string): readonly FunctionDefinition[] => [
  ...comparisonsOf(kind),
  ...KINDS.flatMap((right) =>
    Object.entries(relations).map(([symbol, holds]) => rangeOperator(`${kind} ${symbol} ${right} bool`, holds)),
  ),
  rangeOperator(`${kind} @> anyelement bool`, hasElement),
  rangeOperator(`anyelement <@ ${kind} bool`, (algebra, value, set: RangeSet) => hasElement(algebra, set, value)),
  rangeOperator(`${kind} * ${kind} ${kind}`, intersection),
  ...Object.entries(accessors).map(([signature, read]) =>
    fn(signature.replace(" ", `(${kind}) `), (_, set: RangeSet) => read(hullOf(set))),
  ),
  aggregate(`range_agg(${kind}) anymultirange`, (call) => collecting(algebraOf(call))),
  aggregate(`range_intersect_agg(${kind}) ${kind}`, (call) =>
    folding((a, b) => intersection(algebraOf(call), a as RangeSet, b as RangeSet)),
  ),
];

function makeRange(call: CallTypes): Evaluate {
  const algebra = algebraOf({ ...call, typeOf: () => call.resultType });
  return (_, lower: SqlValue, upper: SqlValue, flags: SqlValue = "[)") => {
    if (typeof flags !== "string") throw new SqlError("22000", "range constructor flags argument must not be null");
    if (!/^[[(][\])]$/.test(flags)) {
      throw new SqlError("42601", "invalid range bound flags", {
        hint: 'Valid values are "[]", "[)", "(]", and "()".',
      });
    }
    return algebra.make(lowerBound(lower, flags[0] === "["), upperBound(upper, flags[1] === "]"));
  };
}

function makeMultirange(call: CallTypes): Evaluate {
  const algebra = algebraOf(call);
  return (_, ...ranges) => {
    if (ranges.length === 1 && ranges[0] === null) return null;
    if (ranges.includes(null)) throw new SqlError("22004", "multirange values cannot contain null members");
    return algebra.multirange(ranges as readonly Range[]);
  };
}

/** The functions that are named after a range type and its multirange type. The arguments are names of types. */
const rangeConstructors = (subtype: string, range: string, multirange: string): readonly FunctionDefinition[] => [
  generic(`${range}(${subtype}, ${subtype}, text=) ${range}`, makeRange, lax),
  generic(`${multirange}() ${multirange}`, makeMultirange),
  generic(`${multirange}(variadic ${range}) ${multirange}`, makeMultirange, lax),
];

const subtypes = { int4: "int4", int8: "int8", num: "numeric", ts: "timestamp", tstz: "timestamptz", date: "date" };

export const rangeFunctions = (): readonly FunctionDefinition[] => [
  ...KINDS.flatMap(ofKind).flatMap(named),
  rangeOperator("anyrange + anyrange anyrange", union),
  rangeOperator("anyrange - anyrange anyrange", (algebra, a: Range, b: Range) =>
    contiguous(algebra.differenceOfAll(rangesOf(a), rangesOf(b)), "difference"),
  ),
  rangeOperator("anymultirange + anymultirange anymultirange", (algebra, a: Multirange, b: Multirange) =>
    algebra.multirange(a.ranges.concat(b.ranges)),
  ),
  rangeOperator(
    "anymultirange - anymultirange anymultirange",
    (algebra, a: Multirange, b: Multirange) => new Multirange(algebra.differenceOfAll(a.ranges, b.ranges)),
  ),
  generic("range_merge(anyrange, anyrange) anyrange", (call) => (_, a: Range, b: Range) => algebraOf(call).hull(a, b)),
  fn("range_merge(anymultirange) anyrange", (_, set: Multirange) => hullOf(set)),
  fn("multirange(anyrange) anymultirange", (_, range: Range) => new Multirange(rangesOf(range))),
  setOf("unnest(anymultirange) anyrange", () => (_, set: Multirange) => set.ranges),
  ...Object.entries(subtypes).flatMap(([prefix, subtype]) =>
    rangeConstructors(subtype, `${prefix}range`, `${prefix}multirange`),
  ),
];

/** The constructors of a user-defined range or multirange type. They have its OID, so views depend on the type. */
export function constructorsOf({
  oid,
  name,
  kind,
  algebra,
  rangeOid,
  multirangeOid,
}: RangeType): readonly FunctionDefinition[] {
  const oids: Readonly<Record<string, number>> = {
    subtype: algebra.subtype.oid,
    range: rangeOid,
    multirange: multirangeOid,
  };
  const actual = (type: string): string => (type === "text" ? type : signatureNameOf(oids[type] ?? 0));
  return rangeConstructors("subtype", "range", "multirange")
    .filter((definition) => definition.name === kind)
    .map((it) => ({ ...it, oid, name, arguments: it.arguments.map(actual), result: actual(it.result) }));
}
