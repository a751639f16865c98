/** The scenario for Raft and Paxos: concurrent writes through the etcd API continue across a leader election. */
import { kv } from "../../api/etcd.ts";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { GrpcClient } from "../../client/grpc/client.ts";
import { showDuration } from "../show.ts";
import { linesOf } from "./input.ts";
import { count, differences, runWorkload, type ScenarioOutcome, type Stage, until, withRetry } from "./scenario.ts";

const LINES = 2_000;
const REQUEST_MS = 5_000;
const ALL_KEYS = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

export async function consensus(stage: Stage): Promise<ScenarioOutcome> {
  const { cluster, endpoints } = stage;
  const lines = linesOf(stage.input.files, LINES);
  const client = new GrpcClient(endpoints, { timeoutMs: REQUEST_MS });
  const put = (key: string, value: string): Promise<unknown> =>
    client.unary(kv.put, { key: utf8(key), value: utf8(value) });
  let failoverMs = 0;
  try {
    await runWorkload(stage, {
      items: [...lines],
      unit: "writes",
      concurrency: 32,
      run: ([key, value]) => put(key, value),
      midway: async () => {
        const leader = await cluster.awaitLeader();
        const killedAt = performance.now();
        await stage.kill(leader, "the leader");
        await cluster.awaitLeader();
        failoverMs = performance.now() - killedAt;
      },
    });
    if (stage.corrupt) await withRetry(stage, () => put([...lines.keys()][0] ?? "", "corrupt"));
    await stage.restart();
    const { header } = await withRetry(stage, () => client.unary(kv.range, { ...ALL_KEYS, countOnly: true }));
    const problems: string[] = [];
    for (const [index, endpoint] of endpoints.entries()) {
      const replica = await readReplica(stage, endpoint, header?.revision ?? 0);
      problems.push(...differences(lines, replica).map((problem) => `node ${index + 1}: ${problem}`));
    }
    const failover = `new leader in ${showDuration(failoverMs)}`;
    return { verified: `${count(lines.size)} writes are on all ${endpoints.length} nodes; ${failover}`, problems };
  } finally {
    client.close();
  }
}

/** Reads one node's own copy once it has applied `revision`. A linearizable read would only show the leader's state. */
async function readReplica(stage: Stage, endpoint: string, revision: number): Promise<ReadonlyMap<string, string>> {
  const client = new GrpcClient([endpoint], { timeoutMs: REQUEST_MS });
  let replica = new Map<string, string>();
  try {
    await until(stage, `${endpoint} has not applied revision ${revision}`, async () => {
      const { header, kvs } = await client.unary(kv.range, { ...ALL_KEYS, serializable: true });
      replica = new Map(kvs.map(({ key, value }) => [fromUtf8(key), fromUtf8(value)]));
      return (header?.revision ?? 0) >= revision;
    });
    return replica;
  } finally {
    client.close();
  }
}
