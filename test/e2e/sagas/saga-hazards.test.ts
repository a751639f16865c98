/** Real processes whose steps block the event loop or kill the process. In virtual time: `src/saga/engine/crash-recovery.test.ts`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, afterEach, expect, it } from "vitest";
import { start } from "../../../src/althing.ts";
import { connect } from "../../../src/client.ts";
import { postgresBinDirectory, sharedPostgres } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { stepKey } from "../../../src/saga/journal.ts";
import { type JournalSource, openEngine, type SagaEvent, saga } from "../../../src/saga.ts";
import { isLong } from "../lib/faults/needs.ts";
import { NodeProcess } from "../lib/node-process.ts";
import { sleep, until } from "../lib/until.ts";

/** Longer than a lease and a poll together. */
const BLOCK_MS = isLong ? 70_000 : 6_000;
const directory = mkdtempSync(join(tmpdir(), "althing-saga-hazards-"));
const workers: NodeProcess[] = [];
let count = 0;

afterEach(() => Promise.all(workers.splice(0).map((worker) => worker.kill())));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

function workerOn(journal: string): NodeProcess {
  const args = [fileURLToPath(new URL("../lib/saga-hazards.ts", import.meta.url)), journal];
  const worker = new NodeProcess({ file: process.execPath, args }, join(directory, `${++count}.log`));
  workers.push(worker);
  worker.start();
  return worker;
}

const addressOf = (worker: NodeProcess): Promise<string> =>
  until("the worker is ready", 120_000, () => /^ready (.+)$/m.exec(worker.logTail())?.[1]);

const blocking = saga("blocking", (_, ms: number) => Promise.resolve(ms));
const bystander = saga("bystander", () => Promise.resolve());

/** A second worker, in this process, would end the first one if it fell silent. */
async function expectLeaseIsKept(worker: NodeProcess, source: JournalSource): Promise<void> {
  const events: SagaEvent[] = [];
  const isLost = (): true | undefined => (events.some(({ type }) => type === "worker-lost") ? true : undefined);
  await using engine = await openEngine(source, { sagas: [bystander], onEvent: (event) => events.push(event) });
  await sleep(1_000); // the heartbeat thread loads its modules
  const run = await engine.start(blocking, BLOCK_MS);
  await run.result();
  const key = stepKey(await run.status(), "render");
  expect([worker.logTail().match(/^attempt .*/gm), isLost()]).toEqual([[`attempt ${key}`], undefined]);
}

it("a step that blocks the event loop keeps its run, with a client; a suspended process loses it", async () => {
  await using node = await start({ memory: true });
  const worker = workerOn(node.address);
  await addressOf(worker);
  await expectLeaseIsKept(worker, node);
  await using starter = await openEngine(node);
  const run = await starter.start(blocking, 600_000);
  await until("the step blocks", 60_000, () => (worker.logTail().includes(run.id) ? true : undefined));
  worker.pause();
  const successor = saga("blocking", (ctx) => ctx.step("render", () => "taken over"));
  await using other = await openEngine(node, { sagas: [successor] });
  expect(await other.run(run.id).result()).toBe("taken over");
});

it("a step that blocks the event loop keeps its run, with an embedded node", async () => {
  const worker = workerOn(join(directory, "node"));
  await using client = await connect(await addressOf(worker));
  await expectLeaseIsKept(worker, client);
});

whenInstalled(postgresBinDirectory !== undefined, "a blocking step on PostgreSQL (PostgreSQL 17)", () => {
  it("a step that blocks the event loop keeps its run, on PostgreSQL", async () => {
    const worker = workerOn((await sharedPostgres()).url);
    await expectLeaseIsKept(worker, await addressOf(worker));
  });
});

it("a step that kills its process is parked, and the next worker lives", async () => {
  await using node = await start({ memory: true });
  await using engine = await openEngine(node);
  const run = await engine.start(
    saga("killing", () => Promise.resolve()),
    undefined,
  );
  const worker = workerOn(node.address);
  let deaths = 0;
  while ((await run.status()).note?.includes("crashed") !== true) {
    await sleep(50);
    if (worker.running) continue;
    expect(++deaths).toBeLessThan(6);
    worker.start();
  }
  await (await engine.start(blocking, 0)).result();
  expect([(await run.status()).status, worker.running]).toEqual(["parked", true]);
});
