/**
 * The shuffle service: transfers map output between nodes. The output stays on the disk of the node that produced it,
 * and reduce tasks on other nodes read it over the peer connections. Tasks write these files, and `jobs/cluster/`
 * removes them; a node only reads.
 * Source  Dean & Ghemawat 2004, section 3.1; the shuffle service of Hadoop, which outlives tasks.
 *
 * shuffle-service/read-credit. Each reader has credit for `READ_AHEAD` chunks, and all readers of a node together for
 *     `MEMORY_BYTES_MAX`. So a slow task blocks no other. Chunks are responses to calls, which let heartbeats and votes
 *     pass (node-calls/paced-replies).
 * shuffle-service/bytes-or-error. A reader gets the requested bytes, in order, or an error: NOT_FOUND if they were
 *     deleted, UNREACHABLE if their node has not responded for `TIMEOUT_MS`. A restart of a node takes less.
 * shuffle-service/disk-error. A disk error while reading a run does not stop the node. The run counts as lost, and its
 *     map task is rerun.
 */
import { AssertionError } from "../../base/assert.ts";
import { constantDelay } from "../../base/backoff.ts";
import { BytesError } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { AlthingError, type ErrorCode, isCoreError, messageOf } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { NODE_UNREACHABLE, RUN_NAME, RUN_RANGES_MAX } from "../../database/remote/api-path.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { defineCall } from "../../group/peers/typed-call.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import { Retries } from "../../ports/retry.ts";
import { RUNS_DIRECTORY } from "./job-directories.ts";

/** The bytes `[from, to)` of a map output file. */
export interface RunRange {
  readonly job: string;
  readonly attempt: string;
  readonly file: string;
  readonly from: number;
  readonly to: number;
}

export interface JobRunsOptions {
  readonly self: NodeId;
  readonly calls: NodeCalls;
  readonly disk: Disk;
  readonly clock: Clock;
}

const CHUNK_BYTES: number = 512 * 1024;
const READ_AHEAD = 4;
const MEMORY_BYTES_MAX: number = 32 * 1024 * 1024;
const TIMEOUT_MS = 10_000;
const PAUSE_MS = 200;

const shuffleCall = defineCall<readonly RunRange[], Uint8Array>(
  CallService.jobRuns,
  c.repeated(
    c.struct<RunRange>({ job: c.text, attempt: c.text, file: c.text, from: c.varint, to: c.varint }),
    RUN_RANGES_MAX,
  ),
  { encode: (bytes) => bytes, decode: (bytes) => bytes }, // `c.rest` would copy them
);

export class ShuffleService {
  readonly #options: JobRunsOptions;
  readonly #memory = new Semaphore(MEMORY_BYTES_MAX);

  constructor(options: JobRunsOptions) {
    this.#options = options;
    shuffleCall.handle(options.calls, (ranges) => {
      checkRanges(ranges);
      if (sizeOf(ranges) > CHUNK_BYTES) throw new BytesError("a part of a run that is too long");
      return this.#readLocal(ranges);
    });
  }

  /** Yields the ranges in order, from a node that may be this one. Short ranges are batched. */
  async *read(node: NodeId, ranges: readonly RunRange[]): AsyncGenerator<Uint8Array, void, undefined> {
    checkRanges(ranges);
    const chunks = chunksOf(ranges);
    const ahead: { readonly size: number; readonly bytes: Promise<Uint8Array> }[] = [];
    try {
      for (;;) {
        while (ahead.length < READ_AHEAD) {
          const chunk = chunks.next();
          if (chunk.done === true) break;
          const bytes = this.#readChunk(node, chunk.value);
          bytes.catch(() => undefined); // the reader gets the error when it reaches this chunk
          ahead.push({ size: sizeOf(chunk.value), bytes });
        }
        const next = ahead[0];
        if (next === undefined) return;
        yield await next.bytes;
        ahead.shift();
        this.#memory.release(next.size);
      }
    } finally {
      for (const { size, bytes } of ahead) {
        const release = (): void => this.#memory.release(size);
        void bytes.then(release, release);
      }
    }
  }

  /** The reader releases the chunk's memory. */
  async #readChunk(node: NodeId, ranges: readonly RunRange[]): Promise<Uint8Array> {
    await this.#memory.acquire(sizeOf(ranges));
    const { self, calls, clock } = this.#options;
    if (node === self) return await this.#readLocal(ranges);
    const retries = new Retries({ clock }, { ...constantDelay(PAUSE_MS), timeoutMs: TIMEOUT_MS });
    for (;;) {
      try {
        const bytes = await shuffleCall.call(calls, node, ranges);
        if (bytes.length !== sizeOf(ranges)) throw notFound(ranges, `node ${node} has sent ${bytes.length} bytes`);
        return bytes;
      } catch (error) {
        if (!isCoreError(error) || !transientCodes.has(error.code)) throw error;
        if (await retries.wait()) continue;
        const why = `node ${node} has not responded for ${TIMEOUT_MS / 1_000} s`;
        throw new AlthingError("UNREACHABLE", `Cannot read ${namesOf(ranges)}: ${why}`, {
          details: { reason: NODE_UNREACHABLE },
          cause: error,
        });
      }
    }
  }

  async #readLocal(ranges: readonly RunRange[]): Promise<Uint8Array> {
    const bytes = new Uint8Array(sizeOf(ranges));
    let at = 0;
    await Promise.all(ranges.map((run) => this.#fill(bytes.subarray(at, (at += run.to - run.from)), run)));
    return bytes;
  }

  /** shuffle-service/disk-error */
  async #fill(bytes: Uint8Array, run: RunRange): Promise<void> {
    let length = 0;
    try {
      const file = await this.#options.disk.open(`${RUNS_DIRECTORY}/${nameOf(run)}`, { create: false });
      if (file === undefined) throw notFound([run], "it is not there");
      try {
        length = await file.read(bytes, run.from);
      } finally {
        await file.close();
      }
    } catch (error) {
      if (error instanceof AssertionError || (error instanceof AlthingError && error.code === "NOT_FOUND")) throw error;
      throw notFound([run], messageOf(error));
    }
    if (length < bytes.length) throw notFound([run], "it is shorter than it should be");
  }
}

/** Transient errors of the node, the connection or its load. Any other error would recur on a retry. */
const transientCodes: ReadonlySet<ErrorCode> = new Set([
  "UNREACHABLE",
  "OUTCOME_UNKNOWN",
  "TIMEOUT",
  "GROUP_OVERLOADED",
  "CLOSED",
]);

const nameOf = ({ job, attempt, file }: RunRange): string => `${job}/${attempt}/${file}`;

const namesOf = ([first, ...others]: readonly RunRange[]): string =>
  `${first === undefined ? "" : nameOf(first)}${others.length === 0 ? "" : " and other runs"}`;

const sizeOf = (ranges: readonly RunRange[]): number => ranges.reduce((sum, { from, to }) => sum + to - from, 0);

const notFound = (ranges: readonly RunRange[], why: string): AlthingError =>
  new AlthingError("NOT_FOUND", `Cannot read ${namesOf(ranges)}: ${why}`);

/** Splits the ranges into one request per call. */
function* chunksOf(ranges: readonly RunRange[]): Generator<readonly RunRange[], void, undefined> {
  let chunk: RunRange[] = [];
  let freeBytes = CHUNK_BYTES;
  for (const range of ranges) {
    for (let { from } = range; from < range.to;) {
      const to = Math.min(range.to, from + freeBytes);
      chunk.push({ ...range, from, to });
      freeBytes -= to - from;
      from = to;
      if (freeBytes > 0) continue;
      yield chunk;
      [chunk, freeBytes] = [[], CHUNK_BYTES];
    }
  }
  if (chunk.length > 0) yield chunk;
}

/** Names become paths. */
function checkRanges(ranges: readonly RunRange[]): void {
  if (ranges.length > RUN_RANGES_MAX || ranges.some(({ from, to }) => to <= from))
    throw new AlthingError("REQUEST_INVALID", "Cannot read a run: there is no such part, or too many are named");
  for (const part of ranges.flatMap(({ job, attempt, file }) => [job, attempt, file])) {
    if (!RUN_NAME.test(part)) {
      throw new AlthingError("REQUEST_INVALID", `Cannot read a run: "${part.slice(0, 100)}" is no name of a run`);
    }
  }
}
