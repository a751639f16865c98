/**
 * Real processes: 30 MB are listed, sorted, hashed, copied and read as JSON on the leader, and many keys are deleted.
 * No other node is elected meanwhile, and small reads continue. `npm run bench steadiness` measures the same compared
 * with etcd. Then the other nodes are killed, and the last one must say what is wrong.
 */
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { utf8 } from "../../../src/base/bytes.ts";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { WatchRequest } from "../../../src/coordination/messages.ts";
import { frame, GrpcClient } from "../../../src/protocols/testing/grpc-client.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { rangeRequest } from "../lib/etcd-messages.ts";
import { freePorts } from "../lib/free-ports.ts";
import { KvClient } from "../lib/kv-client.ts";
import { LazyClient } from "../lib/lazy-client.ts";
import { disturbances, fill, measureSteadiness } from "../lib/steadiness.ts";
import { until } from "../lib/until.ts";

/** Concurrently with other tests, a read may wait for the CPU. `npm run bench steadiness` measures without them. */
const WORST_READ_MS = 5_000;
const MIB = 1024 * 1024;
const ROWS = 30_000;
/** `steady-node.json` gives one user 64 MiB of unread responses: three of 32 MB, as the third begins below that. */
const ANSWERED = 3;
const LAZY_CLIENTS = 30;
/**
 * The bound of `Limits.unreadBytesMax` for plain lists: the unread responses, and three times a response. The last part
 * is what the allocator and the garbage collector have not returned yet.
 */
const MEMORY_BYTES_MAX = (64 + 3 * 32 + 40) * MIB;

let cluster: Cluster | undefined;
const running = (): Cluster => {
  if (cluster === undefined) throw new Error("Cannot test: the cluster has not started");
  return cluster;
};
beforeAll(async () => {
  const flags = ["--config", fileURLToPath(new URL("../lib/steady-node.json", import.meta.url))];
  cluster = await Cluster.start(althingSpec({ flags }), { ports: await freePorts(6) });
});
afterAll(async () => {
  await cluster?.close();
});

test("large requests do not cost the leader its term", { timeout: 120_000 }, async () => {
  await fill(running(), { largeRows: ROWS, manyKeys: 20_000 });
  const { lostTerms, disturbed } = await measureSteadiness(running());
  expect(lostTerms).toBe(0);
  expect(disturbed.map(({ name }) => name)).toEqual(disturbances.map(({ name }) => name));
  for (const { name, worstReadMs } of disturbed) expect(worstReadMs, name).toBeLessThan(WORST_READ_MS);

  const leader = await until("a leader", 20_000, () => running().leader());
  const metrics = await (await fetch(`http://${leader.endpoint}/metrics`)).text();
  expect(metrics).toMatch(/althing_thread_reads_total\{work="\w[^"]*"\} [1-9]/); // on a busy machine not all
});

test("clients that never take their lists fill the memory up to unreadBytesMax", { timeout: 120_000 }, async () => {
  const leader = await until("a leader", 20_000, () => running().leader());
  const before = leader.process.anonymousBytes();
  let most = before;
  const request = rangeRequest("large/", { end: "large0" });
  const lazy = Array.from({ length: LAZY_CLIENTS }, () => new LazyClient(leader.endpoint, request));
  const normal = new KvClient(leader.endpoint);
  try {
    await until("a response or an error for each", 60_000, async () => {
      const small = await normal.get("small");
      expect(small.type).toBe("done");
      most = Math.max(most, leader.process.anonymousBytes());
      return lazy.every(({ status }) => status !== undefined) || undefined;
    });
    const answered = lazy.filter(({ status }) => status === 0);
    expect(answered).toHaveLength(ANSWERED);
    expect(lazy.filter(({ status }) => status === 8)).toHaveLength(LAZY_CLIENTS - ANSWERED); // RESOURCE_EXHAUSTED
    const list = await normal.list("small");
    expect(list.type, "a short list is answered although the memory is used up").toBe("done");
    expect(most - before).toBeLessThan(MEMORY_BYTES_MAX);
    for (const bytes of await Promise.all(answered.map((client) => client.read()))) {
      expect(bytes).toBeGreaterThan(ROWS * 1_000);
    }
  } finally {
    normal.close();
    for (const client of lazy) client.close();
  }
});

test("a node without a majority says so, and ends its watches", { timeout: 60_000 }, async () => {
  const [one, ...others] = running().nodes;
  if (one === undefined) throw new Error("Cannot test: there is no node");
  const client = new GrpcClient(one.endpoint);
  try {
    const create = WatchRequest.encode(
      WatchRequest.make({ requestUnion: { type: "createRequest", value: { key: utf8("k") } } }),
    );
    const watch = client.call("/etcdserverpb.Watch/Watch", { chunks: [frame(create)], end: false, timeoutMs: 50_000 });
    await Promise.all(others.map((node) => node.process.kill()));
    const put = (): ReturnType<typeof runCli> => runCli(["kv", "put", "k", "v", "--endpoints", one.endpoint]);
    // This write may be in the log before the node knows. Then it is not rejected, and may still happen.
    await until("the cause", 40_000, async () => (await put()).stderr.includes("no majority") || undefined);
    const { stderr } = await put();
    expect(stderr).toContain(
      `Cannot complete the request at http://${one.endpoint}: no majority: nodes 2 and 3 are unreachable`,
    );
    expect(await watch).toMatchObject({ grpcStatus: 14, grpcMessage: "etcdserver: unhealthy cluster" });
  } finally {
    client.close();
  }
});
