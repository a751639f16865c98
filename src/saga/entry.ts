/**
 * The entries of a run's journal: everything that a replay needs. The state of a run is derived from its entries.
 * Source  Mohan et al. 1992 (ARIES), section 5.1: undo is logged too, so that a crash during it undoes nothing twice.
 *
 * Paths identify operations: `reserve`, `all/tax/rate`, `ship#2` for the second `ship` in its scope. They do not depend
 * on the timing of parallel branches.
 *
 * A stored entry has two lines of JSON, its fields and the program's data, so that nothing is escaped twice.
 */
import { AlthingError } from "../base/errors.ts";
import type { Failure } from "./failure.ts";
import type { JsonValue } from "./payload.ts";
import {
  arrayOf,
  type Check,
  isBoolean,
  isCount,
  isNumber,
  isString,
  objectOf,
  oneOf,
  optional,
  parseStored,
  type Shape,
} from "./stored-data.ts";

export type { JsonValue };

export type Entry =
  /** The step may begin as soon as this is durable. `owes`: it has a compensation. `child`: it is another run. */
  | {
      readonly type: "step";
      readonly path: string;
      readonly owes?: true;
      readonly pivot?: true;
      readonly child?: true;
      /** The child is a MapReduce job. */
      readonly job?: true;
      /** The id of the job depends on the namespace (saga-job/derived-id). */
      readonly scoped?: true;
      /** The step is `ctx.lock`. Its path does not show that, because any step may have such a name. */
      readonly lock?: true;
      /** The limit of the step's retry policy, if any. Crash recovery needs it before the replay. */
      readonly maxAttempts?: number;
    }
  | { readonly type: "sleep"; readonly path: string; readonly untilMs: number }
  /** `question`: the prompt for the approver. */
  | { readonly type: "signal"; readonly path: string; readonly untilMs?: number; readonly question?: string }
  /** A timestamp that the program requested. */
  | { readonly type: "value"; readonly path: string; readonly data: JsonValue }
  /** `branch`: the winner among the branches below `path`, or "". `undoes`: the other branches are compensated. */
  | { readonly type: "choice"; readonly path: string; readonly branch: string; readonly undoes: boolean }
  /** An attempt of the step, or of its compensation, failed and will be retried. */
  | {
      readonly type: "retry" | "undo-retry";
      readonly path: string;
      readonly attempt: number;
      readonly dueMs: number;
      readonly reason: string;
      /** Absent: as in the step's previous such entry (`run/failure-stacks.ts`). */
      readonly stack?: string;
    }
  /** `message`: the id of the signal that was received. `user`: its sender, as a node has authenticated it. */
  | {
      readonly type: "done";
      readonly path: string;
      readonly message?: string;
      readonly user?: string;
      /** saga-lock/recorded */
      readonly locks?: readonly string[];
      readonly data?: JsonValue;
    }
  | { readonly type: "failed"; readonly path: string; readonly failure: Failure; readonly stack?: string }
  /** `notStarted`: no attempt has begun, so there is nothing to compensate. */
  | { readonly type: "cancelled"; readonly path: string; readonly notStarted?: true }
  /** The run has set attributes, or has published the update with the id `update`. `call`: see `publisher.ts`. */
  | { readonly type: "published"; readonly call?: string; readonly update?: number }
  /** From here on, everything is compensated. */
  | { readonly type: "unwinding"; readonly failure: Failure }
  /** `skipped`: an operator decided that no compensation is needed, or performed it manually. */
  | { readonly type: "undone"; readonly path: string; readonly skipped?: true }
  /**
   * The program restarts with `data` as its input. Nothing before this is replayed or compensated. `number`: its index
   * among all entries of the run; earlier ones may be deleted. `received`: signal ids, for deduplication.
   */
  | {
      readonly type: "checkpoint";
      readonly number: number;
      readonly received: readonly string[];
      /** The names of the last approvals that the run has requested (saga-approval/named-request). */
      readonly asked?: readonly string[];
      /** saga-checkpoint/keeps-pivot */
      readonly pivoted?: true;
      /** saga-lock/recorded */
      readonly locks?: readonly string[];
      /** The id of the last update that the run has published. */
      readonly updates?: number;
      readonly data: JsonValue;
    }
  /** The run needs an operator. A replay resumes where it stopped. */
  | { readonly type: "parked"; readonly reason: string; readonly stack?: string }
  | { readonly type: "ended" };

/** An entry with the wall time at which it was recorded. The time is informational only. */
export type RecordedEntry = Entry & { readonly atMs: number };

export function encodeEntry(entry: Entry, atMs: number): string {
  if (!("data" in entry)) return `${JSON.stringify({ ...entry, atMs })}\n`;
  const { data, ...fields } = entry;
  return `${JSON.stringify({ ...fields, atMs })}\n${data ?? ""}`;
}

/** Joins entries that are written together into one string. */
export const joinEntries = (entries: readonly string[]): string => entries.join("\n");

/** Fails with AlthingError DATA_CORRUPT. */
export function decodeEntries(text: string): readonly RecordedEntry[] {
  const lines = text.split("\n");
  const entries: RecordedEntry[] = [];
  for (let at = 0; at < lines.length; at += 2) {
    const [fields = "", data = ""] = lines.slice(at, at + 2);
    const entry = parsed(fields);
    entries.push(data === "" ? entry : ({ ...entry, data } as RecordedEntry)); // written by `encodeEntry`
  }
  return entries;
}

const isFailure = objectOf({
  type: oneOf("abort", "step-failed", "transient", "bug", "cancelled"),
  message: isString,
});
const flag = optional(oneOf(true));
const stack = optional(isString);
const locks = optional(arrayOf(isString));
const isEntryNumber: Check = (number) => isCount(number) && Number(number) < 2 ** 30;
const retry = { path: isString, attempt: isCount, dueMs: isNumber, reason: isString, stack };
const shapes: Readonly<Record<Entry["type"], Shape>> = {
  step: {
    path: isString,
    owes: flag,
    pivot: flag,
    child: flag,
    job: flag,
    scoped: flag,
    lock: flag,
    maxAttempts: optional(isNumber),
  },
  sleep: { path: isString, untilMs: isNumber },
  signal: { path: isString, untilMs: optional(isNumber) },
  value: { path: isString },
  choice: { path: isString, branch: isString, undoes: isBoolean },
  retry,
  done: { path: isString, message: optional(isString), user: optional(isString), locks },
  failed: { path: isString, failure: isFailure, stack },
  cancelled: { path: isString, notStarted: flag },
  published: { call: optional(isString), update: optional(isEntryNumber) },
  unwinding: { failure: isFailure },
  "undo-retry": retry,
  undone: { path: isString, skipped: flag },
  checkpoint: {
    number: isEntryNumber,
    received: arrayOf(isString),
    asked: optional(arrayOf(isString)),
    pivoted: flag,
    locks,
    updates: optional(isEntryNumber),
  },
  parked: { reason: isString, stack },
  ended: {},
};
const checks = new Map<unknown, Check>(Object.entries(shapes).map(([type, shape]) => [type, objectOf(shape)]));
const isEntry: Check = (value) => checks.get((value as Entry | null)?.type)?.(value) === true;

function parsed(fields: string): RecordedEntry {
  const entry = parseStored<RecordedEntry>(fields, isEntry);
  if (entry !== undefined) return entry;
  const start = JSON.stringify(fields.slice(0, 80));
  throw new AlthingError("DATA_CORRUPT", `Cannot read the journal of a run: ${start} is not an entry`);
}
