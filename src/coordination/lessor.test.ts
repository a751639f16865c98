// @slow
// Leases: expiry on the leader's monotonic clock, changes of the leader, pauses, and jumps of the wall clock.
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { Heap } from "../base/heap.ts";
import { logIndex, sessionId } from "../base/ids.ts";
import { SliceMeter } from "../base/slices.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { settle } from "../sim/testing/manual-clock.ts";
import { LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest } from "./messages.ts";
import { CommandTag, command } from "./store/command.ts";
import { Fixture, type FixtureOptions } from "./testing/fixture.ts";

class LeaseFixture extends Fixture {
  constructor(options: FixtureOptions = {}) {
    super(simKernels, options);
  }
  async grant(id: bigint, ttl: number): Promise<number> {
    return (await this.coordination.leases.grant(LeaseGrantRequest.make({ id, ttl }))).ttl;
  }
  async renew(id: bigint): Promise<number> {
    return (await this.coordination.leases.keepAlive(LeaseKeepAliveRequest.make({ id }))).ttl;
  }
  async left(id: bigint): Promise<number> {
    return (await this.coordination.leases.timeToLive(LeaseTimeToLiveRequest.make({ id }))).ttl;
  }
  /** Advances the clock. The one command that is proposed meanwhile follows a revocation and a new grant of `id`. */
  async regrantBeforeCommand(advanceMs: number, id: bigint, ttl: number): Promise<void> {
    const propose = this.group.submit.bind(this.group);
    const held: (() => void)[] = [];
    this.group.submit = (...proposal) => void held.push(() => propose(...proposal));
    await this.clock.advance(advanceMs);
    expect(held.length).toBe(1);
    this.group.submit = propose;
    const calls = [this.coordination.leases.revoke(LeaseRevokeRequest.make({ id })), this.grant(id, ttl)];
    for (const late of held) late();
    await Promise.all(calls);
  }
}

describe("granting", () => {
  test("the id 0 asks for a random one; the TTL has limits; an id is granted once", async () => {
    const f = new LeaseFixture();
    const drawn = await f.coordination.leases.grant(LeaseGrantRequest.make({ ttl: 10 }));
    expect(drawn.id).toBeGreaterThan(0n);
    expect(drawn).toMatchObject({ ttl: 10, error: "", header: { clusterId: 42n, memberId: 1n, raftTerm: 1 } });
    expect(await f.grant(5n, 0)).toBe(2);
    await expect(f.grant(5n, 9)).rejects.toMatchObject({ grpc: 9, message: "etcdserver: lease already exists" });
    await expect(f.grant(6n, 9_000_000_001)).rejects.toMatchObject({
      grpc: 11,
      message: "etcdserver: too large lease TTL",
    });
    expect((await f.coordination.leases.list()).leases.map((l) => l.id)).toEqual([5n, drawn.id]);
  });

  test("revoking a lease deletes its keys in one revision", async () => {
    const f = new LeaseFixture();
    await f.grant(5n, 10);
    await f.put("b", "1", { lease: 5n });
    await f.put("a", "2", { lease: 5n });
    await f.put("c", "3");
    const w = f.watch().create({ key: utf8("a"), rangeEnd: utf8("z") });
    await f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: 5n }));
    expect(await w.lines()).toEqual(["0@4 created", "0@5 5:a- 5:b-"]);
    await expect(f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: 5n }))).rejects.toMatchObject({
      grpc: 5,
      message: "etcdserver: requested lease not found",
    });
  });

  test("revoked leases do not accumulate until their deadlines, and the others still expire", async () => {
    const f = new LeaseFixture();
    await f.grant(5n, 10);
    const push = vi.spyOn(Heap.prototype, "push");
    onTestFinished(() => push.mockRestore());
    for (let i = 0; i < 2_500; i++) {
      await f.grant(6n, 86_400);
      await f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: 6n }));
    }
    expect(Math.max(...push.mock.contexts.map((heap) => (heap instanceof Heap ? heap.size : 0)))).toBeLessThan(1_100);
    await f.clock.advance(11_000);
    expect((await f.coordination.leases.list()).leases).toEqual([]);
  });

  test("a user's late revocation does not end another user's lease with the same id", async () => {
    const { leases } = new LeaseFixture().coordination;
    const request = LeaseGrantRequest.make({ id: 5n, ttl: 10 });
    await leases.grant(request, {}, "ann");
    const calls = [leases.revoke(request, {}, "ann"), leases.grant(request, {}, "bob")];
    await expect(leases.revoke(request, {}, "ann")).rejects.toMatchObject({ code: "LEASE_NOT_FOUND" });
    await Promise.all(calls);
    expect(leases.find(5n)?.owner).toBe("bob");
  });

  test("time to live counts down, and lists the keys", async () => {
    const f = new LeaseFixture();
    await f.grant(5n, 10);
    await f.put("b", "1", { lease: 5n });
    await f.put("a", "1", { lease: 5n });
    await f.clock.advance(3_500);
    const request = LeaseTimeToLiveRequest.make({ id: 5n, keys: true });
    expect(await f.coordination.leases.timeToLive(request)).toMatchObject({
      ttl: 6,
      grantedTtl: 10,
      keys: [utf8("a"), utf8("b")],
    });
    expect(await f.left(77n)).toBe(-1);
    expect(await f.renew(77n)).toBe(0);
  });
});

describe("expiry", () => {
  test("a lease does not expire while its renewal waits for the confirmation", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 10);
    await f.clock.advance(9_000);
    f.group.readsHeld = true;
    const renewal = f.renew(1n);
    await f.clock.advance(2_000);
    f.group.releaseReads();
    expect([await renewal, await f.left(1n)]).toEqual([10, 8]);
  });

  test("a lease ends after its TTL and its keys are deleted, unless it is renewed", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 3);
    await f.grant(2n, 3);
    await f.put("one", "1", { lease: 1n });
    await f.put("two", "2", { lease: 2n });
    for (let i = 0; i < 5; i++) {
      await f.clock.advance(1_000);
      expect(await f.renew(2n)).toBe(3);
    }
    expect(await f.values("one")).toEqual([]);
    expect(await f.values("two")).toEqual(["2"]);
    expect(await f.renew(1n)).toBe(0);
    await f.clock.advance(2_900);
    expect(await f.values("two")).toEqual(["2"]);
    await f.clock.advance(200);
    expect(await f.values("two")).toEqual([]);
  });

  test("a jump of the wall clock ends no lease", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 10);
    f.clock.wallOffsetMs += 3_600_000;
    await f.clock.advance(5_000);
    expect(await f.left(1n)).toBe(5);
  });

  test("a lease longer than the longest timer does not end early", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 9_000_000);
    await f.clock.advance(90_000_000);
    expect(await f.left(1n)).toBe(8_910_000);
  });

  test("thousands of leases that end together are all revoked, in several turns", async () => {
    const f = new LeaseFixture();
    for (let i = 1; i <= 1_000; i++) await f.grant(BigInt(i), 5);
    await f.clock.advance(5_100);
    expect(f.store.leases.size).toBe(0);
  });

  test("a lease that is granted again under the id of a revoked one has its own time", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 3);
    await f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: 1n }));
    await f.grant(1n, 100);
    const submit = vi.spyOn(f.group, "submit");
    await f.clock.advance(10_000);
    expect(submit, "lessor/same-grant would hide a revocation").not.toHaveBeenCalled();
    expect(await f.left(1n)).toBe(90);
  });

  test("a late expiry does not end a new lease with the same id (lessor/same-grant)", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 3);
    await f.regrantBeforeCommand(3_100, 1n, 3);
    await f.clock.advance(2_900);
    expect(f.store.leases.size).toBe(1);
    await f.clock.advance(200);
    expect(f.store.leases.size).toBe(0);
  });

  test("a failed revocation is retried", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 3);
    f.group.failWith = { type: "rejected", reason: "overloaded", leader: undefined };
    await f.clock.advance(3_100);
    expect(f.store.leases.size).toBe(1);
    f.group.failWith = undefined;
    await f.clock.advance(600);
    expect(f.store.leases.size).toBe(0);
  });

  test("a renewal during the expiry waits, and then reports that the lease does not exist", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 3);
    f.group.failWith = { type: "unknown", reason: "timeout" };
    await f.clock.advance(3_050);
    const renewal = f.renew(1n);
    await settle();
    f.group.failWith = undefined;
    await f.clock.advance(600);
    expect(await renewal).toBe(0);
  });
});

describe("while committed commands wait to be applied (lessor/renewal-before-apply)", () => {
  test("renewals are acknowledged, and only a lease without renewals expires", async () => {
    const f = new LeaseFixture();
    for (const id of [1n, 2n]) await f.grant(id, 5);
    f.group.applyHeld = true;
    const put = f.put("a");
    const answers: number[] = [];
    for (let i = 0; i < 4; i++) {
      for (const id of [1n, 77n]) void f.renew(id).then((ttl) => answers.push(ttl));
      await f.clock.advance(3_000);
    }
    expect(answers).toEqual([5, 0, 5, 0, 5, 0, 5, 0]);
    f.group.releaseApply();
    await put;
    expect([await f.left(1n), await f.left(2n)]).toEqual([2, -1]);
  });

  test("a renewal waits for a revocation or a grant of its own lease", async () => {
    const f = new LeaseFixture();
    for (const id of [1n, 2n]) await f.grant(id, 5);
    f.group.applyHeld = true;
    const answers = new Map<bigint, number>();
    const renew = (id: bigint): void => void f.renew(id).then((ttl) => answers.set(id, ttl));
    const changes: Promise<unknown>[] = [f.grant(3n, 7)];
    renew(3n);
    await settle();
    changes.push(f.coordination.leases.revoke(LeaseRevokeRequest.make({ id: 1n })));
    for (const id of [1n, 2n]) renew(id);
    await settle();
    expect([...answers]).toEqual([[2n, 5]]);
    f.group.releaseApply();
    await Promise.all(changes);
    await settle();
    expect([answers.get(1n), answers.get(3n)]).toEqual([0, 7]);
  });

  test("a renewal waits for a grant that follows the expiry of a lease with the same id", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 5);
    f.group.applyHeld = true;
    await f.clock.advance(5_500);
    const granted = f.grant(1n, 7);
    const renewed = f.renew(1n);
    await settle();
    f.group.releaseApply();
    await granted;
    expect(await renewed).toBe(7);
  });

  test("a lease whose keys are being deleted is reported as ended", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 5);
    for (const key of ["a", "b"]) await f.put(key, "", { lease: 1n });
    f.group.applyHeld = true;
    const bytes = command(CommandTag.leaseRevoke, LeaseRevokeRequest, { id: 1n });
    f.group.submit(bytes, () => undefined);
    const point = { index: logIndex(f.group.applied + 1), term: f.group.term, session: sessionId(1), sequence: 4 };
    expect(f.store.applyInSlices(bytes, point, new SliceMeter(1))?.next().done).toBe(false);
    let ttl: number | undefined;
    void f.renew(1n).then((answer) => (ttl = answer));
    await settle();
    expect(ttl).toBe(0);
  });
});

describe("a change of the leader", () => {
  test("a new leader starts with the whole TTL plus an election timeout", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 10);
    await f.clock.advance(9_000);
    f.group.stepDown();
    await f.clock.advance(60_000); // without a leader no lease ends
    expect(f.store.leases.size).toBe(1);
    f.group.lead();
    await f.clock.advance(10_400);
    expect(f.store.leases.size).toBe(1);
    await f.clock.advance(200);
    expect(f.store.leases.size).toBe(0);
  });

  test("an expiry that was proposed in an earlier term does nothing", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 3);
    const propose = f.group.submit.bind(f.group);
    const held: (() => void)[] = [];
    f.group.submit = (command, done, options) => {
      held.push(() => propose(command, done, options)); // the old leader's proposal is delayed
    };
    await f.clock.advance(3_100);
    expect(held.length).toBe(1);
    f.group.stepDown();
    f.group.submit = propose;
    f.group.lead();
    for (const late of held) late();
    await settle();
    expect(f.store.leases.size).toBe(1);
    await f.clock.advance(3_600);
    expect(f.store.leases.size).toBe(0);
  });

  test("a renewal is served only after a proof of leadership", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 10);
    f.group.readsHeld = true;
    let answered: number | undefined;
    const renewal = f.renew(1n).then((ttl) => {
      answered = ttl;
    });
    await f.clock.advance(1_000);
    expect(answered).toBeUndefined();
    f.group.stepDown(); // the proof fails, so this leader does not respond
    f.group.readsHeld = false;
    await f.clock.advance(200);
    expect(answered).toBeUndefined();
    f.group.lead();
    await f.clock.advance(200);
    await renewal;
    expect(answered).toBe(10);
  });

  test("the TTL of a renewal starts at its arrival, not at the proof", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 10);
    await f.clock.advance(1_000);
    f.group.readsHeld = true;
    const renewal = f.renew(1n);
    await f.clock.advance(2_000);
    f.group.releaseReads();
    await renewal;
    expect(await f.left(1n)).toBe(8);
  });

  test("a paused leader delays a renewal no longer than an election takes", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 10);
    f.group.stepDown(); // this node believes that another one leads
    f.group.callLeader = (_question, options) =>
      new Promise<never>((_, reject) => {
        f.clock.timer(options?.timeoutMs ?? 5_000, () => reject(new AlthingError("TIMEOUT", "Cannot ask: no answer")));
      });
    let ttl: number | undefined;
    void f.renew(1n).then((answer) => {
      ttl = answer;
    });
    await f.clock.advance(500);
    f.group.lead();
    await f.clock.advance(1_000);
    expect(ttl).toBe(10);
  });

  test("without a leader, a renewal retries until its timeout", async () => {
    const f = new LeaseFixture();
    await f.grant(1n, 10);
    f.group.stepDown();
    const failing = expect(f.renew(1n)).rejects.toMatchObject({ grpc: 14, message: "etcdserver: no leader" });
    await f.clock.advance(6_000);
    await failing;
  });
});

describe("lease checkpoints", () => {
  const options = { coordination: { leaseCheckpointMs: 10_000 } };

  test("a new leader uses the time of the last checkpoint", async () => {
    const f = new LeaseFixture(options);
    await f.grant(1n, 100);
    await f.clock.advance(41_000);
    f.group.stepDown();
    f.group.lead();
    expect(await f.left(1n)).toBe(60);
  });

  test("a late checkpoint does not shorten a new lease with the same id (lessor/same-grant)", async () => {
    const f = new LeaseFixture(options);
    await f.grant(1n, 15);
    await f.regrantBeforeCommand(11_000, 1n, 100);
    f.group.stepDown();
    f.group.lead();
    expect(await f.left(1n)).toBe(100);
  });

  test("a renewal withdraws the checkpoint before it is acknowledged", async () => {
    const f = new LeaseFixture(options);
    await f.grant(1n, 100);
    await f.clock.advance(41_000);
    expect(f.store.leases.get(1n)?.remainingTtl).toBe(60);
    expect(await f.renew(1n)).toBe(100);
    expect(f.store.leases.get(1n)?.remainingTtl).toBe(0);
    f.group.stepDown();
    f.group.lead();
    expect(await f.left(1n)).toBe(100);
  });

  test("a full disk does not prevent a renewal", async () => {
    const f = new LeaseFixture(options);
    await f.grant(1n, 100);
    await f.clock.advance(41_000);
    f.group.diskFull = true;
    expect(await f.renew(1n)).toBe(100);
  });

  test("a renewal also withdraws a checkpoint that is on its way", async () => {
    const f = new LeaseFixture(options);
    await f.grant(1n, 100);
    await f.clock.advance(9_000);
    const propose = f.group.submit.bind(f.group);
    const held: (() => void)[] = [];
    f.group.submit = (...proposal) => void held.push(() => propose(...proposal));
    await f.clock.advance(2_000);
    expect(held.length).toBe(1); // the checkpoint: 90 seconds are left
    const renewal = f.renew(1n);
    await settle();
    f.group.submit = propose;
    for (const late of held) late();
    expect(await renewal).toBe(100);
    f.group.stepDown();
    f.group.lead();
    expect(await f.left(1n)).toBe(100);
  });

  test("a second renewal also waits for the withdrawal", async () => {
    const f = new LeaseFixture(options);
    await f.grant(1n, 100);
    await f.clock.advance(41_000);
    const propose = f.group.submit.bind(f.group);
    const held: (() => void)[] = [];
    f.group.submit = (...proposal) => void held.push(() => propose(...proposal));
    const answers: number[] = [];
    const renewals = [1, 2].map(async () => answers.push(await f.renew(1n)));
    await settle();
    expect(answers).toEqual([]); // the next leader would still use the checkpoint
    f.group.submit = propose;
    for (const late of held) late();
    await Promise.all(renewals);
    expect(answers).toEqual([100, 100]);
    expect(f.store.leases.get(1n)?.remainingTtl).toBe(0);
  });

  test("a renewal fails if the checkpoint cannot be withdrawn", async () => {
    const f = new LeaseFixture(options);
    await f.grant(1n, 100);
    await f.clock.advance(41_000);
    f.group.failWith = { type: "rejected", reason: "overloaded", leader: undefined };
    const failing = expect(f.renew(1n)).rejects.toMatchObject({ code: "NO_LEADER" });
    await f.clock.advance(6_000);
    await failing;
  });
});
