/** Branches on three real nodes that require credentials, through the command line and unmodified clients. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseEnv } from "node:util";
import pg from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { type CliResult, jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { type Client, connect } from "../../../src/client.ts";
import { openEngine, saga } from "../../../src/saga.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { ClusterCertificates } from "../lib/cluster-certificates.ts";
import { fuse } from "../lib/faults/machine.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { Mounted } from "../lib/mount/mounted.ts";
import { runTool, tool } from "../lib/s3/tools.ts";

type Variables = Readonly<Record<string, string>>;

const LARGE = "0123456789".repeat(100_000);
const needs = [tool("psql", "postgresql-client"), tool("aws", "awscli"), fuse];

describeWithNeeds("branches on a cluster", needs, () => {
  let cluster: Cluster;
  let main: Client;
  let administrator: Variables;
  let token = "";

  const althing = (args: string, env = administrator): Promise<CliResult> => runCli(args.split(" "), { env });
  async function succeeds(args: string, env = administrator): Promise<string> {
    const { code, stdout, stderr } = await althing(args, env);
    expect(code, stderr).toBe(0);
    return stdout;
  }
  const variablesOf = async (name: string): Promise<Variables> =>
    parseEnv(await succeeds(`branch env ${name}`)) as Variables;
  const psql = async (env: Variables, text: string): Promise<string> =>
    (await runTool("psql", [env["DATABASE_URL"] ?? "", "-XAtc", text])).trim();
  const clientOn = (node: number, branch: string): Promise<Client> =>
    connect(cluster.node(node).endpoint, { token, branch });

  beforeAll(async () => {
    const certificates = new ClusterCertificates();
    cluster = await Cluster.start(althingSpec({ certificates }), { ports: await freePorts(6) });
    const guest = { ALTHING_ENDPOINTS: cluster.endpoints.join() };
    await succeeds("user create root --admin", guest);
    token = String(jsonLines(await succeeds("token create root --json", guest))[0]?.["token"]);
    administrator = { ...guest, ALTHING_TOKEN: token, ALTHING_CA_FILE: certificates.caFile };
    await succeeds("auth enable");
    main = await connect(cluster.endpoints, { token });
    await main.sql.exec("create table items (name text primary key); insert into items values ('main')");
    await main.files.createBucket("docs");
    await main.files.write("docs/large", LARGE);
  });
  afterAll(async () => {
    await main?.close();
    await cluster?.close();
  });

  test("psql, the AWS CLI, the command line and a mount reach a branch with its variables alone, over TLS", async () => {
    expect(await succeeds("branch list")).toBe("There are no branches.\n");
    expect(await succeeds("branch create pr-142 --ttl 7d")).toMatch(/^Created pr-142 from main as of .*; it expires/);
    const env = await variablesOf("pr-142");
    expect(env["DATABASE_URL"]).toMatch(/^postgres:\/\/althing~pr-142:\w+@.*sslmode=verify-full/);
    await psql(env, "alter table items add column note text; insert into items values ('psql')");
    const local = join(cluster.folder, "local");
    await writeFile(local, "by aws");
    const s3 = ["--endpoint-url", env["AWS_ENDPOINT_URL"] ?? "", "s3"]; // Debian's version ignores the variable
    await runTool("aws", [...s3, "cp", local, "s3://docs/aws"], { env });
    await runTool("aws", [...s3, "rm", "s3://docs/large"], { env });
    expect(await succeeds("fs cat docs/aws", env)).toBe("by aws");
    const { ALTHING_URL: _, ALTHING_TOKEN: own = "", ...keyOnly } = env;
    const byKey = { ...keyOnly, ALTHING_ENDPOINTS: cluster.node(3).endpoint };
    expect(await succeeds("fs ls docs", byKey)).toMatch(/^(?!.*large).*aws/s);

    const tokenFile = join(cluster.folder, "branch.token");
    await writeFile(tokenFile, own, { mode: 0o600 });
    const flags = ["--endpoints", cluster.node(2).endpoint, "--token-file", tokenFile];
    const mounted = await Mounted.start("docs", join(cluster.folder, "mount"), flags);
    onTestFinished(() => mounted.destroy());
    expect(await mounted.sh("cat aws; echo mounted > mount; sync mount")).toBe("by aws");
    expect(await succeeds("fs cat docs/mount", env)).toBe("mounted\n");

    for (const denied of ["kv put a b", "user list", "branch list", "branch delete pr-142", "setting list"])
      expect(await althing(denied, env), denied).toMatchObject({ code: 6, stdout: "" });
    expect((await althing("kv put a b", byKey)).code).toBe(6);
    expect(await main.sql`select * from items`).toEqual([{ name: "main" }]);
    expect((await Array.fromAsync(main.files.list("docs/"))).map(({ path }) => path)).toEqual(["docs/large"]);
    expect(await main.files.text("docs/large")).toBe(LARGE);
    expect(await succeeds("branch list")).toMatch(
      /^NAME +PARENT +AGE +EXPIRES IN +OWN SPACE\npr-142 +main +\d+ \w+ +7 d +[\d.]+ \w*B\n$/,
    );
    expect(await succeeds("branch show pr-142")).toMatch(/^created +.* by root$/m);

    await succeeds("branch reset pr-142");
    expect(await psql(env, "select * from items")).toBe("main");
    expect(await succeeds("fs cat docs/large", env)).toBe(LARGE);
    await succeeds("branch delete pr-142");
    await expect(psql(env, "select 1")).rejects.toThrow('branch "pr-142" does not exist');
    await expect(runTool("aws", [...s3, "ls"], { env })).rejects.toThrow("InvalidAccessKeyId");
  });

  test("the command line explains bad input, and changes nothing", async () => {
    const failures = {
      "branch show none": /does not exist/,
      "branch create Bad~Name": /lower-case letters/,
      "branch create x --ttl soon": /ttl/,
      "branch create x --at -300d": /history/,
      "branch create x --from none": /its parent "none"/,
      "branch delete main": /main/,
    };
    for (const [args, message] of Object.entries(failures)) {
      const { code, stderr } = await althing(args);
      expect([code === 0, stderr], args).toEqual([false, expect.stringMatching(message)]);
    }
    expect(await main.branches.list()).toEqual([]);
  });

  test("every node shows a reset at once, and the sessions of a branch on all nodes", async () => {
    const branch = await main.branches.create("shared");
    const clients = await Promise.all([1, 2, 3].map((node) => clientOn(node, "shared")));
    for (const client of clients) onTestFinished(() => client.close());
    for (let round = 0; round < 3; round++) {
      await clients[round]?.db.put("key", round);
      expect(await Promise.all(clients.map(({ db }) => db.get("key")))).toEqual([round, round, round]);
      await branch.reset();
      expect(await Promise.all(clients.map(({ db }) => db.get("key")))).toEqual([undefined, undefined, undefined]);
    }
    const sleeper = new pg.Client(clients[0]?.pgConfig());
    await sleeper.connect();
    const sleeping = sleeper.query("select pg_sleep(600)").catch((error: unknown) => error);
    const cancel = "select pg_cancel_backend(pid) as done from pg_stat_activity where query like 'select pg_sleep%'";
    await expect.poll(() => clients[1]?.sql.query(cancel.replace("pg_cancel_backend(pid)", "1"))).toHaveLength(1);
    expect(await main.sql.query(cancel)).toEqual([]);
    expect(await clients[2]?.sql.query(cancel)).toEqual([{ done: true }]);
    expect(await sleeping).toMatchObject({ code: "57014" });
    await sleeper.end();
    await branch.delete();
  });

  test("events reach a branch that only a follower serves, also after the leader has died", async () => {
    await main.branches.create("events");
    await succeeds("auth disable"); // `ready` has no credentials
    const leader = await cluster.ready();
    const others = cluster.nodes.filter((node) => node !== leader);
    await using client = await clientOn(others[0]?.plan.id ?? 0, "events");
    const seen: string[] = [];
    const watch = saga("watch", { on: { bucket: "docs" } }, async (ctx, { path }: { path: string }) => {
      await ctx.step("note", () => void seen.push(path));
    });
    await using _engine = await openEngine(client, { sagas: [watch] });
    await main.files.write("docs/in-main", "");
    await client.files.write("docs/first", "");
    await expect.poll(() => seen, { timeout: 30_000 }).toEqual(["docs/first"]);
    await leader.process.kill();
    await cluster.ready();
    await client.files.write("docs/second", "");
    await expect.poll(() => seen, { timeout: 30_000 }).toEqual(["docs/first", "docs/second"]);
    expect(await client.files.text("docs/large")).toBe(LARGE);
  });
});
