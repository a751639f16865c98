/**
 * A real cluster with quorums that are not majorities. It is created with a flag, survives the loss of half its nodes,
 * and its quorums are shown and changed through the command line, which rejects unsafe ones.
 */
import { describe, expect, it } from "vitest";
import { type CliResult, jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingJoin, althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { NodeProcess } from "../lib/node-process.ts";
import { until } from "../lib/until.ts";

const LIMIT_MS = 20_000;
const FLAGS = ["--consensus", "paxos", "--quorums", "sizes:3,2"];

describe("a cluster of four with sizes:3,2", () => {
  it("writes with two of four nodes, and changes its quorums and members through the command line", async () => {
    await using cluster = await Cluster.start(althingSpec({ flags: FLAGS }), { ports: await freePorts(8) });
    const leader = await cluster.ready();
    const run = (...args: readonly string[]): Promise<CliResult> =>
      runCli(args, { env: { ALTHING_ENDPOINTS: leader.endpoint } });
    const quorumsShown = async (): Promise<unknown> => {
      const [line] = jsonLines((await run("status", "--json")).stdout);
      const members = line?.["members"] as readonly { readonly quorums?: string }[] | undefined; // our own output
      return members?.[0]?.quorums;
    };
    expect(await quorumsShown()).toBe("sizes:3,2");
    expect((await run("status")).stdout).toContain("paxos sizes:3,2");

    const others = cluster.nodes.filter((node) => node !== leader);
    await Promise.all(others.slice(1).map((node) => node.process.kill()));
    expect(await run("kv", "put", "with", "two")).toMatchObject({ code: 0 });
    expect(await run("kv", "get", "with")).toMatchObject({ code: 0, stdout: "two\n" });
    for (const node of others.slice(1)) node.process.start();
    await cluster.ready();

    const unsafe = await run("member", "quorums", "sizes:2,2");
    expect([unsafe.code, unsafe.stderr]).toEqual([
      5,
      expect.stringMatching(/phase-1 quorum \{\d, \d\} and phase-2 quorum \{\d, \d\} share no voter/),
    ]);
    expect(await quorumsShown()).toBe("sizes:3,2");
    expect(await run("member", "quorums", "sizes:2,3")).toMatchObject({ code: 0, stdout: "quorums sizes:2,3\n" });
    expect(await quorumsShown()).toBe("sizes:2,3");

    // A member that waits for its promotion counts as a voter.
    const pending = await run("member", "add", "pending", "--peer", "127.0.0.1:1", "--quorums", "sizes:3,3");
    const sixth = await run("member", "add", "sixth", "--peer", "127.0.0.1:2");
    expect([sixth.code, sixth.stderr]).toEqual([5, expect.stringContaining("add it as a learner")]);
    expect(await run("member", "remove", pending.stdout.trim(), "--quorums", "sizes:2,3")).toMatchObject({ code: 0 });

    // A fifth voter does not fit these sizes, so it is added as a learner and promoted together with new quorums.
    const [clientPort = 0, peerPort = 0] = await freePorts(2);
    const peer = `127.0.0.1:${peerPort}`;
    const refused = await run("member", "add", "five", "--peer", peer);
    expect([refused.code, refused.stderr]).toEqual([5, expect.stringContaining("add it as a learner")]);
    const added = await run("member", "add", "five", "--peer", peer, "--learner");
    expect(added.stderr).toContain("--consensus paxos");
    const id = added.stdout.trim();
    const plan = {
      ...leader.plan,
      id: Number(id),
      folder: `${leader.plan.folder}-five`,
      clientPort,
      peerPort,
    };
    const command = althingJoin(plan);
    const five = new NodeProcess({ ...command, args: [...command.args, "--consensus", "paxos"] }, `${plan.folder}.log`);
    try {
      five.start();
      await until("the promotion", LIMIT_MS, async () => {
        const promoted = await run("member", "promote", id, "--quorums", "sizes:3,3");
        return promoted.code === 0 ? true : undefined;
      });
      expect(await quorumsShown()).toBe("sizes:3,3");
      const list = await run("member", "list", "--json");
      const [line] = jsonLines(list.stdout);
      const members = line?.["members"] as readonly { readonly learner: boolean }[]; // our own output
      expect([members.length, members.some(({ learner }) => learner), line?.["quorums"]]).toEqual([
        5,
        false,
        "sizes:3,3",
      ]);
      expect(await run("kv", "get", "with")).toMatchObject({ code: 0, stdout: "two\n" });
    } finally {
      await five.kill();
    }
  });
});
