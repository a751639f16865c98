/** The code that jobs need. A node loads it with its first job, so that it does not delay the start. */
import { cronCalendar } from "../host/cron-calendar.ts";
import type { Calendar } from "../ports/calendar.ts";
import type { BackupEnvironment } from "./backup-environment.ts";
import { backupKind, prepareTarget } from "./create/backup-job.ts";
import { doWork } from "./create/backup-worker.ts";
import { isSameDirectory, nodeCodec, openTarget } from "./format/node-backends.ts";
import type { JobKind } from "./jobs/job-execution.ts";
import { restoreKind } from "./restore/restore-job.ts";

export interface JobCode extends Awaited<ReturnType<BackupEnvironment["backends"]>> {
  readonly kinds: Readonly<Record<string, (env: BackupEnvironment) => JobKind>>;
  readonly prepareTarget: typeof prepareTarget;
  readonly doWork: typeof doWork;
  readonly isSameDirectory: typeof isSameDirectory;
  readonly calendar: Calendar;
}

export const jobCode: JobCode = {
  kinds: { backup: backupKind, restore: restoreKind },
  ...{ prepareTarget, doWork, isSameDirectory, openTarget, codec: nodeCodec, calendar: cronCalendar },
};
