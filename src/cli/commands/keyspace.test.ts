/**
 * `db`, `tablet`, `tx`, `ring list`, `ring place` and `member
 * drain` against a real protocol server over tablets in memory.
 */
// @slow
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { groupId, nodeId } from "../../base/ids.ts";
import { timestamp } from "../../base/timestamp.ts";
import { openDatabase } from "../../database/database.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { float64 } from "../../keyspace/tuple.ts";
import type { TransactionInfo } from "../../node/tablets/keyspace-admin.ts";
import { memoryEtcd } from "../../protocols/testing/memory-etcd.ts";
import {
  type MemoryKeyspace,
  memoryKeyspace,
  storedKey,
  tabletView,
  transactionNumber,
} from "../../protocols/testing/memory-keyspace.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { type CliResult, jsonLines, runCli } from "../testing/run-cli.ts";
import { runInProcess } from "../testing/run-in-process.ts";
import { parseStatement } from "./db-txn.ts";

let keyspace: MemoryKeyspace;
let server: ProtocolServer;

const open = (source: MemoryKeyspace | undefined): Promise<ProtocolServer> =>
  openTestServer({
    coordination: memoryEtcd(),
    ...(source === undefined ? {} : { keyspace: source }),
  });
const run = (...args: readonly string[]): Promise<CliResult> => runInProcess([...args, "--endpoints", server.address]);
const json = async (...args: readonly string[]): Promise<readonly unknown[]> => {
  const { code, stdout, stderr } = await run(...args, "--json", "--quiet");
  expect([code, stderr]).toEqual([0, ""]);
  return jsonLines(stdout);
};

beforeAll(async () => {
  keyspace = memoryKeyspace();
  server = await open(keyspace);
});
beforeEach(() => {
  keyspace.admin.changes.length = 0;
});
afterAll(async () => {
  await server.close({ graceMs: 0 });
  await keyspace.close();
});

describe("db", () => {
  test("shares keys and values with programs in TypeScript", async () => {
    const database = openDatabase(keyspace.service, { clock: new NodeClock(), random: new NodeRandom() });
    expect(await run("db", "put", "greeting", "hello")).toEqual({ code: 0, stdout: "put greeting\n", stderr: "" });
    expect(await database.get("greeting")).toBe("hello");
    await database.put(["user", 7], { name: "Ann" });
    expect((await run("db", "get", '["user",7]')).stdout).toBe('{"name":"Ann"}\n');
    expect((await run("db", "get", "greeting")).stdout).toBe("hello\n");
    expect((await run("db", "get", "greeting", "--as", "bytes")).stdout).toBe('"hello"'); // unchanged, as stored
    expect((await run("db", "put", "n", "[1, 2]", "--as", "json")).code).toBe(0);
    expect(await database.get("n")).toEqual([1, 2]);
    expect(await json("db", "get", "greeting")).toEqual([{ key: { text: "greeting" }, value: { text: '"hello"' } }]);
  });

  test("lists and deletes keys with the numbers that JSON lacks", async () => {
    const database = openDatabase(keyspace.service, { clock: new NodeClock(), random: new NodeRandom() });
    for (const number of [-Infinity, -0, 0, Infinity, Number.NaN]) await database.put(["float", float64(number)], 1);
    const keys = ["-Infinity", "-0", 0, "Infinity", "NaN"].map((float64) => ({ tuple: ["float", { float64 }] }));
    expect(await json("db", "scan", "--prefix", '["float"]')).toMatchObject(keys.map((key) => ({ key })));
    for (const { tuple } of keys) expect((await run("db", "get", JSON.stringify(tuple))).stdout).toBe("1\n");
    expect((await run("db", "get", '["float",{"float64":"1"}]')).stderr).toContain("an object in a tuple must be");
    expect(await json("db", "get", '["float",{"float64":-0}]')).toMatchObject([{ key: keys[1] }]);
    await json("db", "delete", "--prefix", '["float"]');
    expect(await json("db", "scan", "--prefix", '["float"]')).toEqual([]);
  });

  test("stores and compares the digits of JSON numbers", async () => {
    const value = '{"id":9007199254740993,"x":1e400}';
    await run("db", "put", "digits", value, "--as", "json");
    expect((await run("db", "get", "digits")).stdout).toBe(`${value}\n`);
    const putIf = (expected: string): Promise<CliResult> =>
      run("db", "put", "digits", "1", "--as", "json", "--if", expected);
    expect(await putIf(value.replace("993", "992"))).toMatchObject({ code: 5 });
    expect(await putIf(value.replace(",", ", "))).toMatchObject({ code: 0 });
  });

  test("reports a missing key, and a condition that does not hold", async () => {
    expect(await run("db", "get", "nope")).toMatchObject({ code: 4, stderr: "error: Cannot find the key nope\n" });
    await run("db", "put", "lock", "1");
    expect(await run("db", "put", "lock", "2", "--create")).toMatchObject({
      code: 5,
      stderr: expect.stringContaining("Cannot insert"),
    });
    expect(await run("db", "put", "lock", "2", "--if", "3")).toMatchObject({
      code: 5,
      stderr: expect.stringContaining("another value"),
    });
    expect(await run("db", "put", "lock", "2", "--if", "1")).toMatchObject({ code: 0 });
    expect((await run("db", "get", "lock")).stdout).toBe("2\n");
    expect(await run("db", "put", "a", "b", "--create", "--if", "c")).toMatchObject({ code: 2 });
    expect(await run("db", "put", "a", "{", "--as", "json")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("--as text"),
    });
    expect(await run("db", "get", "0xf")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("two hexadecimal digits per byte"),
    });
    expect(await run("db", "get", "[1.5]")).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("not an exact integer"),
    });
  });

  test("scans and deletes ranges that take several requests", async () => {
    const database = openDatabase(keyspace.service, { clock: new NodeClock(), random: new NodeRandom() });
    await database.transaction((tx) => {
      for (let i = 0; i < 1_500; i++) tx.put(`s${String(i).padStart(4, "0")}`, i);
    });
    expect((await run("db", "scan", "s0003", "s0005")).stdout).toBe("KEY    VALUE\ns0003  3\ns0004  4\n");
    const all = await json("db", "scan", "s", "--prefix");
    expect(all).toHaveLength(1_500);
    expect(all.at(-1)).toEqual({ key: { text: "s1499" }, value: { text: "1499" } });
    expect((await run("db", "scan", "s", "--prefix", "--descend", "--limit", "2", "--keys-only")).stdout).toBe(
      "s1499\ns1498\n",
    );
    expect((await run("db", "scan", "s1498", "--limit", "1")).stdout).toContain("s1498");
    const inTxn = await runCli(["db", "txn", "--endpoints", server.address], { input: "scan s" });
    expect(inTxn.stdout).toMatch(/s1499 +1499\n$/);
    expect(await json("db", "delete", "s", "--prefix")).toEqual([{ deleted: 1_500 }]);
    expect(await json("db", "scan", "s", "--prefix")).toEqual([]);
    expect((await run("db", "delete", "nothing")).stdout).toBe("deleted nothing\n");
    expect(await run("db", "scan", "a", "b", "--prefix")).toMatchObject({ code: 2 });
    expect(await run("db", "scan", "--prefix")).toMatchObject({ code: 2 });
    expect(keyspace.gateway.open).toBe(0);
  });

  test("warns if a scan in a transaction does not fit into the response", async () => {
    // A node sets `more` only after 16 MiB of rows.
    const node = createServer((request, response) => {
      request.resume();
      response.setHeader("content-type", "application/json");
      response.end(JSON.stringify({ results: [{ rows: [] }, { rows: [], more: true }] }));
    });
    await once(node.listen(0, "127.0.0.1"), "listening");
    const endpoint = `127.0.0.1:${(node.address() as AddressInfo).port}`;
    const { code, stderr } = await runCli(["db", "txn", "--endpoints", endpoint], { input: "scan small\nscan large" });
    node.close();
    expect([code, stderr.match(/Warning: .* may have more rows/g)]).toEqual([
      0,
      ['Warning: "scan large" may have more rows'],
    ]);
  });

  test("runs a transaction from stdin: all of it, or nothing and the condition that failed", async () => {
    const txn = (input: string | Uint8Array, ...more: readonly string[]): Promise<CliResult> =>
      runCli(["db", "txn", "--endpoints", server.address, ...more], { input });
    await run("db", "put", "stock", "10");
    const input =
      '# an order\ncheck stock 10\nput stock 9\n\ninsert ["order", 7] one bike, blue\nget stock\nscan ["order"]\n';
    expect(await txn(input)).toEqual({
      code: 0,
      stdout: 'KEY          VALUE\nstock        9\n["order",7]  one bike, blue\n',
      stderr: "5 statements committed\n",
    });
    const again = await txn(input);
    expect(again).toMatchObject({ code: 5, stdout: "" });
    expect(again.stderr).toContain("Cannot continue: the key has another value (check stock 10); nothing was changed");
    expect(await txn("put a")).toMatchObject({ code: 2, stderr: expect.stringContaining('"put a" has no value') });
    expect(await txn(Buffer.from("put a caf\xe9", "latin1"))).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("it is not UTF-8 text"),
    });
  });
});

describe("parseStatement()", () => {
  test.each([
    ["get a", { type: "get", key: { text: "a" } }],
    ['put "a b"   c d ', { type: "put", key: { text: "a b" }, value: { json: "c d" } }],
    ['put [ "a b", ["]"] ] " c "', { type: "put", key: { tuple: ["a b", ["]"]] }, value: { json: " c " } }],
    ["put a b\u2028c", { type: "put", key: { text: "a" }, value: { json: "b\u2028c" } }],
    ["scan", { type: "scan" }],
    ["scan p", { type: "scan", prefix: { text: "p" } }],
    ["exists a", { type: "check", key: { text: "a" }, exists: true }],
    ["absent 0x00", { type: "check", key: { base64: "AA==" }, exists: false }],
  ])("reads %s", (line, statement) => expect(parseStatement(line.trim(), "text")).toEqual(statement));

  test.each(["got a", "get", "get a b", "put a", "put [a 1", 'put "a 1', 'put a "b'])("rejects %s", (line) => {
    expect(() => parseStatement(line, "text")).toThrow(/^Cannot read the (transaction|key)/);
  });
});

/** What a leader reports about its tablet. */
const leading = {
  node: nodeId(2),
  members: [1, 2, 11].map((id) => ({
    id: nodeId(id),
    role: id === 11 ? ("learner" as const) : ("voter" as const),
  })),
  sizeBytes: 4_096,
  requestsPerSecond: 12.34,
  locks: 2,
  waiting: 1,
  intents: 0,
};

describe("tablet", () => {
  test("lists ranges, nodes, leaders, sizes and running changes", async () => {
    keyspace.admin.tabletViews = [
      tabletView(4, undefined, ["user", 7], { leading, replicas: [2, 11].map(nodeId), pinned: true }),
      tabletView(5, ["user", 7], "m", {
        leading: {
          ...leading,
          members: [1, 2, 3].map((id) => ({ id: nodeId(id), role: "voter" })),
          sizeBytes: 1_024,
          waiting: 0,
        },
        change: { type: "split", at: storedKey("g"), child: groupId(9), isSticky: true },
      }),
    ];
    expect(await run("tablet", "list")).toEqual({
      code: 0,
      stdout: [
        "TABLET  FROM        TO          NODES         SIZE            REQ/S          LOCKS  STATE",
        '     4  (first)     ["user",7]  2* 11+ 1-  4.0 KiB  ████████     12  2 (1 waiting)  pinned',
        '     5  ["user",7]  m           1 2* 3     1.0 KiB  ██           12              2  splitting at g',
        "",
      ].join("\n"),
      stderr: "* leader  + learner  - leaving\n",
    });
    expect(await json("tablet", "list")).toMatchObject([
      { tablets: [{ tablet: 4, leader: { node: 2 } }, { tablet: 5 }] },
    ]);
    keyspace.admin.tabletViews = [tabletView(4, undefined, undefined)];
    expect(await run("tablet", "list")).toMatchObject({
      code: 3,
      stdout: expect.stringContaining("no reachable leader"),
    });
    keyspace.admin.tabletViews = [];
    expect(await run("tablet", "list")).toMatchObject({
      code: 0,
      stderr: expect.stringContaining("the first transaction creates"),
    });
  });

  test("splits, merges, moves and unpins", async () => {
    expect((await run("tablet", "split", "4", "g")).stdout).toBe("split 4: its upper part is now tablet 99\n");
    expect(await json("tablet", "split", "4")).toEqual([{ left: 4, right: 99 }]);
    expect((await run("tablet", "merge", "4")).code).toBe(0);
    expect((await run("tablet", "move", "4", "3", "10")).stdout).toBe("tablet 4 moves to 3, 10 and is pinned there\n");
    expect((await run("tablet", "unpin", "4")).code).toBe(0);
    expect(keyspace.admin.changes).toEqual([
      ["split", 4, storedKey("g")],
      ["split", 4, undefined],
      ["merge", 4],
      ["move", 4, [3, 10]],
      ["move", 4, []],
    ]);
    keyspace.admin.failure = new AlthingError("CONFLICT", "Cannot split tablet 4: it is being merged");
    expect(await run("tablet", "split", "4")).toMatchObject({
      code: 5,
      stderr: "error: Cannot split tablet 4: it is being merged\n",
    });
  });

  test("is split at a boundary that is not a key, in the form that the list prints", async () => {
    expect((await run("tablet", "split", "4", "stored 0x0267")).code).toBe(0);
    expect((await run("tablet", "split", "4", "stored 0x026")).code).toBe(2);
    expect(keyspace.admin.changes).toEqual([["split", 4, Uint8Array.of(2, 0x67)]]);
  });

  test("is not merged with a neighbor that would lose replicas", async () => {
    keyspace.admin.tabletViews = [
      tabletView(4, undefined, ["m"], { replicas: [nodeId(3)] }),
      tabletView(2, ["m"], undefined, { replicas: [1, 2, 3].map(nodeId) }),
    ];
    expect(await run("tablet", "merge", "4")).toMatchObject({
      code: 5,
      stderr: expect.stringContaining("tablet 2 would keep 1 of their 3 replicas; nothing was changed"),
    });
    expect(keyspace.admin.changes).toEqual([]);
  });

  test("is moved to fewer nodes than hold it only with --force", async () => {
    keyspace.admin.tabletViews = [tabletView(4, undefined, undefined, { replicas: [1, 2, 3].map(nodeId) })];
    expect(await run("tablet", "move", "4", "3")).toMatchObject({
      code: 5,
      stderr: expect.stringMatching(/one replica would remain of 3; nothing was changed.*--force/s),
    });
    expect(keyspace.admin.changes).toEqual([]);
    expect((await run("tablet", "move", "4", "3", "--force")).code).toBe(0);
    expect((await run("tablet", "move", "4", "1", "2", "4")).code).toBe(0);
    expect(keyspace.admin.changes).toEqual([
      ["move", 4, [3]],
      ["move", 4, [1, 2, 4]],
    ]);
  });
});

describe("tx", () => {
  const view = (counter: number, state: TransactionInfo["state"], ...waits: readonly number[]): TransactionInfo => ({
    transaction: transactionNumber(counter),
    began: timestamp(Date.now() * 1_000 - 5_000_000),
    gateway: nodeId(1),
    state,
    anchor: undefined,
    keys: state === "prepared" ? [storedKey("a")] : [],
    waitsFor: waits.map((holder) => ({ transaction: transactionNumber(holder), key: storedKey(`k${holder}`) })),
  });
  const [first, second, third] = [1, 2, 3].map(transactionNumber);

  test("ls lists which transaction waits for which", async () => {
    keyspace.admin.transactionViews = [view(1, "prepared"), view(2, "waiting", 1)];
    const { stdout } = await run("tx", "list");
    expect(stdout.split("\n")).toEqual([
      expect.stringMatching(/^TRANSACTION +AGE +STATE +NODE +KEYS +WAITS FOR$/),
      expect.stringMatching(new RegExp(`^${first} +5\\.\\d s +prepared +1 +a$`)),
      expect.stringMatching(new RegExp(`^${second} +5\\.\\d s +waiting +1 +${first}$`)),
      "",
    ]);
    keyspace.admin.transactionViews = [];
    keyspace.admin.tabletViews = [
      tabletView(4, undefined, "m", { leading }),
      tabletView(5, "m", undefined, { leading }),
    ];
    expect(await run("tx", "list")).toEqual({
      code: 0,
      stdout: "",
      stderr: "No transaction is waiting or undecided\n",
    });
    keyspace.admin.tabletViews = [tabletView(4, undefined, "m", { leading }), tabletView(5, "m", undefined)];
    expect(await run("tx", "list")).toMatchObject({
      code: 3,
      stderr: expect.stringContaining("tablet 5 has no leader, and transactions that wait there are not shown"),
    });
  });

  test("why follows the chain to the transaction that blocks all others, and says what ends it", async () => {
    keyspace.admin.transactionViews = [view(1, "prepared"), view(2, "waiting", 1), view(3, "waiting", 2, 4)];
    const { stdout } = await run("tx", "why", String(third));
    expect(stdout.replaceAll(/5\.\d s/g, "5 s").split("\n")).toEqual([
      `${third}: waiting, 5 s old, on node 1`,
      `  k2 is held by ${second}: waiting, 5 s old, on node 1`,
      `    k1 is held by ${first}: prepared, 5 s old, on node 1`,
      `  k4 is held by ${transactionNumber(4)}: open, on node 1`,
      "",
      expect.stringMatching(
        new RegExp(
          `^${first} is being committed by node 1; .* To resolve it now: .*tx resolve ${first} --endpoints ${server.address}$`,
        ),
      ),
      `${transactionNumber(4)} holds its locks until its client on node 1 commits, rolls back, or reaches the idle timeout.`,
      "",
    ]);
    expect(await json("tx", "why", String(second))).toMatchObject([
      {
        transaction: second,
        waits: [{ depth: 0 }, { transaction: first, depth: 1, key: "k1" }],
        ends: [{ transaction: first }],
      },
    ]);
    keyspace.admin.transactionViews = [view(1, "waiting", 2), view(2, "waiting", 1)];
    expect((await run("tx", "why", String(first))).stdout).toContain("These transactions are deadlocked");
    expect(await run("tx", "why", String(third))).toMatchObject({
      code: 4,
      stderr: expect.stringContaining("has ended, or never existed"),
    });
    expect(await run("tx", "why", "12")).toMatchObject({ code: 2, stderr: expect.stringContaining("tx list") });
  });

  test("resolve prints the outcome", async () => {
    keyspace.admin.transactionViews = [view(1, "prepared")];
    expect((await run("tx", "resolve", String(first))).stdout).toBe(`${first} is aborted\n`);
    expect(await run("tx", "resolve", String(second))).toMatchObject({ code: 4 });
  });
});

describe("nodes that hold tablets", () => {
  test("ring list, ring place and member drain", async () => {
    keyspace.admin.nodeViews = [
      { node: nodeId(1), name: "node-1", zone: "a", weight: 1_000, drained: false, tablets: 3 },
      { node: nodeId(10), name: "node-10", zone: "", weight: 1_500, drained: true, tablets: 1 },
    ];
    expect((await run("ring", "list")).stdout).toBe(
      [
        "NODE  NAME     ZONE  WEIGHT  TABLETS  STATE",
        "1     node-1   a          1        3",
        "10    node-10           1.5        1  draining",
        "",
      ].join("\n"),
    );
    expect((await run("ring", "place", "10", "--zone", "b", "--weight", "0.5")).stdout).toBe("placed 10\n");
    expect((await run("member", "drain", "10")).stdout).toBe("draining 10\n");
    expect(await json("member", "drain", "10", "--undo")).toEqual([{ id: "10", drained: false }]);
    expect(await run("ring", "place", "1")).toMatchObject({ code: 2 });
    expect(keyspace.admin.changes).toEqual([
      ["place", 10, { zone: "b", weight: 500 }],
      ["drain", 10, true],
      ["drain", 10, false],
    ]);
  });

  test("ring list says that a drained node may still hold data", async () => {
    keyspace.admin.nodeViews = [{ node: nodeId(2), name: "b", zone: "", weight: 1_000, drained: true, tablets: 0 }];
    expect(await run("ring", "list")).toMatchObject({
      stdout: expect.stringMatching(/ drained\n$/),
      stderr: expect.stringMatching(/may still be moving.*member remove 2/),
    });
  });

  test("a suggested command has the connection flags of the command that prints it", async () => {
    keyspace.admin.nodeViews = [{ node: nodeId(2), name: "b", zone: "", weight: 1_000, drained: true, tablets: 0 }];
    const directory = await mkdtemp(join(tmpdir(), "althing-hint-"));
    onTestFinished(() => rm(directory, { recursive: true }));
    const profile = join(directory, "cluster b.json");
    await writeFile(profile, JSON.stringify({ endpoints: [server.address] }), { mode: 0o600 });
    const { stderr } = await runInProcess(["ring", "list", "--profile", profile]);
    expect(stderr).toContain(`member remove 2 --profile '${profile}' has succeeded`);
    expect((await run("ring", "list")).stderr).toContain(`member remove 2 --endpoints ${server.address} has succeeded`);
  });
});

describe("endpoints", () => {
  test("the next endpoint is called when one is down, and all are named when none responds", async () => {
    keyspace.admin.tabletViews = [];
    const both = `127.0.0.1:1,${server.address}`;
    expect(await runInProcess(["tablet", "list", "--json", "--endpoints", both])).toMatchObject({
      code: 0,
      stdout: '{"tablets":[]}\n',
    });
    expect(await runInProcess(["db", "get", "a", "--endpoints", "127.0.0.1:1"])).toMatchObject({
      code: 7,
      stderr: expect.stringContaining("Cannot reach http://127.0.0.1:1: connection refused. Next: "),
    });
  });

  test("a node without a keyspace gives a clear error", async () => {
    const other = await open(undefined);
    expect(await runInProcess(["tablet", "list", "--endpoints", other.address])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("it has no keyspace"),
    });
    await other.close({ graceMs: 0 });
  });

  test("a temporary rejection is retried; an unknown outcome is reported and not retried", async () => {
    keyspace.admin.failure = new AlthingError("GROUP_NO_LEADER", "Cannot split: no leader is reachable");
    expect((await run("tablet", "split", "4")).code).toBe(0);
    keyspace.admin.changes.length = 0;
    keyspace.admin.failure = new AlthingError("OUTCOME_UNKNOWN", "Cannot determine whether it was split");
    expect(await run("tablet", "split", "4", "--json")).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('"code":"OUTCOME_UNKNOWN"'),
    });
    expect(keyspace.admin.changes).toHaveLength(1);
  });
});
