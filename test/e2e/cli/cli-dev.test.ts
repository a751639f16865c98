/**
 * `althing dev` and `althing demo` with real processes: their output, which processes end together, and which data
 * remain. The tests run once with Althing's nodes, and once with etcd behind the flags and events of `althing node`. So
 * an error of the supervisor can be distinguished from an error of the nodes.
 */
import { spawnSync } from "node:child_process";
import { lookup } from "node:dns";
import { mkdir, mkdtemp, readFile, rm, stat, writeFile } from "node:fs/promises";
import { Agent } from "node:http";
import os from "node:os";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { S3 } from "@aws-sdk/client-s3";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { freePorts } from "../../../src/cli/dev/port-check.ts";
import { hasEtcd } from "../../../src/cli/testing/real-etcd.ts";
import {
  CLI,
  type CliOptions,
  INVOCATION,
  jsonLines,
  type RunningCli,
  runCli,
  startCli,
} from "../../../src/cli/testing/run-cli.ts";
import { DATA_FORMAT } from "../../../src/node/data-directory.ts";
import { isLong } from "../lib/faults/needs.ts";

const hasSetpriv = spawnSync("setpriv", ["--version"]).status === 0;
const canRunEtcd = hasEtcd && hasSetpriv;
if (!canRunEtcd)
  console.error("SKIPPED: `dev` is tried with our own nodes only; with etcd it needs etcd-server and util-linux");

const etcdMain = fileURLToPath(new URL("../../../src/cli/testing/etcd-main.ts", import.meta.url));
/** The same supervisor with etcd's own binaries: with ALTHING_LONG=1. */
const makes = [{ make: "althing", script: CLI }, ...(isLong && canRunEtcd ? [{ make: "etcd", script: etcdMain }] : [])];

describe.each(makes)("dev with nodes of $make", ({ make, script }) => {
  /** Tests that only Althing's nodes can pass. They are not registered for etcd. */
  const onAlthing = make === "althing" ? test : undefined;
  let folder = "";
  let port = 0;
  const running: RunningCli[] = [];

  const dev = (...args: readonly string[]): RunningCli => {
    const started = startCli(["dev", "--json", "--dir", folder, "--port", String(port), ...args], { script });
    running.push(started);
    return started;
  };
  const asAdmin = (): CliOptions => ({ env: { ALTHING_TOKEN_FILE: path.join(folder, "admin.token") } });
  const say = (to: RunningCli, line: string): void => void to.child.stdin?.write(`${line}\n`);
  const events = (of: RunningCli): readonly Readonly<Record<string, unknown>>[] => jsonLines(of.stdout());
  const pids = (of: RunningCli): readonly number[] => {
    const ready = events(of)[0]?.["nodes"] as readonly { readonly pid: number }[]; // the documented shape of the event
    return ready.map((node) => node.pid);
  };

  beforeEach(async () => {
    folder = await mkdtemp(path.join(os.tmpdir(), "althing-dev-"));
    port = await freePorts(3);
  });
  afterEach(async () => {
    for (const one of running.splice(0)) {
      one.child.kill("SIGKILL");
      await one.done;
    }
    await expect.poll(() => alive(folder), { timeout: 30_000 }).toEqual([]);
    await rm(folder, { recursive: true, force: true });
  });

  test("starts, reports ready first, survives the death of its leader, restarts it, and quits with exit 0", async () => {
    const cluster = dev();
    await cluster.waitFor('"event":"ready"');
    const [ready] = events(cluster);
    expect(ready).toMatchObject({
      event: "ready",
      dir: folder,
      nodes: [1, 2, 3].map((id) => ({ id, port: port + 10 * (id - 1), dir: path.join(folder, `node-${id}`) })),
    });
    await expect.poll(() => cluster.stderr(), { timeout: 30_000 }).toContain("etcdctl --endpoints=");
    const leader = Number(ready?.["leader"]);
    say(cluster, "kill");
    await cluster.waitFor(`"leader":0`);
    await expect
      .poll(() => events(cluster).some((event) => event["event"] === "leader-changed" && event["leader"] !== 0), {
        timeout: 30_000,
      })
      .toBe(true);
    expect(events(cluster)).toContainEqual(
      expect.objectContaining({ event: "node-exited", id: leader, expected: true, signal: "SIGKILL" }),
    );
    say(cluster, "restart");
    await cluster.waitFor('"event":"node-ready"');
    say(cluster, "quit");
    expect((await cluster.done).code).toBe(0);
    expect(events(cluster).at(-1)).toEqual({ event: "stopped" });
  });

  test("a node that is killed with -9 is restarted; one that was stopped on purpose stays down", async () => {
    const cluster = dev();
    await cluster.waitFor('"event":"ready"');
    const [first = 0, second = 0] = pids(cluster);
    process.kill(first, "SIGKILL");
    await cluster.waitFor('"event":"node-restarts"');
    await expect
      .poll(() => events(cluster).find((event) => event["event"] === "node-ready" && event["id"] === 1), {
        timeout: 30_000,
      })
      .toBeDefined();
    expect(events(cluster)).toContainEqual(
      expect.objectContaining({ event: "node-exited", id: 1, expected: false, signal: "SIGKILL" }),
    );
    expect(events(cluster)).toContainEqual({ event: "node-restarts", id: 1, attempt: 1, maxAttempts: 5, inMs: 1_000 });
    expect(cluster.stderr()).toMatch(/node 1 was killed \(SIGKILL\)\n.*node 1 restarts in 1\.0 s\n/);
    say(cluster, "kill 2");
    await cluster.waitFor(`"pid":${second},"code":null,"signal":"SIGKILL"`);
    await new Promise((resolve) => setTimeout(resolve, 1_500));
    say(cluster, "status");
    await cluster.waitFor('"event":"status"');
    const states = events(cluster).at(-1)?.["nodes"] as readonly { readonly state: string }[]; // as documented
    expect(states.map(({ state }) => state)).toEqual(["ready", "stopped", "ready"]);
    expect(cluster.stderr()).toContain("and stays down; r restarts it");
  });

  test("without a majority there is no leader, and the next one is reported", async () => {
    const cluster = dev();
    await cluster.waitFor('"event":"ready"');
    const leader = Number(events(cluster)[0]?.["leader"]);
    const leaders = (): readonly unknown[] =>
      events(cluster).flatMap((event) => (event["event"] === "leader-changed" ? [event["leader"]] : []));
    const followers = [1, 2, 3].filter((id) => id !== leader);
    for (const id of followers) say(cluster, `kill ${id}`);
    await expect.poll(() => leaders().at(-1), { timeout: 30_000 }).toBe(0);
    say(cluster, "status");
    await cluster.waitFor('"event":"status"');
    expect(events(cluster).at(-1)).toMatchObject({
      leader: 0,
      nodes: [1, 2, 3].map((id) => ({ id, state: id === leader ? "ready" : "stopped", leader: false })),
    });
    say(cluster, `restart ${followers[0]}`);
    await expect.poll(() => leaders().at(-1), { timeout: 30_000 }).not.toBe(0);
    say(cluster, "kill 9");
    say(cluster, "restart 9");
    await expect
      .poll(() => cluster.stderr().match(/Cannot find node 9: the cluster has nodes 1 to 3/g))
      .toHaveLength(2);
  });

  onAlthing?.("exit 3: status shows a removed member that still runs, whichever node it asks first", async () => {
    const cluster = dev();
    await cluster.waitFor('"event":"ready"');
    const all = [0, 10, 20].map((more) => `127.0.0.1:${port + more}`);
    expect((await runCli(["member", "remove", "3", "--endpoints", all[0] ?? ""], asAdmin())).code).toBe(0);
    for (const endpoints of [all, all.toReversed(), [all[2]]]) {
      const asked = endpoints.join(",");
      const show = (): ReturnType<typeof runCli> => runCli(["status", "--endpoints", asked]);
      await expect
        .poll(async () => (await show()).stdout, { timeout: 30_000, interval: 300 })
        .toMatch(/^3 +(node-3|-) +removed .*removed at index \d+$/m);
      const { code, stderr } = await show();
      expect(code).toBe(3);
      expect(stderr).toMatch(
        /(node-3|member 3 at \S+) was removed from the cluster \(at index \d+\) and still runs\. Next: stop it/,
      );
      const { stdout } = await runCli(["status", "--json", "--endpoints", asked]);
      const [status] = jsonLines(stdout);
      expect(status?.["members"]).toContainEqual(
        expect.objectContaining({ id: "3", role: "removed", removedAsOf: expect.any(Number) }),
      );
    }
    const calls = [
      ["kv", "get", "a"],
      ["kv", "put", "a", "b"],
      ["member", "list"],
      ["member", "add", "x", "--peer", "127.0.0.1:9"],
    ];
    for (const call of calls) {
      const began = performance.now();
      const refused = await runCli([...call, "--endpoints", all[2] ?? "", "--timeout", "30s"], asAdmin());
      expect([refused.code, refused.stderr]).toEqual([
        3,
        expect.stringContaining("this node was removed from the cluster. Next: select another node with --endpoints"),
      ]);
      expect(performance.now() - began).toBeLessThan(25_000); // it did not try until the time-out
    }
    expect((await runCli(["kv", "put", "a", "b", "--endpoints", all.toReversed().join(",")])).code).toBe(0);
    // If only the other two members are called, the cluster looks healthy.
    await expect
      .poll(async () => (await runCli(["status", "--endpoints", all.slice(0, 2).join(",")])).code, { timeout: 30_000 })
      .toBe(0);
  });

  test("exit 3: status shows a killed member as unreachable, in a line without a stack", async () => {
    const cluster = dev();
    await cluster.waitFor('"event":"ready"');
    say(cluster, "kill 2");
    await cluster.waitFor('"event":"node-exited"');
    const { code, stdout, stderr } = await runCli(["status", "--endpoints", `127.0.0.1:${port}`]);
    expect(code).toBe(3);
    expect(stdout).toMatch(/node-2 .*connection refused$/m);
    expect(stdout.split("\n")).toHaveLength(5); // the header, three members, the last line break
    expect(stderr).toContain(`node-2 is unreachable: connection refused. Next: start it, or ${INVOCATION} `);
    expect(stdout + stderr).not.toMatch(/Bug in althing|\bat .*\.ts/);
  });

  onAlthing?.("a guest uses data, the token administers, and `auth enable` requires credentials", async () => {
    const cluster = dev("--nodes", "1");
    await cluster.waitFor('"event":"ready"');
    const tokenFile = path.join(folder, "admin.token");
    expect(events(cluster)[0]).toMatchObject({ tokenFile, s3: {} });
    expect((await stat(tokenFile)).mode & 0o777).toBe(0o600);
    expect(cluster.stdout() + cluster.stderr()).not.toContain((await readFile(tokenFile, "utf8")).trim());
    const run = (line: string, options: CliOptions = {}): ReturnType<typeof runCli> =>
      runCli([...line.split(" "), "--endpoints", `127.0.0.1:${port}`], options);
    expect((await run("kv put shop/a 1")).code).toBe(0);
    const denied = { code: 6, stderr: expect.stringContaining("with `althing dev`: .althing/admin.token") };
    expect(await run("role create shop")).toMatchObject(denied);
    for (const line of ["role create shop", "role grant shop read etcd:shop/*", "user create anna --password"])
      expect(await run(line, { ...asAdmin(), input: "secret" }), line).toMatchObject({ code: 0 });
    for (const line of ["user grant anna role shop", "auth enable"])
      expect(await run(line, asAdmin()), line).toMatchObject({ code: 0 });
    expect((await run("kv get shop/a")).code).toBe(6);
    const asOwnerOf = ({ stdout }: { readonly stdout: string }): CliOptions => ({
      env: { ALTHING_TOKEN: stdout.replace("ALTHING_TOKEN=", "").trim() },
    });
    const { env } = asOwnerOf(await run("token login anna", { input: "secret" }));
    expect(await run("token create anna", { env: { ...env } })).toMatchObject({
      code: 6,
      stderr: expect.stringContaining("set PGPASSWORD"),
    });
    const anna = asOwnerOf(await run("token create anna --expires-in 1h", { env: { ...env, PGPASSWORD: "secret" } }));
    expect((await run("kv get shop/a", anna)).stdout).toBe("1\n");
    expect(await run("kv put shop/a 2", anna)).toMatchObject({
      code: 6,
      stderr: expect.stringContaining("lacks the permission write"),
    });
    expect((await run("token list anna", anna)).stdout).toContain("anna");
  });

  onAlthing?.("the command that member add prints starts the member without a change", async () => {
    const cluster = dev();
    await cluster.waitFor('"event":"ready"');
    const endpoints = ["--endpoints", `127.0.0.1:${port}`];
    const added = await runCli(
      ["member", "add", "fourth", "--peer", `127.0.0.1:${port + 31}`, ...endpoints],
      asAdmin(),
    );
    expect(added.code).toBe(0);
    const printed = /^Start it now: .*althing(?: --)? (node .*)$/m.exec(added.stderr)?.[1] ?? "";
    expect(printed).toContain(`--listen 127.0.0.1:${port + 30} `);
    // Runs in another directory, so that the relative `--dir` is inside the test's directory.
    const fourth = startCli(printed.split(" "), { cwd: folder });
    running.push(fourth);
    const healthy = async (): Promise<readonly [number | null, boolean]> => {
      const { code, stdout } = await runCli(["status", ...endpoints]);
      return [code, /fourth +(follower|leader) .* ok$/m.test(stdout)];
    };
    await expect.poll(healthy, { timeout: 30_000, interval: 300 }).toEqual([0, true]);
    expect(jsonLines(fourth.stderr()).find((line) => line["event"] === "ready")).toMatchObject({
      level: "info",
      version: expect.stringMatching(/^\d+\.\d+\.\d+/),
      address: `127.0.0.1:${port + 30}`,
    });
  });

  test("keeps the data; subfolders find the profile, and a second start needs the same nodes and ports", async () => {
    const first = dev();
    await first.waitFor('"event":"ready"');
    const profile: unknown = JSON.parse(await readFile(path.join(folder, "cluster.json"), "utf8"));
    expect(profile).toMatchObject({ version: 1, consensus: "raft", nodes: [{ id: 1 }, { id: 2 }, { id: 3 }] });
    const { endpoints } = profile as { endpoints: readonly string[] };
    const env = { ALTHING_ENDPOINTS: endpoints.join(",") };
    expect((await runCli(["kv", "put", "kept", "yes"], { env })).code).toBe(0);
    const s3 = events(first)[0]?.["s3"];
    if (make === "althing") {
      expect(s3).toEqual({
        endpoint: endpoints[0],
        accessKeyId: expect.stringMatching(/^AL\w{18}$/),
        secretAccessKey: expect.stringMatching(/^\w{40}$/),
        region: "us-east-1",
      });
      expect(first.stderr()).toMatch(
        /AWS_ACCESS_KEY_ID=AL\w+ AWS_SECRET_ACCESS_KEY=\w+ aws --endpoint-url \S+ s3 ls\n/,
      );
    }
    first.child.kill("SIGTERM");
    expect((await first.done).code).toBe(0);

    const other = startCli(["dev", "--json", "--dir", folder, "--nodes", "5"], { script });
    expect(await other.done).toMatchObject({ code: 5, stderr: expect.stringContaining("holds a cluster of 3") });
    const moved = startCli(["dev", "--json", "--dir", folder, "--port", String(port + 100)], { script });
    expect(await moved.done).toMatchObject({ code: 5, stderr: expect.stringContaining("was created with port") });

    const second = startCli(["dev", "--json", "--dir", folder], { script });
    running.push(second);
    await second.waitFor('"event":"ready"');
    expect((await runCli(["kv", "get", "kept"], { env })).stdout).toBe("yes\n");
    expect(events(second)[0]?.["s3"]).toEqual(s3);
    second.child.kill("SIGINT");
    expect((await second.done).code).toBe(0);
  });

  onAlthing?.("serves S3 clients on localhost, with the bucket in the host name or in the path", async () => {
    const cluster = dev("--nodes", "1");
    await cluster.waitFor('"event":"ready"');
    const credentials = events(cluster)[0]?.["s3"] as { accessKeyId: string; secretAccessKey: string }; // as documented
    // Not every resolver knows the names under localhost.
    const httpAgent = new Agent({ lookup: (_, options, done) => lookup("127.0.0.1", options, done) });
    const object = { Bucket: "photos", Key: "größe/名前.txt" };
    const clients = ["localhost", "s3.localhost"].flatMap((host) =>
      [false, true].map((forcePathStyle) => {
        const settings = { region: "us-east-1", credentials, forcePathStyle, requestHandler: { httpAgent } };
        return new S3({ endpoint: `http://${host}:${port}`, ...settings });
      }),
    );
    await clients[0]?.createBucket({ Bucket: object.Bucket });
    await clients[0]?.putObject({ ...object, Body: "grüß" });
    for (const client of clients) expect(await (await client.getObject(object)).Body?.transformToString()).toBe("grüß");
  });

  test("exit 5: the directory is in use, a port is in use; each error is one line with the cause and the next step", async () => {
    const first = dev();
    await first.waitFor('"event":"ready"');
    const again = await startCli(["dev", "--dir", folder], { script }).done;
    expect(again).toMatchObject({ code: 5, stdout: "" });
    expect(again.stderr).toMatch(
      new RegExp(`^error: Cannot start a cluster in .*: process ${first.child.pid} .* Next: .*--dir\\n$`),
    );
    const elsewhere = await mkdtemp(path.join(os.tmpdir(), "althing-dev-"));
    try {
      const taken = await startCli(["dev", "--dir", elsewhere, "--port", String(port)], { script }).done;
      expect(taken).toMatchObject({ code: 5, stdout: "" });
      expect(taken.stderr).toMatch(
        new RegExp(
          `^error: Cannot listen on 127\\.0\\.0\\.1:${port}: \\S+ \\(pid \\d+\\) uses this port\\. Next: .*dev --port \\d+ --dir ${elsewhere}\\n$`,
        ),
      );
    } finally {
      await rm(elsewhere, { recursive: true });
    }
  });

  test("a node that cannot start ends the others, and the reason and the next step are reported", async () => {
    if (make === "althing") {
      await mkdir(path.join(folder, "node-2"));
      const foreign = {
        format: DATA_FORMAT,
        nodeId: 9,
        cluster: "elsewhere",
        consensus: "raft",
        incarnation: 1,
        walSalt: 1,
        joined: true,
      };
      await writeFile(path.join(folder, "node-2", "identity"), JSON.stringify(foreign));
    }
    const env: Readonly<Record<string, string>> = make === "etcd" ? { PATH: "/nowhere" } : {};
    const blocked = startCli(["dev", "--dir", folder, "--port", String(port)], { script, env });
    running.push(blocked);
    const { code, stderr } = await blocked.done;
    expect(code).toBe(1);
    const expected =
      make === "althing"
        ? /error: .*belongs to node 9.* Next: /
        : /error: Cannot start node \d: .* Next: read .*node-\d\.log/;
    expect(stderr).toMatch(expected);
  });

  test("when the supervisor is killed with -9 its nodes end by themselves", async () => {
    const cluster = dev();
    await cluster.waitFor('"event":"ready"');
    const nodes = pids(cluster);
    expect(nodes.every(isAlive)).toBe(true);
    cluster.child.kill("SIGKILL");
    await cluster.done;
    await expect.poll(() => nodes.filter(isAlive), { timeout: 30_000 }).toEqual([]);
  });

  test("demo kills the leader, verifies every write on every node, and exits 0", async () => {
    const demo = startCli(["demo", "--json", "--only", "raft"], { script });
    running.push(demo);
    const { code, stdout, stderr } = await demo.done;
    expect(code, stderr).toBe(0);
    expect(jsonLines(stdout)).toMatchObject([
      { event: "killed", system: "raft" },
      { event: "checked", passed: true, verified: expect.stringContaining("2,000 writes are on all 5 nodes") },
      { event: "result", passed: true, kills: 1 },
    ]);
    expect(stdout).not.toContain("\u001b");
  });
});

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

/** The command lines of living processes that contain the directory. */
function alive(folder: string): readonly string[] {
  const { stdout } = spawnSync("ps", ["-eo", "args"], { encoding: "utf8" });
  return stdout.split("\n").filter((line) => line.includes(folder) && !line.startsWith("ps "));
}
