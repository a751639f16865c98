/** Nothing in a branch changes its parent, or acts for it. */
// @slow
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { type Client, start } from "../althing.ts";
import { Scope } from "../base/scope.ts";
import { runCli } from "../cli/testing/run-cli.ts";
import { connect } from "../client.ts";
import { clock } from "../client/clock.ts";
import { HttpInodes } from "../client/http-inodes.ts";
import { Lifecycle } from "../fs/objects/lifecycle.ts";
import { ClientSession } from "../fs/sessions/client-session.ts";
import { openEngine, type Run, saga } from "../saga.ts";
import { althingResource, openTransactionManager } from "../two-phase-commit.ts";

let scope: Scope;
let main: Client;
beforeEach(async () => {
  scope = new Scope();
  main = scope.own(await start({ memory: true, guestAccess: "all" }));
});
afterEach(() => scope.close());

const column = async ({ sql }: Client, text: string): Promise<readonly unknown[]> =>
  (await sql.query(text)).map((row) => Object.values(row)[0]);
const statusOf = async (run: Run): Promise<string> => (await run.status()).status;
const eventually = (check: () => unknown): Promise<unknown> => vi.waitFor(check, { timeout: 10_000, interval: 20 });

describe("inherited runs", () => {
  /** The steps append `input@place` to `steps`. */
  function sagasIn(place: string, steps: string[]) {
    const order = saga("order", async (ctx, { name, lock }: { name: string; lock?: string }) => {
      if (lock !== undefined) await ctx.lock(lock);
      await ctx.step("reserve", () => void steps.push(`reserve ${name}@${place}`));
      await (name === "timer" ? ctx.sleep(1_500) : ctx.signal("paid"));
      await ctx.step("ship", () => void steps.push(`ship ${name}@${place}`));
      return name;
    });
    return { order, options: { sagas: [order], queues: { single: { concurrency: 1 } }, evictAfterMs: 50 } };
  }

  test("saga-branch/paused-runs: none executes, none holds up a new run, and one that is resumed continues", async () => {
    const steps: string[] = [];
    const [parent, child] = [sagasIn("main", steps), sagasIn("branch", steps)];
    const engine = scope.own(await openEngine(main, parent.options));
    const starts = {
      locked: { input: { lock: "stock" }, options: {} },
      keyed: { input: {}, options: { key: "ada" } },
      slotted: { input: {}, options: { queue: "single" } },
      queued: { input: {}, options: { queue: "single" } },
      delayed: { input: {}, options: { delayMs: 1_500 } },
      timer: { input: {}, options: {} },
    };
    for (const [name, { input, options }] of Object.entries(starts))
      await engine.start(parent.order, { name, ...input }, { id: name, ...options });
    await eventually(() => expect(steps).toHaveLength(4));
    const branch = await main.branches.create("b");
    const own = scope.own(await openEngine(branch, child.options));
    expect((await own.list()).map(({ status }) => status)).toEqual(Array(6).fill("paused"));
    await own.run("keyed").signal("paid");
    // It has the lock, the key and the queue of inherited runs.
    const fresh = await own.start(child.order, { name: "new", lock: "stock" }, { id: "new", key: "ada" });
    const queued = await own.start(child.order, { name: "next" }, { queue: "single" });
    await queued.signal("paid");
    await Promise.all([queued.result(), engine.run("timer").result()]);
    await eventually(() => expect(steps).toContain("reserve delayed@main"));
    await sleep(200);
    const inBranch = (): readonly string[] =>
      steps
        .filter((it) => it.endsWith("@branch"))
        .map((it) => it.slice(0, -7))
        .sort();
    expect(inBranch()).toEqual(["reserve new", "reserve next", "ship next"]);
    // saga-branch/readmitted
    await expect(own.run("locked").resume()).rejects.toThrow(/its lock stock, which the run new holds/);
    await own.run("keyed").resume();
    expect(await statusOf(own.run("keyed"))).toBe("queued");
    await fresh.signal("paid");
    expect(await own.run("keyed").result()).toBe("keyed");
    await eventually(() => own.run("locked").resume());
    await own.run("locked").signal("paid");
    expect(await own.run("locked").result()).toBe("locked");
    expect(inBranch()).toEqual(["reserve new", "reserve next", "ship keyed", "ship locked", "ship new", "ship next"]);
    expect(await Promise.all(["locked", "keyed"].map((id) => statusOf(engine.run(id))))).toEqual([
      "running",
      "running",
    ]);
  });

  test("a run in the middle of a step is paused too, and with resumeRuns is taken over at once", async () => {
    const keys: string[] = [];
    const slow = (waits: boolean) =>
      saga("slow", (ctx) =>
        ctx.step("call", async ({ key, signal }) => {
          keys.push(key);
          if (waits) await sleep(60_000, undefined, { signal });
        }),
      );
    const waiting = slow(true);
    const engine = scope.own(await openEngine(main, { sagas: [waiting], shutdownTimeoutMs: 0 }));
    await engine.start(waiting, undefined, { id: "r" });
    await eventually(() => expect(keys).toHaveLength(1));
    const paused = scope.own(await openEngine(await main.branches.create("paused"), { sagas: [slow(false)] }));
    const resumed = await main.branches.create("resumed", { resumeRuns: true });
    await scope
      .own(await openEngine(resumed, { sagas: [slow(false)] }))
      .run("r")
      .result({ timeoutMs: 2_000 });
    expect(keys).toEqual([keys[0], keys[0]]);
    expect([await statusOf(paused.run("r")), await statusOf(engine.run("r"))]).toEqual(["paused", "running"]);
  });

  test("branch-opening/before-workers: a run that SQL starts at once is not taken for an inherited one", async () => {
    const idle = saga("idle", (ctx) => ctx.signal("never"));
    await main.sql`select althing.start('idle', null, 'old-' || i) from generate_series(1, 1200) i`;
    const branch = await main.branches.create("b");
    const [, engine] = await Promise.all([
      branch.sql`select althing.start('idle', null, 'zz')`,
      openEngine(branch, { sagas: [idle] }),
    ]);
    await scope.own(engine).start(idle, undefined, { id: "zzz" });
    expect(await column(branch, "select id from althing.runs where status <> 'paused' order by 1")).toEqual([
      "zz",
      "zzz",
    ]);
  });
});

test("saga-branch/paused-schedules: inherited and new schedules start runs only when they are resumed", async () => {
  const ticks: string[] = [];
  const tick = (place: string) =>
    saga("tick", (ctx, id: string) => ctx.step("tick", () => void ticks.push(`${id}@${place}`)));
  const open = async (client: Client, place: string, ids: readonly string[]) => {
    const own = tick(place);
    const schedules = ids.map((id) => ({ id, cron: "* * * * * *", saga: own, input: id }));
    return scope.own(await openEngine(client, { sagas: [own], schedules }));
  };
  const stored = (id: string) => ({ id, cron: "* * * * * *", saga: "tick", input: id });
  await (await open(main, "main", ["declared"])).schedules.create(stored("stored"));
  const engine = await open(await main.branches.create("b"), "b", ["declared", "newly-declared"]);
  await engine.schedules.create(stored("newly-stored"));
  await open(await main.branches.create("c", { resumeSchedules: true }), "c", ["declared"]);
  const times = (name: string): number => ticks.filter((it) => it === name).length;
  await eventually(() => expect(Math.min(...["stored@c", "declared@c", "stored@main"].map(times))).toBeGreaterThan(1));
  expect(ticks.filter((it) => it.endsWith("@b"))).toEqual([]);
  expect((await engine.schedules.list()).map(({ paused }) => paused)).toEqual([true, true, true, true]);
  await engine.schedules.resume("stored");
  await eventually(() => expect(ticks).toContain("stored@b"));
});

test("triggers, and files that SQL writes and deletes, stay in the branch", async () => {
  await main.files.createBucket("docs");
  await main.files.write("docs/old", "x".repeat(10_000));
  await main.sql.exec(`create table orders (id int); create table log (id int);
    create function note() returns trigger language plpgsql as $$ begin
      insert into log values (new.id); perform althing.put_file('docs/new', repeat('y', 10000)::bytea);
      perform althing.delete_file('docs/old'); perform althing.start('mail', null, 'mail'); return new; end $$;
    create trigger noted after insert on orders for each row execute function note()`);
  const branch = await main.branches.create("b");
  await branch.sql`insert into orders values (1)`;
  const stateOf = async (client: Client) => [
    ...(await column(client, "select id::text from log union all select id from althing.runs")),
    ...(await Array.fromAsync(
      client.files.list("docs"),
      async ({ path }) => `${path} ${(await client.files.text(path)).length}`,
    )),
  ];
  await sleep(1_500); // a release deletes blobs after a second
  expect([await stateOf(main), await stateOf(branch)]).toEqual([["docs/old 10000"], ["1", "mail", "docs/new 10000"]]);
});

test("event-dispatch/no-webhook-in-branch: only main's files notify a webhook", async () => {
  const keys: unknown[] = [];
  const hook = createServer((request, response) => {
    void json(request).then((event) => {
      keys.push((event as { Key: unknown }).Key);
      response.end();
    });
  });
  await new Promise<void>((resolve) => hook.listen(0, "127.0.0.1", resolve));
  scope.defer(() => void hook.close());
  const env = { ALTHING_ENDPOINTS: main.endpoints.join() };
  const url = `http://127.0.0.1:${(hook.address() as AddressInfo).port}`;
  expect(await runCli(["events", "webhook", "set", "hook", url], { env })).toMatchObject({ code: 0 });
  await main.files.createBucket("docs");
  const queue = "<Queue>arn:althing:sqs::hook:webhook</Queue><Event>s3:ObjectCreated:*</Event>";
  const body = `<NotificationConfiguration><QueueConfiguration>${queue}</QueueConfiguration></NotificationConfiguration>`;
  expect((await fetch(`${main.endpoints[0]}/docs?notification`, { method: "PUT", body })).status).toBe(200);
  const branch = await main.branches.create("b");
  await branch.files.write("docs/branch", "b");
  await sleep(500);
  await main.files.write("docs/main", "m");
  await eventually(() => expect(keys).toEqual(["docs/main"]));
});

test("branch-opening/no-slots: the parent keeps its slots and its backlog of events, and the branch has neither", async () => {
  await main.sql.exec("create table t (id int primary key); create publication everything for all tables");
  await main.sql`select pg_create_logical_replication_slot('feed', 'pgoutput')`;
  const seen: string[] = [];
  const watcher = (place: string) =>
    saga(
      "watch",
      { on: { table: "t", maxRunsPerSecond: 1 } },
      async (_, event: { new?: { id: number } | null }) => void seen.push(`${event.new?.id}@${place}`),
    );
  scope.own(await openEngine(main, { sagas: [watcher("main")] }));
  await main.sql`insert into t values (1)`;
  await eventually(() => expect(seen).toEqual(["1@main"]));
  await main.sql`insert into t values (2)`; // it waits for the rate limit
  const branch = await main.branches.create("b");
  scope.own(await openEngine(branch, { sagas: [watcher("b")] }));
  await branch.sql`insert into t values (3)`;
  await eventually(() => expect(seen.toSorted()).toEqual(["1@main", "2@main", "3@b"]));
  const slots = "select slot_name from pg_replication_slots";
  expect([await column(main, slots), await column(branch, slots)]).toEqual([["feed"], []]);
});

test("a prepared transaction is the parent's alone, and a manager in a branch has another log", async () => {
  await main.sql.exec("create table t (id int primary key, v int); insert into t values (1, 0)");
  await main.sql.exec("begin; update t set v = 1; prepare transaction 'open'");
  const resources = { main: althingResource(main.sql) };
  const idIn = async (client: Client): Promise<string> => {
    await using manager = await openTransactionManager({ log: client, resources });
    return (await manager.run(() => undefined)).txId;
  };
  const ofMain = await idIn(main);
  const branch = await main.branches.create("b");
  expect(await column(branch, "select gid from pg_prepared_xacts")).toEqual([]);
  await expect(branch.sql.exec("rollback prepared 'open'")).rejects.toMatchObject({ code: "42704" });
  await branch.sql`update t set v = v + 5`;
  await main.sql.exec("commit prepared 'open'");
  expect([await column(main, "select v from t"), await column(branch, "select v from t")]).toEqual([[1], [5]]);
  // A manager finishes only the transactions whose id begins with that of its log.
  expect((await idIn(branch)).split("-")[0]).not.toBe(ofMain.split("-")[0]);
});

test("a job fails its run at once, in the branch's object and with its credentials", async () => {
  let undone = 0;
  const report = saga("report", async (ctx) => {
    await ctx.step("reserve", () => undefined, { compensate: () => (undone += 1) });
    await ctx.job("count", new URL(import.meta.url), { compensate: () => undefined });
  });
  const branch = await main.branches.create("b");
  const { token } = await branch.credentials();
  const portless = scope.own(await start({ memory: true, listen: false }));
  const remote = scope.own(await connect(main.endpoints, { token }));
  for (const client of [branch, remote, await portless.branches.create("b")]) {
    await using engine = await openEngine(client, { sagas: [report] });
    const run = await engine.start(report, undefined);
    await expect(run.result({ timeoutMs: 10_000 })).rejects.toThrow("a branch runs no jobs");
  }
  expect(undone).toBe(3);
  const denied = await runCli(["job", "list"], {
    env: { ALTHING_ENDPOINTS: main.endpoints.join(), ALTHING_TOKEN: token },
  });
  expect(denied.stderr).toContain("a branch has only SQL, files, transactions and sagas");
});

test("inherited lifecycle rules expire the branch's files, and no other's", async () => {
  await main.files.createBucket("docs");
  const content = "x".repeat(100_000);
  await main.files.write("docs/old", content);
  const expiration = "<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>";
  const body = `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>${expiration}</Rule></LifecycleConfiguration>`;
  expect((await fetch(`${main.endpoints[0]}/docs?lifecycle`, { method: "PUT", body })).status).toBe(200);
  // The first pass would begin in an hour.
  using begin = vi.spyOn(Lifecycle.prototype, "begin");
  const open = async (parent: Client, name: string) => {
    const { files, branches } = await parent.branches.create(name);
    await files.exists("docs/old");
    return { ...parent, files, branches, lifecycle: begin.mock.contexts.at(-1) as Lifecycle };
  };
  const parent = await open(main, "parent");
  const child = await open(parent, "child");
  await parent.lifecycle.run();
  expect(await parent.files.exists("docs/old")).toBe(false);
  await sleep(1_500); // a release deletes blobs after a second
  expect([await main.files.text("docs/old"), await child.files.text("docs/old")]).toEqual([content, content]);
  await child.lifecycle.run();
  expect([await main.files.exists("docs/old"), await child.files.exists("docs/old")]).toEqual([true, false]);
});

test("file-locks/ended-holder: a lock of the parent's mount does not hold in the branch, and stays in the parent", async () => {
  await main.files.createBucket("docs");
  await main.files.write("docs/file", "x");
  const lockIn = async (branch?: string) => {
    const service = new HttpInodes({ urls: main.endpoints, clock, credentials: { branch } });
    const session = await ClientSession.open({ service, bucket: "docs", client: "mount", clock });
    scope.defer(() => session.end());
    const { inode } = (await service.call("resolve", { bucket: "docs", path: "file" })).attributes;
    const lock = { kind: "posix", type: "write", owner: "1", from: 0, pid: 42 } as const;
    return (await session.change("lock", { file: { path: "file", inode }, lock })).conflict === undefined;
  };
  expect(await lockIn()).toBe(true);
  await main.branches.create("b");
  expect([await lockIn("b"), await lockIn("b"), await lockIn()]).toEqual([true, false, false]);
});
