/**
 * etcd's data model on a replicated group, on each consensus engine. Nodes crash and pause, links break and the
 * leadership moves, and still:
 *
 * - A lease does not end before its time to live, counted from when the last acknowledged renewal was sent (lessor/never-early of
 *   `lessor.ts`).
 * - That also holds for a lease with the id of one that was revoked just as it expired (lessor/same-grant).
 * - A lease that is revoked, or no longer renewed, ends, and its key is deleted.
 * - A counter that clients increase by compare-and-swap contains every acknowledged step, and no step that was never
 *   requested.
 * - A watcher that moves from node to node gets every revision once, in order (watch/in-order-once, watch/safe-progress of `watch-hub.ts`).
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { nodeId } from "../../src/base/ids.ts";
import { type KvSimNode, kvRun } from "../../src/cli/simulation/kv-scenario.ts";
import {
  CompareResult,
  CompareTarget,
  LeaseGrantRequest,
  LeaseKeepAliveRequest,
  LeaseRevokeRequest,
  MemberUpdateRequest,
  PutRequest,
  RangeRequest,
  TxnRequest,
  WatchCreateRequest,
} from "../../src/coordination/messages.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { upperLayerEngines } from "../../src/sim/testing/engines.ts";

type Client = SimClient<KvSimNode>;

const TTL_SECONDS = 2;
const TTL_MS = TTL_SECONDS * 1_000;
/** Clocks drift by at most 100 ppm. */
const DRIFT_MS = 1;
/** Long enough after the faults, because every new leader extends all leases, and there may be several new leaders. */
const ENDS_WITHIN_MS = 20_000;
const FIRST = 2;
const HOLDERS = 3;
const COUNTERS = 2;
const REUSERS = 6;
const counterKey = utf8("counter");
const keyOf = (id: bigint): Uint8Array => utf8(`lease/${id}`);

/** Calls any node until one responds; undefined if the call failed or its outcome is unknown. */
async function once<T>(
  client: Client,
  what: string,
  call: (node: KvSimNode["node"]) => Promise<T>,
): Promise<T | undefined> {
  const result = await client.call(client.anyNode(), ({ node }) => call(node), { what });
  if (result.type !== "response") await client.sleep(50);
  return result.type === "response" ? result.value : undefined;
}

class Tenancy {
  readonly #client: Client;
  readonly id: bigint;
  /** The lease must live at least until then. */
  #untilMs = 0;

  constructor(client: Client, id: bigint) {
    this.#client = client;
    this.id = id;
  }

  /** Returns true if the lease was granted and its key was written. */
  async begin(): Promise<boolean> {
    const sentMs = this.#client.nowMs;
    const granted = await once(this.#client, "grant", ({ coordination }) =>
      coordination.leases.grant(LeaseGrantRequest.make({ id: this.id, ttl: TTL_SECONDS })),
    );
    if (granted === undefined) return false;
    this.#untilMs = sentMs + TTL_MS;
    const request = PutRequest.make({ key: keyOf(this.id), value: utf8("held"), lease: this.id });
    return (await once(this.#client, "put", ({ coordination }) => coordination.kv.put(request))) !== undefined;
  }

  async renew(): Promise<void> {
    const sentMs = this.#client.nowMs;
    const answer = await once(this.#client, "renew", ({ coordination }) =>
      coordination.leases.keepAlive(LeaseKeepAliveRequest.make({ id: this.id })),
    );
    if (answer === undefined) return;
    if (answer.ttl > 0) this.#untilMs = Math.max(this.#untilMs, sentMs + TTL_MS);
    else this.#mayBeOver("renew");
  }

  async look(): Promise<void> {
    const here = await isThere(this.#client, this.id);
    if (here === false) this.#mayBeOver("look");
  }

  async revoke(): Promise<void> {
    this.#untilMs = 0;
    const done = await once(this.#client, "revoke", ({ coordination }) =>
      coordination.leases.revoke(LeaseRevokeRequest.make({ id: this.id })),
    );
    if (done === undefined) return; // unknown, or the lease had ended meanwhile
    const here = await isThere(this.#client, this.id);
    assert(here !== true, "a revoked lease has no key", { id: this.id });
  }

  get isOver(): boolean {
    return this.#client.nowMs >= this.#untilMs - DRIFT_MS;
  }

  #mayBeOver(seen: string): void {
    const { nowMs } = this.#client;
    assert(this.isOver, "a lease ended before its time", { id: this.id, seen, nowMs, untilMs: this.#untilMs });
  }
}

async function isThere(client: Client, id: bigint): Promise<boolean | undefined> {
  const read = await once(client, "read", ({ coordination }) =>
    coordination.kv.range(RangeRequest.make({ key: keyOf(id) })),
  );
  return read === undefined ? undefined : read.kvs.length > 0;
}

/** Takes leases, renews them a few times, and then abandons or revokes them. */
async function hold(client: Client, left: bigint[]): Promise<number> {
  let looks = 0;
  for (let i = 0; !client.stopping; i++) {
    const tenancy = new Tenancy(client, BigInt(client.number * 100_000 + i + 1));
    left.push(tenancy.id);
    if (!(await tenancy.begin())) continue;
    client.progress();
    for (let round = client.random.between(2, 8); round > 0 && !client.stopping && !tenancy.isOver; round--) {
      await client.sleep(client.random.between(50, 900));
      await (client.random.chance(0.6) ? tenancy.renew() : tenancy.look());
      looks++;
    }
    if (client.random.chance(0.3)) await tenancy.revoke();
  }
  return looks;
}

/** Revokes a lease at about the time of its expiry, and grants its id again without waiting for the response. */
async function reuse(client: Client): Promise<number> {
  let reused = 0;
  for (let i = 0; !client.stopping; i++) {
    const id = BigInt(client.number * 100_000 + i + 1);
    const request = LeaseGrantRequest.make({ id, ttl: TTL_SECONDS });
    const first = await once(client, "grant", ({ coordination }) => coordination.leases.grant(request));
    if (first === undefined) continue;
    await client.sleep(TTL_MS - client.random.below(12));
    const sentMs = client.nowMs;
    const second = await once(client, "grant again", async ({ coordination: { leases } }) => {
      const [, granted] = await Promise.allSettled([leases.revoke({ id }), leases.grant(request)]);
      return granted.status;
    });
    if (second !== "fulfilled") continue;
    await client.sleep(100);
    const left = await once(client, "time to live", ({ coordination }) =>
      coordination.leases.timeToLive({ id, keys: false }),
    );
    const isOver = client.nowMs >= sentMs + TTL_MS - DRIFT_MS;
    assert(left?.ttl !== -1 || isOver, "a lease ended with the earlier one of its id", { id });
    reused++;
  }
  return reused;
}

async function allEnd(client: Client, left: readonly bigint[]): Promise<void> {
  const endMs = client.nowMs + ENDS_WITHIN_MS;
  for (const id of left) {
    while ((await isThere(client, id)) !== false) {
      assert(client.nowMs < endMs, "a lease must end when no client renews it", { id });
      await client.sleep(200);
    }
  }
}

interface Steps {
  acknowledged: number;
  unknown: number;
}

async function readCounter(client: Client): Promise<{ readonly value: number; readonly revision: number } | undefined> {
  const read = await once(client, "read", ({ coordination }) =>
    coordination.kv.range(RangeRequest.make({ key: counterKey })),
  );
  if (read === undefined) return undefined;
  const [kv] = read.kvs;
  return { value: kv === undefined ? 0 : Number(fromUtf8(kv.value)), revision: kv?.modRevision ?? 0 };
}

async function count(client: Client, steps: Steps): Promise<void> {
  while (!client.stopping) {
    await client.sleep(1 + client.random.below(60));
    const seen = await readCounter(client);
    if (seen === undefined) continue;
    const value = utf8(String(seen.value + 1));
    const request = TxnRequest.make({
      compare: [
        {
          key: counterKey,
          target: CompareTarget.MOD,
          result: CompareResult.EQUAL,
          targetUnion: { type: "modRevision", value: seen.revision },
        },
      ],
      success: [{ request: { type: "requestPut", value: { key: counterKey, value } } }],
    });
    const done = await once(client, "swap", ({ coordination }) => coordination.kv.txn(request));
    if (done === undefined) steps.unknown++;
    else if (done.succeeded) {
      steps.acknowledged++;
      client.progress();
    }
  }
}

/** The events of one node from revision `from` on, until the node says that these were all. */
function watchFrom(
  { node }: KvSimNode,
  from: number,
): Promise<{ readonly told: readonly number[]; readonly upTo: number }> {
  return new Promise((resolve, reject) => {
    const told: number[] = [];
    const stream = node.coordination.watches.open({
      onResponse: (response) => {
        for (const { kv } of response.events) told.push(kv?.modRevision ?? 0);
        if (response.watchId !== -1) return;
        stream.close();
        resolve({ told, upTo: response.header?.revision ?? 0 });
      },
      onFailure: reject,
    });
    const everything = { key: new Uint8Array([0]), rangeEnd: new Uint8Array([0]), startRevision: from };
    stream.request({ requestUnion: { type: "createRequest", value: WatchCreateRequest.make(everything) } });
    stream.request({ requestUnion: { type: "progressRequest", value: {} } });
  });
}

/** Goes from node to node: each one continues where the last one stopped. */
async function follow(client: Client): Promise<number> {
  let next = FIRST;
  while (!client.stopping) {
    await client.sleep(1 + client.random.below(100));
    const from = next;
    const result = await client.call(client.anyNode(), (node) => watchFrom(node, from), { what: "watch" });
    if (result.type !== "response") continue;
    const { told, upTo } = result.value;
    const due = told.filter((revision) => revision <= upTo);
    const wanted = Array.from({ length: Math.max(0, upTo - from + 1) }, (_, i) => from + i);
    assert(due.join() === wanted.join(), "a watcher gets every revision once, in order", { from, upTo, told });
    next = Math.max(next, upTo + 1);
  }
  return next - FIRST;
}

/** Moves the leadership at any time. */
async function usurp(client: Client): Promise<void> {
  while (!client.stopping) {
    await client.sleep(client.random.between(300, 2_000));
    await client.call(client.anyNode(), ({ node }) =>
      node.group.transferLeader(node.group.nodeId, { timeoutMs: 500 }).catch(() => undefined),
    );
  }
}

describe.each(upperLayerEngines)("coordination on %s", (consensus) => {
  const total = { steps: 0, looks: 0, revisions: 0, turns: 0, reused: 0 };

  test.each([1, 2, 3])("leases, transactions and watches survive changes of leaders, seed %i", async (seed) => {
    const faults = {
      kinds: ["crash", "pause", "partition", "clog", "reset", "clock-jump", "slow-disk", "stalled-disk"],
      meanGapMs: 900,
      electionMs: 1_000,
    } as const;
    // Two runs of three write the remaining time of the leases to the log, which each renewal has to withdraw.
    const leaseCheckpointMs = seed % 3 === 1 ? 0 : 250;
    const shape = { seed, nodes: 3, durationMs: 12_000, consensus, faults, leaseCheckpointMs };
    const { scenario } = kvRun({ ...shape, staleReads: false });
    const left: bigint[] = [];
    const steps: Steps = { acknowledged: 0, unknown: 0 };
    const seen = { looks: 0, revisions: 0, ended: 0 };
    const counted: number[] = [];
    const result = await runSimulation<KvSimNode>({
      ...scenario,
      clients: HOLDERS + COUNTERS + 2 + REUSERS,
      client: async (client) => {
        if (client.number <= HOLDERS) {
          seen.looks += await hold(client, left);
          if (++seen.ended === HOLDERS) await allEnd(client, left);
        } else if (client.number <= HOLDERS + COUNTERS) {
          await count(client, steps);
          let last = await readCounter(client);
          while (last === undefined) last = await readCounter(client);
          counted.push(last.value);
        } else if (client.number === HOLDERS + COUNTERS + 1) seen.revisions += await follow(client);
        else if (client.number === HOLDERS + COUNTERS + 2) await usurp(client);
        else {
          const reused = await reuse(client);
          total.reused += reused;
        }
      },
    });
    expect(counted).toHaveLength(COUNTERS);
    const value = Math.max(...counted); // one client may have read while the other one still counted
    expect(value).toBeGreaterThanOrEqual(steps.acknowledged);
    expect(value).toBeLessThanOrEqual(steps.acknowledged + steps.unknown);
    total.steps += steps.acknowledged;
    total.looks += seen.looks;
    total.revisions += seen.revisions;
    total.turns += result.trace.counts.get("role") ?? 0;
  });

  test.each([3, 4, 5, 22])(
    "the answer to a change of members has the new list, through whichever node it came (seed %i)",
    async (seed) => {
      const { scenario } = kvRun({ seed, nodes: 3, durationMs: 3_000, consensus, staleReads: false, faults: "none" });
      const stale: string[] = [];
      let answers = 0;
      await runSimulation<KvSimNode>({
        ...scenario,
        clients: 1,
        client: async (client) => {
          // Each node changes the address of each one, also its own and that of the leader: the connections to that one are closed.
          for (let port = 1; port <= 45 || !client.stopping; port++) {
            const id = BigInt(1 + (Math.floor(port / 3) % 3));
            const peerUrls = [`http://moved:${port}`];
            const result = await client.call(nodeId(1 + (port % 3)), ({ node }) =>
              node.coordination.cluster.update(MemberUpdateRequest.make({ id, peerUrls })),
            );
            await client.sleep(20);
            answers++;
            client.progress();
            const found =
              result.type === "response" && result.value.members.find((member) => member.id === id)?.peerUrls.join();
            if (found !== peerUrls.join())
              stale.push(
                `${result.type === "error" ? String(result.error) : result.type} ${String(found)} instead of ${peerUrls.join()}`,
              );
          }
        },
      });
      expect(stale).toEqual([]);
      expect(answers).toBeGreaterThan(20);
    },
  );

  test("the runs had leaders that changed, leases that were checked, steps and revisions", () => {
    expect(total.turns).toBeGreaterThan(30);
    expect(total.looks).toBeGreaterThan(30);
    expect(total.reused).toBeGreaterThan(15);
    expect(total.steps).toBeGreaterThan(60);
    expect(total.revisions).toBeGreaterThan(150);
  });
});
