/**
 * The supervisor's handle on the child process of one node.
 *
 * The node reports events as JSON lines on stdout (`node-events.ts`). It logs to its own file, so nothing blocks or is
 * lost when the supervisor dies. Its stdin is a pipe that carries state updates for the console (`supervisor-link.ts`).
 * When that pipe closes, the node knows that the supervisor has exited.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { createInterface } from "node:readline";
import { Deferred } from "../../base/deferred.ts";
import { type NodeEvent, parseNodeEvent } from "./node-events.ts";

export interface NodeCommand {
  readonly file: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string | undefined>>;
}

export interface NodeExit {
  readonly pid: number;
  readonly code: number | null;
  readonly signal: string | null;
  /** The error that the node reported before it ended, if any. */
  readonly reason: string | undefined;
  readonly next: string | undefined;
}

export class NodeProcess {
  readonly pid: number;
  readonly exited: Promise<NodeExit>;
  readonly #child: ChildProcess;
  #failure: Extract<NodeEvent, { event: "failed" }> | undefined;

  /** Fails only if the process cannot be created. */
  static async spawn(
    command: NodeCommand,
    options: { readonly logFile: string; readonly onEvent: (event: NodeEvent) => void },
  ): Promise<NodeProcess> {
    const log = openSync(options.logFile, "a");
    try {
      const child = spawn(command.file, command.args, {
        stdio: ["pipe", "pipe", log],
        env: { ...process.env, ...command.env },
        detached: true, // Ctrl-C in the terminal reaches only the supervisor, which then shuts down its nodes
      });
      await once(child, "spawn");
      return new NodeProcess(child, options.onEvent);
    } finally {
      closeSync(log);
    }
  }

  private constructor(child: ChildProcess, onEvent: (event: NodeEvent) => void) {
    this.#child = child;
    this.pid = child.pid ?? 0;
    child.stdin?.on("error", () => undefined); // the pipe breaks if the child dies first
    const exited = new Deferred<NodeExit>();
    this.exited = exited.promise;
    if (child.stdout !== null) {
      createInterface({ input: child.stdout }).on("line", (line) => {
        const event = parseNodeEvent(line);
        if (event === undefined) return;
        if (event.event === "failed") this.#failure = event;
        onEvent(event);
      });
    }
    // `close` comes after the last line of stdout, so a `failed` event has been read by then.
    child.once("close", (code, signal) => {
      exited.resolve({ pid: this.pid, code, signal, reason: this.#failure?.message, next: this.#failure?.next });
    });
  }

  get running(): boolean {
    return this.#child.exitCode === null && this.#child.signalCode === null;
  }

  /** Writes one line to the node's stdin. */
  send(line: string): void {
    if (this.running) this.#child.stdin?.write(`${line}\n`);
  }

  kill(signal: "SIGTERM" | "SIGKILL" | "SIGSTOP" | "SIGCONT"): void {
    if (this.running) this.#child.kill(signal);
  }

  /** Requests a graceful shutdown, and kills the node after `graceMs`. */
  async stop(graceMs: number): Promise<NodeExit> {
    if (process.platform === "win32") {
      this.#child.stdin?.end(); // every signal would end the process at once
    } else {
      this.kill("SIGTERM");
      this.kill("SIGCONT"); // a suspended process would not handle SIGTERM
    }
    const timer = setTimeout(() => this.kill("SIGKILL"), graceMs);
    try {
      return await this.exited;
    } finally {
      clearTimeout(timer);
    }
  }
}
