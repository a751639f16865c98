/**
 * Submits and inspects the jobs of a cluster. It needs no worker, only access to the database.
 *
 * job-submit/atomic. A job and all its rows are created atomically, so an unknown outcome can be retried.
 * job-submit/abandoned-upload. If a submitter dies before the job is created, a worker removes its upload. The job can
 *     then no longer be submitted.
 * job-purge/same-job. Rows of an old job are deleted only while it is still listed as ended. Once another worker has
 *     deleted it, its id may belong to a new job.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { formatKey, type Key, type Span } from "../../database/database-key.ts";
import type { DatabaseTransaction, Reader } from "../../database/database-transaction.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { textValues } from "../../database/value-codec.ts";
import type { RunningTask } from "../master/job-events.ts";
import type { TaskReport } from "../master/task-messages.ts";
import {
  type JobHeader,
  type JobState,
  type JobStoreRow,
  type JobSummary,
  type JobView,
  key,
  pack,
  readRow,
  restOf,
  rowsBelow,
  type TimedLine,
  validRow,
} from "./job-rows.ts";
import { invalidRow, isInvalidRow, isStagingOf, isValidKey } from "./row-schemas.ts";

interface Upload {
  readonly staging: string;
  readonly createdMs: number;
  readonly isAbandoned: boolean;
  readonly user?: string;
}

export interface TaskView {
  readonly executor: string;
  readonly task: string;
  readonly attempt: string;
  /** From 0 to 1. */
  readonly fraction: number;
  readonly records: number;
}

/** A display limit. A large cluster runs more tasks concurrently. */
const TASKS_LISTED_MAX = 500;
/** An upload that takes longer is considered abandoned. */
export const ABANDONED_MS = 3_600_000;
/** Rows that one transaction deletes. */
const PAGE = 500;
/** Jobs that a listing reads concurrently. */
const LIST_PAGE = 100;

export class JobStore {
  readonly #db: Database<string>;
  readonly #warn: (text: string) => void;

  /** `warn` is called for each invalid row that is removed. */
  constructor(db: Pick<Database, "withValues">, warn: (text: string) => void = () => undefined) {
    this.#warn = warn;
    this.#db = db.withValues(textValues, "reserved");
  }

  /** job-submit/abandoned-upload. Call before writing anything to the staging folder. */
  async beginUpload(
    { id, staging, createdMs }: Pick<JobHeader, "id" | "staging" | "createdMs">,
    user = "",
  ): Promise<void> {
    const upload: Upload = { staging, createdMs, isAbandoned: false, user };
    await this.#transact(async (tx) => {
      // The upload would replace the program of that job, and its folder would later be removed as abandoned.
      if ((await tx.get(key("job", id))) !== undefined)
        throw new AlthingError("ALREADY_EXISTS", `Cannot submit the job: another one has the id ${id}`);
      tx.put(key("upload", id), pack(upload));
    });
  }

  /** The uploads that this user has begun, the oldest first. */
  async uploadsOf(user: string): Promise<readonly Pick<JobHeader, "id" | "createdMs">[]> {
    const found: Pick<JobHeader, "id" | "createdMs">[] = [];
    for await (const [row, value] of this.#db.scan({ prefix: key("upload") })) {
      const upload = validRow<Upload>("upload", value);
      const id = row.at(-1) as string; // see `isValidKey`
      if (upload?.user === user) found.push({ id, createdMs: upload.createdMs });
    }
    return found.sort((a, b) => a.createdMs - b.createdMs);
  }

  /** Undefined: there is no such upload. */
  async stagingOf(id: string): Promise<string | undefined> {
    return validRow<Upload>("upload", await this.#db.get(key("upload", id)))?.staging;
  }

  /** job-submit/abandoned-upload. Retains the folder as if the upload started now. False: it is too late. */
  async renewUpload(id: string, nowMs: number): Promise<boolean> {
    return await this.#transact(async (tx) => {
      const upload = validRow<Upload>("upload", await tx.get(key("upload", id)));
      if (upload?.isAbandoned !== false) return false;
      tx.put(key("upload", id), pack({ ...upload, createdMs: nowMs }));
      return true;
    });
  }

  /** job-submit/abandoned-upload. Marks older uploads, whose folders the caller removes. Removes invalid rows. */
  async abandoned(beforeMs: number): Promise<readonly { readonly id: string; readonly staging: string }[]> {
    const rows = await this.#db.snapshot((snapshot) => rowsBelow(snapshot, ["upload"], PAGE));
    const found: { id: string; staging: string }[] = [];
    for (const { rest, value } of rows) {
      const id = rest[0] as string; // if the key is valid
      const upload = isValidKey("upload", rest) ? validRow<Upload>("upload", value) : undefined;
      if (upload === undefined || !isStagingOf(id, upload.staging)) {
        await this.removeInvalid(key("upload", ...rest));
        continue;
      }
      const { staging, createdMs, isAbandoned } = upload;
      if (createdMs >= beforeMs) continue;
      const isOurs =
        isAbandoned ||
        (await this.#db.transaction(async (tx) => {
          if ((await tx.get(key("upload", id))) !== value) return false; // it has just become a job, or was renewed
          tx.put(key("upload", id), pack({ staging, createdMs, isAbandoned: true }));
          return true;
        }));
      if (isOurs) found.push({ id, staging });
    }
    return found;
  }

  #transact<T>(work: (tx: DatabaseTransaction<string>) => T | Promise<T>): Promise<T> {
    return retryIdempotent(() => this.#db.transaction(work));
  }

  async removeInvalid(row: Key): Promise<void> {
    await this.#db.transaction((tx) => tx.delete(row));
    this.#warn(`removed the invalid row ${formatKey(row)}`);
  }

  /** job-submit/abandoned-upload. The upload can no longer become a job, and its folder is removed later. */
  async abandonUpload(id: string): Promise<void> {
    await this.#transact(async (tx) => {
      const upload = validRow<Upload>("upload", await tx.get(key("upload", id)));
      if (upload !== undefined) tx.put(key("upload", id), pack({ ...upload, isAbandoned: true }));
    });
  }

  async deleteUpload(id: string): Promise<void> {
    await this.#transact((tx) => tx.delete(key("upload", id)));
  }

  /** job-submit/atomic. `s3`, the access to `s3://`, is stored apart from what users view, until the job ends. */
  async submit(header: JobHeader, s3?: string): Promise<void> {
    const state: JobState = { status: "running", owner: "", epoch: 0, reason: null, counters: {}, endedMs: null };
    await this.#transact(async (tx) => {
      const [known, upload] = await tx.getMany([key("job", header.id), key("upload", header.id)]);
      if (known !== undefined) {
        if (validRow<JobHeader>("job", known)?.staging === header.staging) return;
        throw new AlthingError("ALREADY_EXISTS", `Cannot submit the job: another one has the id ${header.id}`);
      }
      const uploaded = validRow<Upload>("upload", upload);
      if (uploaded?.isAbandoned !== false || uploaded.staging !== header.staging)
        throw new AlthingError(
          "CONFLICT",
          "Cannot submit the job: its upload took too long, and was removed; submit it again",
        );
      tx.delete(key("upload", header.id));
      tx.put(key("job", header.id), pack(header));
      tx.put(key("state", header.id), pack(state));
      tx.put(key("open", header.id), "");
      tx.put(key("channel"), "");
      if (s3 !== undefined) tx.put(key("s3", header.id), s3);
    });
  }

  /** Undefined if the job reads no `s3://`, or has ended. */
  async s3Of(id: string): Promise<string | undefined> {
    return await this.#db.get(key("s3", id));
  }

  /** Fails with DATA_CORRUPT if its rows are invalid. */
  async view(id: string): Promise<JobView | undefined> {
    return await this.#db.snapshot((snapshot) => viewOf(snapshot, id));
  }

  /** Lists running jobs, then the others, newest first, until `limit` match. Jobs with invalid rows are omitted. */
  async list(limit: number, matches: (header: JobHeader) => boolean = () => true): Promise<readonly JobView[]> {
    return await this.#db.snapshot(async (snapshot) => {
      const found: JobView[] = [];
      for await (const ids of listedIds(snapshot, limit)) {
        const views = await Promise.all(ids.map((id) => viewOf(snapshot, id).catch(ignoreInvalidRow)));
        for (const view of views) if (view !== undefined && matches(view.header)) found.push(view);
        if (found.length >= limit) break;
      }
      return found.slice(0, limit);
    });
  }

  /** Asks the master to end the job, unless it is publishing. Fails with NOT_FOUND, or CONFLICT if it has ended. */
  async cancel(id: string): Promise<void> {
    await this.#transact(async (tx) => {
      const text = await tx.get(key("state", id));
      if (text === undefined) throw unknownJob(id);
      const { status } = readRow<JobState>("state", text);
      if (status !== "running") throw new AlthingError("CONFLICT", `Cannot cancel the job ${id}: it is ${status}`);
      tx.put(key("cancel", id), "");
    });
  }

  /** Returns the job's log: what its functions printed, and why tasks were retried. */
  async lines(id: string): Promise<readonly string[]> {
    const rows = await this.#db.snapshot((snapshot) => rowsBelow(snapshot, ["line", id]));
    return linesIn(rows);
  }

  /**
   * Like `lines`, within limits on rows and characters. Each worker has its own range of rows. Their newest rows are
   * read round-robin, so that one worker does not crowd out the others.
   */
  async newestLines(
    id: string,
    limits: { readonly rows: number; readonly chars: number },
  ): Promise<{ readonly lines: readonly string[]; readonly isTruncated: boolean }> {
    return await this.#db.snapshot(async (snapshot) => {
      const prefix = key("line", id);
      const rows: JobStoreRow[] = [];
      let chars = 0;
      const lines = (): readonly string[] => linesIn(rows.sort((a, b) => compareRows(a.rest, b.rest)));
      // A queue. Each range yields its last row, and adds two: the workers before that row's, and its earlier rows.
      const ranges: Span[] = [{ prefix }];
      for (const range of ranges) {
        for await (const [row, value] of snapshot.scan({ ...range, reverse: true, limit: 1 })) {
          if (rows.length >= limits.rows || chars >= limits.chars) return { lines: lines(), isTruncated: true };
          const rest = restOf(row, prefix.length);
          rows.push({ rest, value });
          chars += value.length;
          const from = range.from ?? prefix;
          const worker = [...prefix, ...rest.slice(0, 1)];
          ranges.push({ from, to: worker }, { from: worker, to: row });
        }
      }
      return { lines: lines(), isTruncated: false };
    });
  }

  /** Returns the running attempts. One whose progress is far behind the others is a straggler. */
  async tasks(id: string): Promise<readonly TaskView[]> {
    return await this.#db.snapshot(async (snapshot) => {
      const [assignments, progress] = await Promise.all([
        rowsBelow(snapshot, ["assignment", id], TASKS_LISTED_MAX),
        rowsBelow(snapshot, ["progress", id], TASKS_LISTED_MAX),
      ]);
      const reports = new Map(progress.map(({ rest, value }) => [rest.join("/"), value]));
      return assignments.flatMap(({ rest, value }) => {
        const assignment = validRow<RunningTask>("assignment", value);
        if (assignment === undefined) return [];
        const { task, attempt } = assignment;
        const report = validRow<readonly [number, TaskReport]>("progress", reports.get(rest.join("/")))?.[1];
        const isOfThis = report?.type === "progress" && report.attempt === attempt;
        const done = isOfThis ? { fraction: report.fraction, records: report.records } : { fraction: 0, records: 0 };
        return { executor: rest.join("/"), task, attempt, ...done };
      });
    });
  }

  async hasOpenJobs(): Promise<boolean> {
    for await (const _ of this.#db.scan({ prefix: key("open"), limit: 1 })) return true;
    return false;
  }

  /** Deletes the oldest job that ended before this time, and is not held. Resolves with whether there was one. */
  async purge(beforeMs: number, isHeld?: (id: string) => Promise<boolean>): Promise<boolean> {
    let old: readonly (string | number)[] | undefined;
    for await (const [row] of this.#db.scan({ from: key("ended"), to: key("ended", beforeMs), pageRows: 1 })) {
      const rest = restOf(row, 2);
      if (isValidKey("ended", rest) && (await isHeld?.(String(rest[1]))) === true) continue;
      old = rest;
      break;
    }
    if (old === undefined) return false;
    const [endedMs = 0, id = ""] = old;
    // A row that contradicts its job's state must not delete that job.
    const isValid = isValidKey("ended", old);
    const state = isValid ? validRow<JobState>("state", await this.#db.get(key("state", id))) : undefined;
    if (!isValid || (state !== undefined && state.endedMs !== endedMs)) {
      await this.removeInvalid(key("ended", ...old));
      return true;
    }
    const listed = key("ended", endedMs, id);
    for (const part of ["line", "log", "plan", "report", "executor", "assignment", "task", "progress"]) {
      while (await this.#deletePage([part, id], listed));
    }
    await this.#deleteIfListed([...["job", "state", "summary", "cancel"].map((part) => key(part, id)), listed], listed);
    return true;
  }

  async #deletePage(below: readonly (string | number)[], listed: Key): Promise<boolean> {
    const rows = await this.#db.snapshot((snapshot) => rowsBelow(snapshot, below, PAGE));
    if (rows.length === 0) return false;
    const keys = rows.map(({ rest }) => key(...below, ...rest));
    return (await this.#deleteIfListed(keys, listed)) && rows.length === PAGE;
  }

  /** job-purge/same-job */
  #deleteIfListed(rows: readonly Key[], listed: Key): Promise<boolean> {
    return this.#db.transaction(async (tx) => {
      if ((await tx.get(listed)) === undefined) return false;
      for (const row of rows) tx.delete(row);
      return true;
    });
  }
}

/** Yields pages of ids in the order of `list`. The first page has at most `firstCount`, which is usually enough. */
async function* listedIds(reader: Reader<string>, firstCount: number): AsyncGenerator<readonly string[]> {
  let ids: string[] = [];
  let count = Math.min(firstCount, LIST_PAGE);
  for (const part of ["open", "ended"] as const) {
    const prefix = key(part);
    for await (const [row] of reader.scan({ prefix, reverse: part === "ended" })) {
      const rest = restOf(row, prefix.length);
      if (isValidKey(part, rest)) ids.push(String(rest.at(-1)));
      if (ids.length < count) continue;
      yield ids;
      ids = [];
      count = LIST_PAGE;
    }
  }
  yield ids;
}

/** By worker, then by number, as their keys are. */
const compareRows = ([a = "", x]: JobStoreRow["rest"], [b = "", y]: JobStoreRow["rest"]): number =>
  a === b ? Number(x) - Number(y) : a < b ? -1 : 1;

function linesIn(rows: readonly JobStoreRow[]): readonly string[] {
  const lines = rows.flatMap(({ value }) => validRow<readonly TimedLine[]>("line", value) ?? []);
  return lines.sort(([a], [b]) => a - b).map(([, text]) => text);
}

export async function viewOf(reader: Reader<string>, id: string): Promise<JobView | undefined> {
  const [header, state, summary] = await reader.getMany([key("job", id), key("state", id), key("summary", id)]);
  if (header === undefined || state === undefined) return undefined;
  const view = {
    header: readRow<JobHeader>("job", header),
    state: readRow<JobState>("state", state),
    summary: validRow<JobSummary>("summary", summary), // its master writes the next one
  };
  if (view.header.id === id && isStagingOf(id, view.header.staging)) return view;
  throw invalidRow("job", "its id or its staging directory is that of another job");
}

export function ignoreInvalidRow(error: unknown): undefined {
  if (!isInvalidRow(error)) throw error;
}

export const unknownJob = (id: string): AlthingError =>
  new AlthingError("NOT_FOUND", `Cannot find the job ${id}: there is none with this id, or it ended long ago`, {
    details: { job: id },
  });
