/** Triggers as a kind of object (`object-kind.ts`), and ALTER TABLE … ENABLE and DISABLE TRIGGER. */
import type { AlterTableCmd } from "@pgsql/types";
import { referencingTables } from "../catalog/catalog-indexes.ts";
import { ancestorsOf } from "../catalog/partitions.ts";
import { skipsReference, type Table } from "../catalog/relation.ts";
import type { Trigger } from "../catalog/trigger.ts";
import type { DdlContext } from "./ddl-context.ts";
import type { Dependency } from "./object-kind.ts";
import { dependenciesOf } from "./stored-bindings.ts";
import { conditionOwner } from "./stored-sql.ts";
import { tablePartKind } from "./table-parts.ts";

export const triggerKind: ReturnType<typeof tablePartKind<Trigger>> = tablePartKind<Trigger>({
  catalog: "pg_trigger",
  noun: "trigger",
  partsOf: ({ triggers }) => triggers,
  withParts: (relation, triggers) => ({ ...relation, triggers }),
  dependencies: ({ routine, columns, condition, constraint, inheritedFrom }, relation, context): Dependency[] => [
    { oid: routine },
    ...columns.map((column) => ({ oid: relation.oid, column })),
    ...dependenciesOf(context, condition, conditionOwner(relation, inheritedFrom)),
    ...(constraint?.referenced === undefined ? [] : [{ oid: constraint.referenced, type: "auto" as const }]),
    ...(inheritedFrom === undefined ? [] : [{ oid: inheritedFrom, type: "partition" as const }]),
  ],
});

const states: Readonly<Record<string, Trigger["enabled"]>> = {
  AT_EnableTrig: "origin",
  AT_EnableTrigAll: "origin",
  AT_EnableTrigUser: "origin",
  AT_EnableAlwaysTrig: "always",
  AT_EnableReplicaTrig: "replica",
  AT_DisableTrig: "disabled",
  AT_DisableTrigAll: "disabled",
  AT_DisableTrigUser: "disabled",
};

export const isTriggerCommand = ({ subtype }: AlterTableCmd): boolean => (subtype ?? "") in states;

/**
 * ALL includes the checks and actions of foreign keys, which PostgreSQL implements as triggers. `root`: the command
 * names this ancestor of the table, so it changes only the copies of that table's row triggers.
 */
export function enableTriggers(
  ddl: DdlContext,
  table: Table,
  { subtype = "AT_EnableTrig", name }: AlterTableCmd,
  root?: Table,
): Table {
  const enabled = states[subtype] ?? "origin";
  const { triggers = [] } = table;
  if (root === undefined && name !== undefined && !triggers.some((it) => it.name === name))
    throw ddl.error("42704", `trigger "${name}" for table "${table.name}" does not exist`);
  const copied = root && (root.triggers ?? []).flatMap((it) => (it.level === "ROW" ? it.name : []));
  const isNamed = (it: Trigger): boolean => (name ?? it.name) === it.name && copied?.includes(it.name) !== false;
  const changed = triggers.map((it) => (isNamed(it) ? { ...it, enabled } : it));
  const result = table.triggers === undefined ? table : { ...table, triggers: changed };
  if (!subtype.endsWith("All")) return result;
  const referenced = [table, ...ancestorsOf(ddl.change.catalog, table)].map(({ oid }) => oid);
  const references = [table, ...referencingTables(ddl.change.catalog, referenced)].flatMap(({ oid, constraints }) =>
    constraints.flatMap((it) =>
      it.type === "foreign-key" && (oid === table.oid || referenced.includes(it.parent)) ? it : [],
    ),
  );
  if (references.length > 0) ddl.authority.requireAdministrator("permission denied: a foreign key is a system trigger");
  const above = root === undefined ? [] : referenced.slice(referenced.indexOf(root.oid));
  const isCovered = (it: (typeof references)[number]): boolean =>
    root === undefined ||
    it.inheritedFrom !== undefined ||
    (!table.constraints.includes(it) && above.includes(it.parent));
  const skipped = references.filter((it) => (isCovered(it) ? enabled === "disabled" : skipsReference(table, it)));
  const skippedReferences = skipped.length === 0 ? undefined : [...new Set(skipped.map(({ oid }) => oid))];
  return { ...result, skipsReferences: skippedReferences && true, skippedReferences };
}
