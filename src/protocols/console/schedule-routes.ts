/**
 * The console's routes for the schedules of sagas, equivalent to `althing saga schedule`.
 * Leaves  permissions to `services/saga-access.ts`.
 */
import * as v from "valibot";
import type { Calendar } from "../../ports/calendar.ts";
import type { Ports } from "../../ports/ports.ts";
import { overlapPolicies, type ScheduleView } from "../../saga/schedules/schedule-rows.ts";
import { Schedules } from "../../saga/schedules/schedules.ts";
import type { SagaAccess } from "../../services/saga-access.ts";
import { fields, oneOf, parseRequest, type Schema, text } from "../api/fields.ts";
import type { ApiRoute } from "../api/route.ts";

export interface SchedulePage {
  readonly schedules: readonly ScheduleView[];
  readonly next: string | null;
}

const PAGE = 100;

const namespace = v.exactOptional(text);
const listFields = fields({ namespace, from: v.exactOptional(text) });
const idFields = fields({ namespace, id: text });
const definition = {
  ...{ namespace, id: text, saga: v.exactOptional(text), input: v.exactOptional(v.unknown()) },
  ...{ timeZone: v.exactOptional(text), overlap: v.exactOptional(oneOf(overlapPolicies)) },
};
const createFields = fields({ ...definition, cron: text });
const updateFields = fields({ ...definition, cron: v.exactOptional(text) });

/** Loaded on first use, because most nodes never need it. */
const loadCalendar = async (): Promise<Calendar> => (await import("../../host/cron-calendar.ts")).cronCalendar;

export function schedulePageRoutes(sagas: SagaAccess, ports: Pick<Ports, "clock" | "random">): readonly ApiRoute[] {
  const { clock, random } = ports;
  const change = <T extends { readonly namespace?: string; readonly id: string }>(
    verb: string,
    schema: Schema<T>,
    work: (schedules: Schedules, given: T) => Promise<unknown>,
  ): ApiRoute => ({
    method: "POST",
    path: `console/schedules/${verb}`,
    rule: "handler",
    handle: async ({ principal, input }) => {
      const given = parseRequest(schema, input, `${verb} the schedule`);
      await sagas.runsOf(principal, given.namespace).changeSchedule(verb, given.id, async (journal) => {
        await work(new Schedules({ journal, clock, random, calendar: await loadCalendar() }), given);
      });
      return {};
    },
  });
  return [
    {
      method: "GET",
      path: "console/schedules",
      rule: "handler",
      handle: async ({ principal, input }): Promise<SchedulePage> => {
        const { namespace, from } = parseRequest(listFields, input, "list the schedules");
        const journal = await sagas.runsOf(principal, namespace).forSchedules("read", "list the schedules");
        const schedules = await new Schedules({ journal, clock, random }).list({ from, limit: PAGE });
        return { schedules, next: schedules.length < PAGE ? null : (schedules.at(-1)?.id ?? null) };
      },
    },
    change("create", createFields, (all, { namespace: _, saga = "", ...given }) => all.create({ ...given, saga })),
    change("update", updateFields, (all, { namespace: _, id, ...changes }) => all.update(id, changes)),
    change("pause", idFields, (all, { id }) => all.pause(id)),
    change("resume", idFields, (all, { id }) => all.resume(id)),
    change("delete", idFields, (all, { id }) => all.delete(id)),
  ];
}
