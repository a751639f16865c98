/**
 * The descriptor of an event trigger.
 * Source  PostgreSQL 15, chapter 40 and section 53.21 (pg_event_trigger) of its documentation.
 */
import type { Trigger } from "./trigger.ts";

export const ddlEvents = ["ddl_command_start", "table_rewrite", "sql_drop", "ddl_command_end"] as const;

export type DdlEvent = (typeof ddlEvents)[number];

export interface EventTrigger extends Pick<Trigger, "enabled"> {
  readonly oid: number;
  readonly kind: "event-trigger";
  /** It belongs to no schema. */
  readonly schema: 0;
  readonly name: string;
  readonly owner: string;
  readonly comment?: string;
  readonly event: DdlEvent;
  /** The command tags for which it fires. Absent: all. */
  readonly tags?: readonly string[] | undefined;
  readonly routine: number;
}
