/**
 * Segments and large transactions on three real nodes: damaged files, failing statements, and disks that a statement
 * fills. `ALTHING_LONG=1` adds the tests that wait for disk space with the default settings, and prints their times.
 */
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { expect, it, onTestFinished } from "vitest";
import { jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec, tortureSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { loopDevices, root } from "../lib/faults/machine.ts";
import { describeWithNeeds, isLong, whenLong } from "../lib/faults/needs.ts";
import { SmallDisk } from "../lib/faults/small-disk.ts";
import { flipBit } from "../lib/faults/wal-bytes.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

const MIB = 1024 * 1024;
/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 150_000;
const TABLE = "create table if not exists t (id int primary key, s text)";
const fill = (from: number, to: number, id = "i"): string =>
  `insert into t select ${id}, repeat('s', 1000) from generate_series(${from}, ${to}) i`;

function clientOf(node: ClusterNode): pg.Client {
  const client = new pg.Client({ connectionString: `postgres://althing@${node.endpoint}/althing` });
  return client.on("error", () => undefined); // the query fails too
}

/** Returns the first row as text, or `error` and the SQLSTATE. */
async function run(node: ClusterNode, text: string, client = clientOf(node)): Promise<string> {
  try {
    await client.connect();
    const results = [await client.query({ text, rowMode: "array" })].flat();
    return results.findLast(({ rows }) => rows.length > 0)?.rows[0]?.join() ?? "";
  } catch (error) {
    return `error ${error instanceof pg.DatabaseError ? error.code : "of the connection"}`;
  } finally {
    await client.end();
  }
}

async function surely(node: ClusterNode, text: string): Promise<string> {
  const attempt = async (): Promise<string | undefined> => {
    const result = await run(node, text);
    return result.startsWith("error") ? undefined : result;
  };
  return await until(text, LIMIT_MS, attempt, 200);
}

function segmentFiles(node: ClusterNode): readonly string[] {
  const directory = join(node.plan.folder, "data", "tablets", "engine", "segments");
  return existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : [];
}

/** Undefined: a compaction has deleted the file that `use` opens. */
function unlessDeleted<T>(use: () => T): T | undefined {
  try {
    return use();
  } catch (error) {
    if (error instanceof Error && "code" in error && error.code === "ENOENT") return undefined;
    throw error;
  }
}

const sizeOf = (file: string): number => statSync(file, { throwIfNoEntry: false })?.size ?? 0;
const segmentBytes = (node: ClusterNode): number => segmentFiles(node).reduce((sum, file) => sum + sizeOf(file), 0);

async function untilFreed(what: string, cluster: Cluster, bytesMax: number): Promise<void> {
  const [startMs, before] = [performance.now(), cluster.nodes.map((node) => Math.round(segmentBytes(node) / MIB))];
  const isFreed = (): true | undefined => cluster.nodes.every((node) => segmentBytes(node) <= bytesMax) || undefined;
  await until(`the space of ${what}`, LIMIT_MS, isFreed, 200);
  const seconds = Math.round((performance.now() - startMs) / 1_000);
  process.stderr.write(`${what}: ${before.join(", ")} MiB of segments were freed after ${seconds} s\n`);
}

/** A node with this role in the first tablet. */
function nodeIn(cluster: Cluster, role: "leader" | "follower"): Promise<ClusterNode> {
  const hasRole = ({ process }: ClusterNode): boolean =>
    [...process.logTail(100_000).matchAll(/"event":"role","role":"(\w+)".*"group":1000/g)].at(-1)?.[1] === role;
  return until(`a ${role}`, LIMIT_MS, () => cluster.nodes.find(hasRole), 200);
}

const rebuildsOf = ({ process }: ClusterNode): number =>
  process.logTail(1_000_000).split('"replica-damaged"').length - 1;

async function scrub(node: ClusterNode): Promise<unknown> {
  const { stdout } = await runCli(["scrub", "run", "--wait", "--json", "--endpoints", node.endpoint]);
  return (jsonLines(stdout)[0] as { readonly last: unknown }).last;
}

async function untilRepaired(node: ClusterNode): Promise<void> {
  const clean = { incomplete: 0, rebuilt: 0, inconsistent: [] };
  await expect.poll(() => scrub(node), { timeout: LIMIT_MS }).toMatchObject(clean);
}

const damages = {
  flipped: (file: string) => flipBit(file, sizeOf(file) >> 1),
  truncated: (file: string) => truncateSync(file, sizeOf(file) >> 1),
  deleted: (file: string) => rmSync(file),
};

it("a damaged segment never gives a wrong result, and is repaired from a peer", { timeout: 4 * LIMIT_MS }, async () => {
  const rows = 2_000;
  await using cluster = await Cluster.start(tortureSpec(), { ports: await freePorts(6) });
  await surely(await cluster.ready(), TABLE);
  const query = "select count(*), sum(id), count(*) filter (where s = repeat('s', 1000)) from t";
  const expected = [rows, (rows * (rows + 1)) / 2, rows].join();
  const cases = [
    ["leader", "running", "flipped"],
    ["follower", "stopped", "deleted"],
    ["leader", "running", "truncated"],
    ["follower", "stopped", "flipped"],
    ["leader", "stopped", "truncated"],
  ] as const;
  for (const [role, state, damage] of isLong ? cases : cases.slice(0, 2)) {
    // With these limits the segments of a repaired node are too small for files, so the rows are loaded each time.
    const oldFiles = new Set(cluster.nodes.flatMap(segmentFiles));
    await surely(await cluster.ready(), `truncate t; ${fill(1, rows)}`);
    const isSaved = (node: ClusterNode): boolean =>
      segmentFiles(node).reduce((sum, file) => sum + (oldFiles.has(file) ? 0 : sizeOf(file)), 0) >= 1_000 * rows;
    await until("the segments", LIMIT_MS, () => cluster.nodes.every(isSaved) || undefined);
    const victim = await nodeIn(cluster, role);
    const rebuilds = rebuildsOf(victim);
    if (state === "stopped") await victim.process.kill();
    for (const file of segmentFiles(victim)) damages[damage](file);
    if (state === "stopped") victim.process.start();
    let hasRestarted = state === "stopped";
    await until(`the ${damage} files of a ${state} ${role} to be found`, LIMIT_MS, async () => {
      if (rebuildsOf(victim) > rebuilds || !victim.process.running) return true;
      if (hasRestarted) return undefined; // only the scrub reads its files
      const result = await run(victim, query);
      if (result.startsWith("error")) return undefined;
      expect(result).toBe(expected);
      if (rebuildsOf(victim) > rebuilds) return true;
      await victim.process.kill(); // the leadership has moved, so the scrub has to find it
      victim.process.start();
      hasRestarted = true;
      return undefined;
    });
    expect(victim.process.running, victim.process.logTail()).toBe(true);
    expect(await surely(victim, query)).toBe(expected);
    await untilRepaired(victim);
  }
});

it("a flipped bit in a row costs one replica, whether a scrub or a read finds it", {
  timeout: 4 * LIMIT_MS,
}, async () => {
  await using cluster = await Cluster.start(tortureSpec(), { ports: await freePorts(6) });
  const first = await cluster.ready();
  await surely(first, `${TABLE}; create table if not exists filler (s text)`);
  for (const [id, role] of [
    [1, "follower"],
    [2, "leader"],
  ] as const) {
    const text = `the row that is damaged on a ${role}`;
    await surely(first, `insert into t values (${id}, '${text}') on conflict do nothing`);
    const victim = await nodeIn(cluster, role);
    // A small segment is in the tree, whose old pages have copies of it.
    const tree = join(victim.plan.folder, "data", "tablets", "engine", "data.mdb");
    const copies = (): (readonly [file: string, at: number])[] =>
      [tree, ...segmentFiles(victim)].flatMap((file) => {
        const content = unlessDeleted(() => readFileSync(file, "latin1")) ?? "";
        return [...content.matchAll(new RegExp(text, "g"))].map(({ index }) => [file, index] as const);
      });
    await until(
      "a checkpoint with the row",
      LIMIT_MS,
      async () => {
        await run(first, "insert into filler select repeat('f', 1000) from generate_series(1, 20)");
        return copies().length > 0 || undefined;
      },
      200,
    );
    const rebuilds = rebuildsOf(victim);
    await until("the damage to be found", LIMIT_MS, async () => {
      if (rebuildsOf(victim) > rebuilds) return true;
      for (const [file, at] of copies()) unlessDeleted(() => flipBit(file, at)); // again, if a compaction was faster
      if (role === "leader") expect(await surely(victim, `select s from t where id = ${id}`)).toBe(text);
      if (rebuildsOf(victim) === rebuilds) await scrub(first);
      return rebuildsOf(victim) > rebuilds || undefined;
    });
    await untilRepaired(first);
    expect(victim.process.running).toBe(true);
  }
});

whenLong(() => {
  it("a large statement that fails leaves nothing visible, and frees its space", {
    timeout: 4 * LIMIT_MS,
  }, async () => {
    const rows = 60_000;
    await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    const [first, second] = [cluster.node(1), cluster.node(2)];
    await surely(first, TABLE);
    const written = async (): Promise<void> => {
      const bytes = Math.min(...cluster.nodes.map(segmentBytes)) + 20 * MIB;
      await until("segments", LIMIT_MS, () => cluster.nodes.every((node) => segmentBytes(node) > bytes) || undefined);
    };
    expect(await run(first, fill(1, rows, `case i when ${rows} then 1 else i end`))).toBe("error 23505");
    await untilFreed("a duplicate in the last row", cluster, 0);

    const target = clientOf(first);
    const cancelled = run(first, fill(1, 1_000 * rows), target);
    await written();
    await surely(first, `select pg_cancel_backend(${Number(Reflect.get(target, "processID"))})`);
    expect(await cancelled).toBe("error 57014");
    await untilFreed("a cancelled statement", cluster, 0);

    const client = clientOf(first);
    const lost = run(first, fill(1, 1_000 * rows), client);
    await written();
    client.connection.stream.destroy();
    expect(await lost).toBe("error of the connection");
    await untilFreed("a lost client", cluster, 0);
    expect(await surely(second, "select count(*) from t")).toBe("0");
  });

  describeWithNeeds("a large statement that fills a disk", [root, loopDevices], () => {
    it.each([
      ["leader", "in key order"],
      ["follower", "in key order"],
      ["follower", "through temporary files"],
    ] as const)("of a %s, %s, fails with 53100 and frees its space", { timeout: 4 * LIMIT_MS }, async (role, order) => {
      const folder = mkdtempSync(join(tmpdir(), "althing-disk-"));
      onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
      const open = (id: number): SmallDisk => SmallDisk.open(join(folder, `node-${id}`), 700 * MIB);
      using first = open(1);
      using second = open(2);
      using third = open(3);
      await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6), folder });
      await surely(await cluster.ready(), TABLE);
      const victim = await nodeIn(cluster, role);
      const disk = [first, second, third][victim.plan.id - 1] ?? first;
      disk.fill(250 * MIB);
      let leastBytes = Number.POSITIVE_INFINITY;
      const watch = setInterval(() => (leastBytes = Math.min(leastBytes, disk.freeBytes())), 50);
      const result = await run(victim, fill(1, 10_000_000, order === "in key order" ? "i" : "-i"));
      clearInterval(watch);
      process.stderr.write(`${role}, ${order}: at least ${Math.round(leastBytes / MIB)} MiB were free\n`);
      expect(result).toBe("error 53100");
      await untilFreed(`${role}, ${order}`, cluster, 0);
      expect(await surely(victim, `${fill(1, 30_000)}; select count(*) from t`)).toBe("30000");
      expect(leastBytes).toBeGreaterThan(MIB);
      expect(cluster.nodes.every((node) => node.process.running)).toBe(true);
    });
  });
});
