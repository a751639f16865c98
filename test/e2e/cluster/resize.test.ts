/** A cluster grows from three to nine nodes and shrinks back, under a load of all systems. */
import { join } from "node:path";
import { expect, test } from "vitest";
import { type CliResult, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingJoin, althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { MixedLoad } from "../lib/mixed-load.ts";
import { NodeProcess } from "../lib/node-process.ts";
import { until } from "../lib/until.ts";

const ADDED = [4, 5, 6, 7, 8, 9];
const TABLETS = 12;
/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 600_000;

interface Tablet {
  readonly tablet: number;
  readonly replicas: readonly number[];
  readonly leader: { readonly sizeBytes: number; readonly members: readonly { id: number; role: string }[] } | null;
}

test("a cluster grows from 3 to 9 nodes and back under load, and loses nothing", async () => {
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  await using load = await MixedLoad.start(cluster.endpoints);
  /** Repeats a command until the cluster accepts it, as an operator does while tablets move. */
  const surely = async (...args: readonly string[]): Promise<string> => {
    let last: CliResult | undefined;
    const attempt = async (): Promise<string | undefined> => {
      last = await runCli([...args, "--endpoints", cluster.endpoints.join(",")]);
      return last.code === 0 ? last.stdout : undefined;
    };
    return await until(args.join(" "), LIMIT_MS, attempt, 3_000).catch((cause: unknown) => {
      throw new Error(`${last?.stdout}${last?.stderr}`, { cause });
    });
  };
  const api = `http://${cluster.node(1).endpoint}/_althing/v1`;
  const tablets = async (): Promise<readonly Tablet[]> =>
    ((await (await fetch(`${api}/tablets`)).json()) as { readonly tablets?: readonly Tablet[] }).tablets ?? [];
  /** The nodes that hold tablets. Empty unless each tablet has exactly its three declared voters. */
  const holders = async (): Promise<ReadonlySet<number>> => {
    const all = await tablets();
    const isSettled = ({ replicas, leader }: Tablet): boolean =>
      leader?.members.length === 3 && leader.members.every(({ id, role }) => role === "voter" && replicas.includes(id));
    return new Set(all.every(isSettled) ? all.flatMap(({ replicas }) => replicas) : []);
  };
  const startMs = performance.now();
  const report = (phase: string): void =>
    void process.stderr.write(`${Math.round((performance.now() - startMs) / 1_000)} s, ${phase}: ${load.summary}\n`);

  await load.advance();
  for (let all = await tablets(); all.length < TABLETS; all = await tablets()) {
    const [largest] = all.toSorted((a, b) => (b.leader?.sizeBytes ?? 0) - (a.leader?.sizeBytes ?? 0));
    await surely("tablet", "split", String(largest?.tablet));
  }
  report("3 nodes");

  const added = new Map<number, NodeProcess>();
  try {
    for (const id of ADDED) {
      const [clientPort = 0, peerPort = 0] = await freePorts(2);
      const plan = { id, host: "127.0.0.1", folder: join(cluster.folder, `node-${id}`), clientPort, peerPort };
      expect(await surely("member", "add", `node-${id}`, "--peer", `127.0.0.1:${peerPort}`)).toBe(`${id}\n`);
      const node = new NodeProcess(althingJoin(plan), `${plan.folder}.log`);
      added.set(id, node);
      node.start();
      await surely("status");
    }
    await until("tablets on most nodes", LIMIT_MS, async () => (await holders()).size >= 7 || undefined, 1_000);
    await load.advance();
    report(`9 nodes, of which ${(await holders()).size} hold tablets`);

    for (const [id, node] of [...added].reverse()) {
      await surely("member", "drain", String(id));
      await surely("member", "remove", String(id));
      await node.kill();
    }
  } finally {
    await Promise.all([...added.values()].map((node) => node.kill()));
  }
  await until("tablets on three nodes", LIMIT_MS, async () => (await holders()).size === 3 || undefined, 1_000);
  await load.advance();
  await load.finish();
  await surely("status");
  expect(await surely("fs", "doctor")).toContain("Every file has all its copies or shards");
  report("3 nodes again");
}, 3_600_000);
