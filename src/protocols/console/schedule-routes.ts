/**
 * The console's routes for the schedules of sagas, equivalent to `althing saga schedule`.
 * Leaves  permissions to `services/saga-access.ts`.
 */

import type { schedulePageRoutes } from "../../api/console.ts";
import type { Calendar } from "../../ports/calendar.ts";
import type { Ports } from "../../ports/ports.ts";
import { Schedules } from "../../saga/schedules/schedules.ts";
import type { SagaAccess } from "../../services/saga-access.ts";
import type { ApiCall, Handlers } from "../api/route.ts";

const PAGE = 100;

/** Loaded on first use, because most nodes never need it. */
const loadCalendar = async (): Promise<Calendar> => (await import("../../host/cron-calendar.ts")).cronCalendar;

export function schedulePageHandlers(
  sagas: SagaAccess,
  ports: Pick<Ports, "clock" | "random">,
): Handlers<typeof schedulePageRoutes> {
  const { clock, random } = ports;
  const change =
    <T extends { readonly namespace?: string; readonly id: string }>(
      verb: string,
      work: (schedules: Schedules, given: T) => Promise<unknown>,
    ) =>
    ({ principal, input }: ApiCall & { readonly input: T }): Promise<void> =>
      sagas.runsOf(principal, input.namespace).changeSchedule(verb, input.id, async (journal) => {
        await work(new Schedules({ journal, clock, random, calendar: await loadCalendar() }), input);
      });
  return {
    list: async ({ principal, input: { namespace, from } }) => {
      const journal = await sagas.runsOf(principal, namespace).forSchedules("read", "list the schedules");
      const schedules = await new Schedules({ journal, clock, random }).list({ from, limit: PAGE });
      return { schedules, next: schedules.length < PAGE ? null : (schedules.at(-1)?.id ?? null) };
    },
    create: change("create", (all, { namespace: _, saga = "", ...given }) => all.create({ ...given, saga })),
    update: change("update", (all, { namespace: _, id, ...changes }) => all.update(id, changes)),
    pause: change("pause", (all, { id }) => all.pause(id)),
    resume: change("resume", (all, { id }) => all.resume(id)),
    delete: change("delete", (all, { id }) => all.delete(id)),
  };
}
