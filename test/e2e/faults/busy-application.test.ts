/** The cluster keeps its leader when an application blocks its event loop, because the node runs in its own thread. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { type EmbeddedNode, type NodeOptions, start } from "../../../src/althing.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

const folder = mkdtempSync(join(tmpdir(), "althing-busy-"));
let nodes: readonly EmbeddedNode[] = [];
afterEach(async () => {
  await Promise.all(nodes.map((node) => node.close()));
  rmSync(folder, { recursive: true, force: true });
});

/** All three in this process, so that every application is blocked, the leader's too. */
async function startCluster(name: string, optionsOf: (id: number) => Partial<NodeOptions>): Promise<void> {
  const members = (await freePorts(3)).map((port, index) => ({
    id: index + 1,
    name: `n${index + 1}`,
    address: `127.0.0.1:${port}`,
    clientUrls: [],
  }));
  nodes = await Promise.all(
    members.map(({ id, address: peerListen }) =>
      start({ dir: join(folder, `${name}-${id}`), cluster: { id, peerListen, members }, ...optionsOf(id) }),
    ),
  );
}

async function terms(): Promise<readonly number[]> {
  return await Promise.all(nodes.map(async (node) => (await node.status()).group.term));
}

function block(ms: number): void {
  for (const endMs = performance.now() + ms; performance.now() < endMs;);
}

test("the term does not change when an application blocks its event loop five times for a second", async () => {
  await startCluster("threads", () => ({}));
  await nodes[0]?.kv.put("before", "1");
  const before = await terms();
  for (let i = 0; i < 5; i++) {
    const write = nodes[i % 3]?.kv.put(`key-${i}`, String(i));
    block(1_000);
    await write;
  }
  expect(await terms()).toEqual(before);
  expect(await nodes[1]?.kv.get("key-4")).toBe("4");
});

/** Shows that the test above can fail. */
const testLong = process.env["ALTHING_LONG"] === "1" ? test : undefined;

testLong?.("without the thread, the cluster loses its leader", async () => {
  await startCluster("local", (id) => ({ thread: id !== 1 }));
  const leads = async (): Promise<true | undefined> => {
    const { group } = (await nodes[0]?.status()) ?? {};
    if (group?.role === "leader") return true;
    const leader = nodes[(group?.leader ?? 1) - 1];
    await leader?.coordination.maintenance.moveLeader({ targetId: 1n }).catch(() => undefined); // it may have changed meanwhile
    return undefined;
  };
  await until("the leadership of node 1", 20_000, leads);
  const [before = 0] = await terms();
  block(2_500);
  await until("another term", 20_000, async () => ((await terms()).every((term) => term > before) ? true : undefined));
});
