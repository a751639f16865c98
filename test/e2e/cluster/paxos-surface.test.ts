/**
 * The tests of the whole etcd API, repeated on Paxos: etcdctl's commands compared with a real etcd (keys, transactions,
 * watches, leases, locks, elections, members, snapshots), and the etcd3 client. On Raft they run in their own files.
 *
 * A node takes settings that its flags do not give from the environment. So the tests need not know the engine on which
 * they run.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

process.env["ALTHING_CONSENSUS"] = "paxos"; // for the process of this test file and the nodes that it starts

test("the nodes of this file run Paxos", async () => {
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(2) });
  await cluster.ready();
  const identity: unknown = JSON.parse(readFileSync(join(cluster.node(1).plan.folder, "data", "identity"), "utf8"));
  expect(identity).toMatchObject({ consensus: "paxos" });
});

await import("../etcd/etcdctl-kv.test.ts");
await import("../etcd/etcdctl-streams.test.ts");
await import("../etcd/etcdctl-cluster.test.ts");
await import("../etcd/etcd3-client.test.ts");
