/**
 * Map output on its way to the reduce tasks: buffered in memory, then spilled as sorted runs. At the end adjacent runs
 * are merged, so that a task leaves few files however little memory it has.
 *
 * map-output/spill-errors. A failed spill fails the task, even if the map catches the error. It is not repeated: each
 *     later record would sort the full buffer again.
 */
import { Arena } from "./arena.ts";
import { GroupBuffer, GroupedRecords } from "./group-buffer.ts";
import { GroupReader } from "./groups.ts";
import { narrow } from "./merge.ts";
import { NumberTable } from "./number-table.ts";
import type { Partitioner } from "./partitioner.ts";
import { type MapBuffer, RecordBuffer } from "./record-buffer.ts";
import { BLOCK_BYTES, type EngineHost, type Run, RunWriter } from "./run-file.ts";
import type { ShufflePlan } from "./shuffle-plan.ts";
import type { SortedRecords } from "./sorted-records.ts";

export interface EngineOptions {
  /** The buffer size of a map task. A full buffer spills to disk. */
  readonly memoryBytes: number;
  readonly blockBytes: number;
  /** The number of runs merged in one pass, or fewer if their records are large. */
  readonly fanIn: number;
  /** Called after each record and group, so that a slow task can be distinguished from a hung one. */
  readonly heartbeat?: () => void;
}

export const defaultEngineOptions: EngineOptions = {
  memoryBytes: 64 * 1024 * 1024,
  blockBytes: BLOCK_BYTES,
  fanIn: 1_024,
};

/** The maximum number of runs that a task leaves. */
const RUNS_LEFT = 4;
/** With fewer, merging would take too many passes. */
const FAN_IN_MIN = 64;

export class MapOutput {
  readonly #host: EngineHost;
  readonly #plan: ShufflePlan;
  readonly #name: string;
  readonly #options: EngineOptions;
  readonly #partitioner: Partitioner;
  #buffer: MapBuffer;
  readonly #runs: Run[] = [];
  /** map-output/spill-errors */
  #failure: { readonly error: unknown } | undefined;

  /** `name` is the attempt's name. */
  constructor(host: EngineHost, plan: ShufflePlan, partitioner: Partitioner, name: string, options: EngineOptions) {
    this.#host = host;
    this.#plan = plan;
    this.#name = name;
    this.#options = options;
    this.#partitioner = partitioner;
    const { memoryBytes } = options;
    const { mergeNumbers } = plan;
    if (mergeNumbers !== undefined) this.#buffer = new NumberTable(plan, mergeNumbers, partitioner, memoryBytes);
    else this.#buffer = new (partitioner.needsKey ? RecordBuffer : GroupBuffer)(plan, partitioner, memoryBytes);
  }

  add(key: unknown, value: unknown): void {
    if (this.#failure !== undefined) throw this.#failure.error;
    this.#buffer.add(key, value);
    if (this.#buffer.isFull) this.#makeRoom();
  }

  #makeRoom(): void {
    const buffer = this.#buffer;
    if (buffer instanceof GroupBuffer && buffer.isUseless) {
      // A spill would leave one more run, which can cost a merge pass.
      this.#usePlainBuffer().addAll(buffer.sorted());
      buffer.close();
    }
    if (this.#buffer.isFull) this.#spill();
  }

  #usePlainBuffer(): RecordBuffer {
    const buffer = new RecordBuffer(this.#plan, this.#partitioner, this.#options.memoryBytes);
    this.#buffer = buffer;
    return buffer;
  }

  /** Like `add` for each word of `bytes[from, to)`. Returns the word count, or undefined if it did not add them. */
  addWords(bytes: Uint8Array, from: number, to: number, value: unknown): number | undefined {
    if (this.#failure !== undefined) throw this.#failure.error;
    const count = this.#buffer.addWords?.(bytes, from, to, value);
    if (this.#buffer.isFull) this.#spill();
    return count;
  }

  finish(): readonly Run[] {
    if (this.#failure !== undefined) throw this.#failure.error;
    if (!this.#buffer.isEmpty) this.#spill();
    this.#buffer.close();
    const { blockBytes } = this.#options;
    if (this.#runs.length <= RUNS_LEFT) return this.#runs;
    const write = (records: SortedRecords, writer: RunWriter): void => writeCombined(records, this.#plan, writer);
    return narrow(this.#host, this.#runs, {
      fanIn: fanInFor(this.#runs, this.#options),
      runsMax: RUNS_LEFT,
      blockBytes,
      name: this.#name,
      write,
      isOwned: true,
    });
  }

  #spill(): void {
    try {
      const writer = new RunWriter(this.#host, `${this.#name}/run-${this.#runs.length}`, this.#options.blockBytes);
      const records = this.#buffer.sorted();
      if (this.#buffer.isCombined) writeAll(records, writer);
      else writeCombined(records, this.#plan, writer);
      this.#runs.push(writer.finish());
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
    if (this.#buffer.isWasteful) {
      this.#buffer.close();
      this.#usePlainBuffer();
    } else this.#buffer.clear();
  }
}

/** Each run of a merge has a block in memory, or a record that is larger. */
export function fanInFor(runs: readonly Run[], { fanIn, blockBytes, memoryBytes }: EngineOptions): number {
  const parts = runs.flatMap((run) => run.parts);
  const runBytes = parts.reduce(
    (most, { byteCount, recordCount }) => Math.max(most, byteCount / recordCount),
    blockBytes,
  );
  return Math.max(2, Math.min(fanIn, Math.max(FAN_IN_MIN, Math.floor(memoryBytes / runBytes))));
}

function writeAll(records: SortedRecords, writer: RunWriter): void {
  if (records instanceof GroupedRecords) return records.writeTo(writer);
  while (records.next()) {
    const { partition, bytes, keyAt, keyEnd, valueEnd, view } = records;
    writer.add(partition, bytes, keyAt, keyEnd, valueEnd, view);
  }
}

/** Writes one record per key, if the job has a combiner. */
export function writeCombined(records: SortedRecords, plan: ShufflePlan, writer: RunWriter): void {
  const { combine, key, value, needsKey } = plan;
  if (combine === undefined) {
    writeAll(records, writer);
    return;
  }
  const out = new Arena(1024);
  // Whole keys: the records of one group are sorted by the rest of their keys, so they must stay apart.
  const groups = new GroupReader(records, { key, value, groupBy: undefined });
  for (let group = groups.next(); group !== undefined; group = groups.next()) {
    const { keyBytes } = groups;
    out.length = 0;
    out.append(keyBytes, 0, keyBytes.length);
    try {
      value.write(out, combine(group, needsKey ? group.key : undefined), true);
    } catch (error) {
      throw groups.causeOf(error);
    }
    writer.add(groups.partition, out.bytes, 0, keyBytes.length, out.length);
  }
}
