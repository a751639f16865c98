/**
 * One attempt of a map task: bytes in, runs out. The caller reads the input, and pushes it to synchronous readers.
 *
 * map/bad-record-emits-nothing. Each record is processed or counted as bad: a map that throws emits nothing.
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, isCoreError } from "../../base/errors.ts";
import type { FileSource } from "../../formats/parquet/parquet.ts";
import { type Range, RECORD_BYTES_MAX, type RecordReader, type RecordSink } from "../../formats/text/record-reader.ts";
import { type Columnar, type Projection, TABLE_RECORD_BYTES_MAX } from "../formats/format.ts";
import { isAsync } from "../is-async.ts";
import type { AnyJob, MapContext, TaskContext } from "../job.ts";
import { copyOf, Slice } from "../slice.ts";
import { isSqlPath } from "../sql-locations.ts";
import { AsyncMap } from "./async-map.ts";
import { type EngineOptions, MapOutput } from "./map-output.ts";
import { NamedOutputs, type OutputOptions } from "./named-outputs.ts";
import type { Partitioner } from "./partitioner.ts";
import { readProperties } from "./read-properties.ts";
import type { EngineHost, Run } from "./run-file.ts";
import type { ShufflePlan } from "./shuffle-plan.ts";
import {
  type ByteTarget,
  type Counters,
  counterNames,
  functionError,
  jsonForMessage,
  OutputWriter,
  reasonOf,
  rejectPromise,
  TaskCounters,
  type TaskIdentity,
  taskContext,
} from "./task.ts";
import { type TaskSteps, withHooks } from "./task-steps.ts";

export interface SplitRange extends Range {
  /** The index of the job's input. */
  readonly input: number;
  readonly path: string;
}

export interface MapTaskOptions extends EngineOptions, OutputOptions {
  readonly recordBytesMax?: number;
}

/** Where the records go: to the reduce tasks, or to the result if there are none. */
export type MapDestination =
  | { readonly type: "shuffle"; readonly plan: ShufflePlan; readonly partitioner: Partitioner }
  | { readonly type: "output"; readonly target: ByteTarget }
  | { readonly type: "caller"; readonly onRecord: (key: unknown, value: unknown) => void };

export interface MapResult {
  readonly runs: readonly Run[];
  readonly counters: Counters;
}

export class MapTask {
  readonly #job: AnyJob;
  readonly #options: MapTaskOptions;
  readonly #counters = new TaskCounters();
  readonly #shuffle: MapOutput | undefined;
  readonly #output: OutputWriter | undefined;
  readonly #onRecord: ((key: unknown, value: unknown) => void) | undefined;
  readonly #bad: ByteTarget;
  readonly #named: NamedOutputs;
  readonly #async: AsyncMap | undefined;
  #context: TaskContext;
  #recordCount = 0;
  #emitCount = 0;

  /** `bad` gets a line of JSON for each bad record. */
  constructor(
    job: AnyJob,
    host: EngineHost,
    destination: MapDestination,
    bad: ByteTarget,
    identity: TaskIdentity,
    options: MapTaskOptions,
  ) {
    this.#job = job;
    this.#options = options;
    this.#bad = bad;
    this.#named = new NamedOutputs(job, options);
    this.#context = taskContext(identity, "map", this.#counters, (name, key, value) =>
      this.#named.write(name, key, value),
    );
    if (isAsync(Reflect.get(job, "map"))) this.#async = new AsyncMap(job, options.heartbeat);
    if (destination.type === "output") this.#output = new OutputWriter(job.output, destination.target);
    else if (destination.type === "caller") this.#onRecord = destination.onRecord;
    else {
      this.#shuffle = new MapOutput(host, destination.plan, destination.partitioner, identity.attempt, options);
    }
  }

  get recordCount(): number {
    return this.#recordCount;
  }

  /** Runs the whole task, with the job's `setup` and `teardown`. `read` opens the splits and pushes their bytes. */
  *run(read: () => Promise<void> | undefined): TaskSteps<MapResult> {
    yield* withHooks(this.#job, this.#context, (context) => this.#mapAll(context, read));
    return this.finish();
  }

  *#mapAll(context: TaskContext, read: () => Promise<void> | undefined): TaskSteps<void> {
    this.#context = context;
    yield read();
    yield this.#async?.drain();
  }

  /** job-async/bounded. The caller awaits this after each page, whose records an async map holds in memory. */
  settle(): Promise<void> | undefined {
    return this.#async?.settle();
  }

  /** Opens a split. The caller pushes the file's bytes from `reader.from` on, until the reader needs no more. */
  open(split: SplitRange, head: Uint8Array): RecordReader {
    const { input, path } = split;
    const format = this.#job.input[input]?.format;
    if (format === undefined)
      throw new AlthingError("REQUEST_INVALID", `Cannot read ${path}: the job has no input ${input}`);
    const { recordBytesMax = isSqlPath(path) ? TABLE_RECORD_BYTES_MAX : RECORD_BYTES_MAX } = this.#options;
    const names = this.#async === undefined ? readProperties(Reflect.get(this.#job, "map")) : undefined;
    const projection = names && { names };
    const sink = this.#sink(input, path, () => reader.offset, projection);
    const reader: RecordReader = format.open(split, sink, { path, head, recordBytesMax, projection });
    return reader;
  }

  /** Maps a split of a columnar file. The offset of a record is its row number. */
  scan(split: SplitRange, format: Columnar<unknown>, source: FileSource): AsyncIterable<number> {
    const position = { row: 0 };
    return format.scan(
      source,
      split,
      this.#sink(split.input, split.path, () => position.row),
      position,
    );
  }

  /** Maps records that are in memory already. */
  feed(records: Iterable<unknown>, input: number): void {
    let offset = 0;
    const sink = this.#sink(input, "records", () => offset);
    for (const record of records) {
      sink.record(record);
      offset++;
    }
  }

  finish(): MapResult {
    const runs = this.#guard("combine what the map has emitted", () => this.#shuffle?.finish() ?? []);
    this.#output?.finish();
    this.#named.finish(this.#counters);
    const { recordsIn, recordsEmitted, recordsOut } = counterNames;
    if (this.#recordCount > 0) this.#counters.add(recordsIn, this.#recordCount);
    if (this.#emitCount > 0)
      this.#counters.add(this.#output === undefined ? recordsEmitted : recordsOut, this.#emitCount);
    return { runs, counters: this.#counters.all };
  }

  #sink(input: number, path: string, offset: () => number, projection?: Projection): RecordSink<unknown> {
    // map/bad-record-emits-nothing: what a map emits counts only when it has returned.
    const staged: unknown[] = [];
    const stagedNamed: [name: string, key: unknown, value: unknown][] = [];
    const write: MapContext["write"] = (name, key, value) => {
      if (this.#job.badRecords.max === 0) this.#named.write(name, key, value);
      else {
        this.#named.of(name); // an unknown name is an error of this record
        stagedNamed.push([name, copyOf(key), copyOf(value)]);
      }
    };
    const context: MapContext = {
      ...this.#context,
      write,
      path,
      input,
      get offset() {
        return offset();
      },
    };
    const bad = (reason: string, raw: string, cause?: unknown, at = offset()): void => {
      this.#recordCount++;
      this.#counters.add(counterNames.badRecords, 1);
      const { max } = this.#job.badRecords;
      if (this.#counters.get(counterNames.badRecords) > max) {
        const hint =
          max === 0 ? ". With `badRecords: { max: 100 }` the job continues, and stores bad records separately" : "";
        const record = raw.slice(0, 200);
        const what =
          raw === "" ? "" : `. The record ${raw === record ? "is" : "begins with"} ${JSON.stringify(record)}`;
        const message = `Cannot map the record at ${at} of ${path}: ${reason}${what}${hint}`;
        throw new AlthingError("JOB_FAILED", message, { details: { path, offset: at, record }, cause });
      }
      this.#bad.append(utf8(`${JSON.stringify({ path, offset: at, reason, record: raw.slice(0, 1_000) })}\n`));
    };
    const failed = (error: unknown, record: unknown): void =>
      bad(reasonOf(error), describeRecord(projection?.whole?.() ?? record), error);
    const takeWords = (bytes: Uint8Array, from: number, to: number, value: unknown): boolean => {
      const count = this.#shuffle?.addWords(bytes, from, to, value);
      this.#emitCount += count ?? 0;
      return count !== undefined;
    };
    const emit = Object.assign((key: unknown, value: unknown): void => this.#emit(key, value), { takeWords });
    const { heartbeat } = this.#options;
    if (this.#async !== undefined) {
      return this.#async.sink(context, {
        unreadable: (reason, raw, at) => bad(reason, raw, undefined, at),
        failed: (error, record, at) => bad(reasonOf(error), describeRecord(record), error, at),
        mapped: (output, at) => {
          this.#guard(`write what the map has emitted for the record at ${at} of ${path}`, () =>
            output.apply(emit, (name, key, value) => this.#named.write(name, key, value)),
          );
          this.#recordCount++;
        },
      });
    }
    if (this.#job.badRecords.max === 0) {
      return {
        bad,
        record: (record) => {
          let result: unknown;
          try {
            result = this.#job.map(record, emit, context);
          } catch (error) {
            failed(error, record);
          }
          if (result !== undefined) rejectPromise("map", result);
          this.#recordCount++;
          heartbeat?.();
        },
      };
    }
    const stage = (key: unknown, value: unknown): void => void staged.push(copyOf(key), copyOf(value));
    return {
      bad,
      record: (record) => {
        staged.length = 0;
        stagedNamed.length = 0;
        let result: unknown;
        try {
          result = this.#job.map(record, stage, context);
        } catch (error) {
          failed(error, record);
          return;
        }
        if (result !== undefined) rejectPromise("map", result);
        this.#guard(`write what the map has emitted for the record at ${offset()} of ${path}`, () => {
          for (let i = 0; i < staged.length; i += 2) emit(staged[i], staged[i + 1]);
          for (const [name, key, value] of stagedNamed) this.#named.write(name, key, value);
        });
        this.#recordCount++;
        heartbeat?.();
      },
    };
  }

  #emit(key: unknown, value: unknown): void {
    if (this.#shuffle !== undefined) this.#shuffle.add(key, value);
    else if (this.#output !== undefined) this.#output.write(key, value);
    else this.#onRecord?.(key, value);
    this.#emitCount++;
  }

  #guard<T>(doing: string, action: () => T): T {
    try {
      return action();
    } catch (error) {
      if (isCoreError(error)) throw error;
      throw functionError(doing, error);
    }
  }
}

function describeRecord(record: unknown): string {
  if (typeof record === "string") return record;
  if (record instanceof Slice) return record.toString();
  if (record instanceof Uint8Array) return `${record.length} bytes`;
  return jsonForMessage(record);
}
