/**
 * The transactional keyspace, the users and files through the command line, on three real processes: `db`, `tablet`, `tx`,
 * `ring list`, `member drain`, `user`, `key` and `fs`, while nodes are killed and tablets split and move.
 */
import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type CliResult, jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { callApi, type JsonResponse } from "../../../src/protocols/testing/json-client.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

const LIMIT_MS = 30_000;

interface Tablet {
  readonly tablet: number;
  readonly replicas: readonly number[];
  readonly leader: { readonly node: number; readonly members: readonly object[] } | null;
}

describe("the keyspace of a cluster of three", () => {
  let cluster: Cluster;
  const run = (args: readonly string[], input = ""): Promise<CliResult> =>
    runCli([...args, "--timeout", "30s"], { input, env: { ALTHING_ENDPOINTS: cluster.endpoints.join(",") } });
  const json = async (...args: readonly string[]): Promise<Readonly<Record<string, unknown>>> => {
    const { stdout, stderr } = await run([...args, "--json", "--quiet"]);
    const [line] = jsonLines(stdout);
    if (line === undefined) throw new Error(`no JSON from ${args.join(" ")}: ${stderr}`);
    return line;
  };
  /** The tablets, as soon as each has a leader and `isRight` is true. */
  const tablets = (isRight: (tablets: readonly Tablet[]) => boolean): Promise<readonly Tablet[]> =>
    until("tablets as they should be", LIMIT_MS, async () => {
      const found = (await json("tablet", "list"))["tablets"] as readonly Tablet[]; // as http-api.md says
      return found.every(({ leader }) => leader !== null) && isRight(found) ? found : undefined;
    });
  const post = (path: string, body: object): Promise<JsonResponse> =>
    callApi(cluster.node(1).endpoint, "POST", `transactions/${path}`, JSON.stringify(body));

  beforeAll(async () => {
    cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    // The first request creates the keyspace. A read can be repeated until it exists.
    await until("the keyspace", LIMIT_MS, async () =>
      (await run(["db", "get", "stock"])).code === 4 ? true : undefined,
    );
  });
  afterAll(async () => {
    await cluster?.close();
  });

  test("a put on one node is read on another; a transaction does all or nothing", async () => {
    expect(await run(["db", "put", "stock", "10"])).toEqual({ code: 0, stdout: "put stock\n", stderr: "" });
    const there = await runCli(["db", "get", "stock", "--timeout", "30s", "--endpoints", cluster.node(3).endpoint]);
    expect(there).toEqual({ code: 0, stdout: "10\n", stderr: "" });
    const order = 'check stock 10\nput stock 9\ninsert ["order",7] one bike\nget stock\n';
    expect(await run(["db", "txn"], order)).toMatchObject({ code: 0, stdout: "KEY    VALUE\nstock  9\n" });
    expect(await run(["db", "txn"], order)).toMatchObject({ code: 5, stdout: "" });
    expect((await run(["db", "scan"])).stdout).toBe('KEY          VALUE\n["order",7]  one bike\nstock        9\n');
  });

  test("a tablet splits, and a transaction over both halves survives the loss of a node", async () => {
    const [first] = await tablets(({ length }) => length === 1);
    expect(await run(["tablet", "split", String(first?.tablet), "stock"])).toMatchObject({ code: 0 });
    const halves = await tablets(({ length }) => length === 2);
    const victim = cluster.node(halves[1]?.leader?.node ?? 0);
    await victim.process.kill();
    const both = 'check stock 9\nput stock 8\nput ["order",8] a bell\n';
    expect(await run(["db", "txn"], both)).toMatchObject({ code: 0 });
    victim.process.start();
    await cluster.ready();
    const asked = await runCli(["db", "scan", "--endpoints", victim.endpoint, "--timeout", "30s"]);
    expect(asked.stdout).toBe('KEY          VALUE\n["order",7]  one bike\n["order",8]  a bell\nstock        8\n');
  });

  test("tx why names the transaction that holds a key, and the key is released when its client is gone", async () => {
    await tablets(() => true);
    const begin = async (idleMs: number): Promise<string> =>
      String(((await post("begin", { idleMs })).json as { readonly handle: string }).handle);
    const locked = { statements: [{ type: "get", key: { text: "stock" }, lock: "update", waitMs: 30_000 }] };
    const [holder, waiter] = [await begin(8_000), await begin(60_000)];
    expect(await post(`${holder}/run`, locked)).toMatchObject({ status: 200 });
    const waiting = post(`${waiter}/run`, locked);
    const id = await until("a transaction that waits", LIMIT_MS, async () => {
      const found = (await json("tx", "list"))["transactions"] as readonly { readonly transaction: string }[];
      return found[0]?.transaction;
    });
    const why = await run(["tx", "why", id]);
    expect(why).toMatchObject({
      code: 0,
      stdout: expect.stringMatching(/^ {2}stock is held by [0-9a-f]{32}: open, (< 3|[\d.]+) s old, on node 1$/m),
    });
    expect(why.stdout).toContain(
      "holds its locks until its client on node 1 commits, rolls back, or reaches the idle timeout",
    );
    expect(await waiting).toMatchObject({ status: 200 }); // the client that held the lock never came back
    expect(await post(`${waiter}/commit`, {})).toMatchObject({ status: 200 });
  });

  test("users get permissions and keys, whose secrets are printed once", async () => {
    expect(await run(["user", "create", "anna", "--password"], "geheim\n")).toMatchObject({ code: 0 });
    const granted = await run(["user", "grant", "anna", "read,list", "photos/2024/"]);
    expect(granted).toEqual({ code: 0, stdout: "anna has permissions: read,list bucket:photos/2024/\n", stderr: "" });
    expect(await run(["user", "grant", "anna", "read"])).toMatchObject({ code: 2 });
    const made = await run(["key", "create", "anna"]);
    const [, id = "", secret = ""] =
      /^AWS_ACCESS_KEY_ID=(\w{20})\nAWS_SECRET_ACCESS_KEY=(\w{40})\n$/.exec(made.stdout) ?? [];
    await run(["key", "create", "anna", "--id", "from-before"], "secret-from-before");
    const { code, stdout } = await run(["user", "show", "anna"]);
    expect([code, stdout]).toEqual([
      0,
      `anna, with a password\n  allow read,list bucket:photos/2024/\n  key   ${id}\n  key   from-before\n`,
    ]);
    expect(await json("key", "list")).toEqual({
      accessKeys: [id, "from-before"].map((one) => ({ id: one, user: "anna", usable: true })),
    });
    expect(stdout).not.toContain(secret);
    expect(await run(["key", "delete", id])).toMatchObject({ code: 0 });
    expect(await run(["user", "revoke", "anna", "read", "photos"])).toMatchObject({ code: 4 });
    expect(await run(["user", "delete", "anna"])).toMatchObject({ code: 0 });
  });

  test("a member that holds tablets can be removed only after it was drained", async () => {
    const refusal = await run(["member", "remove", "3"]);
    expect(refusal.stderr).toMatch(
      /Cannot remove node 3: it has replicas of \d+ tablets?, for example \d+; `althing member drain 3` moves them/,
    );
    expect(refusal.code).toBe(5);
    expect((await run(["member", "list"])).stdout).toContain("node-3");
  });

  test("a drained node has no tablets, and gets some again after --undo", async () => {
    expect(await run(["member", "drain", "3"])).toMatchObject({ code: 5, stderr: expect.stringContaining("2 copies") });
    expect(await run(["member", "drain", "3", "--force"])).toMatchObject({ code: 0, stdout: "draining 3\n" });
    await tablets((all) => all.every(({ leader }) => leader?.members.length === 2));
    expect((await run(["ring", "list"])).stdout).toMatch(/^3 +node-3 +1 +0 +drained$/m);
    expect(await run(["member", "drain", "3", "--undo"])).toMatchObject({ code: 0 });
    await tablets((all) => all.every(({ leader }) => leader?.members.length === 3));
    expect(await run(["db", "get", "stock"])).toMatchObject({ code: 0, stdout: "8\n" });
    expect(cluster.nodes.map(({ process }) => process.running)).toEqual([true, true, true]);
  });

  test("a folder and a file of 50 MB come back whole through another node, after a node was killed", async () => {
    const folder = await mkdtemp(path.join(os.tmpdir(), "althing-files-"));
    const at = (...names: readonly string[]): string => path.join(folder, ...names);
    try {
      await mkdir(at("in", "small"), { recursive: true });
      const large = randomBytes(50_000_000);
      await writeFile(at("in", "large"), large);
      const small = Array.from({ length: 60 }, (_, i) => [`${i}.txt`, `${i}`.repeat(i * 20)] as const);
      for (const [name, text] of small) await writeFile(at("in", "small", name), text);
      expect(await run(["fs", "mkdir", "files"])).toMatchObject({ code: 0 });
      expect(await run(["fs", "put", "-r", at("in"), "files"])).toMatchObject({
        code: 0,
        stdout: expect.stringMatching(/^stored 61 files/),
      });
      await cluster.node(1).process.kill();
      const { endpoint } = cluster.node(2);
      const got = await runCli(["fs", "get", "-r", "files/in", at("out"), "--timeout", "30s", "--endpoints", endpoint]);
      expect(got).toMatchObject({ code: 0, stdout: expect.stringMatching(/^fetched 61 files/) });
      expect(large.equals(await readFile(at("out", "large")))).toBe(true);
      for (const [name, text] of small) expect(await readFile(at("out", "small", name), "utf8")).toBe(text);
      expect(await run(["fs", "rm", "-r", "files"])).toMatchObject({ code: 0, stdout: "removed files, 61 files\n" });
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  });
});
