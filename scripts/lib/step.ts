/**
 * One step of the check: a command in its own process group, with captured output and a timeout. When it exits or times
 * out, the whole group is killed, so no processes are left behind.
 */
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { getPriority, setPriority } from "node:os";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { root } from "./repository.ts";

export interface Step {
  readonly name: string;
  readonly command: readonly [program: string, ...args: string[]];
  /** The names of steps that must pass first. */
  readonly after: readonly string[];
  readonly limitMs: number;
  /** Added to the environment. */
  readonly env?: Readonly<Record<string, string>>;
  /** The number of test files, for the progress line. */
  readonly fileCount?: number;
  /** Only background steps run concurrently with this one. */
  readonly isAlone?: boolean;
  /** The step does not depend on real time. It waits for the step that runs alone, and uses the CPU time that it leaves. */
  readonly isBackground?: boolean;
  /** The file to which a test runner writes its counts; undefined for a step without tests. */
  readonly report: string | undefined;
}

export interface StepResult {
  /** `late`: killed at its timeout. */
  readonly ending: "passed" | "failed" | "late";
  readonly output: string;
  readonly elapsedMs: number;
}

export interface StepOptions {
  /** Receives each line of the standard output while the step runs. */
  readonly onLine?: (line: string) => void;
  /** The step has a low priority until this promise resolves. */
  readonly yieldsUntil?: Promise<void> | undefined;
}

export async function runStep(step: Step, { onLine, yieldsUntil }: StepOptions = {}): Promise<StepResult> {
  const started = performance.now();
  const [program, ...args] = step.command;
  // With NO_COLOR and CI the output is the same on every machine.
  const env = { ...process.env, ...step.env, NO_COLOR: "1", CI: "1" };
  const child = spawn(program, args, { cwd: root, env, detached: true, stdio: ["ignore", "pipe", "pipe"] });
  running.add(child.pid ?? 0);
  if (yieldsUntil !== undefined && child.pid !== undefined) void lowerPriority(child.pid, yieldsUntil);
  const chunks: Buffer[] = [];
  child.stdout.on("data", (chunk: Buffer) => chunks.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => chunks.push(chunk));
  if (onLine !== undefined) createInterface({ input: child.stdout }).on("line", onLine);
  const closed = new Promise<void>((resolve) => child.on("close", () => resolve()));
  let late = false;
  const timer = setTimeout(() => {
    late = true;
    killGroup(child.pid);
  }, step.limitMs);
  const status = await new Promise<number | string>((resolve) => {
    child.on("error", (error) => resolve(error.message));
    child.on("exit", (code, signal) => resolve(code ?? signal ?? "no status"));
  });
  clearTimeout(timer);
  killGroup(child.pid); // kills leftover processes, which may keep the pipes open
  await closed;
  running.delete(child.pid ?? 0);
  const notes = late ? `\nKilled after ${step.limitMs / 1000} s` : typeof status === "string" ? `\n${status}` : "";
  return {
    ending: late ? "late" : status === 0 ? "passed" : "failed",
    output: Buffer.concat(chunks).toString("utf8") + notes,
    elapsedMs: performance.now() - started,
  };
}

/** The step gets 6 % of a busy core, which is enough to start its processes in time. */
const BACKGROUND_NICE = 12;

/**
 * Linux may share the CPU equally between sessions whatever their nice values ("autogroup" in sched(7)), and each step
 * is a session. Only the value of a session can be lowered again without privileges.
 */
async function lowerPriority(pid: number, until: Promise<void>): Promise<void> {
  setPriority(pid, Math.max(BACKGROUND_NICE, getPriority()));
  await setSessionNice(pid, BACKGROUND_NICE);
  await until;
  await setSessionNice(pid, 0);
}

async function setSessionNice(pid: number, nice: number): Promise<void> {
  try {
    if (running.has(pid)) writeFileSync(`/proc/${pid}/autogroup`, String(nice));
  } catch (error) {
    // Linux accepts ten changes per second. Other errors mean that there are no autogroups, or that the step has ended.
    if (!(error instanceof Error && "code" in error && error.code === "EAGAIN")) return;
    await sleep(100);
    await setSessionNice(pid, nice);
  }
}

const running = new Set<number>();

/** Kills every running step, when the check is interrupted. */
export function killRunningSteps(): void {
  for (const pid of running) killGroup(pid);
}

function killGroup(pid: number | undefined): void {
  if (pid === undefined || pid === 0) return;
  try {
    process.kill(-pid, "SIGKILL");
  } catch {
    // The process group has already exited.
  }
}
