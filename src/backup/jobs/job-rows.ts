/**
 * The rows of backup and restore jobs, of schedules, and of the history that is held for increments
 * (design/storage.md#backup-jobs).
 *
 *     ["althing backup", "job", id]              a job
 *     ["althing backup", "step", id, name]       one of its checkpoints
 *     ["althing backup", "schedule", name]       a schedule
 *     ["althing backup", "hold", id]             history that is held since backup `id`
 *
 * backup-rows/sealed-secrets. Credentials and encryption keys are stored only encrypted with the cluster secret, and
 *     are removed from a job when it ends. None of these rows is part of a backup.
 */
import * as v from "valibot";
import { SecretBox } from "../../access/secret-box.ts";
import { type JobView, jobViewSchema, type ScheduleView, scheduleViewSchema } from "../../api/backups.ts";
import { fromBase64 } from "../../base/base64.ts";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { Reader } from "../../database/database-transaction.ts";
import { type JsonCompatible, jsonValues } from "../../database/value-codec.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { type Tuple, tupleRange } from "../../keyspace/tuple.ts";
import type { Ports } from "../../ports/ports.ts";
import { backupError, type TargetSpec } from "../format/target.ts";
import type { ScheduleOwner } from "./schedule-owners.ts";

type Schema<T> = v.GenericSchema<unknown, T>;

const SPACE = "althing backup";
export const BACKUP_ROWS: KeyRange = tupleRange([SPACE]);

export const jobKey = (id: string): Tuple => [SPACE, "job", id];
export const stepsKey = (id: string): Tuple => [SPACE, "step", id];
export const scheduleKey = (name: string): Tuple => [SPACE, "schedule", name];
export const holdKey = (id: string): Tuple => [SPACE, "hold", id];

export interface JobRow extends JobView {
  /** backup-job/fenced. Rises whenever a node takes over the job. */
  readonly attempt: number;
  /** backup-job/parked. The attempts since the last progress whose node has not reported that it still runs. */
  readonly openAttempts?: readonly number[] | undefined;
  /** The highest exact progress of any attempt. */
  readonly furthestBytes?: number | undefined;
  readonly isCancellable: boolean;
  readonly request: unknown;
  readonly sealed: string;
}

export interface ScheduleRow extends ScheduleView {
  /** When its last backup started. Null: none has since it was created or changed. */
  readonly startedAtMs: number | null;
  /** Absent: no user has created it. */
  readonly owner?: ScheduleOwner | undefined;
  /** backup-job/parked. It starts no backup until it is replaced. */
  readonly isParked?: boolean | undefined;
  readonly sealed: string;
}

export interface HoldRow {
  /** The backup, which may still be running. Also the id of its liveness sessions. */
  readonly id: string;
  readonly target: string;
  readonly schedule: string | null;
  readonly sinceMs: number;
  /** 0 until the backup has succeeded. */
  readonly untilMs: number;
}

export interface JobSecrets {
  readonly s3?: TargetSpec["s3"];
  /** The encryption key, in base64. */
  readonly key?: string | undefined;
}

export const jobSchema: Schema<JobRow> = v.intersect([
  jobViewSchema,
  v.object({
    ...{ attempt: v.number(), openAttempts: v.optional(v.array(v.number())), furthestBytes: v.optional(v.number()) },
    ...{ isCancellable: v.boolean(), request: v.unknown(), sealed: v.string() },
  }),
]);
export const scheduleSchema: Schema<ScheduleRow> = v.intersect([
  scheduleViewSchema,
  v.object({
    ...{ startedAtMs: v.nullable(v.number()), sealed: v.string() },
    owner: v.optional(v.object({ user: v.string(), id: v.string(), usesNodeCredentials: v.optional(v.boolean()) })),
    isParked: v.optional(v.boolean()),
  }),
]);
const holdSchema: Schema<HoldRow> = v.object({
  id: v.string(),
  target: v.string(),
  schedule: v.nullable(v.string()),
  sinceMs: v.number(),
  untilMs: v.number(),
});

/** An invalid row counts as absent (design/transactions.md#reserved-rows). */
export function rowOf<T>(schema: Schema<T>, value: unknown): T | undefined {
  const parsed = v.safeParse(schema, value);
  return parsed.success ? parsed.output : undefined;
}

const SET_BACK_MS = 60_000;

/** After the clocks were set back, `nextAtMs` may be years away, so the schedule is due immediately. */
export const dueAtMs = ({ startedAtMs, nextAtMs }: ScheduleRow, nowMs: number): number =>
  startedAtMs === null || startedAtMs > nowMs + SET_BACK_MS ? 0 : nextAtMs;

export const isActive = ({ state }: JobView): boolean => state === "running" || state === "stopping";

/** Methods fail as transactions do. */
export class BackupRows {
  readonly db: Database<JsonCompatible>;
  readonly #ports: Pick<Ports, "kernels" | "random">;
  readonly #clusterSecret: () => Uint8Array | undefined;

  constructor(db: Database, ports: Pick<Ports, "kernels" | "random">, clusterSecret: () => Uint8Array | undefined) {
    this.db = db.withValues(jsonValues, "reserved");
    this.#ports = ports;
    this.#clusterSecret = clusterSecret;
  }

  /** The oldest first. */
  async jobs(reader: Reader<JsonCompatible> = this.db): Promise<readonly JobRow[]> {
    return (await all(reader, "job", jobSchema)).sort((a, b) => a.createdAtMs - b.createdAtMs);
  }

  schedules(reader: Reader<JsonCompatible> = this.db): Promise<readonly ScheduleRow[]> {
    return all(reader, "schedule", scheduleSchema);
  }

  holds(reader: Reader<JsonCompatible> = this.db): Promise<readonly HoldRow[]> {
    return all(reader, "hold", holdSchema);
  }

  /** Differs between a cluster and one that was restored or recovered from it. */
  get clusterId(): string {
    return this.#ports.kernels.hmacSha256(this.#secret, utf8("althing backups")).subarray(0, 12).toHex();
  }

  /** backup-rows/sealed-secrets. They are bound to the target, so a changed row cannot send them elsewhere. */
  seal(secrets: JobSecrets, target: string): string {
    const { kernels, random } = this.#ports;
    return new SecretBox(kernels, this.#secret).seal(JSON.stringify(secrets), ownerOf(target), random).toBase64();
  }

  /** Fails with DATA_FOREIGN. */
  unseal({ sealed, target }: { readonly sealed: string; readonly target: string }): JobSecrets {
    const bytes = v.is(v.pipe(v.string(), v.base64()), sealed) ? fromBase64(sealed) : new Uint8Array(0);
    const text = new SecretBox(this.#ports.kernels, this.#secret).open(bytes, ownerOf(target));
    if (text !== undefined) return JSON.parse(text) as JobSecrets; // `seal` wrote it
    const message = `Cannot use the credentials for ${target}: another cluster has stored them`;
    throw backupError("DATA_FOREIGN", message, "create the job or the schedule again, with a new target");
  }

  get #secret(): Uint8Array {
    const secret = this.#clusterSecret();
    if (secret !== undefined) return secret;
    throw new AlthingError("GROUP_NO_LEADER", "Cannot use backups: this node has not joined its cluster yet");
  }
}

const ownerOf = (target: string) => ({ id: "backup target", user: JSON.stringify(target) });

async function all<T>(reader: Reader<JsonCompatible>, type: string, schema: Schema<T>): Promise<T[]> {
  const rows: T[] = [];
  for await (const [, value] of reader.scan({ prefix: [SPACE, type] })) {
    const row = rowOf(schema, value);
    if (row !== undefined) rows.push(row);
  }
  return rows;
}
