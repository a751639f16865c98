/** cli-lock/stop-if-lost, when `althing kv lock` itself is ended. */
import { once } from "node:events";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { memoryEtcd } from "../../protocols/testing/memory-etcd.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { exitCodes } from "../exit-codes.ts";
import { type RunningCli, runCli, startCli } from "../testing/run-cli.ts";

let server: ProtocolServer;

beforeAll(async () => {
  server = await openTestServer({ coordination: memoryEtcd() });
  await runCli(["kv", "put", "free", "held", "--endpoints", server.address]); // its Lock call writes no key
});

afterAll(() => server.close());

/** The server grants only this lock. The command inherits the pipes, so `done` resolves only after it has ended too. */
function startLock(script: string): RunningCli {
  const cli = startCli(["kv", "lock", "free", "--endpoints", server.address, "--", process.execPath, "--eval", script]);
  onTestFinished(() => void cli.child.kill());
  return cli;
}

/** Ends by itself only long after the test has timed out. */
const WAIT = "setTimeout(() => undefined, 120_000);";

test("SIGHUP stops the command", async () => {
  const cli = startLock(`process.on("SIGTERM", () => process.exit(0)); console.log("running"); ${WAIT}`);
  await cli.waitFor("running");
  cli.child.kill("SIGHUP");
  expect((await cli.done).code).toBe(129);
}, 60_000);

test("a closed output stops the command", async () => {
  const cli = startLock(WAIT);
  cli.child.stdout?.destroy();
  expect(await once(cli.child, "exit")).toEqual([exitCodes.closedPipe, null]);
  await cli.done;
}, 60_000);
