/**
 * One step of the check: a command in its own process group, with captured output and a timeout. When it exits or times
 * out, the whole group is killed, so no processes are left behind.
 */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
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
  /** No other step runs concurrently with this one. */
  readonly isAlone?: boolean;
  /** The file to which a test runner writes its counts; undefined for a step without tests. */
  readonly report: string | undefined;
}

export interface StepResult {
  /** `late`: killed at its timeout. */
  readonly ending: "passed" | "failed" | "late";
  readonly output: string;
  readonly elapsedMs: number;
}

/** `onLine` receives each line of the standard output while the step runs. */
export async function runStep(step: Step, onLine: (line: string) => void = () => undefined): Promise<StepResult> {
  const started = performance.now();
  const [program, ...args] = step.command;
  // With NO_COLOR and CI the output is the same on every machine.
  const env = { ...process.env, ...step.env, NO_COLOR: "1", CI: "1" };
  const child = spawn(program, args, { cwd: root, env, detached: true, stdio: ["ignore", "pipe", "pipe"] });
  running.add(child.pid ?? 0);
  const chunks: Buffer[] = [];
  child.stdout.on("data", (chunk: Buffer) => chunks.push(chunk));
  child.stderr.on("data", (chunk: Buffer) => chunks.push(chunk));
  createInterface({ input: child.stdout }).on("line", onLine);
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
