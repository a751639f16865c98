/**
 * Three whole nodes under a delay that never ends. The faults of other simulations heal, so they cannot reveal a retry
 * loop whose fixed timeout is always too short.
 */
import { afterEach, beforeAll, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { Deferred } from "../../src/base/deferred.ts";
import { openSql } from "../../src/client/sql/sql.ts";
import type { Timings } from "../../src/config/limits.ts";
import { PutRequest, RangeRequest } from "../../src/coordination/messages.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { localSqlSessions } from "../../src/embedded/local-sql.ts";
import { sleep } from "../../src/ports/clock.ts";
import type { Ports } from "../../src/ports/ports.ts";
import { RETENTION_MS } from "../../src/saga/engine/engine-options.ts";
import { SagaEngine } from "../../src/saga/engine/saga-engine.ts";
import { DatabaseJournal } from "../../src/saga/journals/database-journal.ts";
import { saga } from "../../src/saga/saga.ts";
import { defaultDisk } from "../../src/sim/disk/sim-disk.ts";
import { defaultNetwork } from "../../src/sim/network/sim-network.ts";
import { Topology } from "../../src/sim/network/topology.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { Manager } from "../../src/tm/manager.ts";
import type { LocalLink } from "../../src/txn/local/local-tablet.ts";
import type { TabletLink } from "../../src/txn/tablet-link.ts";
import type { TabletRequest } from "../../src/txn/tablet-protocol.ts";
import { type LargeNode, largeConfig, startNode } from "./lib/large-cluster.ts";
import { ModelDatabase } from "./lib/tm-databases.ts";

interface Slowness {
  readonly timings?: Partial<Timings>;
  readonly nodes: readonly number[];
  /** Added to each round trip with one of these nodes. */
  readonly roundTripMs: number;
  /** Added to each disk sync of these nodes. */
  readonly syncMs: number;
  /** The nodes that clients use, if another one is so slow that it counts as unreachable. */
  readonly serving?: readonly number[];
}

const NODES = [1, 2, 3];
const STEP_MS = 60_000;

const cases: Readonly<Record<string, Slowness>> = {
  // The timings follow docs/guide/configuration.md.
  "slow links and disks": {
    nodes: NODES,
    roundTripMs: 150,
    syncMs: 300,
    timings: { electionMs: 1_500, diskStallMs: 1_200 },
  },
  "one slow disk": { nodes: [3], roundTripMs: 0, syncMs: 1_500 },
  "one slow link": { nodes: [3], roundTripMs: 1_500, syncMs: 0, serving: [1, 2] },
};

interface SlowNode extends LargeNode {
  readonly ports: Ports;
  /** The node crashes instead of sending the first request of this type to a tablet. */
  crashAt(type: TabletRequest["type"]): void;
}

class Story {
  readonly client: SimClient<SlowNode>;
  /** A node that has crashed starts only when this is resolved. */
  restart: Deferred<void> | undefined;
  constructor(client: SimClient<SlowNode>) {
    this.client = client;
  }

  async at<T>(node: number, work: (on: SlowNode) => Promise<T>): Promise<T> {
    const call = await this.client.call(node, work, { timeoutMs: STEP_MS });
    if (call.type === "error") throw call.error;
    assert(call.type === "response", "the node responds", { node, call });
    return call.value;
  }

  async until(what: string, node: number, isDone: (on: SlowNode) => Promise<boolean>): Promise<void> {
    for (const endMs = this.client.nowMs + STEP_MS; ; await this.client.sleep(500)) {
      const call = await this.client.call(node, isDone, { timeoutMs: STEP_MS });
      if (call.type === "response" && call.value) return;
      assert(this.client.nowMs < endMs, `waited ${STEP_MS} ms until ${what}`, {
        call: call.type === "error" ? String(call.error) : call,
      });
    }
  }
}

const keyOf = (key: string): Uint8Array => encodeKey("split", key, 1_000);
const split = ({ keyspace }: SlowNode, key: string) =>
  keyspace.admin.split(keyspace.map.at(keyOf(key)).descriptor.tablet, keyOf(key));
const balances = ({ database }: SlowNode) => database.getMany<number>(["a", "z"]);
/** Idempotent, because a commit that takes longer than five seconds has an unknown outcome. */
const transfer = ({ database }: SlowNode, id: string): Promise<boolean> =>
  database.transaction(async (tx) => {
    const [a = 0, z = 0, done] = await tx.getMany<number>(["a", "z", id]);
    if (done !== undefined) return true;
    tx.put("a", a - 1);
    tx.put("z", z + 1);
    tx.put(id, 1);
    return true;
  });

const steps: Readonly<Record<string, (story: Story, nodes: readonly number[]) => Promise<void>>> = {
  async etcd(story, nodes) {
    for (const node of nodes) {
      const [key, value] = [utf8("key"), utf8(`from ${node}`)];
      await story.at(node, (on) => on.node.coordination.kv.put(PutRequest.make({ key, value })));
      for (const reader of nodes) {
        const { kvs } = await story.at(reader, (on) => on.node.coordination.kv.range(RangeRequest.make({ key })));
        expect(kvs[0]?.value).toEqual(value);
      }
    }
  },

  async split(story) {
    await story.at(1, (on) => split(on, "m"));
  },

  async transactions(story, nodes) {
    let isWriting = true;
    const read = async (node: number): Promise<void> => {
      for (; isWriting; await story.client.sleep(50)) {
        const [a = 0, z = 0] = await story.at(node, balances);
        expect(a + z).toBe(0);
      }
    };
    // These readers wait for no intent while they overtake the commits (tablet-leader/commit-priority).
    const poll = async (node: number): Promise<void> => {
      for (; isWriting; await story.client.sleep(50)) await story.at(node, ({ database }) => database.get("z"));
    };
    const write = async (): Promise<void> => {
      await Promise.all(
        nodes.map((node) => story.until("a transfer commits", node, (on) => transfer(on, `by ${node}`))),
      );
    };
    const polls = [0, 1, 2, 3, 4].flatMap((i) =>
      nodes.map((node) => story.client.sleep(47 * i).then(() => poll(node))),
    );
    await Promise.all([write().finally(() => (isWriting = false)), ...nodes.map(read), ...polls]);
    expect(await story.at(1, balances)).toEqual([-nodes.length, nodes.length]);
  },

  async sql(story, nodes) {
    const query = (node: number, text: string) =>
      story.at(node, async ({ sql, ports }) => [...(await openSql(localSqlSessions(sql), ports).query(text))]);
    await query(1, "create table t (id serial primary key, node int)");
    for (const node of nodes) await query(node, `insert into t (node) values (${node})`);
    await query(2, "create unique index on t (node)");
    await query(1, "alter table t add column n int default 7");
    for (const node of nodes)
      expect(await query(node, "select node, n from t order by node")).toEqual(nodes.map((node) => ({ node, n: 7 })));
  },

  async saga(story, nodes) {
    for (const node of nodes) {
      const effects: string[] = [];
      const order = saga("order", async (ctx, id: number) => {
        for (const step of ["reserve", "charge"])
          await ctx.step(step, () => void effects.push(step), { compensate: () => void effects.push("undo") });
        return id;
      });
      const result = await story.at(node, async ({ database, ports: { clock, random } }) => {
        const engine = new SagaEngine(
          { journal: new DatabaseJournal(database), clock, random },
          { sagas: [order], maxRuns: 10, retentionMs: RETENTION_MS, onEvent: () => undefined },
        );
        await engine.open();
        const output = await (await engine.start(order, node)).result();
        await engine.close();
        return output;
      });
      expect([result, effects]).toEqual([node, ["reserve", "charge"]]);
    }
  },

  async twoPhaseCommit(story, nodes) {
    const [a, b] = [new ModelDatabase("a"), new ModelDatabase("b")];
    for (const node of nodes)
      await story.at(node, async ({ database: db, ports: { clock, random } }) => {
        const send = <T>(_: string, call: () => T): Promise<T> => sleep(clock, 20).then(call);
        const resources = { a: a.connect(node, send), b: b.connect(node, send) };
        const tm = await Manager.open({ db, clock, random }, { resources });
        await tm.run(async (tx) => {
          for (const name of ["a", "b"] as const) (await tx.use(name)).write(String(node));
        });
        await tm.close();
      });
    for (const { effects, prepared } of [a, b]) expect([effects, prepared]).toEqual([nodes.map(String), []]);
  },

  async merge(story) {
    const before = await story.at(1, balances);
    await story.at(2, (on) => split(on, "t"));
    await story.at(2, ({ keyspace }) => keyspace.admin.merge(keyspace.map.at(keyOf("m")).descriptor.tablet));
    expect(await story.at(1, balances)).toEqual(before);
  },

  async recovery(story, nodes) {
    const gateway = nodes.at(-1) ?? expect.unreachable();
    const [a = 0, z = 0] = await story.at(1, balances);
    if (nodes.length === NODES.length) story.restart = new Deferred();
    // Every tablet has prepared when the gateway dies, so recovery must commit.
    const crash = async (on: SlowNode): Promise<void> => {
      on.crashAt("decide");
      await transfer(on, "crashed");
      await new Deferred().promise;
    };
    expect(await story.client.call(gateway, crash, { timeoutMs: STEP_MS })).toEqual({ type: "unknown", why: "died" });
    await story.until("the intents are resolved", 1, (on) => transfer(on, "after the crash"));
    expect(await story.at(1, balances)).toEqual([a - 2, z + 2]);
  },

  /** If the gateway of `recovery` is still down, it gets its copy later. */
  async file(story, nodes) {
    const name = { bucket: "bucket", key: "file" };
    const bytes = new Uint8Array(300_000).map((_, i) => i % 251);
    await story.at(1, async ({ node: { files: { objects } = expect.unreachable() } }) => {
      await objects.createBucket(name.bucket, { owner: "" });
      const writer = objects.contents.write();
      await writer.write(bytes);
      await objects.put({ ...name, content: await writer.finish(), etag: "etag", headers: {}, metadata: {}, tags: {} });
    });
    story.restart?.resolve();
    for (const id of nodes) {
      await story.until(`node ${id} has a copy`, id, async ({ node }) => (await node.files?.state())?.blobs === 1);
      await story.at(id, async ({ node: { files: { objects } = expect.unreachable() } }) => {
        const { content } = await objects.get(name);
        const parts: Uint8Array[] = [];
        for await (const part of objects.contents.read(content, 0, bytes.length)) parts.push(part.slice());
        expect(Buffer.concat(parts).equals(bytes)).toBe(true);
      });
    }
  },
};

function slowSyncs({ disk, clock }: Ports, delayMs: () => number): void {
  const slow = <T>(sync: () => Promise<T>): Promise<T> => (delayMs() > 0 ? sleep(clock, delayMs()).then(sync) : sync());
  const [open, syncDirectory] = [disk.open.bind(disk), disk.syncDirectory.bind(disk)];
  disk.syncDirectory = (directory) => slow(() => syncDirectory(directory));
  disk.open = async (path, options) => {
    const file = await open(path, options);
    if (file === undefined) return undefined;
    const sync = file.sync.bind(file);
    file.sync = () => slow(sync);
    return file;
  };
}

const linkDelayMs = Topology.prototype.delayMs;
afterEach(() => void (Topology.prototype.delayMs = linkDelayMs));
beforeAll(() => loadParser());

test.for(Object.entries(cases))("every kind of work finishes with %s", async ([, slowness]) => {
  let story: Story | undefined;
  // A single node becomes slow after the cluster has formed.
  const isSlow = (node: number): boolean =>
    (story !== undefined || slowness.nodes.length === 3) && slowness.nodes.includes(node);
  Topology.prototype.delayMs = function (from, to, ...rest) {
    const addedMs = from !== to && (isSlow(from) || isSlow(to)) ? slowness.roundTripMs / 2 : 0;
    return linkDelayMs.call(this, from, to, ...rest) + addedMs;
  };
  const start = async (ports: Ports, id: number): Promise<SlowNode> => {
    await story?.restart?.promise;
    slowSyncs(ports, () => (isSlow(id) ? slowness.syncMs : 0));
    const crashed = new Deferred<void>();
    let fatalType = "";
    const watchedLink = (link: TabletLink): TabletLink => {
      const send = link.send.bind(link);
      const local: TabletLink & LocalLink = link;
      const localTablet = local.localTablet?.bind(link);
      local.localTablet = (key) => (fatalType === "" ? localTablet?.(key) : undefined); // a local commit sends nothing
      link.send = (key, request, ...rest) => {
        if (request.type !== fatalType) return send(key, request, ...rest);
        crashed.resolve();
        return () => undefined;
      };
      return link;
    };
    const config = largeConfig(id, { nodes: 3 });
    const timings = { ...config.timings, ...slowness.timings };
    const node = await startNode(ports, { ...config, timings }, { watchedLink });
    return {
      ...node,
      ports,
      stopped: Promise.race([node.stopped, crashed.promise]),
      crashAt: (type) => void (fatalType = type),
    };
  };
  await runSimulation<SlowNode>({
    ...{ seed: 5, host: nodeSimHost, network: defaultNetwork, disk: defaultDisk, factory: { start } },
    ...{ faults: "none", durationMs: 0, clients: 1, readyWithinMs: STEP_MS, clientsEndWithinMs: 10 * STEP_MS },
    isReady: (running) => running.every(({ keyspace }) => keyspace.tabletCount > 0),
    client: async (client) => {
      story = new Story(client);
      await client.sleep(5_000);
      for (const step of Object.values(steps)) await step(story, slowness.serving ?? NODES);
    },
  });
});
