/** `althing saga` against a real protocol server, while a program executes the runs. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { buffer } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { clock } from "../../client/clock.ts";
import { type Client, connect } from "../../client.ts";
import { internalDatabase } from "../../database/database.ts";
import { textValues } from "../../database/value-codec.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { memoryEtcd } from "../../protocols/testing/memory-etcd.ts";
import { type MemoryKeyspace, memoryKeyspace } from "../../protocols/testing/memory-keyspace.ts";
import { workerTimings } from "../../saga/engine/engine-options.ts";
import { LATEST_VERSION } from "../../saga/journal.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { openEngine, SagaAbort, type SagaEngine, saga } from "../../saga.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { type CliResult, jsonLines, startCli } from "../testing/run-cli.ts";
import { runInProcess } from "../testing/run-in-process.ts";

let keyspace: MemoryKeyspace;
let server: ProtocolServer;
let client: Client;
let engine: SagaEngine;

const trip = saga("trip", async (ctx) => {
  await ctx.step("flight", () => "A1", { compensate: () => Promise.reject(new Error("the airline is closed")) });
  await ctx.step("hotel", () => "B2", { compensate: () => undefined });
  const answer = await ctx.signal<string>("approval");
  if (answer !== "yes") throw new SagaAbort(`the answer was ${answer}`);
  return answer;
});

const payout = saga("payout", (ctx) => ctx.approve("boss"));

const run = (...args: readonly string[]): Promise<CliResult> =>
  runInProcess(["saga", ...args, "--endpoints", server.address]);
const json = async (...args: readonly string[]): Promise<readonly unknown[]> =>
  jsonLines((await run(...args, "--json")).stdout);

beforeAll(async () => {
  keyspace = memoryKeyspace();
  server = await openTestServer({
    coordination: memoryEtcd(),
    keyspace,
  });
  client = await connect(server.address);
  engine = await openEngine(client, { sagas: [trip, payout] });
  await engine.start(trip, undefined, { id: "t1" });
  await engine.start(trip, undefined, { id: "t2" });
});

afterAll(async () => {
  await engine.close();
  await client.close();
  await server.close({ graceMs: 0 });
  await keyspace.close();
});

test("tries the next node when one is down", async () => {
  const endpoints = `127.0.0.1:1,${server.address}`;
  expect(await runInProcess(["saga", "list", "--endpoints", endpoints])).toMatchObject({ code: 0, stderr: "" });
});

test("says once what to do when no node responds", async () => {
  const { stderr } = await runInProcess(["saga", "list", "--endpoints", "127.0.0.1:1"]);
  expect(stderr.match(/starts a/g)).toHaveLength(1);
});

test("lists runs, sends signals, and shows what became of a run", async () => {
  expect(await json("list")).toMatchObject([
    { run: "t1", status: "running" },
    { run: "t2", saga: "trip", version: 1 },
  ]);
  await expect.poll(async () => (await run("list")).stdout).toMatch(/^t1 .*it waits for the signal approval$/m);
  expect(await json("list")).toMatchObject([{ waitsFor: ["approval"] }, {}]);
  for (const name of ["aproval", "aproval", "other"]) await engine.run("t1").signal(name);
  expect((await run("show", "t1")).stdout).toContain("signals sent but not received: aproval (2), other\n");
  expect(await run("signal", "t1", "approval", "yes")).toMatchObject({
    code: 0,
    stdout: "signal approval sent to t1\n",
  });
  expect(await engine.run("t1").result()).toBe("yes");
  expect((await run("show", "t1")).stdout).toMatch(
    /^trip, version 1: completed\nresult: "yes"\n\nSTEP .*\nflight .*done +owed\n/,
  );
  expect(await json("list", "--status", "completed")).toMatchObject([{ run: "t1", data: "yes" }]);
});

test("ends a run whose compensation a person has made by hand", async () => {
  expect((await run("cancel", "t2", "the customer left")).code).toBe(0);
  const steps = async (): Promise<unknown> => (await json("show", "t2"))[0];
  const isFailing = {
    steps: [{ path: "flight", undo: "failing", reason: "the airline is closed" }, { undo: "done" }, {}],
  };
  await expect.poll(steps).toMatchObject(isFailing);
  expect(await run("skip", "t2", "train")).toMatchObject({
    code: 4,
    stderr: expect.stringContaining("the step train"),
  });
  expect((await run("skip", "t2", "flight")).code).toBe(0);
  await expect(engine.run("t2").result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
  expect(await run("resume", "t2")).toMatchObject({
    code: 5,
    stderr: expect.stringContaining("it is not parked or paused, but aborted"),
  });
  expect((await run("show", "t3")).code).toBe(4);
});

const file = fileURLToPath(new URL("../testing/trip-saga.ts", import.meta.url));

test("the command that shows a failed run names its namespace and its cluster", async () => {
  const { stderr } = await run("run", file, "refuse", "--id", "r1", "--namespace", "hinted");
  expect(stderr).toContain(`saga show r1 --namespace hinted --endpoints ${server.address}\n`);
});

test("executes a saga of a file, and starts one that others execute", async () => {
  expect(await run("run", file, "greet", "Ann", "--id", "g1")).toMatchObject({ code: 0, stdout: '"Hello Ann"\n' });
  expect(await run("run", file, "refuse")).toMatchObject({ code: 1, stderr: expect.stringContaining("not today") });
  expect(await run("run", file)).toMatchObject({ code: 2, stderr: expect.stringContaining("greet, refuse, trip") });
  expect((await run("start", "payout", "--id", "p1")).stdout).toBe("p1\n");
  await expect.poll(async () => (await engine.run("p1").timeline()).length, { timeout: 20_000 }).toBe(1);
  expect((await run("approve", "p1", "bos")).stderr).toContain("p1 has not requested bos yet; it waits for boss");
  expect(await run("approve", "p1", "boss", "--by", "Ann")).toMatchObject({ code: 0, stderr: "" });
  expect(await engine.run("p1").result()).toMatchObject({ ok: true, by: "Ann" });
});

test("shows no version for a run that will get the latest one", async () => {
  const header = {
    id: "u1",
    saga: "count",
    version: LATEST_VERSION,
    input: undefined,
    seed: "00",
    createdMs: Date.now(),
  };
  await new DatabaseJournal(internalDatabase(client.db), undefined, "unbound").create(header);
  expect((await run("list", "--namespace", "unbound")).stdout).toMatch(/^u1 +count +parked/m);
  expect((await run("show", "u1", "--namespace", "unbound")).stdout).toMatch(/^count: parked/);
});

test("shows a run as parked whose saga or version no process knows", async () => {
  expect((await run("start", "payout", "--saga-version", "7", "--id", "z1")).code).toBe(0);
  const why = "no process has registered payout, version 7, only version 1";
  expect((await run("list", "--status", "parked")).stdout).toContain(why);
  expect((await run("show", "z1")).stdout).toContain(`parked: ${why}`);
  expect(await run("resume", "--all", "--status", "parked")).toMatchObject({
    code: 5,
    stderr: expect.stringContaining(why),
  });
});

test("an empty --namespace does not select the default one", async () => {
  expect(await run("list", "--namespace", "")).toMatchObject({ code: 2, stdout: "" });
});

test("pauses and resumes all runs that fit", async () => {
  await engine.start(trip, undefined, { id: "t5" });
  expect((await run("pause", "--all", "--saga", "trip", "--status", "running")).stdout).toBe("t5 is paused\n");
  await expect.poll(() => json("list", "--status", "paused")).toMatchObject([{ run: "t5" }]);
  expect((await run("resume", "--all", "--status", "paused")).code).toBe(0);
  await engine.run("t5").signal("approval", "yes");
  expect(await engine.run("t5").result()).toBe("yes");
  await engine.start(trip, undefined, { id: "delayed", delayMs: 3_600_000 });
  expect((await run("pause", "delayed")).stdout).toBe("delayed is queued, and will be paused when it starts\n");
  expect((await run("resume", "--all", "--saga", "trip")).stderr).toContain("1 queued run was skipped");
  await engine.run("delayed").cancel();
  await expect(engine.run("delayed").result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
  expect(await run("pause")).toMatchObject({ code: 2, stderr: expect.stringContaining("--all") });
});

test("forks a run, and tries exported journals with other programs", async () => {
  expect((await run("fork", "t5", "--before", "approval", "--id", "t6")).stdout).toBe("t6\n");
  await engine.run("t6").signal("approval", "yes");
  expect(await engine.run("t6").result()).toBe("yes");
  // They belong to t5
  expect((await engine.run("t6").timeline()).map(({ undo }) => undo)).toEqual(["none", "none", "none"]);
  const journals = join(await mkdtemp(join(tmpdir(), "althing-journals-")), "runs.jsonl");
  await writeFile(journals, (await run("export", "t5")).stdout + (await run("export", "g1")).stdout);
  const replayed = await runInProcess(["saga", "replay", file, journals]);
  expect(replayed).toMatchObject({ code: 1, stdout: expect.stringMatching(/^t5: .*"hotel" was begun.*\n1 of 2 runs/) });
  await rm(dirname(journals), { recursive: true });
});

test("skips a compensation in all runs where it fails, and forks all runs that fit", async () => {
  const ids = ["u1", "u2"];
  for (const id of [...ids, "u3"]) await engine.start(trip, undefined, { id });
  for (const id of ids) await engine.run(id).signal("approval", "no");
  const undoOf = async (id: string): Promise<unknown> => (await engine.run(id).timeline())[0]?.undo;
  await expect.poll(() => Promise.all(ids.map(undoOf)), { timeout: 20_000 }).toEqual(["failing", "failing"]);
  expect(await json("skip", "--all", "flight")).toEqual(ids.map((id) => ({ run: id, skipped: "flight" })));
  for (const id of ids) await expect(engine.run(id).result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
  expect(await run("skip", "u3", "flight")).toMatchObject({
    code: 5,
    stderr: expect.stringContaining("cancel the run"),
  });
  const forks = await json("fork", "--all", "--saga", "trip", "--status", "aborted");
  expect(forks).toMatchObject([{ from: "delayed" }, { from: "t2" }, { from: "u1" }, { from: "u2" }]);
  const again = await run("fork", "--all", "--saga", "trip", "--status", "aborted");
  expect([again.code, again.stdout]).toEqual([0, expect.not.stringMatching(/ from (t2|u1|u2)\n/)]);
});

test("the trip of the README stops at Ctrl-C, and the same command resumes it", async () => {
  const example = fileURLToPath(new URL("../../../examples/trip-saga.ts", import.meta.url));
  const command = ["saga", "run", example, "holiday", "86400000", "--id", "rome", "--endpoints", server.address];
  const first = startCli(command);
  await first.waitFor("the flight is booked");
  await expect.poll(async () => (await engine.run("rome").timeline()).length, { timeout: 60_000 }).toBe(2);
  first.child.kill("SIGINT");
  expect((await first.done).code).toBe(130);
  expect(await engine.run("rome").status()).toMatchObject({ status: "parked", owner: "" });
  await engine.run("rome").cancel();
  expect(await startCli(command).done).toMatchObject({ code: 1, stdout: "the flight is given back\n" });
}, 180_000);

test("with --json, what a saga logs goes to stderr", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-saga-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const [noisy, journals] = [join(directory, "noisy.mjs"), join(directory, "runs.jsonl")];
  await writeFile(
    noisy,
    `import { saga } from ${JSON.stringify(new URL("../../saga.ts", import.meta.url).href)};
    console.log("loaded");
    export const noisy = saga("noisy", async () => (console.log("running"), 1));`,
  );
  const logged = { code: 0, stderr: expect.stringMatching(/loaded.*running/s) };
  const ran = await startCli(["saga", "run", noisy, "--id", "n1", "--json", "--endpoints", server.address]).done;
  expect(ran).toMatchObject({ ...logged, stdout: '{"run":"n1","status":"completed","result":1}\n' });
  await writeFile(journals, (await run("export", "n1")).stdout);
  const replayed = await startCli(["saga", "replay", noisy, journals, "--json"]).done;
  expect(replayed).toMatchObject({ ...logged, stdout: '{"run":"n1","saga":"noisy","difference":null}\n' });
}, 180_000);

test("--timeout ends the wait for a run, and does not cancel it", async () => {
  await engine.start(payout, undefined, { id: "w1" });
  const timedOut = { code: 8, stderr: expect.stringContaining("timed out after 200 ms") };
  expect(await run("watch", "w1", "--timeout", "200ms")).toMatchObject(timedOut);
  expect(await run("approve", "w1", "boss", "--timeout", "1m")).toMatchObject({ code: 0 });
  expect(await engine.run("w1").result()).toMatchObject({ ok: true });
});

test("--timeout ends the process although the server never responds", async () => {
  const silent = createServer((socket) => socket.on("error", () => undefined).resume());
  await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
  const address = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
  try {
    for (const endpoint of [address, `postgres://nobody@${address}/sagas`]) {
      const result = await startCli(["saga", "list", "--timeout", "200ms", "--endpoints", endpoint]).done;
      expect(result, endpoint).toMatchObject({ code: 8, stderr: expect.stringContaining("timed out after 200 ms") });
    }
  } finally {
    silent.close();
  }
}, 180_000);

test("after --timeout a slow reader still gets all output", async () => {
  await engine.start(payout, undefined, { id: "w2" });
  const script = `
    import { main } from ${JSON.stringify(new URL("../program.ts", import.meta.url).href)};
    process.stdout.write(Buffer.alloc(2 ** 22));
    await main(["saga", "watch", "w2", "--timeout", "200ms", "--endpoints", "${server.address}"]);
    setTimeout(() => process.send("the grace period is over"), 2_000);`;
  const child = spawn(process.execPath, ["--input-type=module", "--eval", script], {
    stdio: ["ignore", "pipe", "ignore", "ipc"],
  });
  const exit = once(child, "exit");
  await Promise.race([exit, once(child, "message")]);
  expect(child.stdout && (await buffer(child.stdout)).length).toBeGreaterThanOrEqual(2 ** 22);
  expect(await exit).toEqual([8, null]);
}, 180_000);

whenInstalled(
  postgresBinDirectory !== undefined,
  "a journal in PostgreSQL has its URL for an endpoint (PostgreSQL 17)",
  () => {
    test("a journal in PostgreSQL has its URL for an endpoint", async () => {
      const { url } = await sharedPostgres();
      expect((await runInProcess(["saga", "start", "voyage", "--id", "cli", "--endpoints", url])).stdout).toBe("cli\n");
      expect((await runInProcess(["saga", "show", "cli", "--endpoints", url])).stdout).toContain(
        "voyage, version 1: parked",
      );
    });
  },
);

test("starts a run with a key, a priority and a delay", async () => {
  const flags = ["--id", "later", "--queue", "q", "--concurrency-key", "kunde/ü", "--priority", "-5"];
  expect(await run("start", "payout", ...flags, "--start-at", "2100-01-01 00:00")).toMatchObject({ code: 0 });
  const startMs = Date.parse("2100-01-01T00:00Z");
  expect(await engine.run("later").status()).toMatchObject({ status: "queued", key: "kunde/ü", priority: -5, startMs });
  expect((await run("start", "payout", "--priority", "1")).stderr).toContain("name a queue");
});

test("rejects a filter without --all, and an integer that would lose digits", async () => {
  const filtered = await run("cancel", "later", "--status", "stuck");
  expect(filtered).toMatchObject({ code: 2, stderr: expect.stringContaining("only with --all") });
  for (const input of ["9007199254740993", '{"order":[-12345678901234567890]}', "1e999"]) {
    const started = await run("start", "payout", input, "--id", "rounded");
    expect(started).toMatchObject({ code: 2, stderr: expect.stringContaining("as a JSON string") });
  }
});

test("prints a bigint, a Date and bytes as the JSON API does", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-sagas-"));
  const source = `import { saga } from "${new URL("../../saga.ts", import.meta.url).href}";
    export const typed = saga("typed", async () => [2n ** 60n, new Date(0), Uint8Array.of(1)]);`;
  await writeFile(join(directory, "typed.mjs"), source);
  const result = ["1152921504606846976", "1970-01-01T00:00:00.000Z", "AQ=="];
  const ran = await run("run", join(directory, "typed.mjs"), "--id", "typed");
  await rm(directory, { recursive: true });
  expect(ran).toMatchObject({ code: 0, stdout: `${JSON.stringify(result)}\n` });
  expect(await json("show", "typed")).toMatchObject([{ data: result }]);
  expect((await run("show", "typed")).stdout).toContain(`result: ${JSON.stringify(result)}`);
});

test("the console opens runs whose ids a browser would remove from a path", async () => {
  for (const id of [".", ".."]) {
    await engine.start(payout, undefined, { id });
    const page = await fetch(`http://${server.address}/_althing/v1/console/sagas/${encodeURIComponent(`/${id}`)}`);
    expect(await page.json()).toMatchObject({ run: { id } });
  }
});

test("creates, changes, pauses and deletes a schedule, whose runs a worker starts", async () => {
  const created = await json(
    "schedule",
    "create",
    "jährlich",
    "0 8 1 1 *",
    "payout",
    "--overlap",
    "skip",
    "--queue",
    "q",
  );
  expect(created).toMatchObject([{ id: "jährlich", saga: "payout", overlap: "skip", queue: "q" }]);
  expect((await run("schedule", "create", "other", "0 8 1 1 *", "payuot")).stderr).toContain("only payout, trip");
  expect(await run("schedule", "update", "jährlich", "--cron", "* * * * * *", "--no-queue")).toMatchObject({ code: 0 });
  const started = async () => (await engine.list({ from: "jährlich", limit: 1 }))[0];
  await expect.poll(started, { timeout: 30_000 }).toMatchObject({ saga: "payout", status: "running" });
  await run("schedule", "pause", "jährlich");
  expect((await run("schedule", "list")).stdout).toMatch(/jährlich +payout +(\* )+ *skip +paused/);
  expect(await json("schedule", "delete", "jährlich")).toEqual([{ id: "jährlich", deleted: true }]);
  expect((await run("schedule", "resume", "jährlich")).stderr).toContain("Cannot find the schedule jährlich");
});

test("rejects the stored form of a bigint, which a run would receive as an object", async () => {
  await engine.schedules.create({ id: "typed", cron: "0 8 1 1 *", saga: "payout", input: { ids: [7n] } });
  onTestFinished(async () => {
    await engine.schedules.delete("typed");
  });
  const { input = "" } = await engine.schedules.get("typed");
  expect(await json("schedule", "list")).toMatchObject([{ input }]);
  for (const args of [
    ["schedule", "update", "typed", "--saga-input", input],
    ["schedule", "create", "copy", "0 8 1 1 *", "payout", input],
    ["start", "payout", input],
    ["signal", "t1", "other", input],
  ])
    expect(await run(...args)).toMatchObject({ code: 2, stderr: expect.stringContaining("stored form") });
  expect(await engine.schedules.get("typed")).toMatchObject({ input });
  expect(await run("schedule", "update", "typed", "--saga-input", '{"$type":"mine","value":1}')).toMatchObject({
    code: 0,
  });
});

test("the console manages the same schedules", async () => {
  const post = async (verb: string, body: object): Promise<number> => {
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
    return (await fetch(`http://${server.address}/_althing/v1/console/schedules/${verb}`, request)).status;
  };
  expect(await post("create", { id: "s", cron: "0 8 1 1 *", saga: "payout", input: { to: "Zoë" } })).toBe(200);
  expect(await post("update", { id: "s", cron: "61 * * * *" })).toBe(400);
  expect([await post("update", { id: "s", cron: "0 9 1 1 *" }), await post("pause", { id: "s" })]).toEqual([200, 200]);
  expect(await post("update", { id: "s", overlap: "skip" })).toBe(200);
  expect(await post("create", { id: "no cron", saga: "payout" })).toBe(400);
  const listed: unknown = await (await fetch(`http://${server.address}/_althing/v1/console/schedules`)).json();
  expect(listed).toMatchObject({ schedules: [{ id: "s", cron: "0 9 1 1 *", input: '{"to":"Zoë"}', paused: true }] });
  expect([await post("delete", { id: "s" }), await json("schedule", "list")]).toEqual([200, []]);
});

test("a run whose stored input is not JSON does not hide the other runs", async () => {
  for (const id of ["a", "b"]) await run("start", "trip", "7", "--id", id, "--namespace", "forged");
  const rows = internalDatabase(client.db).withValues(textValues, "reserved");
  const key = ["althing saga forged", "run", "a"];
  await rows.put(key, JSON.stringify({ ...JSON.parse((await rows.get(key)) ?? ""), input: "{" }));
  expect(await json("list", "--namespace", "forged")).toMatchObject([
    { run: "a", input: null },
    { run: "b", input: 7 },
  ]);
});

test("run deletes no old runs, because it does not know the application's retentionMs", async () => {
  const { purgeMs } = workerTimings;
  const past = vi.spyOn(clock, "wallMs").mockImplementation(() => Date.now() - 30 * 86_400_000);
  onTestFinished(() => {
    past.mockRestore();
    Object.assign(workerTimings, { purgeMs });
  });
  expect((await run("run", file, "greet", "Ann", "--id", "old", "--namespace", "kept")).code).toBe(0);
  past.mockRestore();
  Object.assign(workerTimings, { purgeMs: 10 });
  expect((await run("run", file, "greet", "Bob", "--delay", "1s", "--namespace", "kept")).code).toBe(0);
  expect(await json("show", "old", "--namespace", "kept")).toMatchObject([{ status: "completed" }]);
});
