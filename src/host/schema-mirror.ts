/**
 * The schema mirror in a child process: PGlite needs about 500 MB, and releases them only when its process exits. The
 * process starts with the first query, and exits after a few idle minutes.
 */
import { type ChildProcess, fork } from "node:child_process";
import { fileURLToPath } from "node:url";
import type { MirrorQuery, MirrorResponse, SchemaMirror } from "../sql/contract/schema-mirror.ts";
import { SqlError } from "../sql/sql-error.ts";
import { siblingModule } from "./sibling-module.ts";

/** A request to the process: what to do in which schema. `statements` is set only if it has another schema loaded. */
export interface MirrorRequest {
  readonly statements?: readonly string[];
  readonly statistics?: MirrorQuery["statistics"];
  readonly databases: readonly string[];
  readonly roles: readonly string[];
  readonly sizes: Readonly<Record<string, number>>;
  readonly searchPath: string;
  readonly text: string;
  /** Absent: describe the query. */
  readonly parameters?: readonly (string | null)[];
}

export type MirrorReply =
  /** The schema is ready, and the query itself begins. */
  | { readonly isStarted: true }
  | { readonly result: unknown }
  | {
      readonly error: {
        readonly sqlState: string;
        readonly message: string;
        readonly detail: string | undefined;
        readonly hint: string | undefined;
      };
    };

/** There are few queries, and each runs once: optimizing takes longer than running barely compiled code. */
const V8_FLAGS = ["--liftoff-only", "--wasm-lazy-compilation"];
const IDLE_MS = 5 * 60_000;
/** PGlite cannot cancel a query: ending the process is the only way. */
const RESPONSE_TIMEOUT_MS = 120_000;
/** A cancelled query gets this long to finish on its own, because a new process takes seconds to start. */
const CANCELLED_MS = 500;

const cancelled = (): SqlError => new SqlError("57014", "canceling statement due to user request");

/** The process, and the request that waits for its response: one query at a time. */
interface Running {
  readonly child: ChildProcess;
  started: (() => void) | undefined;
  waiting: { readonly resolve: (result: unknown) => void; readonly reject: (error: SqlError) => void } | undefined;
}

export class ChildSchemaMirror implements SchemaMirror {
  #running: Running | undefined;
  /** The schema that the process has loaded. */
  #schema: string | undefined;
  #idle: NodeJS.Timeout | undefined;
  #isClosed = false;
  /** Serializes queries: a new schema must not come between another one and its response. */
  #last: Promise<unknown> = Promise.resolve();

  describe(query: MirrorQuery): ReturnType<SchemaMirror["describe"]> {
    // The process's response to this request
    return this.#enqueue(query, undefined) as ReturnType<SchemaMirror["describe"]>;
  }

  query(query: MirrorQuery, parameters: readonly (string | null)[]): Promise<MirrorResponse> {
    return this.#enqueue(query, parameters) as Promise<MirrorResponse>;
  }

  #enqueue(query: MirrorQuery, parameters: readonly (string | null)[] | undefined): Promise<unknown> {
    const result = this.#last.then(() => this.#send(query, parameters));
    this.#last = result.catch(() => undefined);
    const { signal } = query;
    if (signal === undefined) return result;
    return new Promise((resolve, reject) => {
      if (signal.aborted) reject(cancelled());
      signal.addEventListener("abort", () => reject(cancelled()), { once: true });
      result.then(resolve, reject);
    });
  }

  async #send(
    { schema, statements, signal, ...query }: MirrorQuery,
    parameters: readonly (string | null)[] | undefined,
  ): Promise<unknown> {
    if (this.#isClosed) throw new SqlError("57P03", "the node is closing");
    if (signal?.aborted === true) throw cancelled();
    clearTimeout(this.#idle);
    const running = (this.#running ??= this.#start());
    const isNew = this.#schema !== schema;
    const request: MirrorRequest = {
      ...query,
      ...(isNew ? { statements: statements() } : {}),
      ...(parameters === undefined ? {} : { parameters }),
    };
    if (isNew) this.#schema = undefined; // until it has all of the new one
    const kill = (): void => void running.child.kill("SIGKILL");
    let killTimer = setTimeout(kill, RESPONSE_TIMEOUT_MS);
    const cancel = (): void => {
      clearTimeout(killTimer);
      killTimer = setTimeout(kill, CANCELLED_MS);
    };
    // Not while the process starts or loads the schema: sessions with a short timeout would never get a response.
    running.started = () => (signal?.aborted === true ? cancel() : signal?.addEventListener("abort", cancel));
    try {
      const result = await new Promise((resolve, reject) => {
        running.waiting = { resolve, reject };
        running.child.send(request, (error) => error !== null && this.#ended(running));
      });
      if (this.#running === running) this.#schema = schema;
      return result;
    } finally {
      clearTimeout(killTimer);
      signal?.removeEventListener("abort", cancel);
      this.#idle = setTimeout(() => this.#end(), IDLE_MS);
      this.#idle.unref();
    }
  }

  #start(): Running {
    const child = fork(fileURLToPath(siblingModule(import.meta.url, "schema-mirror-main")), [], {
      serialization: "advanced",
      execArgv: V8_FLAGS,
      stdio: ["ignore", "ignore", "inherit", "ipc"],
    });
    const running: Running = { child, started: undefined, waiting: undefined };
    child.on("message", (message) => {
      const reply = message as MirrorReply; // from our own process
      if ("isStarted" in reply) return running.started?.();
      const { waiting } = running;
      running.waiting = undefined;
      if ("error" in reply) {
        const { sqlState, message: text, detail, hint } = reply.error;
        waiting?.reject(new SqlError(sqlState, text, { detail, hint }));
      } else waiting?.resolve(reply.result);
    });
    child.on("error", () => this.#ended(running)); // it could not start, or no longer accepts messages
    child.once("exit", () => this.#ended(running));
    child.unref();
    child.channel?.unref();
    return running;
  }

  /** Another process may run by now. */
  #ended(running: Running): void {
    if (this.#running === running) {
      this.#running = undefined;
      this.#schema = undefined;
    }
    running.child.kill();
    running.waiting?.reject(
      new SqlError("57P02", "the process that evaluates catalog queries has exited", {
        hint: "Retry the query, which starts a new process.",
      }),
    );
    running.waiting = undefined;
  }

  #end(): void {
    if (this.#running !== undefined) this.#ended(this.#running);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#idle);
    this.#end();
    await this.#last;
  }
}
