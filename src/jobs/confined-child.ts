/**
 * An executor in a sandbox (`host/job-sandbox.ts`), as its worker sees it. The worker is not confined, so it treats the
 * executor's messages and files as hostile.
 *
 * executor/solicited-reports. An executor gets one final report for each command, so it cannot flood the database.
 * executor/dead-before-cleanup. `ended` resolves only when no process of the sandbox is left. Until then one of them
 *     could still write to the directory that the worker removes.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import type { Duplex, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { setTimeout as pause } from "node:timers/promises";
import { messageOf } from "../base/errors.ts";
import { withPipes } from "../host/child-pipes.ts";
import { type SandboxOptions, sandboxCommand } from "../host/job-sandbox.ts";
import { syscallFilter } from "../host/syscall-filter.ts";
import { CHANNEL_FD, CONFINED_FLAG, onReports, sendCommand } from "./confined-channel.ts";
import type { ExecutorCommand, ExecutorReport } from "./executor-messages.ts";
import type { Processes } from "./executor-usage.ts";
import { adoptRuns } from "./stored-runs.ts";

export interface ExecutorSandbox extends Omit<SandboxOptions, "temporary" | "filterFd"> {
  /** The job's directory of map output on this node, which it can only read. `load` may name a new path for it. */
  readonly runsDirectory: string;
}

export interface ConfinedOptions {
  readonly sandbox: ExecutorSandbox;
  /** The executor's working directory. Its parent is private to the worker. */
  readonly directory: string;
  /** The arguments of Node.js. */
  readonly args: readonly string[];
  readonly env: NodeJS.ProcessEnv;
  readonly onReport: (report: ExecutorReport) => void;
  /** The caller must kill the executor. */
  readonly onViolation: (reason: string) => void;
}

const INFO_FD = 4;
const FILTER_FD = 5;
const POLL_MS = 10;

export class ConfinedChild {
  readonly process: ChildProcess;
  readonly #options: ConfinedOptions;
  readonly #channel: Duplex;
  /** The id of the sandbox's init process on the host. Undefined: bubblewrap failed before it started one. */
  readonly #init: Promise<number | undefined>;
  #pendingCommands = 0;
  /** Where `sandbox.runsDirectory` is now. Inside the sandbox, it keeps its path. */
  #runsDirectory: string;

  constructor(options: ConfinedOptions) {
    const { sandbox, directory, args, env } = options;
    const { writable = [], readable = [], runsDirectory } = sandbox;
    this.#options = options;
    this.#runsDirectory = runsDirectory;
    const temporary = join(directory, "tmp");
    for (const path of [temporary, runsDirectory]) mkdirSync(path, { recursive: true });
    const paths = { temporary, writable: [...writable, directory], readable: [...readable, runsDirectory] };
    const [program = "", ...flags] = sandboxCommand({ ...sandbox, ...paths, filterFd: FILTER_FD });
    const command = [...flags, "--chdir", directory, "--info-fd", String(INFO_FD), "--", process.execPath];
    const child = spawn(program, [...command, ...args, CONFINED_FLAG], {
      env,
      stdio: ["ignore", "pipe", "pipe", "pipe", "pipe", "pipe"],
      detached: true, // also removes the controlling terminal, into which a job could otherwise inject input
    });
    this.process = withPipes(child);
    this.#channel = child.stdio[CHANNEL_FD] as Duplex; // a pipe is a socket
    this.#init = initIn(child.stdio[INFO_FD] as Duplex);
    const filter = child.stdio.at(FILTER_FD) as Duplex;
    filter
      .on("error", () => undefined)
      .resume()
      .end(syscallFilter());
    this.#channel.on("error", () => undefined); // its exit is reported
    onReports(this.#channel, (report) => this.#receive(report));
  }

  send(command: ExecutorCommand): void {
    this.#pendingCommands++;
    if (!this.#channel.writable) return;
    if (command.type !== "load" || command.runStorage === undefined) return sendCommand(this.#channel, command);
    this.#runsDirectory = command.runStorage.directory;
    const runStorage = { ...command.runStorage, directory: this.#options.sandbox.runsDirectory };
    sendCommand(this.#channel, { ...command, runStorage });
  }

  /** The executor is process 2 of the sandbox. */
  async processes(): Promise<Processes> {
    const proc = join("/proc", String(await this.#init), "root", "proc");
    // Until bubblewrap has changed its root, that is the machine's own `/proc`.
    return { proc, pid: 2, isSandbox: statSync(proc).dev !== statSync("/proc").dev };
  }

  /** executor/dead-before-cleanup. Call it after bubblewrap has exited. Init exits after all other processes. */
  async ended(): Promise<void> {
    const init = await this.#init;
    while (init !== undefined && killIfRunning(init)) await pause(POLL_MS);
  }

  #receive(report: ExecutorReport | undefined): void {
    const { directory, onReport, onViolation } = this.#options;
    const reject = (reason: string): void => {
      this.#channel.destroy();
      onViolation(reason);
    };
    if (report === undefined) return reject("It sent an invalid report");
    // executor/solicited-reports
    if (report.type !== "progress" && --this.#pendingCommands < 0) return reject("It sent a report without a task");
    if (report.type === "done") {
      const places = { from: directory, via: dirname(directory), to: this.#runsDirectory };
      try {
        adoptRuns(places, report.attempt, report.output.stored);
      } catch (error) {
        return reject(`Its map output cannot be stored: ${messageOf(error)}`);
      }
    }
    onReport(report);
  }
}

/** Bubblewrap writes this descriptor before it starts the command, which does not inherit it. */
async function initIn(info: Readable): Promise<number | undefined> {
  const json = await text(info).catch(() => "");
  const [, pid] = /"child-pid": *(\d+)/.exec(json) ?? [];
  return pid === undefined ? undefined : Number(pid);
}

function killIfRunning(pid: number): boolean {
  try {
    if (/^State:\s+[ZX]/m.test(readFileSync(`/proc/${pid}/status`, "utf8"))) return false;
    return process.kill(pid, "SIGKILL");
  } catch {
    return false; // it has been reaped
  }
}
