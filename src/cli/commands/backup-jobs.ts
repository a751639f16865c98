/** `althing backup create`, `list`, `show`, `verify`, `cancel` and `schedule`. */

import * as v from "valibot";
import { backupRoutes, type JobView } from "../../api/backups.ts";
import { type Manifest, manifestSchema } from "../../backup/format/manifest.ts";
import { AlthingError } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { clock } from "../../client/clock.ts";
import { formatDuration } from "../../config/setting-types.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { withDeadline } from "../../ports/deadline.ts";
import { apiClient } from "../api-client.ts";
import { awaitJob, followJob, progressText } from "../backup/follow-job.ts";
import { type TargetOptions, targetFrom, withCollection } from "../backup/target-options.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { clusterHint, hint } from "../invocation.ts";
import { plural, showBytes, showDuration, showTime, showTimestamp } from "../show.ts";
import { shrink } from "../table.ts";
import { printable } from "../text-width.ts";

interface CreateOptions extends ClientOptions, TargetOptions {
  readonly incremental?: boolean;
  readonly keepHistory?: number;
  readonly detach?: boolean;
}

interface ScheduleOptions extends ClientOptions, TargetOptions {
  readonly cron: string;
  readonly fullEvery?: number;
  readonly retain?: number;
  readonly keepHistory?: number;
  readonly replace?: boolean;
}

/** The node checks the target before it responds. */
const TIMEOUT_MS = 30_000;
const resultSchema = v.intersect([manifestSchema, v.object({ warning: v.nullable(v.string()) })]);

const typeOf = ({ parent }: Manifest): string => (parent === null ? "full" : "incremental");

export async function create(context: CommandContext, location: string, options: CreateOptions): Promise<void> {
  const { output } = context;
  const { incremental, keepHistory: keepHistoryMs } = options;
  const target = await targetFrom(context, location, options);
  const api = apiClient(context, options, TIMEOUT_MS);
  const job = await api.call(backupRoutes.create, { target, incremental, keepHistoryMs });
  if (options.detach !== true) return report(context, await followJob(context, api, job), options);
  output.record(job);
  output.line(job.id);
  output.note(`Follow it: ${clusterHint(`backup show ${job.id} --wait`)}`);
}

export async function show(
  context: CommandContext,
  id: string,
  options: ClientOptions & { readonly wait?: boolean },
): Promise<void> {
  const api = apiClient(context, options, TIMEOUT_MS);
  const job = await api.call(backupRoutes.job, { backup: id });
  report(context, options.wait === true ? await followJob(context, api, job) : job);
}

export async function cancel(context: CommandContext, id: string, options: ClientOptions): Promise<void> {
  const api = apiClient(context, options, TIMEOUT_MS);
  const job = await api.call(backupRoutes.cancel, { backup: id });
  report(context, await awaitJob(context, api, job));
}

function report({ output }: CommandContext, job: JobView, { encryptionKeyFile }: TargetOptions = {}): void {
  const { id, kind, state, target, createdAtMs, finishedAtMs, error } = job;
  output.record(job);
  const took = finishedAtMs === null ? "" : ` after ${showDuration(finishedAtMs - createdAtMs)}`;
  output.line(`${kind} ${id} (${printable(target)}): ${state}${took}`);
  const detail = progressText(job);
  if (detail !== "") output.line(printable(detail));
  if (error !== null && error.next !== null) output.note(`Next: ${error.next}`);
  if (kind !== "backup" || state !== "succeeded") return;
  const backup = v.parse(resultSchema, job.result);
  const { from, to, rows, blobs, bytes, rawBytes, warning } = backup;
  const covered = from === to ? showTimestamp(to) : `${showTimestamp(from)} to ${showTimestamp(to)}`;
  const size = `${showBytes(bytes)} (${showBytes(rawBytes)} before compression)`;
  output.line(`${typeOf(backup)} backup of ${covered} UTC: ${plural(rows, "row")}, ${plural(blobs, "blob")}, ${size}`);
  if (warning !== null) output.note(`Old backups were not removed. ${printable(warning)}`);
  const keyFlag = encryptionKeyFile === undefined ? "" : ` --encryption-key-file ${shellWord(encryptionKeyFile)}`;
  output.note(`Check it: ${hint(`backup verify ${shellWord(target)} ${id}${keyFlag}`)}`);
}

export async function list(
  context: CommandContext,
  location: string | undefined,
  options: ClientOptions & TargetOptions,
): Promise<ExitName> {
  if (location !== undefined) {
    const wait = { signal: context.signal, timeoutMs: options.timeout };
    return await withDeadline(clock, "list the backups", wait, (signal = context.signal) =>
      listTarget({ ...context, signal }, location, options),
    );
  }
  const { output } = context;
  const { jobs } = await apiClient(context, options, TIMEOUT_MS).call(backupRoutes.jobs);
  for (const job of jobs) output.record(job);
  output.table(
    ["ID", "KIND", "STATE", "SCHEDULE", "TARGET", shrink("DETAILS")],
    jobs.map((job) => [job.id, job.kind, job.state, job.schedule ?? "-", job.target, progressText(job)].map(printable)),
  );
  return "success";
}

function listTarget(context: CommandContext, location: string, options: TargetOptions): Promise<ExitName> {
  const { output } = context;
  return withCollection(context, location, options, async (collection) => {
    const listing = await collection.list();
    const problems = listing.damaged.map(({ error }) => error.message);
    const usable = new Set<string>();
    const rows = listing.manifests.map((manifest) => {
      const { id, parent, from, to, bytes, schedule } = manifest;
      const isComplete = parent === null || usable.has(parent);
      if (isComplete) usable.add(id);
      else problems.push(`Backup ${id} cannot be restored, because an earlier backup of its chain is missing`);
      output.record({ ...manifest, isComplete });
      const times = [showTimestamp(from), showTimestamp(to)];
      return [id, typeOf(manifest), ...times, showBytes(bytes), printable(schedule ?? "-")];
    });
    output.table(["ID", "TYPE", "FROM (UTC)", "TO (UTC)", "SIZE", "SCHEDULE"], rows);
    for (const problem of problems) output.note(problem);
    return problems.length === 0 ? "success" : "unhealthy";
  });
}

export async function verify(
  context: CommandContext,
  location: string,
  id: string | undefined,
  options: TargetOptions,
): Promise<void> {
  const { output, signal } = context;
  const { verifyChain } = await import("../../backup/verify-backup.ts");
  await withCollection(context, location, options, async (collection) => {
    const chain = await collection.chainFor({ id });
    const total = chain.backups.reduce((sum, { manifest }) => sum + manifest.bytes, 0);
    const onProgress = (bytes: number): void => {
      if (signal.aborted) throw new AlthingError("ABORTED", "Cannot verify the backup: the command was interrupted");
      output.progress(`Verifying, ${showBytes(bytes)} of ${showBytes(total)}`);
    };
    await verifyChain(chain, { kernels: nodeKernels, onProgress }).finally(() => output.progress(""));
    const backups = chain.backups.map((backup) => backup.id);
    output.record({ id: chain.last.id, backups, bytes: total });
    output.line(`backup ${chain.last.id} is intact: read ${plural(backups.length, "backup")}, ${showBytes(total)}`);
  });
}

export async function createSchedule(
  context: CommandContext,
  name: string,
  location: string,
  options: ScheduleOptions,
): Promise<void> {
  const { output } = context;
  const { cron, fullEvery: fullEveryMs, retain: retainMs, keepHistory: keepHistoryMs, replace } = options;
  const target = await targetFrom(context, location, options, { isSchedule: true });
  const api = apiClient(context, options, TIMEOUT_MS);
  const request = { name, target, cron, fullEveryMs, retainMs, keepHistoryMs, replace };
  const schedule = await api.call(backupRoutes.createSchedule, request);
  output.record(schedule);
  output.line(`schedule ${name} writes to ${printable(schedule.target)}; a backup starts now`);
  output.line(`backups that a restore of the last ${formatDuration(schedule.retainMs)} does not need are deleted`);
  output.note(`See its jobs: ${clusterHint("backup list")}`);
}

export async function listSchedules(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const { schedules } = await apiClient(context, options, TIMEOUT_MS).call(backupRoutes.schedules);
  for (const schedule of schedules) output.record(schedule);
  output.table(
    ["NAME", "CRON", "RETAIN", "TARGET", "LAST SUCCESS (UTC)", "NEXT (UTC)", shrink("ERROR")],
    schedules.map(({ name, cron, retainMs, target, lastSuccessAtMs, nextAtMs, error }) => {
      const times = [lastSuccessAtMs === null ? "-" : showTime(lastSuccessAtMs), showTime(nextAtMs)];
      return [name, cron, formatDuration(retainMs), target, ...times, error?.message ?? "-"].map(printable);
    }),
  );
}

export async function deleteSchedule(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  await apiClient(context, options, TIMEOUT_MS).call(backupRoutes.deleteSchedule, { schedule: name });
  context.output.record({ name, deleted: true });
  context.output.line(`deleted schedule ${name}; its backups remain`);
}
