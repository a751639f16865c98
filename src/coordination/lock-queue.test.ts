// Locks and elections: one holder at a time, in the order of the calls, tied to leases.
import { describe, expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { settle } from "../sim/testing/manual-clock.ts";
import {
  CampaignRequest,
  CompactionRequest,
  LeaderRequest,
  type LeaderResponse,
  LeaseGrantRequest,
  LeaseRevokeRequest,
  LockRequest,
  ProclaimRequest,
  ResignRequest,
  UnlockRequest,
} from "./messages.ts";
import { Fixture } from "./testing/fixture.ts";

const b = utf8;
const name = b("job");

async function open(leases = 3): Promise<Fixture> {
  const f = new Fixture(simKernels);
  for (let i = 1; i <= leases; i++) {
    await f.coordination.leases.grant(LeaseGrantRequest.make({ id: BigInt(0xa0 + i), ttl: 60 }));
  }
  return f;
}
const lease = (i: number): bigint => BigInt(0xa0 + i);

describe("Lock", () => {
  const lock = (f: Fixture, i: number, signal?: AbortSignal) =>
    f.coordination.locks.lock(LockRequest.make({ name, lease: lease(i) }), signal === undefined ? {} : { signal });
  const unlock = (f: Fixture, i: number) =>
    f.coordination.locks.unlock(UnlockRequest.make({ key: b(`job/${lease(i).toString(16)}`) }));

  test("has one holder at a time, in the order of the calls; the key contains the lease", async () => {
    const f = await open();
    const order: number[] = [];
    const first = await lock(f, 1);
    expect(first.key).toEqual(b("job/a1"));
    const waiting = [2, 3].map(async (i) => {
      await lock(f, i);
      order.push(i);
    });
    await settle();
    expect(order).toEqual([]);
    await unlock(f, 1);
    await settle();
    expect(order).toEqual([2]);
    await unlock(f, 2);
    await Promise.all(waiting);
    expect(order).toEqual([2, 3]);
    expect(f.coordination.watches.counts).toEqual({ streams: 0, watchers: 0, unsynced: 0 });
  });

  test("the same lease gets the lock again immediately", async () => {
    const f = await open();
    const first = await lock(f, 1);
    expect((await lock(f, 1)).key).toEqual(first.key);
  });

  test("a waiting call whose lease ends is informed immediately, and others keep their places", async () => {
    const f = await open();
    await lock(f, 1);
    const second = expect(lock(f, 2)).rejects.toMatchObject({ message: "mutex: session is expired" });
    const third = lock(f, 3);
    await settle();
    await f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: lease(2) }));
    await second;
    await unlock(f, 1);
    await third;
    expect(f.coordination.watches.counts).toEqual({ streams: 0, watchers: 0, unsynced: 0 });
  });

  test("a second call of the holder that fails does not release the lock", async () => {
    const f = await open();
    await lock(f, 1);
    let isTaken = false;
    const next = lock(f, 2).then(() => {
      isTaken = true;
    });
    await settle();
    f.group.readsHeld = true;
    const again = expect(lock(f, 1)).rejects.toMatchObject({ message: "etcdserver: no leader" });
    await settle();
    f.group.stepDown();
    f.group.lead();
    f.group.releaseReads();
    await again;
    await settle();
    expect(isTaken).toBe(false);
    await unlock(f, 1);
    await next;
  });

  // The client has repeated its call on another node, and the first node learns of the closed connection later.
  test.each(["waits", "holds the lock"])("a cancelled call keeps the key of a later call that %s", async (state) => {
    const f = await open();
    await lock(f, 1);
    const controller = new AbortController();
    const stale = expect(lock(f, 2, controller.signal)).rejects.toMatchObject({ message: "context canceled" });
    await settle();
    const repeated = lock(f, 2);
    await settle();
    if (state === "holds the lock") {
      // Both calls see the deletion, and only the first one is cancelled before it can return.
      f.group.readsHeld = true;
      await unlock(f, 1);
      await settle();
    }
    controller.abort();
    f.group.releaseReads();
    await stale;
    await unlock(f, 1);
    expect((await repeated).key).toEqual(b("job/a2"));
    expect(await f.values("job/a2")).toHaveLength(1);
  });

  test("a repeated call that is cancelled while it waits leaves the queue", async () => {
    const f = await open();
    await lock(f, 1);
    const controller = new AbortController();
    const first = lock(f, 2, controller.signal);
    await settle();
    const ended = Promise.allSettled([first, lock(f, 2, controller.signal)]);
    await settle();
    controller.abort();
    await ended;
    expect(await f.values("job/a2")).toEqual([]);
  });

  test("a call that is cancelled while its key is created leaves no key behind", async () => {
    const f = await open();
    const controller = new AbortController();
    const first = expect(lock(f, 1, controller.signal)).rejects.toMatchObject({ message: "context canceled" });
    controller.abort();
    await first;
    await settle();
    expect(f.store.leases.get(lease(1))?.keys.size).toBe(0);
    await lock(f, 2);
  });

  test("the end of the holder's lease releases the lock", async () => {
    const f = await open();
    await lock(f, 1);
    const next = lock(f, 2);
    await settle();
    await f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: lease(1) }));
    expect((await next).key).toEqual(b("job/a2"));
  });

  test("a cancelled call in the middle of the queue does not change the order of the others", async () => {
    const f = await open();
    await lock(f, 1);
    const controller = new AbortController();
    const second = lock(f, 2, controller.signal);
    let third = false;
    const last = lock(f, 3).then(() => {
      third = true;
    });
    await settle();
    controller.abort();
    await expect(second).rejects.toMatchObject({ grpc: 1, message: "context canceled" });
    await settle();
    expect(third).toBe(false); // the first still holds the lock
    await unlock(f, 1);
    await last;
    expect(await f.values("job/a2")).toEqual([]);
  });

  test("a deadline ends the wait", async () => {
    const f = await open();
    await lock(f, 1);
    const second = f.coordination.locks.lock(LockRequest.make({ name, lease: lease(2) }), { timeoutMs: 3_000 });
    const failing = expect(second).rejects.toMatchObject({ grpc: 14, message: "etcdserver: request timed out" });
    await f.clock.advance(3_100);
    await failing;
    expect(await f.values("job/a2")).toEqual([]);
  });

  test("a lease that ends while its client waits gets no lock", async () => {
    const f = await open();
    await lock(f, 1);
    const second = lock(f, 2);
    const failing = expect(second).rejects.toMatchObject({ message: "mutex: session is expired" });
    await settle();
    await f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: lease(2) }));
    await failing; // immediately: the holder still has the lock
    await unlock(f, 1);
  });

  test("an unknown lease fails; without a lease a new one of sixty seconds is granted", async () => {
    const f = await open();
    await expect(f.coordination.locks.lock(LockRequest.make({ name, lease: 99n }))).rejects.toMatchObject({
      grpc: 5,
      message: "etcdserver: requested lease not found",
    });
    await f.coordination.locks.lock(LockRequest.make({ name }));
    const drawn = f.store.leases.all().find((one) => one.keys.size === 1);
    expect(drawn?.ttl).toBe(60);
    await f.clock.advance(60_600);
    expect(await f.values("job/")).toEqual([]);
  });

  test("a compaction during the wait changes nothing", async () => {
    const f = await open();
    await lock(f, 1);
    const next = lock(f, 2);
    await settle();
    for (let i = 0; i < 5; i++) await f.put("x", `${i}`);
    await f.coordination.kv.compact(CompactionRequest.make({ revision: f.store.revision, physical: true }));
    await unlock(f, 1);
    expect((await next).key).toEqual(b("job/a2"));
  });

  test("two lock names with the same beginning are independent", async () => {
    const f = await open();
    await f.coordination.locks.lock(LockRequest.make({ name: b("job"), lease: lease(1) }));
    await f.coordination.locks.lock(LockRequest.make({ name: b("job2"), lease: lease(2) }));
    await f.coordination.locks.lock(LockRequest.make({ name: b("jo"), lease: lease(3) }));
  });
});

describe("Election", () => {
  const campaign = (f: Fixture, i: number, value: string) =>
    f.coordination.elections.campaign(CampaignRequest.make({ name, lease: lease(i), value: b(value) }));
  const leader = async (f: Fixture) =>
    new TextDecoder().decode((await f.coordination.elections.leader(LeaderRequest.make({ name }))).kv?.value);

  test("the leader publishes values and resigns; then the next candidate leads", async () => {
    const f = await open();
    await expect(f.coordination.elections.leader(LeaderRequest.make({ name }))).rejects.toMatchObject({
      grpc: 2,
      message: "election: no leader",
    });
    const first = await campaign(f, 1, "one");
    expect(first.leader).toEqual({ name, key: b("job/a1"), rev: 2, lease: lease(1) });
    const second = campaign(f, 2, "two");
    await settle();
    expect(await leader(f)).toBe("one");
    await f.coordination.elections.proclaim(ProclaimRequest.make({ leader: first.leader, value: b("uno") }));
    expect(await leader(f)).toBe("uno");
    await f.coordination.elections.resign(ResignRequest.make({ leader: first.leader }));
    await second;
    expect(await leader(f)).toBe("two");
    await expect(
      f.coordination.elections.proclaim(ProclaimRequest.make({ leader: first.leader, value: b("x") })),
    ).rejects.toMatchObject({ grpc: 2, message: "election: not leader" });
    // A second time: nothing happens
    await f.coordination.elections.resign(ResignRequest.make({ leader: first.leader }));
    expect(await leader(f)).toBe("two");
  });

  test("a second campaign of the leader publishes its new value", async () => {
    const f = await open();
    await campaign(f, 1, "one");
    await campaign(f, 1, "other");
    expect(await leader(f)).toBe("other");
  });

  // The client's first node was cut off from the others, and sends the command when it has a leader again.
  test("a cancelled campaign that is applied late does not overwrite a proclaimed value", async () => {
    const f = await open();
    const propose = f.group.submit.bind(f.group);
    const held: (() => void)[] = [];
    f.group.submit = (...proposal) => void held.push(() => propose(...proposal));
    const controller = new AbortController();
    const request = CampaignRequest.make({ name, lease: lease(1), value: b("one") });
    const stale = f.coordination.elections.campaign(request, { signal: controller.signal });
    const failing = expect(stale).rejects.toMatchObject({ grpc: 1 });
    await settle();
    expect(held.length).toBe(1);
    controller.abort();
    f.group.submit = propose;
    const won = await campaign(f, 1, "one");
    await f.coordination.elections.proclaim(ProclaimRequest.make({ leader: won.leader, value: b("uno") }));
    for (const late of held) late();
    await failing;
    expect(await leader(f)).toBe("uno");
  });

  test("a candidate that is cancelled at the moment of its election does not lead", async () => {
    const f = await open();
    const controller = new AbortController();
    f.group.readsHeld = true;
    const first = f.coordination.elections.campaign(CampaignRequest.make({ name, lease: lease(1), value: b("one") }), {
      signal: controller.signal,
    });
    const failing = expect(first).rejects.toMatchObject({ grpc: 1 });
    await settle();
    controller.abort();
    f.group.releaseReads();
    await failing;
    await campaign(f, 2, "two");
    expect(await leader(f)).toBe("two");
  });

  test("a leader whose second campaign is cancelled still leads", async () => {
    const f = await open();
    await campaign(f, 1, "one");
    const controller = new AbortController();
    f.group.readsHeld = true;
    const again = f.coordination.elections.campaign(CampaignRequest.make({ name, lease: lease(1), value: b("one") }), {
      signal: controller.signal,
    });
    const failing = expect(again).rejects.toMatchObject({ grpc: 1 });
    await settle();
    controller.abort();
    f.group.releaseReads();
    await failing;
    await settle();
    expect(await leader(f)).toBe("one");
  });

  test("a missing leader key fails with etcd's text", async () => {
    const f = await open();
    const message = '"leader" field must be provided';
    await expect(f.coordination.elections.proclaim(ProclaimRequest.make())).rejects.toMatchObject({ grpc: 2, message });
    await expect(f.coordination.elections.resign(ResignRequest.make())).rejects.toMatchObject({ grpc: 2, message });
  });

  test("a candidate that gives up cannot become the leader", async () => {
    const f = await open();
    const first = await campaign(f, 1, "one");
    const controller = new AbortController();
    const second = f.coordination.elections.campaign(CampaignRequest.make({ name, lease: lease(2), value: b("two") }), {
      signal: controller.signal,
    });
    const third = campaign(f, 3, "three");
    await settle();
    controller.abort();
    await expect(second).rejects.toMatchObject({ grpc: 1 });
    await f.coordination.elections.resign(ResignRequest.make({ leader: first.leader }));
    await third;
    expect(await leader(f)).toBe("three");
  });

  test("observe() buffers little for a slow reader, and skips nothing", async () => {
    const f = await open();
    const { leader: key } = await campaign(f, 1, "0");
    const stream = f.coordination.elections.observe(LeaderRequest.make({ name }))[Symbol.asyncIterator]();
    const next = async () => {
      const { value } = (await stream.next()) as IteratorYieldResult<LeaderResponse>;
      return new TextDecoder().decode(value.kv?.value);
    };
    expect(await next()).toBe("0");
    const first = next();
    for (let i = 1; i <= 200; i++) {
      await f.coordination.elections.proclaim(ProclaimRequest.make({ leader: key, value: b(`${i}`) }));
    }
    expect(f.coordination.watches.counts.unsynced).toBe(1); // the watch is paused, and the rest waits in the store
    expect(await first).toBe("1");
    for (let i = 2; i <= 200; i++) expect(await next()).toBe(`${i}`);
    await stream.return?.(undefined);
    expect(f.coordination.watches.counts.streams).toBe(0);
  });

  test("observe() yields each leader and its values, also if it begins before the first leader", async () => {
    const f = await open();
    const seen: string[] = [];
    const controller = new AbortController();
    const watching = (async () => {
      const stream: AsyncIterable<LeaderResponse> = f.coordination.elections.observe(LeaderRequest.make({ name }), {
        signal: controller.signal,
      });
      for await (const { kv, header } of stream) {
        seen.push(`${new TextDecoder().decode(kv?.value)}@${kv?.modRevision}`);
        expect(header?.clusterId).toBe(42n);
      }
    })();
    await settle();
    expect(seen).toEqual([]);
    const first = await campaign(f, 1, "one");
    await settle();
    const second = campaign(f, 2, "two");
    await f.coordination.elections.proclaim(ProclaimRequest.make({ leader: first.leader, value: b("uno") }));
    await f.coordination.elections.proclaim(ProclaimRequest.make({ leader: first.leader, value: b("un") }));
    await settle();
    await f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: lease(1) }));
    const won = await second;
    await settle();
    await f.coordination.elections.resign(ResignRequest.make({ leader: won.leader }));
    await settle();
    await campaign(f, 3, "three");
    await settle();
    expect(seen).toEqual(["one@2", "uno@4", "un@5", "two@3", "three@8"]);
    const ended = expect(watching).rejects.toMatchObject({ code: "ABORTED" });
    controller.abort();
    await ended;
    expect(f.coordination.watches.counts.streams).toBe(0);
  });
});

test("no candidate is elected if its lease ends together with those before it", async () => {
  const f = await open();
  const { elections, leases } = f.coordination;
  const campaign = (i: number) => elections.campaign(CampaignRequest.make({ name, lease: lease(i), value: b("v") }));
  await campaign(1);
  const outcomes = Promise.allSettled([campaign(2), campaign(3)]);
  await settle();
  await Promise.all([1, 2, 3].map((i) => leases.revoke(LeaseRevokeRequest.make({ id: lease(i) }))));
  const failure = { status: "rejected", reason: { code: "ELECTION_NOT_LEADER" } };
  expect(await outcomes).toMatchObject([failure, failure]);
});
