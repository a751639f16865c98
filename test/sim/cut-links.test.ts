/**
 * With any one link cut, in one direction or both, every node serves every kind of request
 * (design/consensus.md#connections-between-nodes). Node 1 leads the tablet and node 2 the meta group, so the links
 * cover the paths to both, and the one between them.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { equalBytes, utf8 } from "../../src/base/bytes.ts";
import { consensusEngines } from "../../src/config/node-config.ts";
import { PutRequest, RangeRequest } from "../../src/coordination/messages.ts";
import { Files } from "../../src/fs/files/files.ts";
import { StoredFiles } from "../../src/fs/files/stored-files.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { simKernels } from "../../src/sim/sim-kernels.ts";
import { fakeRandom } from "../../src/sim/testing/fake-ports.ts";
import type { KeyspaceNode } from "./lib/keyspace-scenario.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";
import { lead, toFirst } from "./lib/tablet-stories.ts";

type Cuts = readonly (readonly [from: number, to: number])[];

const NODES = [1, 2, 3];
const pairs = NODES.flatMap((a) => NODES.flatMap((b) => (a < b ? [[a, b] as const] : [])));
const links: readonly Cuts[] = pairs.flatMap(([a, b]): Cuts[] => [
  [[a, b]],
  [[b, a]],
  [
    [a, b],
    [b, a],
  ],
]);

const ROUND_MS = 12_000;
const CUT_AT_MS = 3_000;
const CUT_MS = 7_000;
/** Detecting the silence takes a second, and so does the attempt to connect again. */
const RELAYED_AFTER_MS = 4_000;

function filesOf({ node, clock }: KeyspaceNode): Files {
  assert(node.files !== undefined, "the node has files");
  return new Files(new StoredFiles(node.files.objects, simKernels), {
    clock,
    kernels: simKernels,
    random: fakeRandom(),
  });
}

/** Writes through one node, and reads through the next one. */
async function useEverything(client: SimClient<KeyspaceNode>, writer: number, value: number): Promise<void> {
  const key = utf8("key");
  const contents = new Uint8Array(600_000).fill(value); // a blob, sent as a stream
  const written = await client.call(writer, async (at) => {
    await at.database.put("row", value);
    await at.node.coordination.kv.put(PutRequest.make({ key, value: Uint8Array.of(value) }));
    await filesOf(at).write("bucket/file", contents);
  });
  assert(written.type === "response", "every node accepts writes", { writer, written });
  const read = await client.call((writer % NODES.length) + 1, async (at) => ({
    row: await at.database.get("row"),
    key: (await at.node.coordination.kv.range(RangeRequest.make({ key }))).kvs[0]?.value[0],
    isFileEqual: equalBytes(await filesOf(at).bytes("bucket/file"), contents),
    unready: [...at.node.unreadiness(), ...(at.node.readiness?.checks().filter(({ isOk }) => !isOk) ?? [])],
  }));
  expect(read).toEqual({ type: "response", value: { row: value, key: value, isFileEqual: true, unready: [] } });
}

async function relayedPeers(client: SimClient<KeyspaceNode>): Promise<unknown> {
  const calls = await Promise.all(NODES.map((at) => client.call(at, async ({ node }) => node.relayedPeers)));
  return calls.map((call) => (call.type === "response" ? call.value : call));
}

describe.each(consensusEngines)("on %s", (consensus) => {
  test("every node serves rows, keys and files while any one link is cut", async () => {
    const faults = links.map(
      (cuts, i): Fault => ({ type: "partition", shape: "link", cuts, atMs: i * ROUND_MS + CUT_AT_MS, forMs: CUT_MS }),
    );
    const network = { datagram: undefined, resetChance: 0, corruptChance: 0 };
    await story({ consensus, faults, network, durationMs: links.length * ROUND_MS }, async (client, until) => {
      await splitAndGather(client, [], 1);
      await client.call(1, (at) => filesOf(at).createBucket("bucket"));
      for (const [i, [cut = []]] of links.entries()) {
        await lead(client, undefined, 2);
        await toFirst(client, 1, (_, tablet) => lead(client, tablet, 1));
        await until(i * ROUND_MS + CUT_AT_MS + RELAYED_AFTER_MS);
        const ends: readonly number[] = cut;
        const otherEnds = NODES.map((node) => (ends.includes(node) ? ends.filter((end) => end !== node) : []));
        expect(await relayedPeers(client)).toEqual(otherEnds);
        for (const node of NODES) await useEverything(client, node, 3 * i + node);
        await until((i + 1) * ROUND_MS - 100);
        expect(await relayedPeers(client), "the direct link is used again").toEqual([[], [], []]);
      }
    });
  });
});
