/** `pg_event_trigger`, and the functions that tell an event trigger about its statement. */
import { oidOfRole } from "../../access/role-oids.ts";
import { objectsOfKind } from "../catalog/catalog-indexes.ts";
import type { DdlEvent } from "../catalog/event-trigger.ts";
import { TEMPORARY_SCHEMA } from "../catalog/relation.ts";
import type { FiredEvent, ReportedObject } from "../ddl/events/command-report.ts";
import { enabledLetters } from "../ddl/events/event-triggers.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { SqlArray } from "../values/sql-value.ts";
import { descriptionRows } from "./description-rows.ts";
import { addressOf, classOid } from "./object-ids.ts";
import { type SystemCall, type SystemPart, systemFunction, tableFunction } from "./system-part.ts";

/** Fails with 39P03 outside an event trigger, or outside one of this event. */
function firedEvent({ execution }: SystemCall, name: string, event?: DdlEvent): FiredEvent {
  const { fired } = execution.owner.runner.events;
  if (fired !== undefined && fired.event === (event ?? fired.event)) return fired;
  const place = event === undefined ? "an" : `a ${event}`;
  throw new SqlError("39P03", `pg_event_trigger_${name}() can only be called in ${place} event trigger function`);
}

function addressColumns({ catalog }: SystemCall, object: ReportedObject): SqlRow {
  const [table, oid, column = 0] = addressOf(catalog, object.catalog, object);
  return [classOid(table), oid, column];
}

const ownSchemaOf = ({ catalog, schema }: ReportedObject): string | null =>
  catalog === "pg_trigger" || catalog === "pg_policy" ? null : (schema ?? null);

const commandRows = (call: SystemCall): readonly SqlRow[] =>
  firedEvent(call, "ddl_commands").report.commands.map(({ tag, object }) =>
    "oid" in object
      ? [...addressColumns(call, object), tag, object.type, ownSchemaOf(object), object.identity, false, null]
      : [null, null, null, tag, object.type, null, null, false, null],
  );

const droppedRows = (call: SystemCall): readonly SqlRow[] =>
  firedEvent(call, "dropped_objects", "sql_drop").report.dropped.map((it) => [
    ...addressColumns(call, it),
    ...[it.isOriginal, it.isNormal, it.schema === TEMPORARY_SCHEMA, it.type, it.schema ?? null, it.name ?? null],
    ...[it.identity, new SqlArray(it.addressNames), new SqlArray(it.addressArguments ?? [])],
  ]);

const ADDRESS = "classid oid, objid oid, objsubid int4";

export const eventTriggerPart: SystemPart = {
  rows: {
    pg_event_trigger: (catalog) =>
      objectsOfKind(catalog, "event-trigger").map(({ oid, name, event, owner, routine, enabled, tags }) => ({
        ...{ oid, evtname: name, evtevent: event, evtowner: oidOfRole(owner), evtfoid: routine },
        ...{ evtenabled: enabledLetters[enabled], evttags: tags },
      })),
    pg_description: (catalog) =>
      objectsOfKind(catalog, "event-trigger").flatMap((it) => descriptionRows("pg_event_trigger", it)),
  },
  functions: [
    tableFunction(
      "pg_event_trigger_ddl_commands()",
      `${ADDRESS}, command_tag text, object_type text, schema_name text, object_identity text, in_extension bool, ` +
        "command pg_ddl_command",
      commandRows,
    ),
    tableFunction(
      "pg_event_trigger_dropped_objects()",
      `${ADDRESS}, original bool, normal bool, is_temporary bool, object_type text, schema_name text, ` +
        "object_name text, object_identity text, address_names text[], address_args text[]",
      droppedRows,
    ),
    ...["oid", "reason"].map((part, i) =>
      systemFunction(
        `pg_event_trigger_table_rewrite_${part}() ${i === 0 ? "oid" : "int4"}`,
        (call) => firedEvent(call, `table_rewrite_${part}`, "table_rewrite").rewrite?.[i],
      ),
    ),
  ],
};
