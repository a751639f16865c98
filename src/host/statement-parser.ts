/**
 * Large statements are parsed in a child process: a megabyte takes a second, during which the node's thread could send
 * no heartbeats. A worker thread would not do, because the C library's allocator retains the memory that a thread has
 * freed: a few hundred megabytes after a few SQL strings of 10 MB.
 *
 * parser-process/isolated-failure. Every SQL text gets one response. If parsing takes too long or is cancelled, or the
 *     process dies, only that text fails: the others continue in a new process.
 * parser-process/bounded-memory. The process parses one text at a time. Its memory for that is limited, and is released
 *     with the process, which exits when idle for some time, and after each huge text.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { Socket } from "node:net";
import { fileURLToPath } from "node:url";
import { deserialize } from "node:v8";
import { SqlError } from "../sql/sql-error.ts";
import type { PackedStatements, StatementParser } from "../sql/syntax/packed-statements.ts";
import type { MemoryBudget } from "./memory-budget.ts";
import { receiveMessages, sendMessage } from "./parser-pipe.ts";
import { siblingModule } from "./sibling-module.ts";
import type { ParserReply } from "./statement-parser-main.ts";

export interface ParserOptions {
  /** The timeout for one SQL text. 64 MB, the longest that is accepted, take about half of it. */
  readonly parseMs?: number;
  /** The heap of the process, without the memory of the parser itself. */
  readonly heapMbMax?: number;
  /** Lowers the default of `heapMbMax`. */
  readonly memory?: MemoryBudget;
}

const PARSE_MS = 120_000;
/** The syntax tree of a statement takes about fifty times the memory of its text. */
const HEAP_MB_MAX = 2_048;
const IDLE_MS = 10_000;
/** Starting a process usually takes much less time than parsing this many characters. */
const HUGE_TEXT = 4 * 1024 * 1024;

/** Four times the usual stack, for deep trees. And the parser is not optimized: see `cli/v8-flags.ts`. */
const V8_FLAGS = ["--stack-size=3900", "--no-wasm-dynamic-tiering", "--no-wasm-tier-up"];

interface Job {
  readonly text: string;
  readonly resolve: (packed: PackedStatements) => void;
  readonly reject: (error: SqlError) => void;
}

export class ChildStatementParser implements StatementParser {
  readonly #parseMs: number;
  readonly #heapMbMax: number;
  readonly #queue: Job[] = [];
  #running: Job | undefined;
  #child: ChildProcess | undefined;
  /** The timeout of the running text, or the idle timeout. */
  #timer: NodeJS.Timeout | undefined;

  constructor({ parseMs = PARSE_MS, heapMbMax, memory }: ParserOptions = {}) {
    this.#parseMs = parseMs;
    this.#heapMbMax =
      heapMbMax ?? Math.min(HEAP_MB_MAX, Math.ceil((memory?.partBytesMax ?? Number.POSITIVE_INFINITY) / 2 ** 20));
  }

  parse(text: string, signal: AbortSignal): Promise<PackedStatements> {
    return new Promise((resolve, reject) => {
      const cancel = (): void => this.#abort(job, new SqlError("57014", "canceling statement due to user request"));
      const ended = (): void => signal.removeEventListener("abort", cancel);
      const job: Job = {
        text,
        resolve: (packed) => {
          ended();
          resolve(packed);
        },
        reject: (error) => {
          ended();
          reject(error);
        },
      };
      signal.addEventListener("abort", cancel, { once: true });
      this.#queue.push(job);
      if (signal.aborted) cancel();
      else this.#next();
    });
  }

  #next(): void {
    if (this.#running !== undefined) return;
    clearTimeout(this.#timer);
    const job = this.#queue.shift();
    this.#running = job;
    if (job === undefined) {
      this.#child?.unref();
      pipeOf(this.#child)?.unref();
      this.#timer = setTimeout(() => this.#end(), IDLE_MS).unref();
      return;
    }
    try {
      const child = (this.#child ??= this.#start());
      child.ref();
      const pipe = pipeOf(child);
      if (pipe !== undefined) sendMessage(pipe, job.text); // otherwise the child reports its error
    } catch (error) {
      return this.#onLost(error); // the system has no memory or no descriptor for it
    }
    const message = `canceling statement: parsing it took more than ${this.#parseMs / 1_000} s`;
    this.#timer = setTimeout(() => this.#abort(job, new SqlError("57014", message)), this.#parseMs).unref();
  }

  #start(): ChildProcess {
    const program = fileURLToPath(siblingModule(import.meta.url, "statement-parser-main"));
    const child = spawn(process.execPath, [...V8_FLAGS, `--max-old-space-size=${this.#heapMbMax}`, program], {
      stdio: ["ignore", "ignore", "ignore", "pipe"],
    });
    const lost = (cause?: unknown): void => {
      if (this.#child === child) this.#onLost(cause);
    };
    child.on("error", lost);
    child.on("exit", () => lost());
    const pipe = pipeOf(child);
    if (pipe === undefined) return child;
    pipe.on("error", lost);
    receiveMessages(pipe, (reply) => {
      if (this.#child === child) this.#onReply(deserialize(reply) as ParserReply); // from our own process
    });
    return child;
  }

  #onReply(reply: ParserReply): void {
    const job = this.#running;
    this.#running = undefined;
    if (job !== undefined && job.text.length >= HUGE_TEXT) this.#end(); // parser-process/bounded-memory
    if ("packed" in reply) job?.resolve(reply.packed);
    else {
      const { sqlState, message, position, hint } = reply.error;
      job?.reject(new SqlError(sqlState, message, { position, hint }));
    }
    this.#next();
  }

  /** parser-process/isolated-failure */
  #onLost(cause: unknown): void {
    this.#end();
    const job = this.#running;
    this.#running = undefined;
    const hint = "Send the rows in several statements, or with COPY.";
    job?.reject(new SqlError("53200", "out of memory while parsing the statement", { hint, cause }));
    if (job !== undefined) this.#next();
  }

  /** The parser cannot be interrupted, so its process ends if it works on this text. */
  #abort(job: Job, error: SqlError): void {
    const index = this.#queue.indexOf(job);
    if (index >= 0) this.#queue.splice(index, 1);
    else if (job !== this.#running) return;
    else {
      this.#running = undefined;
      this.#end();
      this.#next();
    }
    job.reject(error);
  }

  #end(): void {
    const child = this.#child;
    this.#child = undefined;
    if (child?.pid !== undefined) child.kill("SIGKILL");
  }

  /** Queued requests fail. Resolves when the process has exited. */
  async close(): Promise<void> {
    clearTimeout(this.#timer);
    const child = this.#child;
    if (child?.pid === undefined) return;
    const exited = new Promise((resolve) => child.once("exit", resolve));
    child.ref();
    for (const job of this.#queue.splice(0)) job.reject(closing());
    if (this.#running === undefined) this.#end();
    else this.#abort(this.#running, closing());
    await exited;
  }
}

/** undefined: the process has not started. */
function pipeOf(child: ChildProcess | undefined): Socket | undefined {
  const pipe = child?.pid === undefined ? undefined : child.stdio[3];
  return pipe instanceof Socket ? pipe : undefined;
}

const closing = (): SqlError => new SqlError("57P01", "terminating connection due to administrator command");
