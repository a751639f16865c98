/**
 * A real cluster with acceptors, which keep a log but no copy of the data. It is created with one, survives the end of
 * a full member, shows the acceptor in the command line's output, gets another one, and takes it back after its disk
 * was emptied. The test also checks that such a node has no storage engine.
 */
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { type CliResult, jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingJoin, althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterSpec } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { NodeProcess } from "../lib/node-process.ts";
import { until } from "../lib/until.ts";

const LIMIT_MS = 20_000;

/** A cluster in which node 3 is an acceptor. */
function withAcceptor(): ClusterSpec {
  const plain = althingSpec({ flags: ["--consensus", "paxos"] });
  return {
    ...plain,
    command(self, all, peerAddress) {
      const command = plain.command(self, all, peerAddress);
      const at = command.args.indexOf("--initial-cluster") + 1;
      const list = (command.args[at] ?? "").replace(/(3=[^,]+)/, "$1+acceptor");
      return { ...command, args: command.args.with(at, list) };
    },
  };
}

const mapsEngine = (pid: number): boolean => readFileSync(`/proc/${pid}/maps`, "utf8").includes("/meta/engine");

interface Shown {
  readonly id: string;
  readonly role: string;
  readonly health: string;
}

describe("a cluster of two full members and one acceptor", () => {
  it("serves without either full member, rejects clients at the acceptor, and takes it back without its disk", async () => {
    await using cluster = await Cluster.start(withAcceptor(), { ports: await freePorts(6) });
    await cluster.ready();
    const [first, second, third] = cluster.nodes;
    if (first === undefined || second === undefined || third === undefined) throw new Error("three nodes were started");
    const at = (node: typeof first, ...args: readonly string[]): Promise<CliResult> =>
      runCli(args, { env: { ALTHING_ENDPOINTS: node.endpoint } });
    const shown = async (node: typeof first): Promise<readonly Shown[]> => {
      const [line] = jsonLines((await at(node, "status", "--json")).stdout);
      return (line?.["members"] ?? []) as readonly Shown[]; // our own output
    };

    expect((await shown(first)).map(({ role }) => role).sort()).toEqual(["acceptor", "follower", "leader"]);
    const listed = await at(first, "member", "list");
    expect(listed.stdout).toMatch(/node-3 +acceptor/);
    for (const kind of ["put", "get"] as const) {
      const refused = await at(third, "kv", kind, "here", ...(kind === "put" ? ["1"] : []));
      expect(refused.code, refused.stdout + refused.stderr).not.toBe(0);
    }

    for (let i = 0; i < 40; i++) {
      const put = await at(first, "kv", "put", `key-${i}`, "x".repeat(2_000));
      if (put.code !== 0) throw new Error(put.stderr);
      if (i > 4) break;
    }
    expect(existsSync(join(first.plan.folder, "data", "meta", "engine"))).toBe(true);
    expect(existsSync(join(third.plan.folder, "data", "meta"))).toBe(false);
    expect([mapsEngine(first.process.pid), mapsEngine(third.process.pid)]).toEqual([true, false]);

    await second.process.kill(); // one of the two full members: the acceptor is needed for a majority
    await until("a leader without node 2", LIMIT_MS, async () =>
      (await at(first, "kv", "put", "after", "all")).code === 0 ? true : undefined,
    );
    second.process.start();
    await cluster.ready();

    await third.process.kill();
    const log = join(cluster.folder, "node-1.log");
    const before = readFileSync(log, "utf8").length;
    rmSync(join(third.plan.folder, "data", "wal"), { recursive: true });
    third.process.start();
    await until("the acceptor's new vote", LIMIT_MS, async () => {
      // First the old disk loses its vote, then the new one gets it.
      const told = readFileSync(log, "utf8").slice(before).split("\n");
      const without = told.findIndex((line) => line.includes('"configuration"') && line.includes('"voters":[1,2]'));
      const voters = without < 0 ? [] : told.slice(without).filter((line) => line.includes('"voters":[1,2,3]'));
      return voters.length > 0 ? true : undefined;
    });
    expect((await shown(first)).find(({ id }) => Number(id) === 3)).toMatchObject({
      role: "acceptor",
      health: "ok",
    });
    await second.process.kill();
    await until("a leader with the new disk's help", LIMIT_MS, async () =>
      (await at(first, "kv", "put", "and", "again")).code === 0 ? true : undefined,
    );
    // The audit log exists if a client was rejected before the acceptor had reached a member.
    const names = readdirSync(join(third.plan.folder, "data")).filter((name) => !/^(watermarks|audit$)/.test(name));
    expect(names.sort()).toEqual(["admin.token", "identity", "lock", "lock.owner", "origin", "wal"]);
  });

  it("has a complete debug bundle, although users have no permissions on the acceptor", async () => {
    await using cluster = await Cluster.start(withAcceptor(), { ports: await freePorts(6) });
    const endpoints = { ALTHING_ENDPOINTS: (await cluster.ready()).endpoint };
    const run = async (env: Record<string, string>, ...args: readonly string[]) =>
      jsonLines((await runCli([...args, "--json"], { env, cwd: cluster.folder })).stdout)[0];
    await run(endpoints, "user", "create", "anna", "--admin");
    const token = String((await run(endpoints, "token", "create", "anna"))?.["token"]);
    expect(await run({ ...endpoints, ALTHING_TOKEN: token }, "debug", "bundle")).toMatchObject({ missing: [] });
  });

  it("lets another acceptor join, and rejects a node that is configured as the other kind", async () => {
    await using cluster = await Cluster.start(althingSpec({ flags: ["--consensus", "paxos"] }), {
      ports: await freePorts(6),
    });
    const leader = await cluster.ready();
    const run = (...args: readonly string[]): Promise<CliResult> =>
      runCli(args, { env: { ALTHING_ENDPOINTS: leader.endpoint } });
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const added = await run("member", "add", "four", "--peer", `127.0.0.1:${peerPort}`, "--acceptor");
    expect(added.code, added.stderr).toBe(0);
    expect(added.stderr).toContain("--acceptor");
    const id = Number(added.stdout.trim());
    const plan = { ...leader.plan, id, folder: `${leader.plan.folder}-four`, clientPort, peerPort };
    const command = althingJoin(plan);
    const paxos = { ...command, args: [...command.args, "--consensus", "paxos"] };

    const wrong = new NodeProcess(paxos, `${plan.folder}.wrong.log`);
    wrong.start();
    await until("the end of one that would hold the data", LIMIT_MS, async () => (wrong.running ? undefined : true));
    expect(readFileSync(`${plan.folder}.wrong.log`, "utf8")).toContain("the cluster lists it as an acceptor");
    const acceptor = { ...paxos, args: [...paxos.args, "--acceptor"] };
    const foreign = new NodeProcess(acceptor, `${plan.folder}.foreign.log`);
    foreign.start();
    await until("the rejection of its data directory", LIMIT_MS, async () => (foreign.running ? undefined : true));
    expect(readFileSync(`${plan.folder}.foreign.log`, "utf8")).toContain("this node is to be an acceptor");

    rmSync(join(plan.folder, "data"), { recursive: true });
    const four = new NodeProcess(acceptor, `${plan.folder}.log`);
    try {
      four.start();
      await until("its vote", LIMIT_MS, async () => {
        const list = await run("member", "list");
        return / four +acceptor +/.test(list.stdout) || /node-4 +acceptor +(?!,)/.test(list.stdout) ? true : undefined;
      });
      const unfit = await run("member", "remove", String(leader.plan.id === 1 ? 2 : 1));
      expect(unfit.code, unfit.stderr).toBe(0); // two full members and an acceptor remain
    } finally {
      await four.kill();
    }
  });
});
