/**
 * `althing backup` and `althing restore`. A backup that is taken under load becomes a cluster with the same keys,
 * revisions, history and leases. Damaged and foreign files are rejected, and so are destinations that are in use.
 */
import { existsSync } from "node:fs";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { kv, lease } from "../../../src/api/etcd.ts";
import { hasEtcd } from "../../../src/cli/testing/real-etcd.ts";
import { type CliResult, jsonLines, runCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { GrpcClient } from "../../../src/client/grpc/client.ts";
import { callApi } from "../../../src/protocols/testing/json-client.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, ClusterNode, type ClusterSpec } from "../lib/cluster.ts";
import { etcdSpec } from "../lib/etcd-spec.ts";
import { Etcdctl } from "../lib/etcdctl.ts";
import { freePorts } from "../lib/free-ports.ts";
import { type Acknowledged, Load } from "../lib/load.ts";
import { NodeProcess } from "../lib/node-process.ts";
import { sleep, until } from "../lib/until.ts";

const LEASE = 0x77n;
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

/** Every key with its value, revisions, version and lease, at a given revision. */
async function state(endpoint: string, revision: number): Promise<readonly unknown[]> {
  const client = new GrpcClient([`http://${endpoint}`], { timeoutMs: 5_000 });
  try {
    const all = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0), revision };
    const { kvs, more } = await client.unary(kv.range, all);
    expect(more).toBe(false);
    return kvs.map((pair) => ({
      ...pair,
      key: Buffer.from(pair.key).toString(),
      value: Buffer.from(pair.value).toString(),
    }));
  } finally {
    client.close();
  }
}

async function put(endpoint: string, key: string, value: string): Promise<number> {
  const client = new GrpcClient([`http://${endpoint}`], { timeoutMs: 10_000 });
  try {
    const { header } = await client.unary(kv.put, { key: bytes(key), value: bytes(value) });
    return header?.revision ?? 0;
  } finally {
    client.close();
  }
}

/** The nodes of a restored cluster, each with its restored directory. */
function restoredSpec(folder: string, cluster: string): ClusterSpec {
  const spec = althingSpec();
  return {
    ...spec,
    command(self, all, peerAddress) {
      const plain = spec.command(self, all, peerAddress);
      const args = plain.args.with(plain.args.indexOf("--dir") + 1, path.join(folder, `node-${self.id}`));
      return { ...plain, args: [...args, "--cluster", cluster] };
    },
  };
}

const initialCluster = (ports: readonly number[]): string =>
  [0, 1, 2].map((i) => `${i + 1}=127.0.0.1:${ports[2 * i + 1]}@127.0.0.1:${ports[2 * i]}`).join(",");

const json = (result: CliResult): Readonly<Record<string, unknown>> => {
  expect(result.code, result.stderr).toBe(0);
  return jsonLines(result.stdout)[0] ?? {};
};

describe("a snapshot taken under load", () => {
  let folder = "";
  let original: Cluster;
  /** The writes that were acknowledged before the backup began. */
  let acknowledged: readonly Acknowledged[] = [];
  let saved: Readonly<Record<string, unknown>> = {};
  const file = (name: string): string => path.join(folder, name);
  const althing = (...args: readonly string[]): Promise<CliResult> => runCli([...args, "--json"], { cwd: folder });

  beforeAll(async () => {
    folder = await mkdtemp(path.join(os.tmpdir(), "althing-backup-"));
    original = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    const [first = ""] = original.endpoints;
    const client = new GrpcClient([`http://${first}`], { timeoutMs: 5_000 });
    await client.unary(lease.grant, { id: LEASE, ttl: 3_600 });
    await client.unary(kv.put, { key: bytes("leased"), value: bytes("x"), lease: LEASE });
    for (let i = 0; i < 20; i++) await client.unary(kv.put, { key: bytes("often"), value: bytes(String(i)) });
    await client.unary(kv.put, { key: bytes("gone"), value: bytes("soon") });
    await client.unary(kv.deleteRange, { key: bytes("gone") });
    client.close();
    const load = Load.start({ endpoints: original.endpoints, clients: 6, registers: 5, seed: 11 });
    await until("some writes", 20_000, () => (load.epoch.acknowledged.length > 100 ? true : undefined));
    acknowledged = [...load.epoch.acknowledged];
    const job = json(await althing("backup", "create", "ours", "--endpoints", original.endpoints.join(",")));
    saved = job["result"] as Json; // the manifest
    const theirs = await new Etcdctl(original.node(2).endpoint).run(["snapshot", "save", file("theirs.db")]);
    expect(theirs.code).toBe(0);
    await load.stop();
  });
  afterAll(async () => {
    await original.close();
    await rm(folder, { recursive: true, force: true });
  });

  test("contains every acknowledged write, and --check describes it", async () => {
    expect(json(await althing("restore", "cluster", "ours", "--check"))).toMatchObject({
      revision: saved["revision"],
      leases: 1,
    });
    expect(Number(saved["revision"])).toBeGreaterThan(acknowledged.length);
    expect(json(await althing("restore", "cluster", "theirs.db", "--check"))["revision"]).toBeGreaterThanOrEqual(
      Number(saved["revision"]),
    );
    expect(await readdir(folder)).toEqual(["ours", "theirs.db"]);
  });

  test.each(["ours", "theirs.db"])("%s becomes a cluster with the same keys, revisions and history", async (name) => {
    const ports = await freePorts(6);
    const target = file(`from-${name}`);
    const place = ["--dir", target, "--initial-cluster", initialCluster(ports)];
    const made = json(await althing("restore", "cluster", name, ...place, "--keep-revisions"));
    const revision = Number(made["revision"]);
    await using cluster = await Cluster.start(restoredSpec(target, String(made["cluster"])), { ports });
    for (const at of [revision, revision - 50, 15]) {
      const expected = await state(original.node(1).endpoint, at);
      expect(expected.length).toBeGreaterThan(0);
      for (const { endpoint } of cluster.nodes) expect(await state(endpoint, at)).toEqual(expected);
    }
    const restored = new Map(
      (await state(cluster.node(1).endpoint, revision)).map((pair) => {
        const { key, value } = pair as Acknowledged; // as `state` makes them
        return [key, value];
      }),
    );
    expect(acknowledged.filter(({ key, value }) => restored.get(key) !== value)).toEqual([]);

    // The cluster works: it gives the next revision, keeps the lease with its key, and survives the loss of a node.
    expect(await put(cluster.node(2).endpoint, "after", "restore")).toBe(revision + 1);
    const client = new GrpcClient([`http://${cluster.node(3).endpoint}`], { timeoutMs: 5_000 });
    try {
      await cluster.node(1).process.kill();
      await client.unary(lease.revoke, { id: LEASE }, { timeoutMs: 10_000 });
      expect((await client.unary(kv.range, { key: bytes("leased") })).kvs).toEqual([]);
      expect((await client.unary(kv.range, { key: bytes("after") })).kvs).toHaveLength(1);
    } finally {
      client.close();
    }
    cluster.node(1).process.start();
    await cluster.ready();
    await expect.poll(() => state(cluster.node(1).endpoint, 0)).toEqual(await state(cluster.node(3).endpoint, 0));
  });

  test("nodes that have all moved while their cluster was stopped find each other at their new addresses", async () => {
    const ports = await freePorts(12);
    // The restored directories say that the members are at the first six ports.
    const flags = ["--cluster", "moved", "--initial-cluster", initialCluster(ports.slice(0, 6))];
    json(await althing("restore", "cluster", "ours", "--dir", "moved", ...flags));
    const spec = restoredSpec(file("moved"), "moved");
    const moving: ClusterSpec = {
      ...spec,
      command(self, all, peerAddress) {
        const plain = spec.command(self, all, peerAddress);
        return { ...plain, args: [...plain.args, "--peer-advertise", `${self.host}:${self.peerPort}`] };
      },
    };
    await using cluster = await Cluster.start(moving, { ports: ports.slice(6) });
    await put(cluster.node(2).endpoint, "moved", "yes");
    const peers = async (): Promise<readonly unknown[]> => {
      const list = await runCli(["member", "list", "--json", "--endpoints", cluster.node(3).endpoint], { cwd: folder });
      return jsonLines(list.stdout).flatMap((one) => JSON.stringify(one).match(/127\.0\.0\.1:\d+/g) ?? []);
    };
    const now = cluster.nodes.map(({ plan }) => `127.0.0.1:${plan.peerPort}`);
    await expect.poll(peers, { timeout: 30_000 }).toEqual(expect.arrayContaining(now));
  });

  test("a directory of a second restore belongs to another cluster: it cannot vote, and is rejected", async () => {
    const ports = await freePorts(6);
    const flags = ["--cluster", "twice", "--initial-cluster", initialCluster(ports)];
    json(await althing("restore", "cluster", "ours", "--dir", "first", ...flags));
    json(await althing("restore", "cluster", "ours", "--dir", "second", ...flags));
    const spec = restoredSpec(file("first"), "twice");
    // The third node never runs together with these.
    await using pair = await Cluster.start(spec, { ports: ports.slice(0, 4) });
    const revision = await put(pair.node(1).endpoint, "kept", "by 1 and 2");
    await pair.node(1).process.kill();
    await pair.node(2).process.kill();
    await rm(file("first/node-2"), { recursive: true });
    await cp(file("second/node-2"), file("first/node-2"), { recursive: true });

    // Each of these nodes has only the backup. As a majority they would lose the write.
    const [host, clientPort = 0, peerPort = 0] = ["127.0.0.1", ports[4], ports[5]];
    const plan = { id: 3, folder, host, clientPort, peerPort };
    const address = (to: { readonly peerPort: number }): string => `${host}:${to.peerPort}`;
    const all = [...pair.nodes.map((node) => node.plan), plan];
    const third = new ClusterNode(plan, new NodeProcess(spec.command(plan, all, address), file("node-3.log")));
    try {
      pair.node(2).process.start();
      third.process.start();
      const both = [pair.node(2), third];
      await until("both nodes", 30_000, async () => {
        const states = await Promise.all(both.map((node) => node.status()));
        return states.every((one) => one !== undefined) ? true : undefined;
      });
      await sleep(3_000); // several election timeouts
      for (const node of both) expect((await node.status())?.leader).toBe(0n);

      pair.node(1).process.start();
      await until("node 1 and node 3", 20_000, async () => ((await third.status())?.leader ?? 0n) > 0n || undefined);
      await expect
        .poll(() => state(third.endpoint, 0), { timeout: 20_000 })
        .toEqual(await state(pair.node(1).endpoint, revision));
      expect(await put(third.endpoint, "next", "x")).toBe(revision + 1);
      expect((await pair.node(2).status())?.leader).toBe(0n);
      expect(await readFile(path.join(pair.node(2).plan.folder, "..", "node-2.log"), "utf8")).toMatch(
        /belongs to cluster/,
      );
    } finally {
      await third.process.kill();
      await rm(file("node-3.log"), { force: true });
    }
  });

  test("without --initial-cluster the result is a cluster for dev, which finds the cluster's name in the directory", async () => {
    const made = json(await althing("restore", "cluster", "ours", "--dir", "local", "--nodes", "1", "--port", "29400"));
    expect(made["nodes"]).toMatchObject([{ id: 1, peer: "127.0.0.1:29401", dir: file("local/node-1") }]);
    // Our own file.
    const profile = JSON.parse(await readFile(file("local/cluster.json"), "utf8")) as Record<string, unknown>;
    expect(profile["cluster"]).toBe(made["cluster"]);
    const named = await althing("node", "--dir", "local/node-1", "--listen", "127.0.0.1:29400");
    expect(named.code).toBe(5); // the default name "althing" does not fit
    expect(named.stderr).toContain(String(made["cluster"]));
  });

  test("a killed restore leaves nothing that can start; the next one reports this and starts again", async () => {
    const args = ["restore", "cluster", "ours", "--dir", "again", "--nodes", "3", "--port", "29500"];
    const killed = startCli(args, { cwd: folder });
    const staged = "again.restoring/node-1";
    await until("the first folder", 30_000, () => (existsSync(file(`${staged}/identity`)) ? true : undefined), 1);
    killed.child.kill("SIGSTOP"); // it is certainly still working
    const beside = await runCli(args, { cwd: folder });
    expect(beside).toMatchObject({ code: 5, stderr: expect.stringContaining(`process ${killed.child.pid} on `) });
    killed.child.kill("SIGKILL");
    await killed.done;
    expect(existsSync(file("again"))).toBe(false);
    const incomplete = { code: 5, stderr: expect.stringContaining("recovery that writes it has not finished") };
    expect(await althing("node", "--dir", staged, "--listen", "127.0.0.1:29500")).toMatchObject(incomplete);
    expect(await althing("recover", staged)).toMatchObject(incomplete);
    const next = await runCli(args, { cwd: folder });
    expect([next.code, next.stderr]).toEqual([
      0,
      expect.stringContaining(`Deleted the files of an earlier, interrupted restore in ${file("again.restoring")}`),
    ]);
    expect((await readdir(file("again"))).toSorted()).toEqual([
      "cluster.json",
      "dev.lock",
      "node-1",
      "node-2",
      "node-3",
    ]);
    expect(existsSync(file("again.restoring"))).toBe(false);
  });

  test("damaged, incomplete and foreign files are rejected, and no directory is created", async () => {
    const whole = await readFile(file("theirs.db"));
    const flipped = Buffer.from(whole);
    flipped[whole.length >> 1] = (flipped[whole.length >> 1] ?? 0) ^ 1;
    await writeFile(file("flipped.db"), flipped);
    await writeFile(file("cut.db"), whole.subarray(0, whole.length - 700));
    await writeFile(file("text.db"), "hello, I am no snapshot at all");
    for (const name of ["flipped.db", "cut.db", "text.db"]) {
      const { code, stdout, stderr } = await runCli(["restore", "cluster", name, "--dir", "nothing"], { cwd: folder });
      expect([code, stdout], name).toEqual([1, ""]);
      expect(stderr).toMatch(new RegExp(`^error: Cannot restore ${name}: .*\\. Next: use another backup\n$`));
      await rm(file(name));
    }
    const missing = await runCli(["restore", "cluster", "nowhere.db", "--dir", "nothing"], { cwd: folder });
    expect([missing.code, missing.stderr]).toEqual([4, "error: Cannot read nowhere.db: it does not exist\n"]);
    expect((await readdir(folder)).filter((name) => name.startsWith("nothing"))).toEqual([]);
  });

  test("a directory with something in it, unknown subcommands and contradicting flags are rejected", async () => {
    await mkdir(file("held"), { recursive: true });
    await writeFile(file("held/mine"), "");
    const held = await runCli(["restore", "cluster", "ours", "--dir", "held"], { cwd: folder });
    expect([held.code, held.stderr]).toEqual([5, expect.stringContaining("the directory is not empty")]);
    expect(await readdir(file("held"))).toEqual(["mine"]);

    for (const args of [
      ["backup", "lst"],
      ["restore", "ours"],
    ])
      expect(await runCli(args, { cwd: folder })).toMatchObject({
        code: 2,
        stderr: expect.stringContaining("unknown command"),
      });

    const list = ["restore", "cluster", "ours", "--dir", "x", "--initial-cluster"];
    for (const [args, why] of [
      [[...list, "1=a:1", "--nodes", "3"], /--nodes and --port cannot be used with --initial-cluster/],
      [[...list, "1=a:1,1=b:1"], /names an id twice/],
      [[...list, "1=a:1,2=a:1"], /names a peer address twice/],
      [[...list, "1:a"], /is not ID=HOST:PEERPORT/],
      [[...list, ""], /is empty/],
    ] as const) {
      const { code, stderr } = await runCli(args, { cwd: folder });
      expect([code, stderr], args.join(" ")).toEqual([2, expect.stringMatching(why)]);
    }
  });

  test("a backup of a missing cluster leaves no file", async () => {
    const [port = 0] = await freePorts(1);
    const { code } = await runCli(["backup", "create", "absent", "--endpoints", `127.0.0.1:${port}`], { cwd: folder });
    expect(code).toBe(7);
    expect((await readdir(folder)).filter((name) => name.startsWith("absent"))).toEqual([]);
  });

  // The last test of this cluster, because it ends it.
  test("recover creates a new cluster from the directory of the last node that is left, and changes nothing in it", async () => {
    const [first = "", ...others] = original.nodes.map(({ plan }) => path.join(plan.folder, "data"));
    const running = await runCli(["recover", first], { cwd: folder });
    expect([running.code, running.stderr]).toEqual([5, expect.stringMatching(/holds it; stop it first.*retry/)]);
    const inside = await runCli(["recover", first, "--dir", path.join(first, "new")], { cwd: folder });
    expect([inside.code, inside.stderr]).toEqual([2, expect.stringContaining("inside the old data directory")]);
    const files = (node: string, call: string, init: RequestInit): Promise<Response> =>
      fetch(`http://${node.replace(/^http:\/\//, "")}/_althing/v1/files/${call}`, init);
    const photo = "a photo ".repeat(2_000); // too long for the metadata
    const body = JSON.stringify({ bucket: "photos" });
    const headers = { "content-type": "application/json" };
    const made = await files(original.node(1).endpoint, "create-bucket", { method: "POST", headers, body });
    expect([made.status, await made.text()]).toEqual([200, "{}\n"]);
    expect((await files(original.node(1).endpoint, "photos/cat", { method: "PUT", body: photo })).status).toBe(200);
    const revision = await put(original.node(1).endpoint, "the last", "write");
    const expected = await state(original.node(1).endpoint, revision);
    for (const node of original.nodes) await node.process.kill();
    for (const lost of others) await rm(lost, { recursive: true });

    const plan = json(await althing("recover", first));
    expect(plan).toMatchObject({ node: 1, revision, lost: [] });
    expect(plan["groups"]).toContainEqual(expect.objectContaining({ group: 1, damaged: false, voter: true }));
    expect(plan["members"]).toHaveLength(3);
    const certificates = ["ca.crt", "tls.crt", "tls.key"]; // as on a node that has joined with a token
    await mkdir(path.join(first, "certs"));
    for (const name of certificates) await writeFile(path.join(first, "certs", name), name, { mode: 0o600 });
    const text = await runCli(["recover", first, "--dir", "last/node-1"], { cwd: folder });
    expect((await readdir(file("last/node-1/certs"))).sort()).toEqual(certificates);
    expect((await stat(file("last/node-1/certs/tls.key"))).mode & 0o077).toBe(0);
    await rm(file("last/node-1/certs"), { recursive: true });
    expect([text.code, text.stderr]).toEqual([0, expect.stringContaining("Then add nodes with new ids")]);
    expect(text.stdout).toContain("Writes that the other nodes acknowledged");
    expect(text.stdout).toContain("That includes erasure-coded ones");
    expect(await readdir(file("last"))).toEqual(["node-1"]);

    const ports = (await freePorts(6)).slice(0, 2);
    await using cluster = await Cluster.start(restoredSpec(file("last"), String(plan["cluster"])), { ports });
    expect(await state(cluster.node(1).endpoint, 0)).toEqual(expected);
    // Restore/revision-bump
    expect(await put(cluster.node(1).endpoint, "after", "recovery")).toBeGreaterThan(revision + 1_000);
    const found = await files(cluster.node(1).endpoint, "photos/cat", {});
    expect([found.status, await found.text()]).toEqual([200, photo]);
  });

  const onEtcd = hasEtcd ? test : undefined;
  onEtcd?.(
    "a snapshot of etcd becomes a cluster of Althing, and tells the watches of etcd's clients to begin again",
    async () => {
      await using etcd = await Cluster.start(etcdSpec, { ports: await freePorts(2) });
      const [endpoint = ""] = etcd.endpoints;
      const ctl = new Etcdctl(endpoint);
      const client = new GrpcClient([`http://${endpoint}`], { timeoutMs: 5_000 });
      await client.unary(lease.grant, { id: LEASE, ttl: 3_600 });
      for (let i = 0; i < 300; i++) {
        const more = i % 50 === 0 ? { lease: LEASE } : {};
        await client.unary(kv.put, { key: bytes(`k${i % 70}`), value: bytes("v".repeat(i * 20)), ...more });
      }
      await client.unary(kv.deleteRange, { key: bytes("k5"), rangeEnd: bytes("k6") });
      client.close();
      expect((await ctl.run(["compact", "150"])).code).toBe(0);
      expect((await ctl.run(["snapshot", "save", file("etcd.db")])).code).toBe(0);
      const expected = await state(endpoint, 0);

      const flags = [
        "--cluster",
        "was-etcd",
        "--initial-cluster",
        initialCluster(await freePorts(6)).split(",")[0] ?? "",
      ];
      const made = json(
        await runCli(["restore", "cluster", "etcd.db", "--dir", "was-etcd", ...flags, "--json"], { cwd: folder }),
      );
      expect(made).toMatchObject({ revision: 302, compactRevision: 150, leases: 1 });
      await using cluster = await Cluster.start(restoredSpec(file("was-etcd"), "was-etcd"), {
        ports: await freePorts(2),
      });
      expect(await state(cluster.node(1).endpoint, 0)).toEqual(expected);
      // A client of the old cluster has seen more than the snapshot.
      const watch = await new Etcdctl(cluster.node(1).endpoint).run(["watch", "k1", "--rev=350"]);
      expect(`${watch.stdout}${watch.stderr}`).toContain("required revision has been compacted");
    },
  );

  onEtcd?.("etcd takes over a snapshot of Althing", async () => {
    await writeFile(file("back.db"), await readFile(file("theirs.db")));
    const data = file("node-1/data");
    await mkdir(file("node-1"), { recursive: true });
    const ports = await freePorts(2);
    const peer = `http://127.0.0.1:${ports[1]}`;
    const restored = await new Etcdctl("").run([
      ...["snapshot", "restore", file("back.db"), "--data-dir", data, "--name", "n1"],
      ...[
        "--initial-cluster",
        `n1=${peer}`,
        "--initial-advertise-peer-urls",
        peer,
        "--initial-cluster-token",
        "althing-e2e",
      ],
    ]);
    expect([restored.code, restored.stderr]).toEqual([0, expect.any(String)]);
    await using etcd = await Cluster.start(etcdSpec, { ports, folder });
    const found = new Map(
      (await state(etcd.node(1).endpoint, 0)).map((pair) => {
        const { key, value } = pair as Acknowledged; // as `state` makes them
        return [key, value];
      }),
    );
    expect(acknowledged.filter(({ key, value }) => found.get(key) !== value)).toEqual([]);
    expect(found.get("leased")).toBe("x");
  });
});

type Json = Readonly<Record<string, unknown>>;

/**
 * Runs one transaction over the JSON API and repeats it while there is no leader or its outcome is unknown. It must
 * have the same effect when it is repeated.
 */
async function transact(endpoint: string, statements: readonly object[]): Promise<readonly Json[]> {
  return await until("a transaction", 20_000, async () => {
    const { status, json: answer } = await callApi(
      endpoint,
      "POST",
      "transactions/run",
      JSON.stringify({ statements }),
    );
    if (status === 503 || JSON.stringify(answer).includes("OUTCOME_UNKNOWN")) return undefined;
    expect(status, JSON.stringify(answer)).toBe(200);
    return (answer as { readonly results: readonly Json[] }).results; // as the API returns it
  });
}

const putText = (key: string, text: string): object => ({ type: "put", key: { text: key }, value: { text } });

/** Every row as the API returns it. */
async function keyspaceOf(endpoint: string): Promise<readonly Json[]> {
  const [scan] = await transact(endpoint, [{ type: "scan", limit: 10_000 }]);
  expect(scan?.["more"]).toBe(false);
  return scan?.["rows"] as readonly Json[]; // as the API returns it
}

const textAt = (rows: readonly Json[], key: string): string | undefined => {
  const row = rows.find((one) => JSON.stringify(one["key"]) === JSON.stringify({ text: key }));
  return (row?.["value"] as { readonly text: string } | undefined)?.text;
};

describe("a backup of a cluster with a keyspace, taken while transactions run over two tablets", () => {
  const ROWS = 400;
  let folder = "";
  let original: Cluster;
  let saved: Json = {};
  /**
   * Pairs of keys are always written together; this is the newest pair that was acknowledged before the backup began.
   */
  let acknowledged = 0;
  let before: readonly Json[] = [];
  const file = (name: string): string => path.join(folder, name);
  const althing = (...args: readonly string[]): Promise<CliResult> => runCli([...args, "--json"], { cwd: folder });
  const isOfPair = ({ key }: Json): boolean => JSON.stringify(key).includes("pair");

  beforeAll(async () => {
    folder = await mkdtemp(path.join(os.tmpdir(), "althing-backup-"));
    original = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    const { endpoint } = original.node(1);
    const odd = [
      { type: "put", key: { tuple: ["user", 7, { float64: -0 }] }, value: { base64: "AP8=" } },
      { type: "put", key: { base64: "/wA=" }, value: { text: "" } },
    ];
    const rows = Array.from({ length: ROWS }, (_, i) =>
      putText(`row/${String(i).padStart(4, "0")}`, `${i} `.repeat(900)),
    );
    await transact(endpoint, [...odd, ...rows, putText("a pair", "0"), putText("z pair", "0")]);
    const tablets = (await callApi(endpoint, "GET", "tablets")).json as { readonly tablets: readonly Json[] };
    const at = JSON.stringify({ at: { text: "row/0200" } });
    const split = await callApi(endpoint, "POST", `tablets/${String(tablets.tablets[0]?.["tablet"])}/split`, at);
    expect(split.status, JSON.stringify(split.json)).toBe(200);
    before = (await keyspaceOf(endpoint)).filter((row) => !isOfPair(row));

    let isOver = false;
    let written = 0;
    const writing = (async () => {
      for (let i = 1; !isOver; i++) {
        await put(original.node(2).endpoint, "announced", String(i));
        await transact(original.node(2).endpoint, [putText("a pair", String(i)), putText("z pair", String(i))]);
        written = i;
      }
    })();
    try {
      await until("some transactions", 20_000, () => (written > 20 ? true : undefined));
      acknowledged = written;
      saved = json(await althing("backup", "create", "whole", "--endpoints", original.endpoints.join(",")));
    } finally {
      isOver = true;
      await writing;
    }
    const theirs = await new Etcdctl(endpoint).run(["snapshot", "save", file("etcdctl.db")]);
    expect(theirs.code).toBe(0);
  });
  afterAll(async () => {
    await original.close();
    await rm(folder, { recursive: true, force: true });
  });

  test("describes the keyspace, and so does --check", async () => {
    expect(saved["result"]).toMatchObject({ rows: ROWS + 4 });
    expect(json(await althing("restore", "cluster", "whole", "--check"))).toMatchObject({
      keyspace: { keys: ROWS + 4 },
    });
  });

  test.each([1, 3])(
    "restored on %i: the keyspace is a snapshot of one moment, and continues to work",
    async (nodes) => {
      const ports = (await freePorts(6)).slice(0, 2 * nodes);
      const members = initialCluster([...ports, 0, 0, 0, 0])
        .split(",")
        .slice(0, nodes)
        .join(",");
      const target = file(`on-${nodes}`);
      const made = json(await althing("restore", "cluster", "whole", "--dir", target, "--initial-cluster", members));
      await using cluster = await Cluster.start(restoredSpec(target, String(made["cluster"])), { ports });
      const { endpoint } = cluster.node(nodes);
      const rows = await keyspaceOf(endpoint);
      expect(rows.filter((row) => !isOfPair(row))).toEqual(before);
      const pair = textAt(rows, "a pair");
      expect(textAt(rows, "z pair")).toBe(pair);
      expect(Number(pair)).toBeGreaterThanOrEqual(acknowledged);
      const announced = (await state(endpoint, 0)) as readonly { readonly key: string; readonly value: string }[];
      expect(Number(announced.find(({ key }) => key === "announced")?.value)).toBeGreaterThanOrEqual(Number(pair));

      await transact(endpoint, [putText("a pair", "after"), putText("z pair", "after"), putText("row/0000", "new")]);
      if (nodes > 1) await cluster.node(1).process.kill();
      const after = await keyspaceOf(endpoint);
      expect([textAt(after, "a pair"), textAt(after, "z pair"), textAt(after, "row/0000")]).toEqual([
        "after",
        "after",
        "new",
      ]);
      expect(after).toHaveLength(ROWS + 4);
      // The restored cluster can be backed up again.
      const again = json(await althing("backup", "create", `again-${nodes}`, "--endpoints", endpoint));
      expect(again["result"]).toMatchObject({ rows: ROWS + 4 });
    },
  );

  // Files add rows to the keyspace, so the tests that count rows come first.
  test("files come along, and every restored node serves them", async () => {
    const film = Buffer.from(Uint8Array.from({ length: 20_000_000 }, (_, i) => (i * 7) >> 9));
    await writeFile(file("film.mp4"), film);
    const at = ["--endpoints", original.endpoints.join(",")];
    for (const args of [
      ["mkdir", "photos"],
      ["put", "film.mp4", "photos/2026/"],
    ]) {
      const { code, stderr } = await runCli(["fs", ...args, ...at], { cwd: folder });
      expect([code, stderr], args.join(" ")).toEqual([0, expect.any(String)]);
    }
    json(await althing("backup", "create", "files", ...at));
    expect(json(await althing("restore", "cluster", "files", "--check"))).toMatchObject({
      files: { bytes: film.length },
    });

    const ports = await freePorts(6);
    const restored = json(
      await althing("restore", "cluster", "files", "--dir", "filled", "--initial-cluster", initialCluster(ports)),
    );
    await using cluster = await Cluster.start(restoredSpec(file("filled"), String(restored["cluster"])), { ports });
    await cluster.node(1).process.kill();
    const others = [cluster.node(2).endpoint, cluster.node(3).endpoint].join(",");
    const got = await runCli(
      ["fs", "get", "photos/2026/film.mp4", "got.mp4", "--endpoints", others, "--timeout", "30000"],
      { cwd: folder },
    );
    expect([got.code, got.stderr]).toEqual([0, expect.any(String)]);
    expect(Buffer.compare(await readFile(file("got.mp4")), film)).toBe(0);
  });

  test("a file from etcdctl has no keyspace: restore reports this, and the new cluster creates its own", async () => {
    const ports = (await freePorts(6)).slice(0, 2);
    const members = initialCluster([...ports, 0, 0, 0, 0])
      .split(",")
      .slice(0, 1)
      .join(",");
    const args = [
      "restore",
      "cluster",
      "etcdctl.db",
      "--dir",
      "without",
      "--cluster",
      "without",
      "--initial-cluster",
      members,
    ];
    const { code, stderr } = await runCli(args, { cwd: folder });
    expect([code, stderr]).toEqual([0, expect.stringContaining("does not contain the transactional keyspace")]);
    await using cluster = await Cluster.start(restoredSpec(file("without"), "without"), { ports });
    const { endpoint } = cluster.node(1);
    expect(await keyspaceOf(endpoint)).toEqual([]);
    await transact(endpoint, [putText("first", "x")]);
    expect(await keyspaceOf(endpoint)).toHaveLength(1);
  });
});
