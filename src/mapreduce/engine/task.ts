/** Code shared by map and reduce tasks: counters, the context of user functions, and errors that name their origin. */
import { assert } from "../../base/assert.ts";
import { AlthingError, isCoreError } from "../../base/errors.ts";
import type { TaskContext } from "../job.ts";
import type { FileEncoder, OpenEncoder, OutputFormat } from "../outputs.ts";
import { Arena } from "./arena.ts";

export type Counters = Readonly<Record<string, number>>;

/** The engine's own counters. Users cannot increment them. */
export const counterNames = {
  recordsIn: "Records in",
  badRecords: "Bad records",
  recordsEmitted: "Records emitted",
  groups: "Groups",
  recordsOut: "Records out",
} as const;

export interface TaskIdentity {
  /** The task's key, which is the same in every attempt. */
  readonly taskKey: string;
  /** Different in each attempt. */
  readonly attempt: string;
  readonly params: Readonly<Record<string, string>>;
  /** Paths of side files on this machine. */
  readonly sidePaths: Readonly<Record<string, string>>;
}

/** A target that consumes the bytes before it returns. */
export interface ByteTarget {
  append(bytes: Uint8Array): void;
}

/** Those of `counterNames` are added even beyond it. */
const COUNTERS_MAX = 1_000;
const ownCounters: ReadonlySet<string> = new Set(Object.values(counterNames));
/** Names are limited so that they fit in a report. */
const NAME_CHARACTERS_MAX = 200;

export class TaskCounters {
  readonly #counts = new Map<string, number>();

  add(name: string, by: number): void {
    const before = this.#counts.get(name);
    if (before === undefined) {
      if (name.length > NAME_CHARACTERS_MAX)
        throw new RangeError(
          `Cannot count "${name.slice(0, 40)}…": the name of a counter has at most ${NAME_CHARACTERS_MAX} characters`,
        );
      if (this.#counts.size >= COUNTERS_MAX && !ownCounters.has(name))
        throw new RangeError(
          `Cannot count "${name}": a task has at most ${COUNTERS_MAX} counters. A key belongs in \`emit\``,
        );
    }
    this.#counts.set(name, (before ?? 0) + by);
  }

  get(name: string): number {
    return this.#counts.get(name) ?? 0;
  }

  get all(): Counters {
    return Object.fromEntries([...this.#counts].sort(([a], [b]) => (a < b ? -1 : 1)));
  }
}

export function addCounters(all: readonly Counters[]): Counters {
  const sums = new Map<string, number>();
  for (const counters of all)
    for (const [name, count] of Object.entries(counters)) sums.set(name, (sums.get(name) ?? 0) + count);
  return Object.fromEntries([...sums].sort(([a], [b]) => (a < b ? -1 : 1)));
}

export function taskContext(
  { taskKey, params, sidePaths }: TaskIdentity,
  phase: TaskContext["phase"],
  counters: TaskCounters,
  write: TaskContext["write"],
): TaskContext {
  const sideFile = (name: string): string => {
    const path = Object.hasOwn(sidePaths, name) ? sidePaths[name] : undefined;
    if (path !== undefined) return path;
    throw new RangeError(`Cannot open "${name}": the job has no such file. Name it in \`sideFiles: { … }\``);
  };
  const count = (counter: string, by = 1): void => {
    if (typeof by !== "number")
      throw new TypeError(`Cannot count "${counter}" by a value of type ${typeof by}: convert it with Number()`);
    if (!Number.isFinite(by)) throw new RangeError(`Cannot count "${counter}" by ${by}: the amount must be finite`);
    if (ownCounters.has(counter))
      throw new RangeError(`Cannot count "${counter}": the engine uses this counter. Choose another name`);
    counters.add(counter, by);
  };
  return { taskKey, phase, state: undefined, params, write, sideFile, count };
}

const FLUSH_BYTES = 256 * 1024;

const encoders = new WeakMap<OutputFormat, OpenEncoder>();

/** A task awaits this before it writes. Undefined: there is nothing to load. */
export function loadEncoders(formats: readonly OutputFormat[]): Promise<unknown> | undefined {
  const loading = formats.flatMap((format) => format.loadEncoder?.().then((open) => encoders.set(format, open)) ?? []);
  return loading.length === 0 ? undefined : Promise.all(loading);
}

export class OutputWriter {
  readonly #format: OutputFormat;
  readonly #target: ByteTarget;
  readonly #arena = new Arena();
  #encoder: FileEncoder | undefined;
  /** A failed append may have written some bytes, so it is final even if user code catches the error. */
  #failure: { readonly error: unknown } | undefined;
  recordCount = 0;

  constructor(format: OutputFormat, target: ByteTarget) {
    this.#format = format;
    this.#target = target;
  }

  write(key: unknown, value: unknown): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    const { length } = this.#arena;
    try {
      if (this.#format.loadEncoder === undefined) this.#format.write(this.#arena, key, value);
      else this.#openEncoder().write(key, value);
    } catch (error) {
      this.#arena.length = length; // drop the partial record
      throw error;
    }
    this.recordCount++;
    if (this.#arena.length >= FLUSH_BYTES) this.#flush();
  }

  /** Copies an encoded record, for formats with `isCopy` or `isTabbed`. */
  copy(source: DataView, keyAt: number, keyEnd: number, valueEnd: number): void {
    const arena = this.#arena;
    if (this.#format.isCopy) arena.appendWords(source, keyAt, valueEnd);
    else {
      arena.reserve(valueEnd - keyAt + 2);
      arena.appendWords(source, keyAt, keyEnd);
      arena.bytes[arena.length++] = 9;
      arena.appendWords(source, keyEnd, valueEnd);
      arena.bytes[arena.length++] = 10;
    }
    this.recordCount++;
    if (this.#arena.length >= FLUSH_BYTES) this.#flush();
  }

  finish(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (this.#format.loadEncoder !== undefined) this.#openEncoder().finish();
    this.#flush();
  }

  #openEncoder(): FileEncoder {
    this.#encoder ??= encoders.get(this.#format)?.((bytes) => this.#append(bytes));
    assert(this.#encoder !== undefined, "a task loads its encoders before it writes");
    return this.#encoder;
  }

  #flush(): void {
    if (this.#arena.length > 0) this.#append(this.#arena.bytes.subarray(0, this.#arena.length));
    this.#arena.length = 0;
  }

  #append(bytes: Uint8Array): void {
    try {
      this.#target.append(bytes);
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
  }
}

/** A key or record for an error message. JSON rejects a slice that is not UTF-8. */
export function jsonForMessage(value: unknown): string {
  try {
    return JSON.stringify(value, (_, one: unknown) => (typeof one === "bigint" ? String(one) : one)) ?? "";
  } catch {
    return String(value);
  }
}

/** `doing` follows "Cannot" in the message: `map the record at 17 of a.txt`. */
export function functionError(doing: string, error: unknown): AlthingError {
  return new AlthingError("JOB_FAILED", `Cannot ${doing}: ${reasonOf(error)}`, { cause: error });
}

/** Returns the message of an error, and the location in the user's code that threw it. */
export function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const text = error.name === "Error" || isCoreError(error) ? error.message : `${error.name}: ${error.message}`;
  const frame = frameOf(error);
  return frame === undefined ? text : `${text} (${frame})`;
}

/** `…/src/` or `…/dist/bundle/`: the directory of this module's own code, as it appears in stack traces. */
const ownDirectory =
  /(?:file:\/\/)?([^\s(]*[/\\])(?:mapreduce[/\\]engine[/\\]task|(?<=dist[/\\]bundle[/\\])[\w-]+)\.[jt]s:\d+:\d+/.exec(
    new Error("where").stack ?? "",
  )?.[1];

function frameOf(error: Error): string | undefined {
  for (const line of (error.stack ?? "").split("\n")) {
    const location = /^\s+at (?:.*\()?(?:file:\/\/)?(.+:\d+:\d+)\)?$/.exec(line)?.[1];
    if (location === undefined || location.startsWith("node:")) continue;
    // Our own frames are of no use to a job's author: if a codec rejected a value, the message names it.
    if (ownDirectory !== undefined && location.startsWith(ownDirectory) && !/\.test\.|[/\\]testing[/\\]/.test(location))
      continue;
    return location;
  }
  return undefined;
}

/** Fails the job if a plain function returned a promise: it is not awaited, so what it emits later would be lost. */
export function rejectPromise(name: "map" | "reduce" | "select", result: unknown): void {
  if (!(result instanceof Promise)) return;
  result.catch(() => undefined); // the job fails below, and an unhandled rejection would hide the reason
  const next = name === "select" ? "it must be synchronous" : "declare it `async`, so that the promise is awaited";
  throw new AlthingError("JOB_FAILED", `Cannot run the job: \`${name}\` returned a promise; ${next}`);
}
