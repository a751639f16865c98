/** An operator handles transactions in doubt on a complete node: the commands, their routes and the metrics. */
// @slow
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import type { InDoubtJson } from "../../api/two-phase-commit.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import type { Database } from "../../database/database.ts";
import { byteValues } from "../../database/value-codec.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import type { Timer } from "../../ports/clock.ts";
import { noopObserver } from "../../ports/observer.ts";
import { openServer, type Server } from "../../server/server.ts";
import { SecuredNode } from "../../server/testing/secured-node.ts";
import { LogRows } from "../../tm/log/log-rows.ts";
import { Manager } from "../../tm/manager.ts";
import type { BranchState, Resource } from "../../tm/resource.ts";
import { formatXid } from "../../tm/xid.ts";
import { freePorts } from "../dev/port-check.ts";
import type { CliResult } from "../testing/run-cli.ts";
import { runInProcess } from "../testing/run-in-process.ts";

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 });

const dir = mkdtempSync(join(tmpdir(), "althing-tx-"));
const PATH = "two-phase-commit/transactions";
let node: SecuredNode;

beforeAll(async () => {
  node = await SecuredNode.open({ listen: `127.0.0.1:${await freePorts(1)}`, dir: join(dir, "node") });
  vi.stubEnv("ALTHING_TOKEN", node.root.token);
});
afterAll(async () => {
  vi.unstubAllEnvs();
  await node.close();
  rmSync(dir, { recursive: true });
});

const dbOf = (server: Server): Database => server.node.keyspace?.database ?? expect.unreachable();
const runOn = (server: Server, line: string, ...more: readonly string[]): Promise<CliResult> =>
  runInProcess([...line.split(" "), ...more, "--endpoints", server.address, "--timeout", "60s"]);
const run = (line: string, ...more: readonly string[]): Promise<CliResult> => runOn(node.server, line, ...more);
const eventually = <T>(check: () => T | Promise<T>): Promise<T> =>
  vi.waitFor(check, { timeout: 90_000, interval: 200 });
const containing = (text: string): unknown => expect.stringContaining(text);

async function json<T = unknown>(line: string): Promise<T> {
  return JSON.parse((await run(`${line} --json`)).stdout) as T;
}

/** A database that outlives the managers. */
class Bank implements Resource {
  readonly branches = new Map<string, "prepared" | BranchState>();
  /** A prepare is durable, but never acknowledged. */
  isSilent = false;
  commitError: string | undefined;

  async prepare(xid: string): Promise<void> {
    this.branches.set(xid, "prepared");
    if (this.isSilent) await new Promise(() => undefined);
  }

  commit(xid: string): BranchState {
    if (this.commitError !== undefined) throw new Error(this.commitError);
    return this.#end(xid, "committed");
  }

  rollback(xid: string): BranchState {
    return this.#end(xid, "rolled-back");
  }

  recover(): readonly string[] {
    return [...this.branches].flatMap(([xid, state]) => (state === "prepared" ? [xid] : []));
  }

  get states(): readonly string[] {
    return [...this.branches.values()];
  }

  #end(xid: string, wanted: BranchState): BranchState {
    const before = this.branches.get(xid) ?? "rolled-back";
    const state = before === "prepared" ? wanted : before;
    this.branches.set(xid, state);
    return state;
  }
}

/** Stopping it is a crash of the manager that uses it. */
class ProcessClock extends NodeClock {
  isStopped = false;
  offsetMs = 0;

  override wallMs(): number {
    return super.wallMs() + this.offsetMs;
  }

  override timer(delayMs: number, callback: () => void): Timer {
    return super.timer(delayMs, () => {
      if (!this.isStopped) callback();
    });
  }
}

class Application {
  readonly resources = { billing: new Bank(), "lager-þ": new Bank() };
  readonly billing = this.resources.billing;
  readonly stock = this.resources["lager-þ"];
  readonly #namespace: string;
  clock = new ProcessClock();

  constructor(namespace: string) {
    this.#namespace = namespace;
  }

  start(server: Server = node.server): Promise<Manager<Application["resources"]>> {
    if (this.clock.isStopped) this.clock = new ProcessClock();
    const ports = { db: dbOf(server), clock: this.clock, random: new NodeRandom() };
    return Manager.open(ports, { resources: this.resources, namespace: this.#namespace, name: "shop" });
  }

  /** Returns the id when both branches are prepared. */
  async transfer(manager: Manager<Application["resources"]>): Promise<string> {
    let id = "";
    const work = manager.run(async (tx) => {
      await Promise.all([tx.use("billing"), tx.use("lager-þ")]);
      id = tx.id;
    });
    work.catch(() => undefined); // the operator's view is under test
    await eventually(() => expect(this.stock.branches.has(formatXid(id, 1))).toBe(true));
    return id;
  }
}

async function expectSamples(expected: Readonly<Record<string, unknown>>): Promise<void> {
  await eventually(async () => {
    const text = await (await node.fetch(node.root, "/metrics")).text();
    const samples = [...text.matchAll(/^(\w.*) (\S+)$/gm)].map(([, key, value]) => [key, Number(value)]);
    expect(Object.fromEntries(samples)).toMatchObject(expected);
  });
}

test("listing does not create the keyspace of a new cluster", async () => {
  expect(await run("tx ls --in-doubt")).toEqual({ code: 0, stdout: "", stderr: "No transaction is in doubt\n" });
  expect(node.server.node.keyspace?.tabletCount).toBe(0);
});

test("the warning about a resource that was never reached ends with its manager", async () => {
  const typo = Object.assign(new Bank(), { identify: () => Promise.reject(new Error("no such host")) });
  const ports = { db: dbOf(node.server), clock: new NodeClock(), random: new NodeRandom() };
  const manager = await Manager.open(ports, { resources: { typo }, namespace: "mistyped" });
  const notes = async (): Promise<string> => (await run("tx ls --in-doubt --namespace mistyped")).stderr;
  await eventually(async () => expect(await notes()).toContain("no such host"));
  await manager.close();
  await eventually(async () => expect(await notes()).toBe("No transaction is in doubt\n"));
});

test("when every manager is dead, the commands and metrics say so, and nothing is guessed", async () => {
  const [undecided, decided] = [new Application("default"), new Application("decided")];
  undecided.stock.isSilent = true;
  decided.stock.commitError = 'connection to "secret-host" refused';
  const id = await undecided.transfer(await undecided.start());
  undecided.clock.isStopped = true;
  const committing = await decided.transfer(await decided.start());
  await eventually(async () => {
    const { stdout } = await run(`tx why ${formatXid(committing, 1)} --namespace decided`);
    expect(stdout).toMatch(/^lager-þ +prepared +althing-\S+ +.*refused$/m);
    expect(stdout).toContain("Next: Make lager-þ reachable again");
  });
  decided.clock.isStopped = true;
  await expectSamples({
    'althing_tm_managers{tm_namespace="default",state="dead"}': 1,
    'althing_tm_managers{tm_namespace="decided",state="live"}': 0,
    'althing_tm_in_doubt{tm_namespace="decided",state="committing"}': 1,
    'althing_tm_oldest_in_doubt_seconds{tm_namespace="decided"}': expect.toSatisfy((seconds: number) => seconds >= 2),
  });
  const listed = await run("tx ls --in-doubt");
  expect(listed).toMatchObject({ code: 3, stderr: containing("every transaction manager of the namespace default") });
  expect(listed.stdout).toMatch(/^shop +default +dead for .* billing, lager-þ$/m);
  expect(listed.stdout).toMatch(new RegExp(`^${committing} +decided .* billing: committed, lager-þ: prepared$`, "m"));
  const warning = "Warning: every transaction manager of the namespace decided";
  await eventually(async () => expect((await run("status")).stderr).toContain(warning));
  expect(await json(`tx why ${id}`)).toMatchObject({ outcome: "pending", next: containing("Start a manager") });
  const asInXaRecover = `${formatXid(id, 1)}be4c17efcd883e3d`;
  expect(await json(`tx why ${asInXaRecover}`)).toMatchObject({ transaction: id });
  expect(await run("tx scan")).toMatchObject({ code: 3, stderr: containing("has no live manager") });
  expect(await run(`tx resolve ${id} commit --reason hurry`)).toMatchObject({ code: 5 });
  expect(await run(`tx resolve ${committing} abort --reason hurry --namespace decided`)).toMatchObject({
    code: 5,
    stderr: containing("a decision never changes"),
  });
  expect(await run(`tx forget ${committing} --namespace decided`)).toMatchObject({ code: 5 });

  await run("debug bundle", join(dir, "bundle.tar.gz"));
  const bundle = gunzipSync(readFileSync(join(dir, "bundle.tar.gz"))).toString();
  expect([bundle.includes(committing), bundle.includes("secret-host")]).toEqual([true, false]);

  decided.stock.commitError = undefined;
  await using _first = await undecided.start();
  await using _second = await decided.start();
  await eventually(async () => {
    expect([undecided.stock.states, decided.stock.states]).toEqual([["rolled-back"], ["committed"]]);
    expect(await run("tx ls --in-doubt")).toMatchObject({ code: 0, stderr: "No transaction is in doubt\n" });
  });
  const inquiry = await node.fetch(node.root, `${PATH}/${id}/outcome`);
  expect(await inquiry.json()).toEqual({ transaction: id, outcome: "aborted", verdict: "abort" });
});

test("a heuristic outcome stays until it is forgotten, and a manager whose clock is behind is live (inspector/dead-by-heartbeat)", async () => {
  const application = new Application("heuristic");
  application.clock.offsetMs = -3_600_000;
  application.stock.commit = (xid) => application.stock.rollback(xid);
  await using manager = await application.start();
  const id = await application.transfer(manager);
  const why = await eventually(async () => {
    const { stdout } = await run(`tx why ${id} --namespace heuristic`);
    expect(stdout).toContain("The decision is commit, but some changes are committed, and others rolled back");
    expect(stdout).toContain("Manager: shop (live)");
    return stdout;
  });
  expect(why).toContain(`tx forget ${id} --namespace heuristic`);
  expect(await run(`tx why ${id}`)).toMatchObject({ code: 4, stderr: containing("another namespace") });
  await manager.close();
  expect(await run("tx ls --in-doubt")).toMatchObject({
    code: 3,
    stdout: containing(id),
    stderr: containing("1 heuristic outcome"),
  });
  await expectSamples({ 'althing_tm_heuristic_outcomes{tm_namespace="heuristic"}': 1 });
  expect(await json(`tx forget ${id} --namespace heuristic`)).toEqual({ forgotten: id });
  expect(await run(`tx forget ${id} --namespace heuristic`)).toMatchObject({ code: 4 });
  expect((await run("audit list")).stdout).toMatch(new RegExp(`tm.forget +${id} +success`));
});

test("a prepared transaction of SQL is listed, named as a blocker, and left to SQL", async () => {
  await node.addUser("ann", "admin");
  const [sql, other] = [await node.connectSql("ann"), await node.connectSql("ann")];
  await sql.query("create table seat (id int primary key)");
  await sql.query("begin; insert into seat values (1); prepare transaction 'o''þ'");
  const { prepared } = await json<InDoubtJson>("tx ls --in-doubt");
  expect(prepared).toMatchObject([{ gid: "o'þ", database: "althing", owner: "ann" }]);
  const id = prepared[0]?.transaction;
  const advice = "COMMIT PREPARED 'o''þ' or ROLLBACK PREPARED 'o''þ' in the database althing";
  const row = new RegExp(`^${id} +althing .* ann +o'þ$`, "m");
  await eventually(async () => expect((await run("tx ls")).stdout).toMatch(row));
  expect((await run(`tx why ${id}`)).stdout).toContain(advice);
  expect(await run(`tx resolve ${id}`)).toMatchObject({ code: 5, stderr: containing(advice) });
  const blocked = other.query("insert into seat values (1)");
  await eventually(async () => {
    const { transactions } = await json<{ transactions: { transaction: string; state: string }[] }>("tx ls");
    const waiter = transactions.find(({ state }) => state === "waiting")?.transaction;
    expect((await run(`tx why ${waiter}`)).stdout).toContain(`is held by ${id}: prepared in SQL`);
  });
  await expectSamples({ althing_sql_prepared_transactions: 1 });
  await sql.query("rollback prepared 'o''þ'");
  await blocked;
});

describe("rows that a client has written (inspector/bounded)", () => {
  const idAt = (sequence: number): string => `0000000a-0000000100000000-${sequence.toString(16).padStart(10, "0")}`;
  const write = (namespace: string, entries: readonly (readonly [readonly string[], string])[]): Promise<void> => {
    const rows = new LogRows(dbOf(node.server), namespace);
    return rows.db.transaction((tx) => {
      for (const [parts, text] of entries) tx.put(rows.key(...parts), text);
    });
  };
  const decision = (decidedAtMs: number, resource = "a"): string =>
    JSON.stringify({ decidedAtMs, branches: [{ branch: 0, resource, resourceId: "a" }] });
  const header = [["log"], '{"id":"0000000a","epochs":1}'] as const;

  test("are listed in pages, up to the oldest 1,000", async () => {
    const decisions = Array.from(
      { length: 1_050 },
      (_, i) => [["decision", idAt(i)], decision(2_000_000 - i * 1_000)] as const,
    );
    await write("many", [header, ...decisions]);
    const response = await node.fetch(node.root, `${PATH}?namespace=many&offset=998&limit=5`);
    const page = (await response.json()) as InDoubtJson;
    expect(page).toMatchObject({ total: 1_000, isTruncated: true });
    expect(page.transactions.map(({ transaction }) => transaction)).toEqual([idAt(51), idAt(50)]);
    const { stdout, stderr } = await run("tx ls --in-doubt --namespace many --limit 3");
    expect([stdout.match(/committing/g)?.length, stderr]).toEqual([3, containing("Only the oldest are shown")]);
    expect((await node.fetch(node.root, `${PATH}?limit=1001`)).status).toBe(400);
    expect(await run(`tx forget ${idAt(0)} --namespace many --force`)).toMatchObject({ code: 0 });
    expect(await json(`tx why ${idAt(0)} --namespace many`)).toMatchObject({ outcome: "committed", state: null });
  });

  test("are truncated, escaped or skipped, and an unreadable log does not hide the others", async () => {
    const deep = `"extra":${"[".repeat(100_000)}${"]".repeat(100_000)}`;
    await write("hostile", [
      header,
      [["decision", idAt(1)], decision(0, `\u001b[2J${"x".repeat(500_000)}`)],
      [["decision", idAt(2)], "{"],
      [["decision", "no id"], decision(0)],
      [["heuristic", idAt(3)], `{"decision":"abort","foundAtMs":-8e15,"branches":[],"complete":true,${deep}}`],
      [["resolution", idAt(3)], `{"decision":"abort","operator":"\\u0007","reason":"","resolvedAtMs":8e15,${deep}}`],
      [["resource", "a", "a"], "null"],
    ]);
    for (let i = 0; i < 9; i++) await write("huge", [[["decision", idAt(i)], " ".repeat(1_000_000)]]);
    const key = new LogRows(dbOf(node.server), "binary").key("session", "0000000100000000");
    await dbOf(node.server).withValues(byteValues, "reserved").put(key, Uint8Array.of(0xff));
    const { code, stdout, stderr } = await run("tx ls --in-doubt");
    expect([code, stderr]).toEqual([3, containing("the decision log of the namespace huge is unreadable")]);
    expect(stdout).toMatch(/ hostile .* \\x1b\[2Jx{96}: prepared$/m);
    expect((await run(`tx why ${idAt(2)} --namespace hostile`)).stdout).toContain("is corrupt");
    expect(await run(`tx why ${idAt(3)} --namespace hostile`)).toMatchObject({ code: 0, stdout: containing("\\x07") });
    await expectSamples({
      'althing_tm_log_unreadable{tm_namespace="huge"}': 1,
      'althing_tm_log_unreadable{tm_namespace="hostile"}': 0,
    });
  });

  test("are read and changed only with a permission on their namespace (tm-access/by-namespace)", async () => {
    const reader = await node.addUser("reader", "read saga:many/*");
    const worker = await node.addUser("worker", "work saga:many/*");
    const operator = await node.addUser("operator", "operate cluster");
    const listed = (await (await node.fetch(reader, PATH)).json()) as InDoubtJson;
    expect(listed.logs.map(({ namespace }) => namespace)).toEqual(["many"]);
    const reads = ["many", "hostile"].map((name) => node.fetch(reader, `${PATH}/${idAt(1)}/outcome?namespace=${name}`));
    expect((await Promise.all(reads)).map(({ status }) => status)).toEqual([200, 403]);
    const changes = [reader, worker, operator].flatMap((account) =>
      ["many", "hostile"].map((namespace) => node.post(account, "two-phase-commit/scan", { namespace, dryRun: true })),
    );
    expect((await Promise.all(changes)).map(({ status }) => status)).toEqual([403, 403, 200, 403, 200, 200]);
  });
});

test.each([
  "tx forget 000662de5bbe39d80001a8387f000005",
  "tx resolve 000662de5bbe39d80001a8387f000005 commit",
  "tx why 000662de5bbe39d80001a8387f000005 --namespace a",
  "tx ls --namespace a/b",
])("%s is a usage error", async (line) => expect(await run(line)).toMatchObject({ code: 2 }));

// Last, because it leaves a dead manager, which delays every list.
test("after a restore, an operator decides the branches that the backup knows nothing about", async () => {
  const application = new Application("restored");
  const manager = await application.start();
  expect(await run("backup create", join(dir, "backup"))).toMatchObject({ code: 0 });
  application.stock.commitError = "down";
  const id = await application.transfer(manager);
  await eventually(() => expect(application.billing.states).toEqual(["committed"]));
  application.clock.isStopped = true;
  const restore = ["restore", "cluster", join(dir, "backup"), "--dir", join(dir, "new"), "--cluster", "new"];
  expect(await runInProcess([...restore, "--nodes", "1"])).toMatchObject({ code: 0 });
  const member = { id: 1, name: "node-1", address: "127.0.0.1:0", clientUrls: [] };
  const restored = await openServer({
    node: { ...nodeDefaults, ...member, cluster: "new", peerListen: member.address, initialMembers: [member] },
    ...{ dir: join(dir, "new/node-1"), listen: "127.0.0.1:0", insecure: false, guestAccess: "all" },
    ...{ observer: noopObserver, version: "0", processMetrics: false },
  });
  vi.stubEnv("ALTHING_TOKEN", undefined);
  try {
    const there = (line: string): Promise<CliResult> => runOn(restored, `${line} --namespace restored`);
    application.stock.commitError = undefined;
    const first = await application.start(restored);
    const scanned = await eventually(async () => {
      const result = await there("tx scan --dry-run");
      expect(result.stdout).toMatch(new RegExp(`^${formatXid(id, 1)} +lager-þ .* needs tx resolve`, "m"));
      expect((await there("tx ls --in-doubt")).stdout).toMatch(new RegExp(`^${id} .* orphaned `, "m"));
      return result;
    });
    expect(scanned.code).toBe(3);
    await first.close();
    expect(await there(`tx resolve ${id} commit`)).toMatchObject({ code: 2, stderr: containing("--reason") });
    const resolve = `tx resolve ${id} commit --reason billing-has-it --by Zoë`;
    expect(await there(resolve)).toMatchObject({ code: 3, stderr: containing("No manager is live") });
    expect(application.stock.states).toEqual(["prepared"]);
    expect(await there(`tx resolve ${id} abort --reason second-thoughts`)).toMatchObject({ code: 5 });
    await using _second = await application.start(restored);
    const applied = await eventually(async () => {
      const result = await there(resolve);
      expect(result.code).toBe(0);
      return result;
    });
    // tm-access/recorded-user
    expect(applied.stdout).toMatch(/^Resolved: commit, by \(guest\) for Zoë at .*: billing-has-it$/m);
    expect(application.stock.states).toEqual(["committed"]);
    const { stdout: audit } = await runOn(restored, "audit list --json");
    expect(audit).toMatch(/"tm\.resolve"[^}]*"reason":"billing-has-it"/);
  } finally {
    vi.stubEnv("ALTHING_TOKEN", node.root.token);
    await restored.close();
  }
});

test("restore-hold/until-released: status warns during the hold", async () => {
  await dbOf(node.server).get(["any"]); // the hold concerns only the keyspace, which is created at its first use
  await run("setting set restore.hold on");
  const warning = /Warning: .* on hold after a restore. Next: .*setting reset restore.hold/;
  await eventually(async () => expect((await run("status")).stderr).toMatch(warning));
  await run("setting reset restore.hold");
  expect((await run("status")).stderr).not.toContain("on hold");
});
