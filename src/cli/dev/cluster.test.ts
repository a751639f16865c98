/**
 * When a node is started again after its process ended; small programs take the place of nodes. Real nodes:
 * `test/e2e/cli/cli-dev.test.ts`.
 */
// @slow
import { access, mkdtemp, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { type ClusterEvent, DevCluster } from "./cluster.ts";
import { planCluster } from "./plan.ts";

/**
 * Reports that it is ready and leads, and ends when its stdin closes.
 * While the file `broken` exists, it fails with a reason.
 */
const PROGRAM = `
  const say = (line) => process.stdout.write(JSON.stringify(line) + "\\n");
  if (require("node:fs").existsSync(process.argv[1])) {
    say({ event: "failed", message: "Cannot continue: it is broken" });
    process.exitCode = 1;
  } else {
    say({ event: "ready", id: 1, pid: process.pid, address: "a:1", peerAddress: "a:2" });
    say({ event: "leader-changed", leader: 1, term: 1 });
    process.stdin.resume().on("end", () => process.exit(0));
    process.on("SIGTERM", () => process.exit(0));
  }`;

describe("DevCluster", () => {
  let directory = "";
  let program = process.execPath;
  let cluster: DevCluster;
  let events: ClusterEvent[] = [];
  const types = (): readonly string[] => events.map(({ type }) => type);
  const pid = (): number => cluster.nodes()[0]?.pid ?? 0;
  const state = (): string | undefined => cluster.nodes()[0]?.state;
  const broken = (): string => path.join(directory, "broken");

  beforeEach(async () => {
    directory = await mkdtemp(path.join(os.tmpdir(), "althing-cluster-"));
    program = process.execPath;
    events = [];
    cluster = new DevCluster({
      plan: planCluster({ directory, nodes: 1, port: 7400, consensus: undefined }, undefined),
      command: () => ({ file: program, args: ["-e", PROGRAM, broken()] }),
      onEvent: (event) => events.push(event),
      restarts: { firstMs: 5, maxAttempts: 3, steadyMs: 60_000 },
    });
  });
  afterEach(async () => {
    await cluster.close();
    await rm(directory, { recursive: true, force: true });
  });

  test("restarts a node that was killed from outside, and reports both events", async () => {
    await cluster.start();
    const first = pid();
    process.kill(first, "SIGKILL");
    await expect.poll(() => [state(), pid() === first]).toEqual(["ready", false]);
    expect(events).toContainEqual(
      expect.objectContaining({
        type: "node-exited",
        expected: false,
        exit: expect.objectContaining({ signal: "SIGKILL" }),
      }),
    );
    expect(events).toContainEqual({ type: "node-restarts", id: 1, attempt: 1, maxAttempts: 3, inMs: 5 });
    expect(types().filter((type) => type === "node-ready")).toHaveLength(2);
  });

  test("leaves a node down that was killed by `kill`, until `startNode`", async () => {
    await cluster.start();
    await cluster.kill(1);
    await new Promise((resolve) => setTimeout(resolve, 50));
    expect([state(), types().includes("node-restarts")]).toEqual(["stopped", false]);
    await cluster.startNode(1);
    expect(state()).toBe("ready");
  });

  test("gives up after `maxAttempts` starts in a row, reports each cause, and can start the node later", async () => {
    await cluster.start();
    await writeFile(broken(), "");
    process.kill(pid(), "SIGKILL");
    await expect.poll(types).toContain("node-restarts-exhausted");
    const causes = events.flatMap((event) => (event.type === "node-exited" ? [event.exit.reason] : []));
    expect(causes).toEqual([undefined, ...Array<string>(3).fill("Cannot continue: it is broken")]);
    const waits = events.flatMap((event) => (event.type === "node-restarts" ? [event.inMs] : []));
    expect(waits).toEqual([5, 10, 20]);
    expect(events.at(-1)).toEqual({ type: "node-restarts-exhausted", id: 1, attempts: 3, log: cluster.logFile(1) });
    expect(state()).toBe("stopped");
    await expect(cluster.startNode(1)).rejects.toThrow("it is broken");
    expect(events.at(-1)?.type).toBe("node-exited"); // the caller got the error, so no event follows
    await rm(broken());
    await cluster.startNode(1);
    expect(state()).toBe("ready");
  });

  test("a first start that fails is not retried", async () => {
    await writeFile(broken(), "");
    await expect(cluster.start()).rejects.toThrow("it is broken");
    expect(types()).not.toContain("node-restarts");
  });

  test("reports when no process can be created, and retries that too", async () => {
    await cluster.start();
    program = path.join(directory, "nowhere");
    process.kill(pid(), "SIGKILL");
    await expect.poll(types).toContain("node-restarts-exhausted");
    expect(events.filter(({ type }) => type === "node-not-started")).toHaveLength(3);
    expect(events).toContainEqual({ type: "node-not-started", id: 1, reason: expect.stringContaining("ENOENT") });
  });

  test("dev-cluster/close-ends-all: no restart happens after `close`, nor after a `kill` while a restart is pending", async () => {
    await cluster.close();
    let onPending = (): void => undefined;
    /** Resolves before any timer can fire. */
    const crash = (): Promise<void> =>
      new Promise((resolve) => {
        onPending = resolve;
        process.kill(pid(), "SIGKILL");
      });
    cluster = new DevCluster({
      plan: cluster.plan,
      command: () => ({ file: program, args: ["-e", PROGRAM, broken()] }),
      onEvent: (event) => {
        events.push(event);
        if (event.type === "node-restarts") onPending();
      },
      restarts: { firstMs: 50, maxAttempts: 3, steadyMs: 60_000 },
    });
    await cluster.start();
    await crash();
    expect(state()).toBe("waiting");
    expect(await cluster.kill(1)).toBe(false);
    expect(state()).toBe("stopped");
    await cluster.startNode(1);
    await crash();
    expect(state()).toBe("waiting");
    await cluster.close();
    const before = types();
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(types()).toEqual(before);
    expect(state()).toBe("stopped");
  });

  test("an unknown node is an error that names the existing nodes", async () => {
    await cluster.start();
    await expect(cluster.kill(9)).rejects.toThrow("Cannot find node 9: the cluster has node 1 only");
    expect(() => cluster.requireNode(2)).toThrow("Cannot find node 2");
    expect(state()).toBe("ready");
  });

  test("the data directory and the log exist", async () => {
    await cluster.start();
    await expect(
      Promise.all([access(cluster.logFile(1)), access(path.join(directory, "node-1"))]),
    ).resolves.toBeDefined();
  });
});
