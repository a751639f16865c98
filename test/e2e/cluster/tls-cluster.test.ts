/** A cluster from `althing init`, as `docs/guide/security.md` sets it up. The tests build on each other. */

import { execFile, spawnSync } from "node:child_process";
import { createPrivateKey, randomBytes } from "node:crypto";
import { once } from "node:events";
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import tls from "node:tls";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type CliResult, jsonLines, type RunningCli, runCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { connect } from "../../../src/client.ts";
import { openNodeDisk } from "../../../src/host/node-disk.ts";
import { TestAuthority } from "../../../src/host/tls/testing/test-certificates.ts";
import { openDataDirectory } from "../../../src/node/data-directory.ts";
import { fakeRandom } from "../../../src/sim/testing/fake-ports.ts";
import { describeWithNeeds, whenLong } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { runTool, tool } from "../lib/s3/tools.ts";
import { until } from "../lib/until.ts";

const PASSWORD = "pässword of admin";
const cwd = mkdtempSync(join(tmpdir(), "althing-tls-"));
const file = (...names: readonly string[]): string => join(cwd, "althing-cluster", ...names);
const text = (...names: readonly string[]): string => readFileSync(file(...names), "utf8");
const profile = file("profile.json");
const running: RunningCli[] = [];
// Each node has its own loopback address. No other test uses those, so the port after `port` is free too.
const hosts = ["127.0.0.11", "127.0.0.12", "127.0.0.13"] as const;
let port = 0;
/** The status before the third node has started. */
let incomplete: CliResult;

const althing = (...args: readonly string[]): Promise<CliResult> =>
  runCli(args, { cwd, env: { ALTHING_PROFILE: profile } });

async function succeeds(...args: readonly string[]): Promise<CliResult> {
  const result = await althing(...args);
  expect(result, args.join(" ")).toMatchObject({ code: 0 });
  return result;
}

async function startNode(args: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<void> {
  const node = startCli([...args, "--json", "--exit-with-parent"], { cwd, env });
  running.push(node);
  await node.waitFor('"ready"');
}

const healthy = (): Promise<CliResult> =>
  until("a healthy cluster", 60_000, () => althing("status").then((one) => (one.code === 0 ? one : undefined)), 200);

beforeAll(async () => {
  [port = 0] = await freePorts(1);
  writeFileSync(join(cwd, "password"), `${PASSWORD}\n`, { mode: 0o600 });
  await succeeds(
    "init",
    ...hosts.map((host) => `${host}:${port}`),
    "--cluster",
    "orders",
    "--password-file",
    "password",
  );
  const start = (id: number): Promise<void> => startNode(["node", "--config", file(`node-${id}`, "node.json")]);
  const first = [1, 2].map(start);
  // A node that is still starting accepts connections before it responds.
  incomplete = await until("a node that responds", 60_000, async () => {
    const result = await althing("status");
    return /Cannot reach|timed out/.test(result.stderr) ? undefined : result;
  });
  await Promise.all([...first, start(3)]);
});

afterAll(async () => {
  for (const { child } of running) child.kill("SIGKILL");
  await Promise.all(running.map(({ done }) => done));
  rmSync(cwd, { recursive: true });
});

test("status explains why a new cluster has not formed, although its administrator does not exist yet", () => {
  expect(incomplete).toMatchObject({ code: 3, stderr: expect.stringContaining("needs all of its initial nodes") });
});

test("init keeps secrets private and the CA's key off the nodes, and overwrites nothing", async () => {
  for (const secret of ["ca.key", "users/admin.key", "node-1/certs/tls.key", "node-1/node.json"])
    expect(statSync(file(secret)).mode & 0o077, secret).toBe(0);
  expect(text("node-1/node.json")).not.toContain(PASSWORD);
  expect(text(".gitignore")).toBe("*\n");
  expect(existsSync(file("node-1/certs/ca.key"))).toBe(false);
  expect(await althing("init", "10.0.0.1")).toMatchObject({ code: 5, stderr: expect.stringContaining("not empty") });
  const invalid = await althing("init", "10.0.0.1", "--dir", "other", "--alt-names", "a b");
  expect([invalid.code, existsSync(join(cwd, "other", "ca.key"))]).toEqual([2, false]);
});

test("status shows when the certificates expire, and the administrator exists", async () => {
  expect((await healthy()).stderr).toMatch(/certificates are valid until \d{4}-\d\d-\d\d/);
  await expect.poll(async () => (await althing("user", "list")).stdout, { interval: 200 }).toContain("admin");
});

test("the client uses every service over TLS, with the profile", async () => {
  await using client = await connect(undefined, { profile, sql: { password: PASSWORD } });
  expect(client.endpoints).toEqual(hosts.map((host) => `https://${host}:${port}`));
  await client.kv.put("greeting", "grüezi");
  await client.db.transaction((tx) => tx.put("visits", 1));
  expect(await client.sql`select current_user::text as name`).toEqual([{ name: "admin" }]);
  const bytes = randomBytes(5 * 1024 * 1024);
  await client.files.createBucket("files");
  await client.files.write("files/large", bytes);
  await using other = await connect(`${hosts[2]}:${port}`, { profile });
  expect(bytes.equals(await other.files.bytes("files/large"))).toBe(true);
});

test("a job is submitted with the client certificate of the profile", async () => {
  await using client = await connect(undefined, { profile });
  await client.files.write("files/lines", "one\n");
  const job = ["job", "run", "--mapper", "cat", "--input", "files/lines", "--output", "files/copy"];
  expect(await runCli([...job, "--profile", profile], { cwd })).toMatchObject({ code: 0 });
  expect(await client.files.text("files/copy/part-00000")).toContain("one");
  expect((await succeeds("audit", "list", "--category", "admin")).stdout).toMatch(/admin +127\.\S+ +job\.submit/);
});

test("the audit log of all nodes has a rejected client certificate, and is also verified on disk", async () => {
  const identity = new TestAuthority().user("mallory");
  const socket = tls.connect({ host: hosts[1], port, ca: text("ca.crt"), ...identity });
  await new Promise((resolve) => socket.on("error", resolve).on("close", resolve).resume());
  await expect
    .poll(async () => jsonLines((await succeeds("audit", "list", "--outcome", "failure", "--json")).stdout))
    .toContainEqual(expect.objectContaining({ node: 2, action: "tls.login" }));
  await succeeds("audit", "verify");
  const { stdout } = await succeeds("audit", "verify", "--dir", file("node-2/data"));
  expect(stdout).toMatch(/failures +[1-9]\d* +intact/); // earlier tests may have added records
});

test.each(["postgres", "direct"] as const)(
  "pg logs in with channel binding, after %s negotiation",
  async (sslnegotiation) => {
    const login = { host: hosts[0], port, user: "admin", database: "althing", enableChannelBinding: true };
    const options = { ...login, password: PASSWORD, ssl: { ca: text("ca.crt"), host: hosts[0] }, sslnegotiation };
    const client = new pg.Client(options);
    await client.connect();
    expect((await client.query("select 1 as one")).rows).toEqual([{ one: 1 }]);
    await client.end();
  },
);

test("a client without the CA says so in one line", async () => {
  const { code, stderr } = await runCli(["kv", "get", "greeting", "--endpoints", `https://${hosts[0]}:${port}`], {
    cwd,
  });
  expect([code, stderr]).toEqual([7, expect.stringMatching(/^error: .*not signed by a trusted CA.*ca\.crt.*\n$/)]);
});

test("a wrong password and an unknown user get the same line, with the next step", async () => {
  const to = ["--endpoints", `${hosts[0]}:${port}`, "--ca-file", file("ca.crt")];
  const logIn = (name: string) => runCli(["token", "login", name, ...to], { cwd, input: "wrong" });
  const query = runCli(["sql", "-c", "select 1", "--user", "admin", ...to], { cwd, env: { PGPASSWORD: "wrong" } });
  const [known, unknown, sql] = await Promise.all([logIn("admin"), logIn("nobody"), query]);
  expect(unknown.stderr).toBe(known.stderr);
  for (const { code, stderr } of [known, sql])
    expect([code, stderr]).toEqual([
      6,
      expect.stringMatching(/^error: .*Next: .*user password NAME --endpoints \S+ --ca-file \S+\n$/),
    ]);
});

const programs = ["psql", "etcdctl", "curl"].map((name) => ({
  name,
  isMet: () => spawnSync(name, ["--help"]).error === undefined,
}));

describeWithNeeds("unmodified clients", programs, () => {
  const run = async (program: string, args: readonly string[], env = {}): Promise<string> =>
    (await promisify(execFile)(program, args, { env: { ...process.env, ...env } })).stdout;

  test("verify the node", async () => {
    const pair = ["--cacert", file("ca.crt"), "--cert", file("users/admin.crt"), "--key", file("users/admin.key")];
    const url = `https://${hosts[1]}:${port}`;
    const verify = `sslmode=verify-full sslrootcert=${file("ca.crt")} channel_binding=require`;
    const login = `host=${hosts[1]} port=${port} user=admin dbname=althing ${verify}`;
    expect(await run("psql", ["-XAtc", "select 7", login], { PGPASSWORD: PASSWORD })).toBe("7\n");
    expect(await run("etcdctl", [...pair, "--endpoints", url, "--command-timeout=60s", "get", "greeting"])).toContain(
      "grüezi",
    );
    expect(await run("curl", ["-sSf", ...pair, `${url}/metrics`])).toMatch(
      /^althing_certificate_expiry_\w+\{use="node"\} \d+$/m,
    );
  });
});

whenLong(() => {
  const driver = "/usr/share/java/postgresql.jar";
  const jdbc = { name: `${driver} (Debian: libpostgresql-jdbc-java)`, isMet: () => existsSync(driver) };

  describeWithNeeds("JDBC", [tool("javac", "default-jdk-headless"), jdbc], () => {
    test("verifies the node, and logs in with a password or a client certificate", async () => {
      const key = createPrivateKey(text("users/admin.key")).export({ type: "pkcs8", format: "der" });
      writeFileSync(join(cwd, "admin.pk8"), key);
      writeFileSync(join(cwd, "other.crt"), new TestAuthority().ca);
      const url = (ca: string, login: string): string =>
        `jdbc:postgresql://${hosts[1]}:${port}/althing?user=admin&sslmode=verify-full&sslrootcert=${ca}&${login}`;
      const password = `password=${encodeURIComponent(PASSWORD)}`;
      const urls = [
        url(file("ca.crt"), password),
        url(file("ca.crt"), `sslcert=${file("users/admin.crt")}&sslkey=admin.pk8`),
        url(file("ca.crt"), "password=wrong"),
        url("other.crt", password),
      ];
      const source = fileURLToPath(new URL("../lib/JdbcClient.java", import.meta.url));
      const output = await runTool("java", ["-cp", driver, source, ...urls], { cwd });
      expect(output).toBe("10 rows 57014\n10 rows 57014\n28P01\n08006\n");
    });
  });

  describeWithNeeds("testssl.sh", [tool("testssl", "testssl.sh")], () => {
    test("rates only the missing revocation list above low", async () => {
      const checks = ["--protocols", "--standard", "--server-defaults", "--headers"];
      const options = ["--add-ca", file("ca.crt"), "--jsonfile", "testssl.json", "--nodns", "none"];
      const args = [...checks, ...options, "--warnings", "batch", `${hosts[2]}:${port}`];
      await runTool("testssl", args, { cwd, limitMs: 540_000 });
      // Its documented format.
      const findings = JSON.parse(readFileSync(join(cwd, "testssl.json"), "utf8")) as readonly Record<string, string>[];
      const serious = findings.filter(({ severity = "" }) => /MEDIUM|HIGH|CRITICAL|FATAL/.test(severity));
      expect(serious.map(({ id }) => id)).toEqual(["cert_revocation"]);
    }, 600_000);
  });
});

/** The issuer of the certificate that a node presents, if the node accepts the given client certificate. */
function issuerAt(host: string, pair: { readonly cert: string; readonly key: string }): Promise<string | undefined> {
  const socket = tls.connect({ host, port, ...pair, rejectUnauthorized: false });
  socket.write("GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n");
  return new Promise((resolve, reject) => {
    socket.on("error", reject).once("data", (chunk: Buffer) => {
      resolve(chunk.includes("HTTP/1.1 200") ? socket.getPeerX509Certificate()?.issuer : undefined);
      socket.destroy();
    });
  });
}

test("rotating the CA and all certificates under load fails no request", async () => {
  const admin = () => ({ cert: text("users/admin.crt"), key: text("users/admin.key") });
  const everywhere = (pair: ReturnType<typeof admin>) => Promise.all(hosts.map((host) => issuerAt(host, pair)));
  const old = admin();
  const [oldIssuer] = await everywhere(old);
  let credentials = { ca: text("ca.crt"), ...old };
  await using steady = await connect(undefined, { profile });
  let isDone = false;
  let requests = 0;
  /** Each round uses an established connection, and new ones to one node. */
  const load = (async () => {
    while (!isDone) {
      await using fresh = await connect(`${hosts[requests % 3]}:${port}`, credentials);
      await Promise.all([steady.kv.put("steady", String(++requests)), fresh.kv.put("fresh", String(requests))]);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  })();
  load.catch(() => undefined); // awaited below
  const afterRounds = (count: number): Promise<unknown> => {
    const target = requests + count;
    return Promise.race([load, until("more requests", 60_000, () => (requests >= target ? true : undefined))]);
  };

  await succeeds("cert", "rotate-ca");
  expect((await althing("cert", "rotate-ca", "--finish")).stderr).toContain("the old CA has signed");
  credentials = { ...credentials, ca: text("ca.crt") };
  await afterRounds(2);
  await succeeds("cert", "renew", "--new-key");
  const isNew = (issuer: string | undefined): boolean => issuer !== undefined && issuer !== oldIssuer;
  await expect.poll(async () => (await everywhere(admin())).every(isNew), { interval: 100 }).toBe(true);
  credentials = { ...credentials, ...admin() };
  await afterRounds(2);
  await succeeds("cert", "rotate-ca", "--finish");
  await expect.poll(() => everywhere(old), { interval: 100 }).toEqual([undefined, undefined, undefined]);
  await afterRounds(3);
  isDone = true;
  await load;
  const [listed] = jsonLines((await succeeds("cert", "list", "--json")).stdout);
  expect(listed?.["certificates"]).toMatchObject(["ca", "node", "node", "node", "user"].map((type) => ({ type })));
});

test("a node joins with a token that pins the CA and works once, also during a rotation of the CA", async () => {
  await succeeds("cert", "rotate-ca"); // the members still have certificates of the old one
  const { stderr } = await succeeds("member", "add", "fourth", "--peer", `127.0.0.14:${port + 1}`);
  const [, token = "", command = ""] = /^Start it now: ALTHING_JOIN_TOKEN=(\S+) .*? (node .*)$/m.exec(stderr) ?? [];
  const args = command.split(" ");
  const rejection = async (given: string, dir = "thief"): Promise<string> =>
    (await runCli(args.with(args.indexOf("--dir") + 1, dir), { cwd, env: { ALTHING_JOIN_TOKEN: given } })).stderr;
  const [prefix, payload = ""] = token.split(".");
  const repinned = { ...(JSON.parse(Buffer.from(payload, "base64url").toString()) as object), ca: ["another"] };
  expect(await rejection(`${prefix}.${Buffer.from(JSON.stringify(repinned)).toString("base64url")}`)).toContain(
    "its CA is not the one in the token",
  );
  expect(await rejection(token.slice(0, -9))).toMatch(
    /^error: Cannot use the join token: it is malformed\. Next: .*\n$/,
  );

  const taken = await openNodeDisk(join(cwd, "taken"));
  const owner = { nodeId: 9, cluster: "other", consensus: "raft" } as const;
  await (await openDataDirectory({ disk: taken, random: fakeRandom(1) }, owner)).lock.close();
  expect(await rejection(token, "taken")).toContain("belongs to node 9 of cluster other; the token was not used");
  expect(existsSync(join(cwd, "taken", "certs"))).toBe(false);

  await startNode(args, { ALTHING_JOIN_TOKEN: token });
  expect((await healthy()).stdout).toContain("fourth");
  await succeeds("ring", "place", "1", "--zone", "east");
  expect((await althing("status")).stderr).toContain("node-2, node-3, fourth have no zone");
  expect((await succeeds("member", "list")).stdout).toContain(` 127.0.0.14:${port + 1}`);
  expect(await rejection(token)).toMatch(/^error: .*it was already used; .*member token 4.*\n$/);
  expect(existsSync(join(cwd, "thief", "certs", "tls.key"))).toBe(false);

  running.at(-1)?.child.kill("SIGKILL");
  await running.at(-1)?.done;
  await startNode(args, { ALTHING_JOIN_TOKEN: token }); // it has its certificate
  await succeeds("member", "token", "4", "--alt-names", "lb.example");
  expect((await succeeds("member", "token", "4")).stdout).toMatch(/^althing-join\.\S+\n$/);
  expect((await succeeds("cert", "list", "--json")).stdout).toContain("lb.example");

  const state = async (): Promise<readonly string[]> => [
    readFileSync(file("node-4/certs/tls.key"), "utf8"),
    (await succeeds("member", "list")).stdout,
  ];
  const before = await state();
  for (const option of [
    ["--expires-in", "30d"],
    ["--alt-names", "bad name!"],
  ]) {
    expect((await althing("member", "token", "4", ...option)).code).toBe(2);
    expect((await althing("member", "add", "fifth", "--peer", "127.0.0.15:1", ...option)).code).toBe(2);
  }
  expect((await althing("cert", "renew", "--id", "4", "--user", "nobody")).code).toBe(4);
  expect(await state()).toEqual(before);
});

test("status reports certificate files that a node cannot use, and the node continues", async () => {
  await healthy();
  copyFileSync(file("node-2/certs/tls.key"), file("node-1/certs/tls.key"));
  await expect
    .poll(async () => (await althing("status")).stderr, { interval: 200 })
    .toMatch(/node-1 keeps its previous certificates: .*does not match/);
  await succeeds("kv", "get", "greeting", "--endpoints", `${hosts[0]}:${port}`);
});

test("a rotation of the token key ends a token on all nodes, and the audit log has it, reloads and rejected peers", async () => {
  const token = async (): Promise<string> =>
    String(jsonLines((await succeeds("token", "create", "admin", "--json")).stdout)[0]?.["token"]);
  const statuses = (bearer: string): Promise<readonly unknown[]> =>
    Promise.all(
      hosts.map(async (host) => {
        const headers = { authorization: `Bearer ${bearer}` };
        const request = get({ host, port, path: "/_althing/v1/whoami", ca: text("ca.crt"), headers, agent: false });
        const [response] = (await once(request, "response")) as [IncomingMessage];
        return response.resume().statusCode;
      }),
    );
  const old = await token();
  expect(await statuses(old)).toEqual([200, 200, 200]);
  await succeeds("token", "rotate-key");
  expect(await statuses(await token())).toEqual([200, 200, 200]);
  expect(await statuses(old)).toEqual([401, 401, 401]);
  const stranger = { host: hosts[2], port: port + 1, rejectUnauthorized: false, ...new TestAuthority().node(2) };
  await new Promise((resolve) => tls.connect(stranger).on("error", resolve).on("close", resolve).resume());
  const records = jsonLines((await succeeds("audit", "list", "--limit", "1000", "--json")).stdout);
  for (const record of [
    { action: "token-key.rotate", user: "admin", chain: "changes" },
    { action: "certificates.reload", outcome: "success", node: 3 },
    { action: "certificates.reload", outcome: "failure", node: 1 },
    { action: "peer.login", node: 3, address: expect.stringMatching(/^127\./) as unknown },
  ])
    expect(records).toContainEqual(expect.objectContaining(record));
});
