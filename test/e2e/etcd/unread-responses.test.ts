/**
 * The bound on memory in the operator's guide, on a real process with the default limits: thirty clients ask for 80 MB at the same time,
 * in each way that there is, and never read. Only with ALTHING_LONG=1, because it needs a gigabyte and prints what it measures.
 */
import { afterAll, beforeAll, expect, test } from "vitest";
import { utf8 } from "../../../src/base/bytes.ts";
import { defaultLimits } from "../../../src/config/limits.ts";
import { RangeRequest, SortOrder, SortTarget, TxnRequest } from "../../../src/coordination/messages.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { methods } from "../lib/etcd-messages.ts";
import { whenLong } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { KvClient } from "../lib/kv-client.ts";
import { LazyClient } from "../lib/lazy-client.ts";
import { fill } from "../lib/steadiness.ts";
import { until } from "../lib/until.ts";

const ROWS = 78_000;
const ANSWER_BYTES = 81_000_000;
const CLIENTS = 30;
/** More than fit into `unreadBytesMax`: the last ones are made only after earlier ones were given up. */
const ANSWERS = 6;
const LIMIT_MS = 600_000;

const keys = { key: utf8("large/"), rangeEnd: utf8("large0") };
const sorted = { ...keys, sortOrder: SortOrder.DESCEND, sortTarget: SortTarget.MOD };
const inTxn = TxnRequest.encode({ success: [{ request: { type: "requestRange", value: keys } }] });

whenLong(() => {
  let cluster: Cluster;
  let node: ClusterNode;
  let restBytes: number;
  beforeAll(async () => {
    cluster = await Cluster.start(althingSpec({ preferBuilt: true }), { ports: await freePorts(2) });
    await fill(cluster, { largeRows: ROWS, manyKeys: 0 });
    node = cluster.node(1);
    restBytes = node.process.anonymousBytes();
  }, LIMIT_MS);
  afterAll(async () => {
    await cluster?.close();
  });

  test.each([
    ["lists", methods.range, RangeRequest.encode(keys)],
    ["sorted lists", methods.range, RangeRequest.encode(sorted)],
    ["transactions", methods.txn, inTxn],
  ])(
    "%s that are never read stay within the bound, and short lists continue",
    { timeout: LIMIT_MS },
    async (name, method, request) => {
      const ask = (): LazyClient => new LazyClient(node.endpoint, request, method);
      const lazy = Array.from({ length: CLIENTS }, ask);
      const normal = new KvClient(node.endpoint, { timeoutMs: 60_000 });
      let most = 0;
      try {
        await until(`${ANSWERS} answers`, LIMIT_MS, async () => {
          expect((await normal.list("small")).type).toBe("done");
          most = Math.max(most, node.process.anonymousBytes());
          if (lazy.every(({ status }) => status !== undefined)) lazy.push(ask());
          return lazy.filter(({ status }) => status === 0).length >= ANSWERS || undefined;
        });
      } finally {
        normal.close();
        for (const client of lazy) client.close();
      }
      process.stdout.write(`${name}: ${restBytes >> 20} MiB at rest, at most ${most >> 20} MiB\n`);
      expect(most).toBeLessThan(restBytes + defaultLimits.unreadBytesMax + 7 * ANSWER_BYTES);
    },
  );
});
