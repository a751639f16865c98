/** Two sessions of one server, for the tests of point programs. */
import { expect, vi } from "vitest";
import type { SqlServerOptions } from "../../contract/sql-server-options.ts";
import { PointRunner } from "../point-runner.ts";
import type { ExecutionPath } from "./execution-paths.ts";
import { MemoryServer, type TestSession } from "./memory-server.ts";

/** No CPU time passes, because a program stops at the end of a time slice. */
const steps: NonNullable<SqlServerOptions["steps"]> = {
  watchdog: { cpuMs: () => 0, run: (compute) => ({ value: compute() }), isHeapLow: () => false },
  stepMsMax: () => 1_000,
};

export interface PointSessions {
  readonly memory: MemoryServer;
  readonly server: ReturnType<MemoryServer["newServer"]>;
  readonly a: TestSession;
  readonly b: TestSession;
  /** Starts a statement, checks that it waits, and returns a function for its result. */
  readonly waiting: (session: TestSession, text: string) => Promise<() => Promise<string>>;
}

export async function openSessions(
  path: ExecutionPath | undefined,
  options: Partial<SqlServerOptions>,
  schema: string,
): Promise<PointSessions> {
  const memory = new MemoryServer();
  const server = memory.newServer(2, { steps, ...options }, path);
  const [a, b] = [await memory.connect(server), await memory.connect(server)];
  expect((await a.run(schema)).filter((result) => /^\d\w{4} /.test(result))).toEqual([]);
  await a.lease();
  const waiting = async (session: TestSession, text: string): Promise<() => Promise<string>> => {
    let isDone = false;
    const results = session.start(text).finally(() => (isDone = true));
    await memory.cluster.pass(50);
    expect(isDone, `${text} waits`).toBe(false);
    return async () => (await memory.until(results)).join();
  };
  return { memory, server, a, b, waiting };
}

/** Returns a function that counts the statements that a point program has completed since its last call. */
export function countPrograms(): () => number {
  const spy = vi.spyOn(PointRunner.prototype, "run");
  return () => {
    const { length } = spy.mock.settledResults.filter(({ type, value }) => type === "fulfilled" && value !== undefined);
    spy.mockClear();
    return length;
  };
}
