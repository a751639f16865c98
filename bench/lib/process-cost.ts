/** What processes cost, from `/proc`. Linux only. */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/** A clock tick of `/proc`: 10 ms on every Linux that Node.js runs on. */
const TICK_MS = 10;

export interface Cost {
  readonly seconds: number;
  /** CPU time of all processes. */
  readonly cpuSeconds: number;
}

/** Runs the action, and waits until all processes have ended that it has started: only then the system counts them. */
export async function costOf(action: () => Promise<unknown> | undefined): Promise<Cost> {
  const before = cpuMs();
  const startedMs = performance.now();
  await action();
  const seconds = (performance.now() - startedMs) / 1_000;
  while (childrenOf(process.pid).length > 0) await sleep(20);
  return { seconds, cpuSeconds: (cpuMs() - before) / 1_000 };
}

/** The processes that `pid` has started itself. */
export function childrenOf(pid: number): readonly number[] {
  return readdirSync("/proc")
    .map(Number)
    .filter((one) => one > 0 && fieldsOf(one)[1] === String(pid));
}

/** The most memory that a process had so far. 0: it has ended. */
export const peakBytesOf = (pid: number): number => bytesOf(pid, /VmHWM:\s+(\d+)/);

/** The resident memory of a process, without the pages of files. */
export const anonymousBytesOf = (pid: number): number => bytesOf(pid, /RssAnon:\s+(\d+)/);

/** The memory of a process and of all below it, without the pages of files. */
export function treeAnonymousBytes(pid: number): number {
  return childrenOf(pid).reduce((sum, child) => sum + treeAnonymousBytes(child), anonymousBytesOf(pid));
}

function bytesOf(pid: number, line: RegExp): number {
  try {
    return Number(line.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? 0) * 1_024;
  } catch {
    return 0;
  }
}

/** User and system time of all threads since the start of the process, without its children. */
export function cpuMsOf(pid: number): number {
  const [user, system] = fieldsOf(pid).slice(11);
  if (user === undefined) throw new Error(`Process ${pid} has ended`);
  return (Number(user) + Number(system)) * TICK_MS;
}

export interface Activity {
  readonly cpuMs: number;
  /** How often a thread has gone to sleep. */
  readonly wakeUps: number;
}

/** Of the running threads of a process and of all below it. Unlike `cpuMsOf`, it is not rounded to clock ticks. */
export function activityOf(pid: number): Activity {
  const parts = childrenOf(pid).map(activityOf);
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    const read = (name: string): string => readFileSync(`/proc/${pid}/task/${thread}/${name}`, "utf8");
    const wakeUps = Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(read("status"))?.[1]);
    parts.push({ cpuMs: Number.parseInt(read("schedstat"), 10) / 1e6, wakeUps });
  }
  return sumOf(parts);
}

export const sumOf = (parts: readonly Activity[]): Activity =>
  parts.reduce((a, b) => ({ cpuMs: a.cpuMs + b.cpuMs, wakeUps: a.wakeUps + b.wakeUps }));

/** CPU time of a process and of all below it, those that run and those that have ended. */
export function treeCpuMs(pid: number): number {
  return childrenOf(pid).reduce((sum, child) => sum + treeCpuMs(child), cpuMs(pid));
}

/** CPU time of the programs that this process has run to their end. */
export const endedChildrenCpuMs = (): number => cpuMs() - cpuMsOf(process.pid);

/** Of a process, and of all that have ended below it. */
function cpuMs(pid = process.pid): number {
  const times = fieldsOf(pid).slice(11, 15); // user and system time, and the same of children
  return times.reduce((sum, ticks) => sum + Number(ticks), 0) * TICK_MS;
}

/** Fields from the third on. The second, the command's name, ends with the last bracket. */
function fieldsOf(pid: number): readonly string[] {
  try {
    return readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1)?.split(" ") ?? [];
  } catch {
    return []; // it has ended
  }
}
