/**
 * What `start()` and `replicate()` take, reject, and return after `close()`. The node itself: `test/e2e`, `examples`.
 */
// @slow

import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { connect as connectHttp2 } from "node:http2";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type EmbeddedNode, type StartOptions, start } from "./althing.ts";
import { type PaxosOptions, replicate as replicateOnPaxos } from "./paxos.ts";
import { type ReplicateOptions, replicate as replicateOnRaft } from "./raft.ts";
import { uncaughtErrors } from "./sim/testing/uncaught-errors.ts";

let folder = "";
const dir = (): string => join(folder, "data");
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "althing-embedded-"));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

const one = { id: 1, name: "a", address: "127.0.0.1:0", clientUrls: [] };

/** As JavaScript, or a cast, would hand them in. */
const wrongStarts: readonly [options: unknown, field: string, text: string | RegExp][] = [
  [undefined, "", "the options must be an object, and is missing"],
  [{}, "dir", "dir must be a non-empty string, and is missing"],
  [{ dir: "D", memory: true }, "dir", /exclude each other/],
  [{ memory: true, cluster: { id: 1, peerListen: "h:1", members: [one] } }, "cluster", /cannot be a member/],
  [{ dir: "" }, "dir", 'dir must be a non-empty string, not ""'],
  [{ dir: "a\0b" }, "dir", /^dir must be a path/],
  [{ dir: ":memory:" }, "dir", /has memory: true/],
  [{ dir: "D", port: 7400 }, "port", "there is no option port (did you mean listen?)"],
  [{ inMemory: true }, "inMemory", "there is no option inMemory (did you mean memory?)"],
  [{ dir: "D", limts: {} }, "limts", "there is no option limts (did you mean limits?)"],
  [{ dir: "D", zone: 1 }, "zone", "there is no option zone"],
  [{ dir: "D", limits: { keyByteMax: 1 } }, "limits.keyByteMax", /no option .* \(did you mean limits.keyBytesMax\?\)/],
  [{ dir: "D", limits: { keyBytesMax: -1 } }, "limits.keyBytesMax", /must be an integer of at least 0, not -1$/],
  [{ dir: "D", limits: { keyBytesMax: 1.5 } }, "limits.keyBytesMax", /not 1\.5$/],
  [{ dir: "D", limits: { keyBytesMax: undefined } }, "limits.keyBytesMax", /and is missing$/],
  [{ dir: "D", limits: [] }, "limits", "limits must be an object, not an array"],
  [{ dir: "D", timings: { electionMs: "1s" } }, "timings.electionMs", /not "1s"$/],
  [{ dir: "D", consensus: "zab" }, "consensus", 'consensus must be "raft" or "paxos", not "zab"'],
  [
    { dir: "D", listen: "nowhere" },
    "listen",
    /^listen must be host:port, for example 127\.0\.0\.1:7400, not "nowhere"$/,
  ],
  [{ dir: "D", listen: "h:65536" }, "listen", /^listen must be host:port/],
  [{ dir: "D", insecure: 1 }, "insecure", "insecure must be true or false, not 1"],
  [{ dir: "D", domains: ["s3.test:7400"] }, "domains[0]", /must be a domain/],
  [{ dir: "D", trustedProxies: ["::1", "10.1.1.1/"] }, "trustedProxies[1]", /must be an IP address or a network/],
  [{ dir: "D", timeoutMs: "1s" }, "timeoutMs", 'timeoutMs must be a non-negative number, not "1s"'],
  [{ dir: "D", signal: {} }, "signal", "signal has no method addEventListener"],
  [{ dir: "D", observer: {} }, "observer", "observer has no method observe"],
  [{ dir: "D", autoCompaction: { mode: "daily", keep: 1 } }, "autoCompaction.mode", /not "daily"$/],
  [{ dir: "D", quorums: { type: "sizes", phase1: 2 } }, "quorums.phase2", /is missing$/],
  [{ dir: "D", quorums: { type: "most" } }, "quorums.type", /not "most"$/],
  [{ dir: "D", cluster: { id: 1, peerListen: "h:1" } }, "cluster.members", /^cluster\.members is missing; .* waits?/],
  [{ dir: "D", cluster: { id: 0, peerListen: "h:1", members: [one] } }, "cluster.id", /at least 1, not 0$/],
  [
    { dir: "D", cluster: { id: 1, peerListen: "h:1", members: [{ ...one, address: 7 }] } },
    "cluster.members[0].address",
    /not 7$/,
  ],
];

describe("start()", () => {
  test.each(wrongStarts)("rejects %j", async (given, field, text) => {
    const isNamed = typeof given === "object" && given !== null && Reflect.get(given, "dir") === "D";
    const options = (isNamed ? { ...given, dir: dir() } : given) as StartOptions; // wrong on purpose
    const refusal: unknown = await start(options).catch((error: unknown) => error);
    expect(refusal).toMatchObject({ name: "AlthingError", code: "CONFIG_INVALID", details: { field } });
    const { message } = refusal as Error; // just seen to be one
    expect(message.replace("Cannot start the node: ", "")).toMatch(text);
    expect(existsSync(dir())).toBe(false);
  });

  test("rejects what its fields say together before it creates a directory", async () => {
    await expect(start({ dir: dir(), timings: { electionMs: 60 } })).rejects.toThrow(/electionMs \(60\) must be/);
    await expect(start({ dir: dir(), timings: { heartbeatMs: 0 } })).rejects.toThrow(/heartbeatMs must be at least 1/);
    expect(existsSync(dir())).toBe(false);
  });
});

test("start({ memory: true }) has everything that a node has, apart from others and without files", async () => {
  await using node = await start({ memory: true });
  await using other = await start({ memory: true });
  await node.kv.put("a", "1");
  await node.db.put(["b"], 2);
  await node.sql`create table t (id int primary key)`;
  await node.sql`insert into t values (3)`;
  await node.files.createBucket("letters");
  await node.files.write("letters/d", "4");
  expect([await node.kv.get("a"), await node.db.get(["b"]), ...(await node.sql`select id from t`)]).toEqual([
    "1",
    2,
    { id: 3 },
  ]);
  expect(await node.files.text("letters/d")).toBe("4");
  expect(await other.kv.get("a")).toBeUndefined();
  await expect(other.sql`select * from t`).rejects.toMatchObject({ sqlState: "42P01" });
  const metrics = await (await fetch(`http://${node.address}/metrics`)).text();
  const names = metrics.split("\n").filter((line) => line.startsWith("# TYPE"));
  expect(new Set(names).size).toBe(names.length);
  expect(metrics).toMatch(/^althing_transactions_total\{outcome="committed"\} [1-9]/m);
  expect(metrics).toMatch(/^etcd_server_has_leader 1$/m);
  expect(metrics).toMatch(/^etcd_debugging_mvcc_keys_total 1$/m);
});

test("only a node with a directory syncs its log", async () => {
  const syncs: number[] = [];
  for (const options of [{ memory: true }, { dir: `${dir()}-synced`, thread: false }] as const) {
    await using node = await start(options);
    await node.kv.put("a", "1");
    const metrics = await (await fetch(`http://${node.address}/metrics`)).text();
    syncs.push(Number(/^etcd_disk_wal_fsync_duration_seconds_bucket\{le="\+Inf"\} (\d+)/m.exec(metrics)?.[1] ?? 0));
  }
  expect(syncs.map(Math.sign)).toEqual([0, 1]);
});

test("a node in memory serves the first client of each protocol, and /metrics counts the requests", async () => {
  await using node = await start({ memory: true });
  const url = `http://${node.address}`;
  const postgres = createConnection(Number(new URL(url).port), "127.0.0.1");
  postgres.write(Buffer.from([0, 0, 0, 8, 4, 210, 22, 47])); // SSLRequest
  const [[encryption], put] = await Promise.all([
    once(postgres, "data"),
    fetch(`${url}/v3/kv/put`, { method: "POST", body: '{"key":"YQ==","value":"MQ=="}' }),
  ]);
  postgres.destroy();
  expect([String(encryption), put.status, await node.kv.get("a")]).toEqual(["N", 200, "1"]);

  const session = connectHttp2(url);
  const headers = { ":method": "POST", ":path": "/etcdserverpb.KV/Range", "content-type": "application/grpc" };
  const range = session.request(headers).end(Buffer.from([0, 0, 0, 0, 3, 10, 1, 97]));
  await once(range.resume(), "close");
  session.destroy();
  const metrics = await (await fetch(`${url}/metrics`)).text();
  expect(metrics).toMatch(/^althing_request_seconds_count\{service="etcd"\} [1-9]/m);
  expect(metrics).toMatch(/^grpc_server_handled_total\{(?=.*"Range")(?=.*"OK").*\} 1$/m);
});

describe("replicate()", () => {
  const machine = {
    apply: () => 0,
    query: () => 0,
    results: { encode: () => new Uint8Array(), decode: () => 0 },
    snapshot: () => ({ chunks: () => [], close: () => undefined }),
    restore: () => Promise.resolve(),
  };
  const peers = [{ id: 1, address: "127.0.0.1:0" }];

  test("the members change only through the log, whatever the application does with them", async () => {
    const options = { id: 1, dir: join(folder, "members"), peers, machine };
    await using node = await replicateOnRaft(options as unknown as ReplicateOptions<unknown, unknown, unknown>);
    const before = structuredClone(node.group.members);
    const spoil = (members: readonly object[]): void => void Object.assign(members[0] ?? {}, { address: "other:1" });
    spoil(node.group.members);
    spoil(node.group.status().configuration.members);
    const failing = node.group.changeMembers((members) => {
      spoil(members);
      throw new Error("never mind");
    });
    await expect(failing).rejects.toThrow("never mind");
    expect(node.group.members).toEqual(before);
  }, 60_000);

  const wrong: readonly [change: object, field: string][] = [
    [{ dir: "" }, "dir"],
    [{ id: "1" }, "id"],
    [{ peers: [{ id: 1, addres: "h:1" }] }, "peers[0].addres"],
    [{ peers: "h:1" }, "peers"],
    [{ peers: undefined }, "listen"],
    [{ machine: {} }, "machine"],
    [{ machine: { ...machine, results: undefined } }, "machine.results"],
    [{ limits: { awakeGroupsMax: -1 } }, "limits.awakeGroupsMax"],
    [{ timing: {} }, "timing"],
    [{ acceptorOnly: "yes" }, "acceptorOnly"],
    [{ quorums: "sizes:2,2" }, "quorums.type"],
  ];

  test.each(wrong)("rejects %j", async (change, field) => {
    const options = { id: 1, dir: dir(), peers, machine, ...change };
    const onPaxos = replicateOnPaxos(options as unknown as PaxosOptions<unknown, unknown, unknown>); // wrong on purpose
    await expect(onPaxos).rejects.toMatchObject({ code: "CONFIG_INVALID", details: { field } });
    const onRaft = replicateOnRaft(options as unknown as ReplicateOptions<unknown, unknown, unknown>);
    await expect(onRaft).rejects.toMatchObject({ code: "CONFIG_INVALID", details: { field: field.split(".type")[0] } });
    expect(existsSync(dir())).toBe(false);
  });

  test("wants it said that a node waits to be added", async () => {
    const options = { id: 1, dir: dir(), machine } as unknown as ReplicateOptions<unknown, unknown, unknown>;
    await expect(replicateOnRaft(options)).rejects.toThrow(/^Cannot start the node: peers is missing; .*undefined/);
  });
});

describe("EmbeddedNode", () => {
  let node: EmbeddedNode;
  beforeAll(async () => {
    node = await start({ dir: dir() });
  });
  afterAll(() => node?.close());

  test("kv takes strings and nothing else, and sends nothing else", async () => {
    const revision = await node.kv.put("a", "1");
    const kv = node.kv as unknown as Record<"put" | "get" | "delete", (...given: unknown[]) => Promise<unknown>>;
    await expect(kv.put("a", 5)).rejects.toMatchObject({
      code: "REQUEST_INVALID",
      message: "Cannot put: the value must be a string, not a number",
    });
    await expect(kv.put("a", undefined)).rejects.toThrow("the value must be a string, not undefined");
    await expect(kv.put(Uint8Array.of(1), "x")).rejects.toThrow("the key must be a string, not an object");
    await expect(kv.get(null)).rejects.toThrow("Cannot get: the key must be a string, not null");
    await expect(kv.delete(1n)).rejects.toThrow("Cannot delete: the key must be a string, not a bigint");
    expect(await node.kv.get("a")).toBe("1");
    expect((await node.status()).revision).toBe(revision);
  });

  test("after close(): status() says CLOSED, calls fail, a second close() waits for the first", async () => {
    const closing = node.close();
    await expect(node.status()).rejects.toMatchObject({ code: "CLOSED" });
    await Promise.all([closing, node.close()]);
    await expect(node.status()).rejects.toThrow("Cannot get the status: the node is closed");
    await expect(node.kv.put("a", "2")).rejects.toThrow(Error);
    await expect(node.kv.get("a")).rejects.toThrow(Error);
  });
});

test("start() rejects a directory with other files, such as that of a local cluster, and leaves it unchanged", async () => {
  const cluster = join(folder, "local-cluster");
  mkdirSync(join(cluster, "node-1"), { recursive: true });
  writeFileSync(join(cluster, "cluster.json"), "{}");
  await expect(start({ dir: cluster, thread: false })).rejects.toMatchObject({ code: "DATA_FOREIGN" });
  expect(readdirSync(cluster).sort()).toEqual(["cluster.json", "node-1"]);
  const volume = join(folder, "volume");
  for (const name of ["lost+found", ".git", "src"]) mkdirSync(join(volume, name), { recursive: true });
  await expect(start({ dir: volume, thread: false })).rejects.toThrow("it contains src, and no data of a node");
  rmSync(join(volume, "src"), { recursive: true });
  writeFileSync(join(volume, "drain"), "");
  await (await start({ dir: volume, thread: false, listen: false })).close();
});

test("a relative dir keeps its place when the application changes its working directory", async () => {
  const [home, elsewhere, before] = [join(folder, "home"), join(folder, "elsewhere"), process.cwd()];
  for (const path of [home, elsewhere]) mkdirSync(path);
  onTestFinished(() => process.chdir(before));
  const value = "é".repeat(200_000);
  process.chdir(home);
  {
    await using node = await start({ dir: "data", blobDirs: ["blobs"], listen: false });
    process.chdir(elsewhere);
    for (let i = 0; i < 15; i++) await node.db.put(["k", i], value); // more than one checkpoint
  }
  expect(readdirSync(elsewhere)).toEqual([]);
  await using node = await start({ dir: join(home, "data"), blobDirs: [join(home, "blobs")], listen: false });
  expect(
    await node.db.getMany([
      ["k", 0],
      ["k", 14],
    ]),
  ).toEqual([value, value]);
}, 60_000);

test("a reader may overwrite the chunks of a small file", async () => {
  await using node = await start({ memory: true, listen: false });
  await node.files.createBucket("notes");
  await node.files.write("notes/a", "größe");
  for await (const chunk of node.files.stream("notes/a")) chunk.fill(0);
  expect(await node.files.text("notes/a")).toBe("größe");
}, 60_000);

test("an observer that throws does not affect the node", async () => {
  const uncaught = uncaughtErrors();
  let isFaulty = true;
  onTestFinished(() => void (isFaulty = false)); // an event may follow the close
  const observe = (): void => {
    if (isFaulty) throw new Error("a bug in the observer");
  };
  await using node = await start({ memory: true, listen: false, observer: { observe } });
  await node.db.put("k", 1);
  expect(await node.db.get("k")).toBe(1);
  expect(new Set(uncaught.map(String))).toEqual(new Set(["Error: a bug in the observer"]));
}, 60_000);

test("a node with a lower keyBytesMax does not overlook rows with longer keys", { timeout: 120_000 }, async () => {
  const options = { dir: join(folder, "long-keys") };
  const long = "k".repeat(600);
  const first = await start(options);
  await first.sql`create table t (k text primary key)`;
  await first.sql`insert into t values (${long})`;
  const keys = Array.from({ length: 3_000 }, (_, i) => ["long", `${long}${i}`]);
  await first.db.transaction((tx) => {
    for (const key of keys) tx.put(key, 1);
  });
  await first.close();
  const second = await start({ ...options, limits: { keyBytesMax: 512 } });
  onTestFinished(() => second.close());
  expect(await second.sql`select k from t where k = ${long}`).toEqual([{ k: long }]);
  await expect(second.sql`delete from t where k = ${long}`).rejects.toThrow("longer than 512 bytes");
  const scan = async (): Promise<void> => {
    for await (const entry of second.db.scan({ prefix: ["long"] })) expect(entry).toBeDefined();
  };
  await expect(scan()).rejects.toThrow("longer than 512 bytes");
});
