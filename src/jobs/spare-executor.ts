/**
 * An executor that starts before its job is known, so that a small job does not wait for Node.js and our modules.
 *
 * spare-executor/one-job. It has run no user code when a pool adopts it, and it ends with that pool's job.
 */
import { type ExecutorHandlers, type ExecutorOptions, ExecutorProcess } from "./executor-process.ts";

const START_MS = 30_000;

export class SpareExecutor {
  readonly #process: ExecutorProcess;
  readonly #started = Promise.withResolvers<void>();
  readonly #exited = Promise.withResolvers<void>();
  #handlers: ExecutorHandlers | undefined;
  #hasExited = false;

  constructor(options: ExecutorOptions) {
    this.#process = new ExecutorProcess(options, {
      onLine: (line) => this.#handlers?.onLine(line),
      s3Access: async (expiredToken) => (await this.#handlers?.s3Access?.(expiredToken)) ?? {},
      onReport: (report) => (this.#handlers === undefined ? this.#started.resolve() : this.#handlers.onReport(report)),
      onExit: (reason) => {
        this.#hasExited = true;
        this.#started.resolve();
        this.#exited.resolve();
        this.#handlers?.onExit(reason);
      },
    });
    this.#process.send({ type: "prepare" });
    const late = setTimeout(() => void this.close(), START_MS).unref();
    void this.#started.promise.then(() => clearTimeout(late));
  }

  /** Resolves when it can be adopted, or has exited. */
  async started(): Promise<void> {
    await this.#started.promise;
  }

  /** Call it after `started`. Undefined: it has exited, or was adopted before (spare-executor/one-job). */
  adopt(handlers: ExecutorHandlers): ExecutorProcess | undefined {
    if (this.#hasExited || this.#handlers !== undefined) return undefined;
    this.#handlers = handlers;
    return this.#process;
  }

  /** Resolves when it has exited. */
  async close(): Promise<void> {
    if (!this.#hasExited) this.#process.kill("it is not needed any more");
    await this.#exited.promise;
  }
}
