/**
 * The master's handle for an executor: a child process that runs the user's functions.
 *
 * executor/minimal-environment. It inherits only PATH, the time zone and the locale: the rest may contain passwords.
 * executor/kills-descendants. `kill` ends it and all processes that it has started.
 */
import { type ChildProcess, fork } from "node:child_process";
import { mkdirSync } from "node:fs";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import { messageOf } from "../base/errors.ts";
import type { S3Source } from "../client/s3-client.ts";
import { withPipes } from "../host/child-pipes.ts";
import { siblingModule } from "../host/sibling-module.ts";
import { childEnvironment } from "./child-environment.ts";
import { ConfinedChild, type ExecutorSandbox } from "./confined-child.ts";
import type { ExecutorCommand, ExecutorReport, S3AccessRequest, S3AccessResponse } from "./executor-messages.ts";
import { excessOf } from "./executor-usage.ts";

export interface ExecutorHandlers {
  readonly onReport: (report: ExecutorReport) => void;
  /** Only a process that is not confined can ask. */
  readonly s3Access?: S3Source;
  /** Called for each line that the functions print. */
  readonly onLine: (line: string) => void;
  readonly onExit: (reason: string) => void;
}

export interface ExecutorOptions {
  /** Its working directory, which is created. */
  readonly directory: string;
  readonly heapMb: number;
  /** The disk space that tasks must leave free. It is killed at half of that. Default 0. */
  readonly reserveBytes?: number;
  /** Undefined: the process is not confined. */
  readonly sandbox: ExecutorSandbox | undefined;
  /** The directory for compiled code. Default: the one that all processes of this user share. */
  readonly compileCache?: string | undefined;
}

export const executorModule: string = fileURLToPath(siblingModule(import.meta.url, "job-executor"));

/** The default of the option `memoryMb`. */
export const HEAP_MB = 512;

/** The maximum number of lines shown per executor. A map that prints every record would flood the output. */
const LINES_MAX = 200;
/** Longer lines are truncated: a node buffers the lines of all jobs in one process. */
const LINE_CHARACTERS = 10_000;
/** How long to wait for the pipes to drain after a process exits. */
const LAST_LINES_MS = 1_000;
/** The young generation in MiB. With Node.js's initial 1 MiB, a map would collect garbage every 200 KB of input. */
const YOUNG_MB = 16;

export class ExecutorProcess {
  /** Undefined: it could not be started. */
  #child: ChildProcess | undefined;
  #confined: ConfinedChild | undefined;
  readonly #options: ExecutorOptions;
  #lastLine = "";
  #lines = 0;
  /** Why we killed it. */
  #reason: string | undefined;

  /** Never throws: `onExit` also reports a failure to start. */
  constructor(options: ExecutorOptions, handlers: ExecutorHandlers) {
    this.#options = options;
    try {
      this.#start(options, handlers);
    } catch (error) {
      setImmediate(handlers.onExit, `Its process did not start: ${messageOf(error)}`);
    }
  }

  get directory(): string {
    return this.#options.directory;
  }

  #start(options: ExecutorOptions, { onReport, s3Access, onLine, onExit }: ExecutorHandlers): void {
    const { directory, heapMb, sandbox, compileCache } = options;
    mkdirSync(directory, { recursive: true });
    const env = { ...childEnvironment(compileCache), TMPDIR: directory };
    const execArgv = [
      `--max-old-space-size=${heapMb}`,
      `--min-semi-space-size=${YOUNG_MB}`,
      "--disable-warning=ExperimentalWarning",
      "--disable-warning=MODULE_TYPELESS_PACKAGE_JSON", // it would name a package.json that `unpackProgram` wrote
    ];
    let child: ChildProcess;
    if (sandbox === undefined) {
      child = fork(executorModule, [], {
        ...{ cwd: directory, env, execArgv },
        serialization: "advanced",
        stdio: ["ignore", "pipe", "pipe", "ipc"],
        // Its own process group: for executor/kills-descendants, and so that Ctrl-C does not end it before its master
        detached: true,
      });
      withPipes(child).on("message", (received) => {
        const message = received as ExecutorReport | S3AccessRequest; // our own program sends them
        if (message.type === "s3-access") void this.#respond(message, s3Access);
        else onReport(message);
      });
    } else {
      const onViolation = (reason: string): void => this.kill(reason);
      const args = [...execArgv, executorModule];
      this.#confined = new ConfinedChild({ sandbox, directory, args, env, onReport, onViolation });
      child = this.#confined.process;
    }
    this.#child = child;
    const lines = (stream: Readable | null): void => {
      if (stream === null) return;
      eachLine(stream, (line) => {
        if (line.includes("heap out of memory")) this.#reason ??= `It needs more than ${heapMb} MiB of memory`;
        if (line.trim() !== "") this.#lastLine = line.trim();
        if (++this.#lines <= LINES_MAX) onLine(line);
        else if (this.#lines === LINES_MAX + 1) onLine("… more lines are not shown");
      });
    };
    lines(child.stdout);
    lines(child.stderr);
    child.on("error", (error) => {
      this.#reason ??= error.message;
    });
    let hasEnded = false;
    // `close` comes after the last line, which may say why. A process that could not be started has only `error`.
    const end = (code: number | null, signal: string | null): void => {
      if (hasEnded) return;
      hasEnded = true;
      const reason = this.#reason ?? this.#describe(code, signal);
      if (this.#confined === undefined) onExit(reason);
      else void this.#confined.ended().then(() => onExit(reason)); // executor/dead-before-cleanup
    };
    child.on("close", end);
    child.on("exit", () => {
      this.#killGroup(); // executor/kills-descendants: processes that a function started and left running
      // A program that has left the group may keep the pipes open, and `close` would wait for it.
      const closePipes = (): void => {
        for (const stream of child.stdio) stream?.destroy();
      };
      setTimeout(closePipes, LAST_LINES_MS).unref();
    });
    if (child.pid === undefined) setImmediate(end, null, null);
  }

  async #respond({ type, id, expiredToken }: S3AccessRequest, source: S3Source | undefined): Promise<void> {
    const response: S3AccessResponse = { type, id, access: (await source?.(expiredToken).catch(messageOf)) ?? {} };
    if (this.#child?.connected === true) this.#child.send(response, () => undefined);
  }

  send(command: ExecutorCommand): void {
    if (this.#confined !== undefined) this.#confined.send(command);
    else if (this.#child?.connected === true) this.#child.send(command, () => undefined); // `onExit` reports an exit
  }

  kill(reason: string): void {
    this.#reason ??= reason;
    this.#killGroup();
  }

  /** executor/bounded-usage */
  async checkUsage(): Promise<void> {
    const pid = this.#child?.pid;
    if (pid === undefined || process.platform !== "linux") return;
    const { heapMb, directory, reserveBytes = 0 } = this.#options;
    try {
      const processes = (await this.#confined?.processes()) ?? { proc: "/proc", pid, isSandbox: false };
      // The writes of a task stop at the whole reserve, with a better message (task-disk/reserve).
      const excess = await excessOf(processes, { heapMb, directory, reserveBytes: reserveBytes / 2 });
      if (excess !== undefined) this.kill(excess);
    } catch {
      // It has just exited, and `onExit` reports that.
    }
  }

  #killGroup(): void {
    const pid = this.#child?.pid;
    if (pid === undefined) return;
    try {
      process.kill(-pid, "SIGKILL");
    } catch {
      this.#child?.kill("SIGKILL"); // the group is gone, or this system has no process groups
    }
  }

  #describe(code: number | null, signal: string | null): string {
    const how = signal === null ? `with exit code ${code}` : `by ${signal}`;
    return `Its process was ended ${how}${this.#lastLine === "" ? "" : `: ${this.#lastLine}`}`;
  }
}

function eachLine(stream: Readable, onLine: (line: string) => void): void {
  let rest = "";
  stream.setEncoding("utf8").on("data", (text: string) => {
    const lines = (rest + text).split(/\r?\n/).map((line) => line.slice(0, LINE_CHARACTERS));
    rest = lines.pop() ?? "";
    for (const line of lines) onLine(line);
  });
  stream.on("end", () => {
    if (rest !== "") onLine(rest);
  });
}
