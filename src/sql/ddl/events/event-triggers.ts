/** CREATE and ALTER EVENT TRIGGER, and event triggers as a kind of object (`../object-kind.ts`). */
import type { AlterEventTrigStmt, CreateEventTrigStmt } from "@pgsql/types";
import { objectsOfKind } from "../../catalog/catalog-indexes.ts";
import { ddlEvents, type EventTrigger } from "../../catalog/event-trigger.ts";
import { EVENT_TRIGGER_TYPE } from "../../catalog/routine.ts";
import { SqlError } from "../../sql-error.ts";
import { as, nameOf, namesOf, nodesOf } from "../../syntax/node-tag.ts";
import { triggerFunctionNamed } from "../create-trigger.ts";
import type { DdlContext } from "../ddl-context.ts";
import { dependsOn, type NamedKind, type ObjectKind } from "../object-kind.ts";
import { checkedTag } from "./command-tags.ts";

const named = ({ change }: DdlContext, name: string): EventTrigger | SqlError =>
  objectsOfKind(change.catalog, "event-trigger").find((it) => it.name === name) ??
  new SqlError("42704", `event trigger "${name}" does not exist`);

function checkNameFree(ddl: DdlContext, name: string): void {
  if (!(named(ddl, name) instanceof SqlError)) throw new SqlError("42710", `event trigger "${name}" already exists`);
}

export function createEventTrigger(ddl: DdlContext, statement: CreateEventTrigStmt): string {
  const { trigname: name = "", eventname, whenclause, funcname } = statement;
  if (!ddl.authority.isSuperuser) {
    throw new SqlError("42501", `permission denied to create event trigger "${name}"`, {
      hint: "Must be superuser to create an event trigger.",
    });
  }
  ddl.change.store.requireSqlObjects("an event trigger");
  const event = ddlEvents.find((it) => it === eventname);
  if (event === undefined) throw new SqlError("42601", `unrecognized event name "${eventname}"`);
  let tags: readonly string[] | undefined;
  for (const { defname, arg } of nodesOf(whenclause, "DefElem")) {
    if (defname !== "tag") throw new SqlError("42601", `unrecognized filter variable "${defname}"`);
    if (tags !== undefined) throw new SqlError("42601", 'filter variable "tag" specified more than once');
    tags = namesOf(as(arg, "List")?.items).map((tag) => checkedTag(event, tag));
  }
  checkNameFree(ddl, name);
  const routine = triggerFunctionNamed(ddl, namesOf(funcname), EVENT_TRIGGER_TYPE);
  const [oid, owner] = [ddl.change.newOid(), ddl.user];
  ddl.change.put({ oid, kind: "event-trigger", schema: 0, name, owner, event, tags, routine, enabled: "origin" });
  return "CREATE EVENT TRIGGER";
}

/** As in `pg_event_trigger.evtenabled`. */
export const enabledLetters = { origin: "O", replica: "R", always: "A", disabled: "D" } as const;

export function alterEventTrigger(ddl: DdlContext, { trigname = "", tgenabled }: AlterEventTrigStmt): string {
  const trigger = named(ddl, trigname);
  if (trigger instanceof SqlError) throw trigger;
  ddl.authority.requireOwner(trigger);
  const enabled = (["replica", "always", "disabled"] as const).find((it) => enabledLetters[it] === tgenabled);
  ddl.change.put({ ...trigger, enabled: enabled ?? "origin" });
  return "ALTER EVENT TRIGGER";
}

export const eventTriggerKind: ObjectKind<EventTrigger> & NamedKind<EventTrigger> = {
  catalog: "pg_event_trigger",
  within: (holder) => (holder.kind === "event-trigger" ? [holder] : []),
  describe: ({ name }) => `event trigger ${name}`,
  dependencies: ({ routine }) => dependsOn(routine),
  find: (ddl, name) => named(ddl, nameOf(name)),
  put: (ddl, trigger) => ddl.change.put(trigger),
  rename(ddl, trigger, name) {
    checkNameFree(ddl, name);
    ddl.change.put({ ...trigger, name });
  },
};
