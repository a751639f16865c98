// @slow
/** Several clients of one directory: attaching, handovers, and a takeover after a crash. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, cpSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { type Client, open, start } from "../althing.ts";
import { openEngine, saga } from "../saga.ts";
import { Attachment } from "./attachment.ts";
import { OWNER_FILE, readOwnerFile, type Ticket } from "../client/owner-file.ts";

const root = mkdtempSync(join(tmpdir(), "althing-takeover-"));
afterAll(() => rmSync(root, { recursive: true }));
const PATIENT = { timeout: 30_000 };
vi.setConfig({ testTimeout: 90_000 });

/** Runs `code` with `app` in another process, which then stays alive. */
async function otherProcess(dir: string, code: string): Promise<ChildProcess> {
  const program = `const { open } = await import(${JSON.stringify(import.meta.resolve("../althing.ts"))});
    const app = await open("file:" + process.argv[1]); ${code}; console.log("ready");`;
  const child = spawn(process.execPath, ["--input-type=module", "-e", program, dir], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  await once(child.stdout, "data");
  return child;
}

/** Writes unique numbers in four ways. The table has no key, so a write that ran twice would show. */
function writers(app: Client, pool: pg.Pool) {
  const acknowledged: number[] = [];
  const errors: unknown[] = [];
  let [last, increments, isRunning] = [0, 0, true];
  const ways: readonly ((n: number) => Promise<unknown>)[] = [
    (n) => app.sql`insert into log values (${n})`.then(() => acknowledged.push(n)),
    (n) => app.sql.transaction((sql) => sql`insert into log values (${n})`).then(() => acknowledged.push(n)),
    (n) => pool.query("insert into log values ($1)", [n]).then(() => acknowledged.push(n)),
    () => app.db.transaction(async (tx) => tx.put("n", Number((await tx.get("n")) ?? 0) + 1)).then(() => increments++),
  ];
  const counts = ways.map(() => 0);
  const loops = ways.map(async (write, way) => {
    while (isRunning)
      await write(++last).then(
        () => (counts[way] = (counts[way] ?? 0) + 1),
        (error: unknown) => errors.push(error),
      );
  });
  onTestFinished(() => void (isRunning = false));
  return {
    progress: () => {
      const before = [...counts];
      return vi.waitFor(() => expect(counts.every((count, way) => count > (before[way] ?? 0) + 3)).toBe(true), PATIENT);
    },
    /** Returns the errors. */
    stopAndCheck: async (): Promise<readonly unknown[]> => {
      isRunning = false;
      await Promise.all(loops);
      const stored = (await app.sql<{ n: number }>`select n from log`).map(({ n }) => n);
      expect(new Set(stored).size).toBe(stored.length);
      expect(acknowledged.filter((n) => !stored.includes(n))).toEqual([]);
      const unacknowledged = Number(await app.db.get("n")) - increments;
      expect(unacknowledged).toBeGreaterThanOrEqual(0);
      expect(unacknowledged + stored.length - acknowledged.length).toBeLessThanOrEqual(errors.length);
      return errors;
    },
  };
}

test("shared-directory/one-owner: after kill -9 of the owner, no acknowledged write is lost, and none runs twice", async () => {
  const dir = join(root, "crash");
  const owner = await otherProcess(dir, "await app.sql`create table log (n int)`");
  await using app = await open(`file:${dir}`);
  expect(readOwnerFile(dir)?.pid).toBe(owner.pid);
  const [endpoint] = app.endpoints;
  // pg-failover/no-crash: nothing listens for `error`, on an idle connection or on one that is checked out.
  const pool = new pg.Pool(app.pgConfig());
  onTestFinished(() => pool.end());
  const [held, ...idle] = await Promise.all([pool.connect(), pool.connect(), pool.connect()]);
  for (const client of idle) client.release();
  await held.query("begin; insert into log values (-1)");
  const seen: string[] = [];
  await app.sql.listen("news", (payload) => seen.push(payload), { onReconnect: () => seen.push("reconnected") });
  const changes = await app.kv.watch("key");
  const change = changes.next();
  const review = saga("review", (ctx) => ctx.signal("approved"));
  await using engine = await openEngine(app, { sagas: [review], onEvent: () => undefined });
  const run = await engine.start(review, null);
  const load = writers(app, pool);

  const interrupted = app.sql.transaction(async (sql) => {
    await sql`insert into log values (-2)`;
    await load.progress();
    owner.kill("SIGKILL");
    await once(owner, "exit");
    await load.progress();
    await sql`insert into log values (-3)`; // attach/sessions-stay
  });
  await expect(interrupted).rejects.toMatchObject({ code: "08006" });
  await expect(held.query("commit")).rejects.toThrow("not queryable"); // pg-failover/never-resends
  held.release();

  for (const error of await load.stopAndCheck()) expect(error).toMatchObject({ retry: "unsafe" });
  expect([...(await app.sql`select n from log where n < 0`)]).toEqual([]);
  expect([readOwnerFile(dir)?.pid, app.endpoints]).toEqual([process.pid, [endpoint]]);
  await run.signal("approved", "yes");
  expect(await run.result()).toBe("yes");
  await app.kv.put("key", "after");
  expect((await change).value).toMatchObject({ value: "after" });
  await changes.return();
  await vi.waitFor(() => expect(seen).toEqual(["reconnected"]), PATIENT);
  await app.sql`notify news, 'again'`;
  await vi.waitFor(() => expect(seen).toEqual(["reconnected", "again"]), PATIENT);

  // attach/loss-releases
  const locker = await otherProcess(
    dir,
    `await new Promise((locked) => app.sql.transaction(async (sql) => {
    await sql.exec("insert into log values (-4); lock table log"); locked(); await new Promise(() => {}); }))`,
  );
  locker.kill("SIGKILL");
  expect((await app.sql`delete from log where n < 0`).count).toBe(0);
});

test("attach/orderly-handover: no call fails when the owner closes, and clients of one process share a node", async () => {
  const dir = join(root, "handover");
  const node = await start({ dir });
  await expect(start({ dir })).rejects.toThrow("that is this process, so reuse its node");
  await node.sql`create table log (n int)`;
  const [app, second] = await Promise.all([open(`file:${dir}`), open(`file://${dir}`)]);
  const pool = new pg.Pool(app.pgConfig());
  const load = writers(app, pool);
  await load.progress();
  let closed: Promise<void> | undefined;
  await second.files.createBucket("bucket");
  await second.sql.transaction(async (tx) => {
    closed = node.close();
    await sleep(100);
    await second.files.write("bucket/late", "kept", { tx });
  });
  await closed;
  await load.progress();
  expect(await load.stopAndCheck()).toEqual([]);
  const ticket = readOwnerFile(dir);
  await app.close();
  await pool.end();
  expect(await second.files.text("bucket/late")).toBe("kept");
  expect(readOwnerFile(dir)).toEqual(ticket);
  await second.close();
  expect(existsSync(join(dir, OWNER_FILE))).toBe(false);
});

test("attach/both-prove: neither a client nor a server without the secrets gets a call", async () => {
  const dir = join(root, "secrets");
  await using _app = await open(`file:${dir}`);
  const ticket = readOwnerFile(dir) as Ticket;
  expect([statSync(dir).mode & 0o777, statSync(join(dir, OWNER_FILE)).mode & 0o777]).toEqual([0o700, 0o600]);
  expect(readFileSync(join(dir, ".gitignore"), "utf8")).toBe("*\n");
  const stranger = connect(ticket.port, "127.0.0.1");
  stranger.write(Buffer.alloc(32));
  expect(await buffer(stranger)).toHaveLength(0);

  const received: Buffer[] = [];
  const impostor = createServer((socket) => {
    socket.on("error", () => undefined).on("data", (chunk: Buffer) => received.push(chunk));
    socket.end(Buffer.alloc(32));
  });
  await once(impostor.listen(0, "127.0.0.1"), "listening");
  expect(await Attachment.open({ ...ticket, port: (impostor.address() as AddressInfo).port })).toBeUndefined();
  await once(impostor.close(), "close");
  expect(Buffer.concat(received).toString("hex")).toBe(ticket.key);

  chmodSync(join(dir, OWNER_FILE), 0o644); // owner-file/own-user-only
  expect(readOwnerFile(dir)).toBeUndefined();
  const otherUser = vi.spyOn(process, "geteuid").mockReturnValue((process.geteuid?.() ?? 0) + 1);
  onTestFinished(() => otherUser.mockRestore());
  await expect(open(`file:${dir}`)).rejects.toThrow("belongs to another user");
});

test("owner-file/own-directory, node-disk/same-directory: a copy and a replacement are other databases", async () => {
  const [dir, copy, moved] = [join(root, "original"), join(root, "copy"), join(root, "moved")];
  await (await start({ dir })).close();
  cpSync(dir, copy, { recursive: true });
  const node = await start({ dir });
  await node.kv.put("in", "original");
  cpSync(join(dir, OWNER_FILE), join(copy, OWNER_FILE)); // a copy of all files would race with the node
  {
    await using app = await open(`file:${copy}`);
    await app.kv.put("in", "copy");
    expect(await node.kv.get("in")).toBe("original");
  }

  renameSync(dir, moved);
  renameSync(copy, dir);
  const app = await open(`file:${dir}`);
  expect(String(await node.failed)).toContain("deleted, moved or replaced");
  await expect(node.kv.put("in", "nowhere")).rejects.toThrow();
  await node.close().catch(() => undefined);
  expect([await app.kv.get("in"), readOwnerFile(dir)?.pid]).toEqual(["copy", process.pid]);

  // The clients of the old directory follow to the new one.
  rmSync(dir, { recursive: true });
  const fresh = await open(`file:${dir}`);
  expect(await fresh.kv.get("in")).toBeUndefined();
  await fresh.kv.put("in", "fresh");
  expect(await app.kv.get("in")).toBe("fresh");
  await Promise.all([app.close(), fresh.close()]);
  await using reopened = await open(`file:${dir}`);
  await using original = await open(`file:${moved}`);
  expect([await reopened.kv.get("in"), await original.kv.get("in")]).toEqual(["fresh", "original"]);
});
