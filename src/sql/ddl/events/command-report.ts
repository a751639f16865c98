/**
 * What a statement has created, altered and dropped, for event triggers. It is derived from the catalog versions before
 * and after the statement, so no statement has to report it.
 * Source  PostgreSQL 15, section 9.29 of its documentation.
 */
import type { Node, ObjectType } from "@pgsql/types";
import { holderOf } from "../../catalog/catalog-indexes.ts";
import type { DdlEvent } from "../../catalog/event-trigger.ts";
import { type CatalogObject, type Oid, TEMPORARY_SCHEMA_OID } from "../../catalog/relation.ts";
import type { PlanContext } from "../../query/query-plan.ts";
import { SqlError } from "../../sql-error.ts";
import { as, namesOf } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import { type GraphObject, objectsWithin } from "../dependency-graph.ts";
import { rangeOf } from "../drop.ts";
import { nameNode } from "../named-objects.ts";
import { keywordsOf, type ObjectAddress } from "../object-kind.ts";
import { namedKinds } from "../object-kinds.ts";
import { identify, type ObjectIdentity } from "./object-identity.ts";

export interface ReportedObject extends ObjectIdentity, ObjectAddress {
  /** The system catalog that lists it. */
  readonly catalog: string;
}

export interface ReportedCommand {
  readonly tag: string;
  /** For a change of privileges, only the kind of its objects. */
  readonly object: ReportedObject | Pick<ReportedObject, "type">;
}

export interface DroppedObject extends ReportedObject {
  /** The statement names it. */
  readonly isOriginal: boolean;
  /** It has a normal dependency on another dropped object. */
  readonly isNormal: boolean;
}

export interface CommandReport {
  readonly commands: readonly ReportedCommand[];
  readonly dropped: readonly DroppedObject[];
  readonly rewrites: readonly (readonly [table: Oid, reason: number])[];
}

/** What the function of an event trigger can ask for. */
export interface FiredEvent {
  readonly event: DdlEvent;
  readonly report: CommandReport;
  readonly rewrite?: CommandReport["rewrites"][number];
}

type NamedObject = readonly [ObjectType | undefined, Parameters<typeof nameNode>[0]];

/** The existing object that a statement names. */
function namedBy(node: Node): NamedObject | undefined {
  if ("CommentStmt" in node) return [node.CommentStmt.objtype, node.CommentStmt];
  if ("RenameStmt" in node) return [node.RenameStmt.renameType, node.RenameStmt];
  if ("AlterTableStmt" in node) return [node.AlterTableStmt.objtype, node.AlterTableStmt];
  if ("AlterOperatorStmt" in node)
    return ["OBJECT_OPERATOR", { object: { ObjectWithArgs: node.AlterOperatorStmt.opername ?? {} } }];
  const moved = as(node, "AlterObjectSchemaStmt") ?? as(node, "AlterOwnerStmt");
  if (moved !== undefined) return [moved.objectType, moved];
  const { typeName: items } = as(node, "AlterEnumStmt") ?? as(node, "AlterDomainStmt") ?? {};
  if (items !== undefined) return ["OBJECT_TYPE", { object: { List: { items } } }];
  const relation = as(node, "AlterSeqStmt")?.sequence ?? as(node, "RefreshMatViewStmt")?.relation;
  if (relation !== undefined) return ["OBJECT_TABLE", { relation }];
  const { table, policy_name: policy = "" } = as(node, "AlterPolicyStmt") ?? {};
  if (table !== undefined) return ["OBJECT_POLICY", { relation: table, subname: policy }];
  const { relation: on, trigname: subname = "" } = as(node, "CreateTrigStmt") ?? {};
  return on && ["OBJECT_TRIGGER", { relation: on, subname }];
}

function addressOf(ddl: DdlContext, [objectType = "OBJECT_TABLE", fields]: NamedObject): ObjectAddress | undefined {
  const node = nameNode(fields);
  const items = as(node, "List")?.items ?? [node];
  const last = namesOf(items).at(-1) ?? "";
  if (objectType === "OBJECT_SCHEMA") return ddl.change.catalog.schema(last);
  const found = namedKinds[objectType]?.find(ddl, node, { objectType, command: "alter", isOptional: true });
  if (found !== undefined) return found instanceof SqlError ? undefined : found;
  if (objectType === "OBJECT_TYPE") return ddl.findType(rangeOf(node));
  if (!/COLUMN|ATTRIBUTE|TABCONSTRAINT/.test(objectType))
    return ddl.find(rangeOf(node)) ?? ddl.findIndex(rangeOf(node))?.index;
  const range = rangeOf({ List: { items: items.slice(0, -1) } });
  const holder = ddl.find(range) ?? ddl.findType(range);
  if (holder === undefined || holder.kind === "sequence") return undefined;
  if (objectType === "OBJECT_TABCONSTRAINT")
    return holder.kind === "table" ? holder.constraints.find(({ name }) => name === last) : undefined;
  const column =
    "columns" in holder
      ? holder.columns.find(({ name }) => name === last)?.number
      : (holder.fields ?? []).findIndex(({ name }) => name === last) + 1;
  return { oid: holder.oid, column };
}

/** Call it before the statement runs, and its result afterwards. */
export function startReport(ddl: DdlContext, node: Node, tag: string): () => CommandReport {
  const before = ddl.plan;
  let target: ObjectAddress | undefined;
  try {
    const named = namedBy(node);
    target = named && addressOf(ddl, named);
  } catch (error) {
    if (!(error instanceof SqlError)) throw error; // the statement reports it
  }
  return () => {
    const after = ddl.plan;
    const changes = after.catalog.changesSince(before.catalog);
    const within = (context: PlanContext, side: 0 | 1): readonly GraphObject[] =>
      changes.flatMap(({ [side]: holder }) => (holder === undefined ? [] : objectsWithin(holder, context)));
    const [olds, news] = [within(before, 0), within(after, 1)];
    const dropped = droppedObjects(ddl, before, without(olds, news), tag);
    const changed = changes.flatMap(([old, now]) => (old && now) ?? []);
    const commands = tag.startsWith("DROP") ? [] : commandsOf(after, node, tag, without(news, olds), target ?? changed);
    return { commands, dropped, rewrites: [...ddl.rewrites] };
  };
}

const keyOf = ({ kind, object }: GraphObject): string => `${kind.catalog} ${object.oid} ${object.column}`;

function without(all: readonly GraphObject[], others: readonly GraphObject[]): readonly GraphObject[] {
  const keys = new Set(others.map(keyOf));
  return all.filter((it) => !keys.has(keyOf(it)));
}

function reported(context: PlanContext, found: GraphObject): ReportedObject {
  const { oid, column } = found.object;
  return { ...identify(context, found), catalog: found.kind.catalog, oid, column };
}

function droppedObjects(
  ddl: DdlContext,
  before: PlanContext,
  gone: readonly GraphObject[],
  tag: string,
): readonly DroppedObject[] {
  const textOf = ({ oid, column }: ObjectAddress): string => `${oid} ${column}`;
  const isDefault = ({ kind }: GraphObject): boolean => kind.catalog === "pg_attrdef"; // it has its column's address
  const addresses = new Set(gone.flatMap((it) => (isDefault(it) ? [] : textOf(it.object))));
  const named = new Set(ddl.droppedByName.map(textOf));
  const isGone = (it: ObjectAddress): boolean => addresses.has(textOf(it)) || addresses.has(textOf({ oid: it.oid }));
  return gone
    .filter((it) => it.object.column === undefined || isDefault(it) || !isGone({ oid: it.object.oid }))
    .map((it) => {
      const causes = it.dependencies.filter(isGone);
      const isNamed = !isDefault(it) && named.has(textOf(it.object));
      const isOriginal = isNamed || (causes.length === 0 && !tag.startsWith("DROP"));
      return { ...reported(before, it), isOriginal, isNormal: causes.some(({ type = "normal" }) => type === "normal") };
    })
    .toSorted((a, b) => Number(b.isOriginal) - Number(a.isOriginal));
}

/** `target`: the object that the statement names, or else the existing ones that it has changed. */
function commandsOf(
  context: PlanContext,
  node: Node,
  tag: string,
  created: readonly GraphObject[],
  target: ObjectAddress | readonly CatalogObject[],
): readonly ReportedCommand[] {
  const granted = keywordsOf((as(node, "GrantStmt") ?? as(node, "AlterDefaultPrivilegesStmt")?.action)?.objtype);
  if (granted !== "") return [{ tag, object: { type: "GrantStmt" in node ? granted : `${granted}S` } }];
  const commands = (own: string, objects: readonly GraphObject[]): readonly ReportedCommand[] =>
    objects.map((it) => ({ tag: own, object: reported(context, it) }));
  const sequences = created.filter(({ holder }) => holder.kind === "sequence" && holder.ownedBy !== undefined);
  const withSequences = (own: readonly ReportedCommand[]): readonly ReportedCommand[] => [
    ...commands("CREATE SEQUENCE", "CreateSeqStmt" in node ? [] : sequences),
    ...own,
    ...commands("ALTER SEQUENCE", "CreateSeqStmt" in node ? [] : sequences),
  ];
  const made = created.filter((it) => isCreatedByCommand(it) && ("CreateSeqStmt" in node || !sequences.includes(it)));
  if ("oid" in target || tag.startsWith("ALTER") || made.length === 0) {
    const address: ObjectAddress | undefined = "oid" in target ? target : target[0];
    const holder = address && holderOf(context.catalog, address.oid);
    const found = holder && objectsWithin(holder, context).find(({ object }) => object.oid === address?.oid);
    if (found === undefined) return [];
    const object = address?.column === undefined ? found.object : address;
    return withSequences(commands(tag, [{ ...found, object }]));
  }
  const referencing = made.filter(
    ({ object, holder }) =>
      object === holder &&
      holder.kind === "table" &&
      holder.constraints.some((it) => it.type === "foreign-key" && it.inheritedFrom === undefined),
  );
  return withSequences([
    ...made.map((it, i) => {
      const object = reported(context, it);
      return { tag: i === 0 ? tag : `CREATE ${object.type.toUpperCase()}`, object };
    }),
    ...commands("ALTER TABLE", referencing),
  ]);
}

/** False for what comes with another object: columns, constraints, row types, and the copies in partitions. */
function isCreatedByCommand({ kind, object, holder, dependencies }: GraphObject): boolean {
  if (object.column !== undefined || holder.kind === "multirange" || holder.oid === TEMPORARY_SCHEMA_OID) return false;
  if (object.oid === holder.oid) return holder.kind !== "operator" || holder.routine !== 0;
  if (!("columns" in holder) || kind.catalog === "pg_type" || kind.catalog === "pg_constraint") return false;
  const index = holder.kind === "table" ? holder.indexes.find(({ oid }) => oid === object.oid) : undefined;
  return index?.inheritedFrom === undefined && !dependencies.some(({ type }) => type === "partition");
}
