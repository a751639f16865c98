/**
 * A job as a standalone program, for Hadoop Streaming or a shell:
 *
 *     node job.mjs map < input | LC_ALL=C sort | node job.mjs reduce
 *
 * `combine` may run between them. Lines are key, TAB, value. String keys and numeric values are written as they are.
 * All others are hex-encoded, which preserves their byte order. With `groupBy` the key has two fields, the group and
 * the rest, so that Hadoop can partition by the first and sort by both.
 */

import { existsSync, readSync, writeSync } from "node:fs";
import { crc32 } from "node:zlib";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { WHOLE_FILE } from "../formats/text/record-reader.ts";
import { errnoOf } from "../host/disk-error.ts";
import { type Codec, f64, prefixEnd, str } from "../mapreduce/codecs.ts";
import { Arena, ArenaCursor } from "../mapreduce/engine/arena.ts";
import { GroupReader } from "../mapreduce/engine/groups.ts";
import { defaultEngineOptions } from "../mapreduce/engine/map-output.ts";
import { MapTask } from "../mapreduce/engine/map-task.ts";
import { reduceRecords } from "../mapreduce/engine/reduce-task.ts";
import { MemoryRunStore } from "../mapreduce/engine/run-store.ts";
import { type ShufflePlan, shufflePlan } from "../mapreduce/engine/shuffle-plan.ts";
import type { SortedRecords } from "../mapreduce/engine/sorted-records.ts";
import { type Counters, reasonOf, type TaskIdentity } from "../mapreduce/engine/task.ts";
import { runAwaiting } from "../mapreduce/engine/task-steps.ts";
import type { AnyJob } from "../mapreduce/job.ts";
import { patternOf } from "../mapreduce/job-storage.ts";

const PAGE_BYTES = 256 * 1024;
/** The reader of the records has closed its pipe, which ends the program without an error. */
let isOutputClosed = false;
const commands = ["map", "combine", "reduce", "describe"] as const;

/** `argv`: the command, the stage if the file exports several, and for `map` the input. Sets the exit code. */
export async function runExported(exported: AnyJob | readonly AnyJob[], argv: readonly string[]): Promise<void> {
  try {
    const [command, stage = "0", input] = argv;
    const jobs = [exported].flat() as readonly AnyJob[];
    const job = jobs[Number(stage)];
    if (job === undefined || !commands.some((known) => known === command)) {
      throw invalid(`Cannot run the job: write one of ${commands.join(", ")}, and a stage below ${jobs.length}`);
    }
    if (command === "map") report(await map(job, input));
    else if (command === "combine") combine(job);
    else if (command === "reduce") report(await reduce(job));
    else writeAll(1, utf8(`${JSON.stringify(jobs.map(descriptionOf))}\n`));
  } catch (error) {
    if (isOutputClosed) return;
    writeAll(2, utf8(`${error instanceof AlthingError ? error.message : reasonOf(error)}\n`));
    process.exitCode = 1;
  }
}

const stdout = { append: (bytes: Uint8Array) => writeAll(1, bytes) };
/** Hadoop and Spark pass task information in environment variables. */
const identityOf = ({ sideFiles }: AnyJob): TaskIdentity => ({
  taskKey: process.env["mapreduce_task_id"] ?? "task",
  attempt: "0",
  params: { ...process.env } as Record<string, string>, // the variables that exist are strings
  // `-files lists/stop.txt#stop` puts a file of that name next to the task.
  sidePaths: Object.fromEntries(
    Object.entries(sideFiles).map(([name, path]) => [name, existsSync(name) ? name : path]),
  ),
});

/** For a job with `groupBy`. */
const GROUP_OPTIONS =
  "-D stream.num.map.output.key.fields=2 -D mapreduce.partition.keypartitioner.options=-k1,1 " +
  "-partitioner org.apache.hadoop.mapred.lib.KeyFieldBasedPartitioner";

const descriptionOf = ({ name, reduce: last, groupBy }: AnyJob): object => ({
  name,
  hasReduce: last !== undefined,
  hadoopOptions: groupBy === undefined ? "" : GROUP_OPTIONS,
});

/** Returns the input that the command line names, or the one whose path matches the file that Hadoop is reading. */
function inputOf({ input: inputs }: AnyJob, given: string | undefined, file: string): number {
  if (given !== undefined) return Number(given); // the task rejects an input that does not exist
  if (inputs.length === 1) return 0;
  const isIn = (path: string): boolean =>
    [path, `${path}/**`].some((one) =>
      patternOf(`**/${one.replace(/^\.?\//, "").replace(/\/+/g, "/")}`).test(`/${file}`),
    );
  const [only, ...more] = inputs.flatMap(({ paths }, i) => (paths.some(isIn) ? i : []));
  if (only !== undefined && more.length === 0) return only;
  const next = `write \`map STAGE INPUT\`, with an input from 0 to ${inputs.length - 1}`;
  throw invalid(`Cannot determine which input of the job ${file} is; ${next}`);
}

async function map(job: AnyJob, given: string | undefined): Promise<Counters> {
  // The error of each write to a named output would count as a bad record.
  if (job.badRecords.max > 0 && Object.keys(job.outputs).length > 0)
    throw invalid("Cannot run the job: an exported job has no named outputs; remove `outputs`");
  const identity = identityOf(job);
  const path = identity.params["mapreduce_map_input_file"] ?? "stdin";
  const input = inputOf(job, given, path);
  const { headBytes = 0, isHeadOptional = false } = job.input[input]?.format ?? {};
  if (Number(identity.params["mapreduce_map_input_start"] ?? 0) > 0 && headBytes > 0 && !isHeadOptional) {
    const next = "keep files whole with -D mapreduce.input.fileinputformat.split.minsize=SIZE";
    throw invalid(`Cannot read ${path} from its middle: its first row has the names; ${next}`);
  }
  const plan = job.reduce === undefined ? undefined : shufflePlan(job);
  const out = new LineWriter();
  const destination =
    plan === undefined
      ? ({ type: "output", target: stdout } as const)
      : ({ type: "caller", onRecord: (key: unknown, value: unknown) => out.write(plan, key, value) } as const);
  const host = { runs: new MemoryRunStore(), crc32 };
  const bad = { append: (line: Uint8Array) => writeAll(2, line) };
  const task = new MapTask(job, host, destination, bad, identity, defaultEngineOptions);
  const read = async (): Promise<void> => {
    const reader = task.open({ input, path, ...WHOLE_FILE }, new Uint8Array(0));
    const page = new Uint8Array(PAGE_BYTES);
    for (let length = readSome(page); length > 0; length = readSome(page)) {
      reader.push(page.subarray(0, length));
      await task.settle();
    }
    reader.end();
  };
  const { counters } = await runAwaiting(task.run(read));
  out.flush();
  return counters;
}

function combine(job: AnyJob): void {
  const plan = shufflePlan(job);
  const out = new LineWriter();
  const records = new LineRecords(plan, undefined); // combining needs no order
  // Whole keys, as everywhere before the reduce.
  const groups = new GroupReader(records, { key: plan.key, value: plan.value, groupBy: undefined });
  for (let group = groups.next(); group !== undefined; group = groups.next()) {
    const { key } = group;
    if (plan.combine === undefined) for (const value of group) out.writeState(plan, key, value);
    else out.writeState(plan, key, plan.combine(group, key));
  }
  out.flush();
}

function reduce(job: AnyJob): Promise<Counters> {
  const plan = shufflePlan(job);
  return runAwaiting(reduceRecords(job, plan, new LineRecords(plan, new KeyOrder()), stdout, identityOf(job), {}));
}

/** Prints counters in the format of Hadoop Streaming. In a shell the lines are informational. */
function report(counters: Counters): void {
  for (const [name, amount] of Object.entries(counters))
    writeAll(2, utf8(`reporter:counter:althing,${name.replaceAll(",", " ")},${amount}\n`));
}

const isPlain = (text: string): boolean => !/[\t\n\r]/.test(text);

class LineWriter {
  readonly #arena = new Arena();
  #text = "";
  /** A failed write may have printed some lines, so it is final even if user code catches the error. */
  #failure: { readonly error: unknown } | undefined;

  write(plan: ShufflePlan, key: unknown, value: unknown): void {
    this.writeState(plan, key, plan.start === undefined ? value : plan.start(value));
  }

  writeState(plan: ShufflePlan, key: unknown, state: unknown): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    const keyText = this.#keyText(plan, key);
    this.#encode(plan.value, state);
    const valueText = plan.value === f64 ? String(state) : this.#hex();
    this.#text += `${keyText}\t${valueText}\n`;
    if (this.#text.length > PAGE_BYTES) this.flush();
  }

  flush(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    try {
      writeAll(1, utf8(this.#text));
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
    this.#text = "";
  }

  #keyText(plan: ShufflePlan, key: unknown): string {
    this.#encode(plan.key, key);
    if (plan.key === str) {
      if (isPlain(key as string)) return key as string; // `str` keys are strings
      throw invalid(`Cannot print the key ${JSON.stringify(key)}: it contains a TAB or a line break`);
    }
    const digits = this.#hex();
    if (plan.groupBy === undefined) return digits;
    const at = 2 * prefixEnd(plan.key, plan.groupBy, new ArenaCursor(this.#arena.bytes, 0, this.#arena.length));
    return `${digits.slice(0, at)}\t${digits.slice(at)}`;
  }

  /** Also for what is printed as it is, because the codec checks the type. */
  #encode(codec: Codec<unknown>, value: unknown): void {
    this.#arena.length = 0;
    codec.write(this.#arena, value, true);
  }

  #hex(): string {
    return Buffer.from(this.#arena.bytes.buffer, 0, this.#arena.length).toString("hex");
  }
}

/**
 * Checks that the input of a reduce is sorted; otherwise one key would be reduced several times. Hadoop orders lines by
 * the bytes of the key, and `sort` by those of the whole line. The two differ for keys with bytes below TAB, so either
 * is accepted if the whole input follows it.
 */
class KeyOrder {
  #last: Buffer | undefined;
  #isByKey = true;
  #isByLine = true;

  /** Takes the key of the next group. Throws REQUEST_INVALID if it is out of order. */
  next(key: string): void {
    const [last, line] = [this.#last, Buffer.from(`${key}\t`)];
    this.#last = line;
    if (last === undefined) return;
    this.#isByKey &&= last.compare(line, 0, line.length - 1, 0, last.length - 1) <= 0;
    this.#isByLine &&= last.compare(line) <= 0;
    if (this.#isByKey || this.#isByLine) return;
    const keys = `${JSON.stringify(key)} follows ${JSON.stringify(last.toString().slice(0, -1))}`;
    throw invalid(
      `Cannot reduce: the lines are not sorted by key (${keys}). Discard the output, and sort with LC_ALL=C sort`,
    );
  }
}

class LineRecords implements SortedRecords {
  readonly isRepeat = false;
  readonly partition = 0;
  bytes: Uint8Array = new Uint8Array(0);
  view: DataView = new DataView(this.bytes.buffer);
  readonly keyAt = 0;
  keyEnd = 0;
  valueEnd = 0;
  readonly #plan: ShufflePlan;
  readonly #lines: Iterator<string, undefined>;
  readonly #arena = new Arena();
  readonly #order: KeyOrder | undefined;
  #last: { readonly group: string; readonly key: string } | undefined;

  constructor(plan: ShufflePlan, order: KeyOrder | undefined) {
    this.#order = order;
    this.#plan = plan;
    this.#lines = stdinLines();
  }

  next(): boolean {
    const line = this.#lines.next().value;
    if (line === undefined) return false;
    const fields = line.split("\t");
    if (fields.length !== (this.#plan.groupBy === undefined ? 2 : 3)) throw foreignLine(line);
    const [group = "", second = "", third = ""] = fields;
    const [key, value] = this.#plan.groupBy === undefined ? [group, second] : [group + second, third];
    if (group !== this.#last?.group) this.#order?.next(group);
    else if (key < this.#last.key) {
      const next = `under Hadoop, add ${GROUP_OPTIONS}`;
      throw invalid(`Cannot read a group: its lines are not sorted by their second field; ${next}`);
    }
    this.#last = { group, key };
    const arena = this.#arena;
    arena.length = 0;
    if (this.#plan.key === str) str.write(arena, key, true);
    else putHex(arena, key, line);
    this.keyEnd = arena.length;
    if (this.#plan.value === f64) f64.write(arena, numberOf(value, line), true);
    else putHex(arena, value, line);
    this.valueEnd = arena.length;
    this.bytes = arena.bytes;
    this.view = arena.view;
    // Fail here, and not in a user function, if the lines belong to another job.
    this.#plan.key.read(new ArenaCursor(arena.bytes, 0, this.keyEnd), true);
    return true;
  }
}

function* stdinLines(): Generator<string, undefined, undefined> {
  const page = new Uint8Array(PAGE_BYTES);
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  let rest = "";
  for (let length = readSome(page); length > 0; length = readSome(page)) {
    const lines = (rest + decoder.decode(page.subarray(0, length), { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
  if (rest !== "") yield rest;
  return undefined;
}

const foreignLine = (line: string): AlthingError =>
  invalid(`Cannot read the line ${JSON.stringify(line.slice(0, 200))}: it is not output of this job's map or combine`);

function numberOf(text: string, line: string): number {
  const number = Number(text);
  if (text.trim() === "" || (Number.isNaN(number) && text !== "NaN")) throw foreignLine(line);
  return number;
}

function putHex(arena: Arena, text: string, line: string): void {
  const bytes = Buffer.from(text, "hex");
  if (2 * bytes.length !== text.length) throw foreignLine(line);
  arena.append(bytes, 0, bytes.length);
}

/** 0: the input has ended. */
function readSome(page: Uint8Array): number {
  return retryAgain(() => readSync(0, page));
}

/** Diagnostics are dropped if stderr has no reader. */
function writeAll(fd: 1 | 2, bytes: Uint8Array): void {
  try {
    for (let at = 0; at < bytes.length;) at += retryAgain(() => writeSync(fd, bytes, at));
  } catch (error) {
    const isClosed = errnoOf(error) === "EPIPE";
    if (isClosed && fd === 2) return;
    isOutputClosed ||= isClosed;
    throw error;
  }
}

/** Retries EAGAIN, which a pipe returns if another program has made it non-blocking. */
function retryAgain(action: () => number): number {
  for (;;) {
    try {
      return action();
    } catch (error) {
      const code = errnoOf(error);
      if (code === "EOF") return 0;
      if (code !== "EAGAIN") throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    }
  }
}

const invalid = (message: string): AlthingError => new AlthingError("REQUEST_INVALID", message);
