/** Where requests go, also if nodes are wrong about the leader. The connections are functions here. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, type NodeId, nodeId } from "../../base/ids.ts";
import { timestamp } from "../../base/timestamp.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import { bootstrapUpdate, TabletMap } from "../../keyspace/tablet-map.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { TabletRequest, TabletResponse } from "../../txn/tablet-protocol.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { type LocalReplica, TabletRouter } from "./tablet-router.ts";

const KEY = utf8("k");
const READ: TabletRequest = { type: "read", at: timestamp(5), keys: [KEY], transaction: undefined };
const VALUES: TabletResponse = { type: "values", values: [undefined] };

type CallHandler = (question: Uint8Array, from: NodeId) => Promise<Uint8Array>;

/** Three nodes. `leaders` says which node each of them takes for the leader. */
class Cluster {
  readonly leaders = new Map<number, number | undefined>();
  readonly served: number[] = [];
  readonly unreachable = new Set<number>();
  /** Nodes whose responses get lost. */
  readonly forgetful = new Set<number>();
  readonly clock = new ManualClock();
  readonly #answerers = new Map<string, CallHandler>();
  readonly routers: readonly TabletRouter[];

  constructor(map: TabletMap) {
    this.routers = [1, 2, 3].map((id) => {
      const self = nodeId(id);
      const local: LocalReplica = {
        server: { local: undefined },
        handle: (_request, _timeoutMs, done) => {
          this.served.push(id);
          queueMicrotask(() => done(VALUES));
          return () => undefined;
        },
        termUnder: () => 0,
        handleClosed: () => undefined,
        readNow: () => undefined,
        lockNow: () => undefined,
        drawNow: () => undefined,
        leader: undefined,
      };
      Object.defineProperty(local, "leader", { get: () => this.leaders.get(id) });
      const calls: NodeCalls = {
        call: async (to, service, question) => {
          if (this.unreachable.has(to)) throw new AlthingError("UNREACHABLE", "Cannot ask: not connected");
          const answerer = this.#answerers.get(`${to}/${service}`);
          if (answerer === undefined) throw new Error("an answerer");
          const response = await answerer(question, self);
          if (this.forgetful.has(to)) throw new AlthingError("OUTCOME_UNKNOWN", "Cannot tell: the connection broke");
          return response;
        },
        notify: () => undefined,
        handle: (service, answerer) => void this.#answerers.set(`${id}/${service}`, answerer),
      };
      const here = (_tablet: GroupId): LocalReplica => local;
      return new TabletRouter({
        nodeId: self,
        clock: this.clock,
        calls,
        map: () => map,
        local: here,
        freshReads: { oracleNode: undefined, read: () => undefined },
        deliver: () => undefined,
      });
    });
  }

  async call(from: number): Promise<TabletResponse> {
    const router = this.routers[from - 1];
    return await new Promise((resolve) => {
      router?.send(KEY, READ, 1_000, resolve);
      void this.clock.advance(10);
    });
  }
}

async function cluster(): Promise<Cluster> {
  const directory = new MapDirectory();
  const bootstrap = { members: [], outgoing: [] };
  const update = bootstrapUpdate(directory, { replicas: [1, 2, 3].map(nodeId), bootstrap });
  if (update === undefined) throw new Error("a first tablet");
  await directory.update(update);
  return new Cluster(TabletMap.from(directory));
}

describe("TabletRouter", () => {
  test("sends a request to the leader, on this or another node", async () => {
    const c = await cluster();
    for (const id of [1, 2, 3]) c.leaders.set(id, 2);
    expect(await c.call(1)).toEqual(VALUES);
    expect(await c.call(2)).toEqual(VALUES);
    expect(c.served).toEqual([2, 2]);
  });

  test("drops a message for a transaction whose id names no node", async () => {
    const [router] = (await cluster()).routers;
    const transaction = transactionId({ start: timestamp(1), process: 7, counter: 1 });
    expect(() => router?.notify(7, { type: "blocked", transaction, key: KEY, holders: [] })).not.toThrow();
  });

  test("follows the hint of a node that does not lead, and remembers the leader", async () => {
    const c = await cluster();
    c.leaders.set(1, 2).set(2, 3).set(3, 3);
    expect(await c.call(1)).toEqual(VALUES);
    c.leaders.set(2, 2); // node 2 would serve now, but it is not called
    expect(await c.call(1)).toEqual(VALUES);
    expect(c.served).toEqual([3, 3]);
  });

  test("tries another node if one cannot be reached, because that one has done nothing (tablet-router/safe-failover)", async () => {
    const c = await cluster();
    c.leaders.set(1, 2).set(2, 2).set(3, 3);
    c.unreachable.add(2);
    expect(await c.call(1)).toEqual(VALUES);
    expect(c.served).toEqual([3]);
  });

  test("returns unknown if a response is lost, and tries no other node (tablet-router/safe-failover)", async () => {
    const c = await cluster();
    for (const id of [1, 2, 3]) c.leaders.set(id, 2);
    c.forgetful.add(2);
    expect(await c.call(1)).toEqual({ type: "unknown" });
    expect(c.served).toEqual([2]);
  });

  test("returns unavailable if there is no leader", async () => {
    const c = await cluster();
    expect((await c.call(1)).type).toBe("unavailable");
    expect(c.served).toEqual([]);
  });

  test("returns unavailable before the keyspace was created", async () => {
    const c = new Cluster(TabletMap.empty);
    expect(await c.call(1)).toMatchObject({ type: "unavailable", why: expect.stringContaining("created") as string });
  });
});
