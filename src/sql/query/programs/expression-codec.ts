/**
 * Serializes expressions for another node. A call is sent as its name and argument types, and the receiver resolves it
 * again.
 *
 * pushdown/portable-expressions. Only expressions with the same meaning on every node are sent: built-in types,
 *     including those of extensions, and functions that depend only on their arguments.
 * pushdown/send-constants. Subexpressions that are equal for all rows are evaluated first and sent as constants. So
 *     `created > now() - $1` can be sent.
 */

import { assert } from "../../../base/assert.ts";
import { loadExtensionOf, portableTypes } from "../../extensions/loaded-extension.ts";
import { findCast } from "../../functions/casts.ts";
import { resolveFunction, resolveOperator } from "../../functions/function-resolution.ts";
import type { CallOrigin, ResolvedAggregate, ResolvedCall, ResolvedCast } from "../../functions/resolved-call.ts";
import { isNondeterministic } from "../../values/collation.ts";
import { decodeConstant, encodeConstant } from "../../values/row-codec.ts";
import { baseTypeOf, isUnknownType, type SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { childrenOf, constantOf, isVolatile, mapChildren, some } from "../bound/expression.ts";

/** pushdown/portable-expressions. Records may contain user-defined types. */
export function isBuiltIn(type: SqlType): boolean {
  if (isNondeterministic(type)) return false; // a tablet would compare its bytes
  if (type.base !== undefined) return isBuiltIn(type.base); // a domain is sent as its base type
  const { kind, representation, oid } = type.element ?? type;
  return kind !== "pseudo" && representation !== "record" && portableTypes.byOid(oid) !== undefined;
}

/** pushdown/portable-expressions */
export const isPortable = ({ origin }: { readonly origin?: CallOrigin | undefined }): boolean =>
  origin?.types.every((type) => isBuiltIn(type) || isUnknownType(type)) === true;

/** pushdown/send-constants. `rowIds`: the variables that differ from row to row. */
function isRowIndependent(e: Expression, rowIds: ReadonlySet<number>): boolean {
  const isOfRow = (at: Expression): boolean =>
    at.type === "subquery" || (at.type === "variable" && rowIds.has(at.variable.id));
  return !some(e, isOfRow) && !isVolatile(e);
}

const withLet = (e: Expression, rowIds: ReadonlySet<number>): ReadonlySet<number> =>
  e.type === "let" ? new Set([...rowIds, e.variable.id]) : rowIds;

/** pushdown/portable-expressions */
export function canPushDown(e: Expression, rowIds: ReadonlySet<number>): boolean {
  if (!isBuiltIn(e.dataType)) return false;
  return (
    isRowIndependent(e, rowIds) ||
    (isPlain(e) && childrenOf(e).every((child) => canPushDown(child, withLet(e, rowIds))))
  );
}

/** Checks the node itself, not its children. */
function isPlain(e: Expression): boolean {
  if (e.type === "cast") return e.cast.volatility === "immutable";
  const call = e.type === "call" || e.type === "quantified" ? e.call : e.type === "distinct" ? e.equal : undefined;
  if (call !== undefined) return call.volatility === "immutable" && isPortable(call);
  return e.type !== "subquery" && e.type !== "session-call";
}

/** pushdown/send-constants, for an expression that satisfies `canPushDown`. */
export function withConstants(
  e: Expression,
  rowIds: ReadonlySet<number>,
  valueOf: (fixed: Expression) => SqlValue,
): Expression {
  if (isRowIndependent(e, rowIds)) return constantOf(valueOf(e), e.dataType, e.typmod);
  return mapChildren(e, (child) => withConstants(child, withLet(e, rowIds), valueOf));
}

interface StoredConstant {
  readonly type: "constant";
  readonly dataType: SqlType;
  readonly stored: string;
}

type StoredOrigin = Omit<CallOrigin, "types"> & { readonly types: readonly number[] };

/** `data` is plain data with results of `withConstants`. The casts rely on the field names in `bound-tree.ts`. */
export function serialize(data: object): string {
  return JSON.stringify(data, (field, value: unknown) => {
    if (value === undefined || field === "location") return undefined;
    if (field === "dataType") return baseTypeOf(value as SqlType).oid;
    if (field === "variable") return (value as Variable).id;
    if (field === "cast") return [(value as ResolvedCast).from.oid, (value as ResolvedCast).to.oid];
    if (field === "call" || field === "equal" || field === "aggregate") {
      const { origin } = value as ResolvedCall;
      assert(origin !== undefined, "pushdown/portable-expressions: only calls that the receiver can resolve are sent");
      return { ...origin, types: origin.types.map((type) => baseTypeOf(type).oid) } satisfies StoredOrigin;
    }
    if (!isConstant(value)) return value;
    const { dataType, value: constant } = value as Expression & { readonly type: "constant" };
    return { type: "constant", dataType, stored: encodeConstant(constant, dataType, portableTypes) };
  });
}

/** The inverse of `serialize`. Throws if this node lacks a type or a function. */
export function deserialize(text: string): unknown {
  return JSON.parse(text, (field, value: unknown) => {
    if (field === "dataType") return typeOf(value as number);
    if (field === "variable") return { id: value };
    if (field === "cast") return castOf(value as readonly [number, number]);
    if (field === "call" || field === "equal" || field === "aggregate") return callOf(value as StoredOrigin);
    if (!isConstant(value)) return value;
    const { dataType, stored } = value as StoredConstant;
    return constantOf(decodeConstant(stored, dataType, portableTypes), dataType);
  });
}

const isConstant = (value: unknown): boolean =>
  typeof value === "object" && value !== null && "type" in value && value.type === "constant";

function typeOf(oid: number): SqlType {
  const type = portableTypes.byOid(oid);
  assert(type !== undefined, "pushdown/portable-expressions: a built-in type", { oid });
  return type;
}

function castOf([from, to]: readonly [number, number]): ResolvedCast {
  const cast = findCast(typeOf(from), typeOf(to), "explicit");
  assert(cast !== undefined, "pushdown/portable-expressions: a built-in cast", { from, to });
  return cast;
}

function callOf({ name, isOperator, oid, types: oids }: StoredOrigin): ResolvedCall | ResolvedAggregate {
  const types = oids.map(typeOf);
  const right = types.at(-1);
  const own = oid === undefined ? undefined : loadExtensionOf(oid)?.functionOf(oid);
  assert(oid === undefined || own?.name === name, "pushdown/portable-expressions: a call of an extension", { name });
  const definitions = own && [own];
  if (isOperator && right !== undefined) return resolveOperator(name, types.at(-2), right, portableTypes, definitions);
  const found = resolveFunction(name, types, portableTypes, definitions === undefined ? {} : { definitions });
  assert(
    found.type === "scalar" || found.type === "aggregate",
    "pushdown/portable-expressions: a function of one row, or an aggregate",
    { name },
  );
  return found.call;
}
