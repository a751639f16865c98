/** Reads map output from other nodes, through this process's local node. */
import { constantDelay } from "../base/backoff.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import type { Credentials } from "../client/credentials.ts";
import { HttpTransport } from "../client/http/transport.ts";
import { NODE_UNREACHABLE, RUN_RANGES_MAX, RUNS_PATH } from "../database/remote/api-path.ts";
import { NodeClock } from "../host/node-clock.ts";
import { lostRuns } from "../mapreduce/engine/run-index.ts";
import type { ByteTarget } from "../mapreduce/engine/task.ts";
import { Retries } from "../ports/retry.ts";

/** The bytes `[from, to)` of a file that an attempt has left. */
export interface FetchRange {
  readonly attempt: string;
  readonly file: string;
  readonly from: number;
  readonly to: number;
}

/** The node may wait for another node before it responds. */
const IDLE_TIMEOUT_MS = 60_000;
/** The attempts are counted from the last progress. */
const RETRY_POLICY = { ...constantDelay(500), maxAttempts: 5 };
const ports = { clock: new NodeClock({ keepsAlive: true }) };

export class ShuffleFetcher {
  readonly #url: string;
  readonly #job: string;
  readonly #heartbeat: () => void;
  readonly #transport: HttpTransport;

  /**
   * `url`: the local node. `heartbeat` is called for each chunk, so that a slow task is not mistaken for a hung one.
   */
  constructor(url: string, job: string, heartbeat: () => void, credentials?: Credentials) {
    this.#transport = new HttpTransport({ credentials, idleTimeoutMs: IDLE_TIMEOUT_MS });
    this.#url = url;
    this.#job = job;
    this.#heartbeat = heartbeat;
  }

  close(): void {
    this.#transport.close();
  }

  /**
   * Appends the ranges in order, resuming after broken connections. Fails with DATA_CORRUPT if a run or node is gone.
   */
  async copy(node: string, ranges: readonly FetchRange[], target: ByteTarget): Promise<void> {
    let left = remaining(ranges, 0);
    let batchSize = RUN_RANGES_MAX;
    let retries = new Retries(ports, RETRY_POLICY);
    while (left[0] !== undefined) {
      const [{ attempt }, requested] = [left[0], left.slice(0, batchSize)];
      const named = requested.map((range) => `${range.attempt}/${range.file}/${range.from}/${range.to}`);
      const path = `${RUNS_PATH}${node}/${this.#job}?ranges=${named.join()}`;
      let length = 0;
      try {
        const response = await this.#transport.open(this.#url, { method: "GET", path });
        if (response.status !== 200) await response.bytes(); // fails with the node's error
        for await (const chunk of response.chunks()) {
          target.append(chunk);
          length += chunk.length;
          if (retries.attempt > 1) retries = new Retries(ports, RETRY_POLICY);
          this.#heartbeat();
        }
        if (remaining(requested, length).length > 0) throw new Error("the response is too short");
      } catch (error) {
        if (hasCode(error, "NOT_FOUND")) {
          if (requested.length === 1) throw lostRuns(attempt, error.message, error);
          batchSize = 1; // the master needs to know which attempt's run failed
          continue;
        }
        if (hasCode(error, "UNREACHABLE") && error.details["reason"] === NODE_UNREACHABLE)
          throw new AlthingError("DATA_CORRUPT", error.message, { details: { node }, cause: error });
        if (!(await retries.wait())) throw error;
      } finally {
        left = remaining(left, length);
      }
    }
  }
}

/** Returns what remains of the ranges after `length` bytes. */
function remaining(ranges: readonly FetchRange[], length: number): readonly FetchRange[] {
  let rest = length;
  return ranges.flatMap((range) => {
    const done = Math.min(rest, range.to - range.from);
    rest -= done;
    return range.from + done < range.to ? { ...range, from: range.from + done } : [];
  });
}
