/** `althing saga schedule`: creates, changes, triggers, pauses and deletes the schedules of sagas. */
import type { OverlapPolicy, ScheduleView } from "../../saga/schedules/schedule-rows.ts";
import { unknownScheduleError } from "../../saga/schedules/schedule-rows.ts";
import type { ScheduleChanges, Schedules } from "../../saga/schedules/schedules.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { withSagas } from "../sagas/connection.ts";
import { jsonOrText } from "../sagas/select-runs.ts";
import { showTime } from "../show.ts";
import { right, shrink } from "../table.ts";

interface ScheduleOptions extends ClientOptions {
  readonly cron?: string;
  readonly saga?: string;
  readonly sagaInput?: string;
  readonly timeZone?: string;
  /** False: `--no-queue`. */
  readonly queue?: string | false;
  readonly overlap?: OverlapPolicy;
  readonly catchupWindow?: number;
  readonly paused?: boolean;
}

const PAGE = 100;
const columns = ["SCHEDULE", "SAGA", "CRON", "OVERLAP", "NEXT (UTC)", right("MISSED"), shrink("LAST RUN")];

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  await withSagas(context, options, async ({ schedules }) => {
    const all: ScheduleView[] = [];
    for (let page = await schedules.list({ limit: PAGE }); page.length > 0;) {
      all.push(...page);
      page = await schedules.list({ limit: PAGE, from: all.at(-1)?.id });
    }
    for (const schedule of all) context.output.record(schedule);
    context.output.table(columns, all.map(cellsOf));
  });
}

export async function create(
  context: CommandContext,
  id: string,
  cron: string,
  saga: string,
  input: string | undefined,
  options: ScheduleOptions,
): Promise<void> {
  const { queue, ...given } = changesOf(options);
  const schedule = { ...given, id, cron, saga, input: jsonOrText(input), paused: options.paused === true };
  await change(context, options, "created", (all) =>
    all.create({ ...schedule, ...(typeof queue === "string" && { queue }) }),
  );
}

export async function update(context: CommandContext, id: string, options: ScheduleOptions): Promise<void> {
  const changes = changesOf(options);
  if (Object.keys(changes).length === 0)
    throw new CliFailure("usage", `Cannot update the schedule ${id}: give at least one change, such as --cron`);
  await change(context, options, "updated", (all) => all.update(id, changes));
}

export async function pause(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  await change(context, options, "paused", (all) => all.pause(id));
}

export async function resume(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  await change(context, options, "resumed", (all) => all.resume(id));
}

export async function trigger(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  await withSagas(context, options, async ({ schedules }) => {
    const run = await schedules.trigger(id);
    context.output.record({ id, run });
    context.output.line(`started the run ${run}`);
  });
}

export async function remove(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  await withSagas(context, options, async ({ schedules }) => {
    if (!(await schedules.delete(id))) throw unknownScheduleError(id);
    context.output.record({ id, deleted: true });
    context.output.line(`deleted the schedule ${id}`);
  });
}

async function change(
  context: CommandContext,
  options: ClientOptions,
  done: string,
  work: (schedules: Schedules) => Promise<ScheduleView>,
): Promise<void> {
  await withSagas(context, options, async ({ schedules }) => {
    const schedule = await work(schedules);
    const next = schedule.nextMs === undefined ? "" : `; its next run starts at ${showTime(schedule.nextMs)} UTC`;
    context.output.record(schedule);
    context.output.line(`${done} the schedule ${schedule.id}${next}`);
  });
}

function changesOf({
  cron,
  saga,
  sagaInput: input,
  timeZone,
  queue,
  overlap,
  catchupWindow,
}: ScheduleOptions): ScheduleChanges {
  const all = { cron, saga, timeZone, overlap, catchupWindowMs: catchupWindow, input: jsonOrText(input) };
  const given = Object.entries({ ...all, queue: queue === false ? null : queue });
  return Object.fromEntries(given.filter(([, value]) => value !== undefined));
}

function cellsOf(schedule: ScheduleView): readonly string[] {
  const { id, saga, cron, timeZone, overlap, paused, declared, nextMs, missed, lastRun = "" } = schedule;
  const next = nextMs === undefined ? "never" : showTime(nextMs);
  const times = timeZone === "UTC" ? cron : `${cron} (${timeZone})`;
  return [declared ? `${id} (declared)` : id, saga, times, overlap, paused ? "paused" : next, String(missed), lastRun];
}
