/** `pg_trigger`, `pg_get_triggerdef`, and the views of triggers in `information_schema`. */

import type { Catalog } from "../catalog/catalog.ts";
import { namesOfColumns, type Oid, type Table, type View } from "../catalog/relation.ts";
import { TRIGGER_TYPE } from "../catalog/routine.ts";
import { builtinTriggerFunctions, type Trigger, triggerBits } from "../catalog/trigger.ts";
import { expressionText } from "../definitions/expression-text.ts";
import type { DefinitionOptions } from "../definitions/printer.ts";
import { fullName, functionName, relationName, stringLiteral } from "../definitions/sql-names.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { compareText } from "../values/text-order.ts";
import { definitionOptions } from "./definition-functions.ts";
import { descriptionRows } from "./description-rows.ts";
import { nodeTree } from "./node-tree.ts";
import { BOOTSTRAP_USER } from "./object-ids.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";
import { objectsOf } from "./type-rows.ts";

interface PlacedTrigger {
  readonly relation: Table | View;
  readonly trigger: Trigger;
}

const triggersOf = (catalog: Catalog): readonly PlacedTrigger[] =>
  objectsOf(catalog).flatMap((relation) =>
    relation.kind === "table" || relation.kind === "view"
      ? (relation.triggers ?? []).map((trigger) => ({ relation, trigger }))
      : [],
  );

const STATES = { origin: "O", replica: "R", always: "A", disabled: "D" } as const;
const ROWS = ["old", "new"];

function triggerRow({ relation, trigger }: PlacedTrigger): SystemRow {
  const { timing, level, operations, constraint, condition } = trigger;
  return {
    oid: trigger.oid,
    tgrelid: relation.oid,
    tgparentid: trigger.inheritedFrom,
    tgname: trigger.name,
    tgfoid: trigger.routine,
    tgtype: [timing, level, ...operations].reduce((bits, word) => bits | triggerBits[word], 0),
    tgenabled: STATES[trigger.enabled],
    tgconstrrelid: constraint?.referenced,
    tgconstraint: constraint?.oid,
    tgdeferrable: constraint?.isDeferrable,
    tginitdeferred: constraint?.isInitiallyDeferred,
    tgnargs: trigger.arguments.length,
    tgattr: trigger.columns,
    tgargs: new TextEncoder().encode(trigger.arguments.map((it) => `${it}\0`).join("")),
    tgqual: condition && nodeTree({ expressions: [condition], rows: ROWS }),
    tgoldtable: trigger.oldTable,
    tgnewtable: trigger.newTable,
  };
}

function constraintRows({ relation, trigger: { name, constraint } }: PlacedTrigger): readonly SystemRow[] {
  if (constraint === undefined) return [];
  const { oid, isDeferrable, isInitiallyDeferred } = constraint;
  const text = `TRIGGER${isDeferrable ? " DEFERRABLE" : ""}${isInitiallyDeferred ? " INITIALLY DEFERRED" : ""}`;
  return [
    {
      oid,
      conname: name,
      connamespace: relation.schema,
      contype: "t",
      condeferrable: isDeferrable,
      condeferred: isInitiallyDeferred,
      convalidated: true,
      conrelid: relation.oid,
      confupdtype: " ",
      confdeltype: " ",
      confmatchtype: " ",
      conislocal: true,
      connoinherit: true,
      definition: () => text,
    },
  ];
}

const conditionText = (options: DefinitionOptions, { relation, trigger }: PlacedTrigger): string | undefined =>
  trigger.condition && expressionText(options, trigger.condition, { table: relation, rows: ROWS });

function actionText({ plan }: DefinitionOptions, { routine, arguments: given }: Trigger): string {
  const found = plan.catalog.objectOf(routine);
  const name = builtinTriggerFunctions.get(routine) ?? functionName(plan, found?.name ?? "", [routine]);
  return `EXECUTE FUNCTION ${name}(${given.map(stringLiteral).join(", ")})`;
}

export function triggerText(options: DefinitionOptions, placed: PlacedTrigger): string {
  const { relation, trigger } = placed;
  const { constraint, oldTable, newTable } = trigger;
  const { plan, isPretty } = options;
  const columns = namesOfColumns(relation, trigger.columns).map(quoteIdentifier).join(", ");
  const events = trigger.operations.map((it) => (it === "UPDATE" && columns !== "" ? `UPDATE OF ${columns}` : it));
  const referenced = plan.catalog.tableOf(constraint?.referenced ?? 0);
  const condition = conditionText(options, placed);
  return [
    constraint === undefined ? "CREATE TRIGGER" : "CREATE CONSTRAINT TRIGGER",
    `${quoteIdentifier(trigger.name)} ${trigger.timing} ${events.join(" OR ")}`,
    `ON ${isPretty ? relationName(plan, relation) : fullName(plan, relation)}`,
    referenced && `FROM ${relationName(plan, referenced)}`,
    constraint && (constraint.isDeferrable ? "DEFERRABLE" : "NOT DEFERRABLE"),
    constraint && (constraint.isInitiallyDeferred ? "INITIALLY DEFERRED" : "INITIALLY IMMEDIATE"),
    (oldTable ?? newTable) === undefined ? undefined : "REFERENCING",
    oldTable === undefined ? undefined : `OLD TABLE AS ${quoteIdentifier(oldTable)}`,
    newTable === undefined ? undefined : `NEW TABLE AS ${quoteIdentifier(newTable)}`,
    `FOR EACH ${trigger.level}`,
    condition === undefined ? undefined : `WHEN (${condition})`,
    actionText(options, trigger),
  ]
    .filter((part) => part !== undefined)
    .join(" ");
}

function triggerDefinition(call: SystemCall, oid: Oid, isPretty: SqlValue = false): string | null {
  const relation = call.catalog.relationOf(Number(call.first("pg_trigger", "oid", oid)?.["tgrelid"]));
  if (relation === undefined || relation.kind === "sequence") return null;
  const trigger = relation.triggers?.find((it) => it.oid === oid);
  return trigger === undefined ? null : triggerText(definitionOptions(call.execution, isPretty), { relation, trigger });
}

function standardNames(catalog: Catalog, { relation, trigger }: PlacedTrigger): SystemRow {
  const database = ({ owner }: SessionExecution): string => owner.database.name;
  const schema = catalog.schemaOf(relation.schema)?.name;
  return {
    relation: relation.oid,
    trigger_catalog: database,
    trigger_schema: schema,
    trigger_name: trigger.name,
    event_object_catalog: database,
    event_object_schema: schema,
    event_object_table: relation.name,
  };
}

function standardRows(catalog: Catalog, placed: PlacedTrigger): readonly SystemRow[] {
  const { relation, trigger } = placed;
  const { name, timing, level } = trigger;
  const earlier = (relation.triggers ?? []).filter(
    (it) => compareText(it.name, name) < 0 && it.timing === timing && it.level === level,
  );
  return trigger.operations
    .filter((operation) => operation !== "TRUNCATE")
    .map((operation) => ({
      ...standardNames(catalog, placed),
      event_manipulation: operation,
      action_order: 1 + earlier.filter(({ operations }) => operations.includes(operation)).length,
      action_condition: (execution) => conditionText(definitionOptions(execution), placed),
      action_statement: (execution) => actionText(definitionOptions(execution), trigger),
      action_orientation: level,
      action_timing: timing,
      action_reference_old_table: trigger.oldTable,
      action_reference_new_table: trigger.newTable,
    }));
}

/** As in the standard, a trigger is listed for users who may change its table. */
function isListed(row: SystemRow, { catalog, execution }: SystemCall): boolean {
  const relation = catalog.relationOf(Number(row["relation"]));
  const { authority } = execution.owner.roles;
  const privileges = ["a", "w", "d", "D", "x", "t"] as const;
  return relation !== undefined && (authority.owns(relation) || privileges.some((it) => authority.has(relation, it)));
}

const PG_CATALOG = 11;
const INTERNAL_LANGUAGE = 12;

const functionRow = ([oid, name]: readonly [Oid, string]): SystemRow => ({
  oid,
  proname: name,
  pronamespace: PG_CATALOG,
  proowner: BOOTSTRAP_USER,
  prolang: INTERNAL_LANGUAGE,
  procost: 1,
  prokind: "f",
  provolatile: "v",
  proparallel: "s",
  prorettype: TRIGGER_TYPE,
  proargtypes: [],
  prosrc: name,
});

export const triggerPart: SystemPart = {
  builtinRows: { pg_proc: () => [...builtinTriggerFunctions].map(functionRow) },
  rows: {
    pg_trigger: (catalog) => triggersOf(catalog).map(triggerRow),
    pg_constraint: (catalog) => triggersOf(catalog).flatMap(constraintRows),
    pg_description: (catalog) => triggersOf(catalog).flatMap(({ trigger }) => descriptionRows("pg_trigger", trigger)),
    "information_schema.triggers": (catalog) => triggersOf(catalog).flatMap((it) => standardRows(catalog, it)),
    "information_schema.triggered_update_columns": (catalog) =>
      triggersOf(catalog).flatMap((placed) =>
        namesOfColumns(placed.relation, placed.trigger.columns).map((name) => ({
          ...standardNames(catalog, placed),
          event_object_column: name,
        })),
      ),
  },
  filters: { "information_schema.triggers": isListed, "information_schema.triggered_update_columns": isListed },
  functions: [
    systemFunction("pg_get_triggerdef(oid) text", triggerDefinition),
    systemFunction("pg_get_triggerdef(oid, bool) text", triggerDefinition),
  ],
};
