/**
 * Drops objects of any kind together with their dependents.
 * Source  PostgreSQL 15, findDependentObjects() and reportDependentObjects() in src/backend/catalog/dependency.c, for
 *         the rules, the order and the messages.
 *
 * drop/no-dangling. No object remains that depends on a dropped one: it is dropped too, or the statement fails.
 */
import { holderOf } from "../catalog/catalog-indexes.ts";
import { extensionOfMember } from "../catalog/extensions.ts";
import { possibleUsers } from "../catalog/name-mentions.ts";
import type { CatalogObject, Oid, Table } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import type { DdlContext } from "./ddl-context.ts";
import { DependencyGraph, type GraphObject, objectsWithin } from "./dependency-graph.ts";
import type { ObjectAddress } from "./object-kind.ts";
import { checkRowTypeUnused } from "./row-type-uses.ts";
import { changeRows, noWork } from "./table-changes.ts";

export interface DropOptions {
  readonly isCascade: boolean;
  /** Sends no notice about the dependents. */
  readonly isQuiet?: boolean;
}

/** The number of dependents that a message lists. */
const REPORTED_MAX = 100;
/** sql-budget/time-slice: the estimated work to find the dependencies of one object. */
const OBJECT_WORK = 50_000;

export async function dropObjects(
  ddl: DdlContext,
  addresses: readonly ObjectAddress[],
  options: DropOptions,
): Promise<void> {
  if (addresses.length === 0) return;
  await remove(ddl, await findDropped(ddl, addresses, options, undefined), undefined);
}

/** For ALTER TABLE, whose descriptor is not stored yet. Returns `table` without the part and its dependents. */
export async function dropPart(
  ddl: DdlContext,
  table: Table,
  address: ObjectAddress,
  options: DropOptions,
): Promise<Table> {
  const dropped = await findDropped(ddl, [address], options, table);
  await remove(ddl, dropped, table.oid);
  return withoutParts(table, dropped);
}

/** Returns the objects to drop, dependents first. Fails with 2BP01 if that needs CASCADE. */
async function findDropped(
  ddl: DdlContext,
  addresses: readonly ObjectAddress[],
  options: DropOptions,
  altered: Table | undefined,
): Promise<readonly GraphObject[]> {
  const { plan } = ddl;
  for (const address of addresses) ddl.droppedByName.push(address);
  const graph = await graphAround(ddl, addresses, altered);
  const named = addresses.flatMap((address) => graph.find(address) ?? []);
  const describe = ({ kind, object }: GraphObject): string => kind.describe(object, plan);
  const { order, causes } = collect(graph, named, describe);
  const whole = new Set(order.flatMap(({ object }) => (object.column === undefined ? object.oid : [])));
  const dropped = order.filter(({ object }) => object.column === undefined || !whole.has(object.oid));
  const dependents = dropped.toReversed().flatMap((object) => {
    const cause = causes.get(object);
    if (cause === undefined) return [];
    return options.isCascade
      ? `drop cascades to ${describe(object)}`
      : `${describe(object)} depends on ${describe(cause)}`;
  });
  report(ddl, named.length === 1 ? named.map(describe)[0] : undefined, dependents, options);
  return dropped;
}

/** The part of the dependency graph that a search from `addresses` can reach. */
async function graphAround(
  { plan, execution }: DdlContext,
  addresses: readonly ObjectAddress[],
  altered: Table | undefined,
): Promise<DependencyGraph> {
  const { catalog } = plan;
  const { budget } = execution.environment;
  const graph = new DependencyGraph();
  const [added, searched] = [new Set<Oid>(), new Set<Oid>()];
  const add = async (holder: CatalogObject | undefined): Promise<void> => {
    if (holder === undefined || added.has(holder.oid)) return;
    added.add(holder.oid);
    graph.add(objectsWithin(holder.oid === altered?.oid ? altered : holder, plan));
    budget.spend(OBJECT_WORK);
    if (budget.isDue) await execution.pause?.();
  };
  const reached = new Set<GraphObject>();
  const reach = async (address: ObjectAddress): Promise<GraphObject | undefined> => {
    await add(holderOf(catalog, address.oid) ?? extensionOfMember(catalog, address.oid)?.object);
    return graph.find(address);
  };
  await add(altered);
  for (const address of addresses) {
    const found = await reach(address);
    if (found !== undefined) reached.add(found);
  }
  // The loop also visits the objects that it adds.
  for (const object of reached) {
    const { holder, dependencies } = object;
    if (!searched.has(holder.oid)) for (const user of possibleUsers(catalog, [holder])) await add(user);
    searched.add(holder.oid);
    for (const { dependent } of graph.dependentsOf(object)) reached.add(dependent);
    for (const dependency of dependencies) {
      const { type = "normal" } = dependency;
      const owner = type === "normal" || type === "auto" ? undefined : await reach(dependency);
      if (owner !== undefined && type !== "partition") reached.add(owner);
    }
  }
  return graph;
}

interface Collected {
  readonly order: readonly GraphObject[];
  /** For each object that only CASCADE may drop: the object that it depends on. */
  readonly causes: ReadonlyMap<GraphObject, GraphObject>;
}

/** A depth-first search, with its own stack because a chain of views can be of any length. */
function collect(
  graph: DependencyGraph,
  named: readonly GraphObject[],
  describe: (object: GraphObject) => string,
): Collected {
  const order: GraphObject[] = [];
  const causes = new Map<GraphObject, GraphObject>();
  const seen = new Set<GraphObject>();
  const silent = new Set(named);
  const ownerOf = ({ dependencies }: GraphObject, types: readonly string[]): GraphObject | undefined => {
    const owner = dependencies.find(({ type = "" }) => types.includes(type));
    return owner && graph.find(owner);
  };
  const stack: { readonly object: GraphObject; readonly cause?: GraphObject; readonly isDone?: boolean }[] = [];
  for (const object of named.toReversed()) stack.push({ object });
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    const { object, cause, isDone } = next;
    if (isDone === true) order.push(object);
    if (seen.has(object)) continue;
    // A part of another object is dropped by dropping that object.
    const owner = ownerOf(object, ["internal", "extension"]);
    if (owner !== undefined && cause !== undefined && !seen.has(owner) && owner.object.oid !== cause.object.oid) {
      stack.push({ object: owner, cause });
      continue;
    }
    seen.add(object);
    if (cause !== undefined) causes.set(object, cause);
    stack.push({ object, isDone: true });
    const dependents = graph.dependentsOf(object).toSorted((a, b) => a.dependent.object.oid - b.dependent.object.oid);
    for (const { dependent, dependency } of dependents) {
      if ((dependency.type ?? "normal") !== "normal") silent.add(dependent);
      stack.push({ object: dependent, cause: object });
    }
  }
  for (const object of named) {
    const owner = ownerOf(object, ["internal", "extension", "partition"]);
    if (owner === undefined || seen.has(owner) || seen.has(graph.find({ oid: owner.object.oid }) ?? owner)) continue;
    throw new SqlError("2BP01", `cannot drop ${describe(object)} because ${describe(owner)} requires it`, {
      hint: `You can drop ${describe(owner)} instead.`,
    });
  }
  for (const object of silent) causes.delete(object);
  return { order, causes };
}

/** `what`: undefined if the statement names several objects. */
function report(ddl: DdlContext, what: string | undefined, lines: readonly string[], options: DropOptions): void {
  const [first] = lines;
  if (first === undefined) return;
  const more = lines.length - REPORTED_MAX;
  const rest = more > 0 ? [`and ${more} other object${more === 1 ? "" : "s"} (see server log for list)`] : [];
  const detail = [...lines.slice(0, REPORTED_MAX), ...rest].join("\n");
  if (!options.isCascade) {
    const message = `cannot drop ${what ?? "desired object(s)"} because other objects depend on ${what === undefined ? "them" : "it"}`;
    throw new SqlError("2BP01", message, { detail, hint: "Use DROP ... CASCADE to drop the dependent objects too." });
  }
  if (options.isQuiet === true) return;
  if (lines.length === 1) ddl.notice("00000", first);
  else ddl.notice("00000", `drop cascades to ${lines.length} other objects`, detail);
}

const isWhole = ({ object, holder }: GraphObject): boolean => object.oid === holder.oid && object.column === undefined;

function withoutParts<T extends CatalogObject>(holder: T, dropped: readonly GraphObject[]): T {
  let rest = holder;
  for (const { kind, object, holder: own } of dropped) {
    // `without` changes only lists that tables and views have in common, or is for a kind that only tables contain.
    if (own.oid === holder.oid && kind.without !== undefined) rest = kind.without(rest as Table, object) as T;
  }
  return rest;
}

/**
 * First removes parts from the objects that remain, which may rewrite a table and so needs the dropped types and
 * functions. Then deletes whole objects in one step, so that no catalog version has a dangling reference.
 */
async function remove(ddl: DdlContext, dropped: readonly GraphObject[], altered: Oid | undefined): Promise<void> {
  const { change } = ddl;
  const whole = dropped.filter(isWhole);
  const oids = new Set(whole.map(({ holder }) => holder.oid));
  const parts = dropped.filter(({ holder }) => !oids.has(holder.oid) && holder.oid !== altered);
  for (const [oid, its] of Map.groupBy(parts, ({ holder }) => holder.oid)) {
    const holder = change.catalog.objectOf(oid);
    if (holder === undefined) continue;
    const rest = withoutParts(holder, its);
    // Writers may keep enforcing a dropped constraint, so that needs no lock.
    const isLocked = its.some(({ kind }) => kind.without !== undefined && kind.catalog !== "pg_constraint");
    if (holder.kind === "table" && rest.kind === "table" && isLocked) {
      if (rest.columns.length < holder.columns.length) checkRowTypeUnused(ddl, holder, { ignored: oids });
      await change.lockTable(holder.rows);
      await changeRows(ddl, holder, rest, noWork());
    } else if (rest !== holder) change.put(rest);
    for (const { kind, object } of its) await kind.remove?.(ddl, object, oids);
  }
  for (const { kind, object } of whole) await kind.release?.(ddl, object);
  if (oids.size > 0) change.drop(...oids);
}
