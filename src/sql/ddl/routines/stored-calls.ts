/**
 * Keeps the calls in stored SQL on their functions.
 *
 * routines/stored-calls-stable. A view, default, check, index or policy calls the same function after that function
 *     has been renamed or moved, and after another one with its name has been created.
 *
 * An index on `f(n)`, with `n integer`, calls `f(bigint)`. After CREATE FUNCTION f(integer) its text would call the new
 * function, and new entries would not match the old ones. So the text becomes `public.f(n::bigint)`.
 */

import type { FuncCall, Node } from "@pgsql/types";
import { fileFormats } from "../../buckets/sql-buckets.ts";
import type { Catalog, CatalogIndex } from "../../catalog/catalog.ts";
import { changedSince } from "../../catalog/catalog-indexes.ts";
import { type InstalledExtension, installedExtensions, visibleExtensions } from "../../catalog/extensions.ts";
import { affectedSince } from "../../catalog/name-mentions.ts";
import type { StoredExpression } from "../../catalog/relation.ts";
import type { Routine } from "../../catalog/routine.ts";
import { isUserType } from "../../catalog/user-types.ts";
import { typeName } from "../../definitions/sql-names.ts";
import { functionsNamed } from "../../functions/function-catalog.ts";
import type { ResolvedRoutine } from "../../query/bind/routine-resolution.ts";
import type { PlanContext } from "../../query/query-plan.ts";
import { SqlError } from "../../sql-error.ts";
import { as, firstTarget, namesOf } from "../../syntax/node-tag.ts";
import { parseStatements } from "../../syntax/parse-statement.ts";
import type { DdlContext } from "../ddl-context.ts";
import { expressionDependencies, queryDependencies, typedRow } from "../expression-dependencies.ts";
import { followingRenames, rewritten } from "../stored-names.ts";
import { bindSql, putChanged, type SqlOwner, statementText } from "../stored-sql.ts";

/** routines/stored-calls-stable. `names`: the old and the new name of the routine that has been put. */
export function preserveCalls(ddl: DdlContext, before: Catalog, names: readonly string[]): void {
  if (!names.some((name) => isCallable(ddl, before, name)) && installedExtensions(before).length === 0) return;
  putChanged(ddl, pinningCalls(ddl, before, names), affectedSince(before, ddl.change.catalog));
}

/** routines/stored-calls-stable, after the extension has been created or moved. */
export function preserveCallsOfRoutines(ddl: DdlContext, before: Catalog, extension: string): void {
  const installed = installedExtensions(ddl.change.catalog).find(({ object }) => object.name === extension);
  const names = new Set(installed?.contents.functions.map(({ name }) => name));
  const shared = [...names].filter((name) => before.routines(name).length > 0);
  if (shared.length > 0) putChanged(ddl, pinningCalls(ddl, before, shared, installed));
}

/** routines/stored-calls-stable, after any DDL. A range type has constructors with its name. */
export function preserveCallsFromConstructors(ddl: DdlContext, before: Catalog): void {
  const names = newConstructors(ddl, before);
  if (names.length > 0) preserveCalls(ddl, before, names);
}

/** The names of the range and multirange types that have been created, renamed or moved. */
const newConstructors = ({ change }: DdlContext, before: Catalog): readonly string[] =>
  changedSince(before, change.catalog).flatMap((it) => {
    if (it.kind !== "range" && it.kind !== "multirange") return [];
    const old = before.objectOf(it.oid);
    return old?.kind === it.kind && old.name === it.name && old.schema === it.schema ? [] : [it.name];
  });

/** The result takes the search path that the text will have. `constructors`: those that it will newly find. */
export function pinningCalls(
  ddl: DdlContext,
  before: Catalog,
  names: readonly string[],
  extension?: InstalledExtension,
  constructors: readonly string[] = newConstructors(ddl, before),
): (stored: StoredExpression, owner: SqlOwner, searchPath?: readonly string[]) => StoredExpression {
  return (stored, owner, searchPath = stored.searchPath) => {
    if (!names.some((name) => stored.sql.includes(name.replaceAll('"', '""')))) return stored;
    const beforeAndAfter = (text: StoredExpression): readonly Calls[] => [
      callsIn({ ...ddl.plan, catalog: before }, text, owner),
      callsIn(ddl.plan, { ...text, searchPath }, owner),
    ];
    const [old, now] = beforeAndAfter(stored);
    const isAffected = (call: FuncCall | undefined): call is FuncCall => {
      if (call === undefined || !names.includes(namesOf(call.funcname).at(-1) ?? "")) return false;
      const [was, is] = [old, now].map((calls) =>
        calls?.has(call.location) === true ? (calls.get(call.location)?.call.routine.oid ?? 0) : undefined,
      );
      // A routine may hide the function in its new schema, and `followMoves` leaves a name that a routine shares.
      if (was === 0 && extension !== undefined) return callsExtension(ddl, before, call, stored.searchPath, extension);
      const [name = "", schema] = namesOf(call.funcname).toReversed();
      if (was === 0 && schema === undefined && isBuiltin(ddl.plan, name) && constructors.includes(name)) return true;
      // Any routine of its name hides a file function, even one that does not match the call.
      return was !== undefined && (was !== is || isFileFunction(name));
    };
    const pinned = rewritten(stored, owner.table === undefined ? "query" : "expression", (node) => {
      // A column or a FROM item is named after its function. Parents are visited first.
      const [target, range] = [as(node, "ResTarget"), as(node, "RangeFunction")];
      const inner = as(target?.val ?? as(range?.functions?.[0], "List")?.items?.[0], "FuncCall");
      const oldName = namesOf(inner?.funcname).at(-1) ?? "";
      if (target !== undefined && isAffected(inner)) target.name ??= oldName;
      if (range !== undefined && isAffected(inner)) range.alias ??= { aliasname: oldName };
      const call = as(node, "FuncCall");
      if (!isAffected(call)) return false;
      const resolved = old?.get(call.location);
      if (resolved !== undefined || extension === undefined) pin(ddl, call, resolved, stored.searchPath);
      else call.funcname = nameNodes([extension.schemaName, ...namesOf(call.funcname).slice(-1)]);
      return true;
    });
    if (pinned === stored) return stored;
    // The text binds again only after its other names have followed the extension.
    const followed = (): Calls => callsIn(ddl.plan, followingRenames(ddl, before)(pinned, owner), owner);
    if (extension === undefined ? isTaken(old, beforeAndAfter(pinned)) : calleesOf(old) !== calleesOf(followed()))
      throw replacedError(names.findLast((name) => pinned.sql.includes(name)) ?? names.at(-1) ?? "");
    return pinned;
  };
}

/** Whether a call that is not one of a routine has found a function of the extension, by schema or through `path`. */
function callsExtension(
  ddl: DdlContext,
  before: Catalog,
  call: FuncCall,
  path: readonly string[],
  { object }: InstalledExtension,
): boolean {
  const [name = "", schema] = namesOf(call.funcname).toReversed();
  if ((schema ?? "pg_catalog") === "pg_catalog" && isBuiltin(ddl.plan, name)) return false;
  return visibleExtensions(before, path, schema).some((it) => it.object.oid === object.oid);
}

const byTypeName: CatalogIndex = (object) => (isUserType(object) ? [object.name] : []);

/** Whether stored SQL can have a call with this name. That of a type is a cast: `uuid(x)`. */
function isCallable({ plan }: DdlContext, catalog: Catalog, name: string): boolean {
  if (catalog.routines(name).length > 0 || isBuiltin(plan, name)) return true;
  return catalog.types.byName(name) !== undefined || catalog.find(byTypeName, name).length > 0;
}

const isBuiltin = ({ sessionFunctions }: PlanContext, name: string): boolean =>
  functionsNamed(name).length > 0 ||
  sessionFunctions?.get(name)?.some(({ extension }) => extension === undefined) === true ||
  /^jsonb?_(to|populate)_record(set)?$/.test(name) ||
  isFileFunction(name);

const isFileFunction = (name: string | undefined): boolean => fileFormats.some((format) => name === `read_${format}`);

type Calls = ReadonlyMap<number | undefined, ResolvedRoutine | undefined>;

/** In the order of binding. */
const calleesOf = (calls: Calls | undefined): string =>
  Array.from(calls?.values() ?? [], (it) => it?.call.routine.oid ?? 0).join();

/**
 * A schema does not distinguish a routine from a type, or from a function of an extension, in the same schema. Casts do
 * not distinguish overloads that differ only in defaults, VARIADIC or polymorphic types.
 */
function isTaken(old: Calls | undefined, [before, now]: readonly Calls[]): boolean {
  const known = new Set([...(old?.values() ?? [])].map((it) => it?.call.routine.oid));
  const hasOtherCallee = [...(now ?? [])].some(([location, it]) =>
    it === undefined ? before?.get(location) !== undefined : !known.has(it.call.routine.oid),
  );
  // Binding stops at a call whose arguments are invalid for the routine that has taken it.
  return hasOtherCallee || (now?.size ?? 0) < (before?.size ?? 0);
}

function replacedError(name: string): SqlError {
  return new SqlError("0A000", `function "${name}" would replace another one in a stored definition`, {
    detail: "A view, routine, default, constraint, index or policy has a call with this name that both would match.",
    hint: "Nothing was changed. Use another name or schema, or drop that definition and recreate it afterwards.",
  });
}

const nameNodes = (names: readonly string[]): Node[] => names.map((sval) => ({ String: { sval } }));

/** By location. A built-in function is undefined. */
function callsIn(context: PlanContext, stored: StoredExpression, owner: SqlOwner): Calls {
  const { table, body, part } = owner;
  const found = new Map<number | undefined, ResolvedRoutine | undefined>();
  const own =
    table === undefined || body !== undefined ? statementText(context, stored, owner) : `SELECT ${stored.sql}`;
  const onCall: PlanContext["onCall"] = (text, location, resolved) => {
    if (text === own) found.set(location, resolved as ResolvedRoutine | undefined); // by contract
  };
  if (body !== undefined) bindSql({ ...context, onCall }, stored, owner);
  else if (table === undefined) queryDependencies({ ...context, onCall }, stored);
  else expressionDependencies({ ...context, onCall }, stored, part === undefined ? table : typedRow(table));
  return found;
}

/** Qualifies the name. If the function is overloaded, also casts the arguments to its types. */
function pin(ddl: DdlContext, call: FuncCall, resolved: ResolvedRoutine | undefined, path: readonly string[]): void {
  const { catalog } = ddl.change;
  const name = namesOf(call.funcname).at(-1) ?? "";
  if (resolved === undefined) {
    const extension = visibleExtensions(catalog, path).find(({ contents }) => contents.named(name).length > 0);
    const typeSchema = ["pg_catalog", ...path].find((schema) => catalog.types.byName(name, schema) !== undefined);
    const schema = isBuiltin(ddl.plan, name) ? undefined : (extension?.schemaName ?? typeSchema);
    call.funcname = nameNodes([schema ?? "pg_catalog", name]);
    return;
  }
  const routine = catalog.objectOf(resolved.call.routine.oid) as Routine; // it was not dropped
  call.funcname = nameNodes([ddl.schemaName(routine.schema), routine.name]);
  const isOverloaded =
    catalog.routines(routine.name).filter(({ schema }) => schema === routine.schema).length > 1 ||
    visibleExtensions(catalog, [], ddl.schemaName(routine.schema)).some(
      (it) => it.contents.named(routine.name).length > 0,
    );
  if (!isOverloaded) return;
  call.args = (call.args ?? []).map((node, i) => {
    const at = resolved.positions[i] ?? 0;
    const whole = resolved.call.parameterTypes[at];
    const type = routine.parameters[at]?.mode === "variadic" && call.func_variadic !== true ? whole?.element : whole;
    const named = as(node, "NamedArgExpr");
    if (type === undefined || type.kind === "pseudo") return node;
    const cast = as(
      firstTarget(parseStatements(`SELECT NULL::${typeName({ catalog, searchPath: [] }, type)}`)[0]?.node),
      "TypeCast",
    );
    const arg: Node = { TypeCast: { ...cast, arg: named?.arg ?? node } };
    return named === undefined ? arg : { NamedArgExpr: { ...named, arg } };
  });
}
