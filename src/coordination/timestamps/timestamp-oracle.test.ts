// The leader's side: proofs of leadership, terms, and reservations that fail. The test controls every response of the
// group's handle.
import { describe, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { logIndex, nodeId, type Term, term } from "../../base/ids.ts";
import type { CallOptions } from "../../group/handle.ts";
import type { Outcome, ReadLevel } from "../../group/outcome.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { encodeLeaderReply } from "../leader-call.ts";
import { CommandTag, TimestampReservation } from "../store/command.ts";
import type { StoreResult } from "../store/store-result.ts";
import { checkClock } from "./clock-quorum.ts";
import { TimestampOracle } from "./timestamp-oracle.ts";
import { reserve, TIMESTAMPS_PER_REQUEST_MAX } from "./timestamp-window.ts";

interface Proposal {
  readonly command: Uint8Array;
  readonly done: (outcome: Outcome<StoreResult>) => void;
  readonly options: CallOptions | undefined;
}

const TRUE_OFFSET_MS = new ManualClock().wallOffsetMs;
const HOUR_MS = 3_600_000;

class Rig {
  readonly clock = new ManualClock();
  isReadyLeader = true;
  mayReadNow = false;
  term: Term = term(1);
  bound = 0;
  /** How far the clocks of the other two voters are ahead of the true time. Undefined: it does not respond. */
  peerErrorsMs: readonly (number | undefined)[] = [0, 0];
  readonly proofs: (readonly [ReadLevel, readsQueue: boolean | undefined])[] = [];
  readonly reads: ((error: AlthingError | undefined) => void)[] = [];
  readonly proposals: Proposal[] = [];
  readonly #listeners = new Set<() => void>();
  readonly oracle: TimestampOracle;

  constructor(proof: "linearizable" | "lease" = "linearizable", { hasVoters = false } = {}) {
    // oxlint-disable-next-line typescript/no-this-alias -- getters of the handle read the rig
    const rig = this;
    this.oracle = new TimestampOracle({
      clock: this.clock,
      directory: { list: () => [], onChange: () => () => undefined },
      proof,
      attemptMs: 1_000,
      ...(hasVoters ? { checkClock: () => checkClock(this.#voters(), this.clock) } : {}),
      store: {
        get timestampBound() {
          return rig.bound;
        },
      },
      handle: {
        get isReadyLeader() {
          return rig.isReadyLeader;
        },
        get term() {
          return rig.term;
        },
        mayReadNow: () => this.mayReadNow,
        whenReadable: (level, ready, options) => {
          this.proofs.push([level, options?.readsQueue]);
          this.reads.push(ready);
        },
        submit: (command, done, options) => void this.proposals.push({ command, done, options }),
        onChange: (listener) => {
          this.#listeners.add(listener);
          return () => this.#listeners.delete(listener);
        },
      },
    });
  }

  get trueTimeMs(): number {
    return TRUE_OFFSET_MS + this.clock.monotonicMs();
  }

  #voters(): Parameters<typeof checkClock>[0] {
    const member = { incarnation: 2, role: "voter", promote: false, name: "", address: "", clientUrls: [] } as const;
    return {
      nodeId: nodeId(1),
      members: [1, 2, 3].map((id) => ({ ...member, id: nodeId(id) })),
      call: (to) => {
        const errorMs = this.peerErrorsMs[to - 2];
        if (errorMs === undefined) return Promise.reject(new AlthingError("TIMEOUT", "Cannot call"));
        return encodeLeaderReply(() => Promise.resolve(this.trueTimeMs + errorMs));
      },
    };
  }

  /** Takes a timestamp, and returns how far it is behind the true time. */
  async lagMs(): Promise<number> {
    const taken = this.oracle.take(1);
    this.prove();
    await this.clock.advance(0);
    while (this.proposals.length > 0) this.apply();
    return Math.round(this.trueTimeMs - (await taken) / 1_000);
  }

  get listenerCount(): number {
    return this.#listeners.size;
  }

  change(to: { readonly leads: boolean; readonly term: number }): void {
    this.isReadyLeader = to.leads;
    this.term = term(to.term);
    this.notify();
  }

  notify(): void {
    for (const listener of this.#listeners) listener();
  }

  /** Completes all proofs of leadership that were requested. */
  prove(error?: AlthingError): void {
    for (const ready of this.reads.splice(0)) ready(error);
  }

  /** Applies the oldest command as the store does, and completes its proposal. */
  apply(entryTerm = Number(this.term)): void {
    const proposal = this.proposals.shift();
    if (proposal === undefined) throw new Error("nothing was proposed");
    expect(proposal.command[0]).toBe(CommandTag.timestamps);
    const { term: named, upTo, isConfirmed } = TimestampReservation.decode(proposal.command.subarray(1));
    let result: StoreResult = { type: "error", error: "FENCED" };
    if (named === entryTerm) {
      result = { type: "timestamps", ...reserve(this.bound, upTo, isConfirmed) };
      this.bound = result.upTo;
    }
    proposal.done({ type: "committed", index: logIndex(1), result });
  }
}

const lost = (): Outcome<StoreResult> => ({ type: "unknown", reason: "timeout" });

/** The result of a call: a timestamp or an error code; undefined while it waits. */
function watch(promise: Promise<number>): { end: number | string | undefined } {
  const seen: { end: number | string | undefined } = { end: undefined };
  promise.then(
    (first) => (seen.end = first),
    (error: unknown) => (seen.end = error instanceof AlthingError ? error.code : String(error)),
  );
  return seen;
}

describe("TimestampOracle", () => {
  test("oracle/own-reservation: reserves nothing without a request, and responds only after its own reservation was applied", async () => {
    const rig = new Rig();
    rig.bound = 5_000;
    expect(rig.proposals).toHaveLength(0);
    const call = watch(rig.oracle.take(3));
    expect(rig.proposals).toHaveLength(0);
    rig.prove();
    await settle();
    expect(call.end).toBeUndefined();
    expect(rig.proposals).toHaveLength(1);
    rig.apply();
    await settle();
    expect(call.end).toBeGreaterThan(5_000);
  });

  test("responds from memory after a reservation, with one proof for each request", async () => {
    const rig = new Rig();
    const first = watch(rig.oracle.take(1));
    rig.prove();
    rig.apply();
    const more = [rig.oracle.take(2), rig.oracle.take(1)].map(watch);
    expect(rig.reads).toHaveLength(2);
    rig.prove();
    await settle();
    const from = first.end as number;
    expect(more.map((call) => call.end)).toEqual([from + 1, from + 3]);
    expect(rig.proposals).toHaveLength(0);
  });

  test("oracle/leadership-proof: a request is not served with the proof of another request", async () => {
    const rig = new Rig();
    watch(rig.oracle.take(1));
    rig.prove();
    rig.apply();
    const call = watch(rig.oracle.take(1));
    await settle();
    expect(call.end).toBeUndefined();
    rig.prove(new AlthingError("GROUP_NO_LEADER", "Cannot read: no leader"));
    await settle();
    expect(call.end).toBe("GROUP_NO_LEADER");
  });

  test("oracle/leadership-proof: a proof does not count if the node is a follower by then, or leads in a later term", async () => {
    const rig = new Rig();
    watch(rig.oracle.take(1));
    rig.prove();
    rig.apply();
    const followed = watch(rig.oracle.take(1));
    rig.isReadyLeader = false; // without a notification yet
    rig.prove();
    await settle();
    expect(followed.end).toBe("GROUP_NO_LEADER");
    rig.isReadyLeader = true;
    const returned = watch(rig.oracle.take(1));
    rig.change({ leads: false, term: 2 });
    rig.change({ leads: true, term: 3 });
    rig.prove();
    await settle();
    expect(returned.end).toBe("GROUP_NO_LEADER");
    const untold = watch(rig.oracle.take(1));
    rig.term = term(5);
    rig.prove();
    await settle();
    expect(untold.end).toBe("GROUP_NO_LEADER");
  });

  test("oracle/own-reservation: a node that leads again does not use its old window", async () => {
    const rig = new Rig();
    const before = watch(rig.oracle.take(1));
    rig.prove();
    rig.apply();
    await settle();
    rig.change({ leads: false, term: 2 });
    rig.bound += 50_000_000; // reserved by another leader
    rig.change({ leads: true, term: 3 });
    const bound = rig.bound;
    const after = watch(rig.oracle.take(1));
    rig.prove();
    await settle();
    expect(after.end).toBeUndefined();
    rig.apply();
    await settle();
    expect(after.end).toBeGreaterThan(bound);
    expect(before.end).toBeLessThan(bound);
  });

  test("oracle/own-reservation: a reservation that completes after the leadership has ended is not used", async () => {
    const rig = new Rig();
    const call = watch(rig.oracle.take(1));
    rig.prove();
    rig.change({ leads: false, term: 2 });
    await settle();
    expect(call.end).toBe("GROUP_NO_LEADER");
    const old = rig.proposals.shift();
    const result: StoreResult = { type: "timestamps", ...reserve(0, rig.clock.wallMs() * 1_000) };
    rig.bound = result.upTo; // it was applied in term 1
    rig.change({ leads: true, term: 3 });
    const next = watch(rig.oracle.take(1));
    rig.prove();
    old?.done({ type: "committed", index: logIndex(1), result });
    await settle();
    expect(next.end).toBeUndefined();
    const bound = rig.bound;
    rig.apply();
    await settle();
    expect(next.end).toBeGreaterThan(bound);
  });

  test("oracle/reserve-in-term: a reservation names the leader's term and is urgent; in another term its callers fail", async () => {
    const rig = new Rig();
    rig.change({ leads: true, term: 7 });
    const call = watch(rig.oracle.take(1));
    rig.prove();
    const [proposal] = rig.proposals;
    expect(TimestampReservation.decode(proposal?.command.subarray(1) ?? new Uint8Array(0)).term).toBe(7);
    expect(proposal?.options?.urgent).toBe(true);
    rig.apply(8);
    await settle();
    expect(call.end).toBe("GROUP_NO_LEADER");
    expect(rig.bound).toBe(0);
  });

  test("without a result of a reservation its callers fail; the next reservation lies above it", async () => {
    const rig = new Rig();
    const call = watch(rig.oracle.take(1));
    rig.prove();
    const proposal = rig.proposals[0];
    rig.bound = reserve(0, rig.clock.wallMs() * 1_000 + 3_000_000).upTo; // applied, but the result was lost
    rig.proposals.shift();
    proposal?.done(lost());
    await settle();
    expect(call.end).toBe("GROUP_NO_LEADER");
    const bound = rig.bound;
    const again = watch(rig.oracle.take(1));
    rig.prove();
    rig.apply();
    await settle();
    expect(again.end).toBeGreaterThan(bound);
  });

  test("a full disk has an error of its own", async () => {
    const rig = new Rig();
    const call = watch(rig.oracle.take(1));
    rig.prove();
    rig.proposals.shift()?.done({ type: "rejected", reason: "disk-full", leader: undefined });
    await settle();
    expect(call.end).toBe("DISK_FULL");
  });

  test("requests that do not fit wait for the next reservation, in order; only one reservation is in progress", async () => {
    const rig = new Rig();
    const calls = Array.from({ length: 12 }, () => watch(rig.oracle.take(TIMESTAMPS_PER_REQUEST_MAX)));
    rig.prove();
    for (let rounds = 0; calls.some((call) => call.end === undefined); rounds++) {
      expect(rig.proposals).toHaveLength(1);
      expect(rounds).toBeLessThan(12);
      rig.apply();
      await settle();
    }
    const firsts = calls.map((call) => Number(call.end));
    for (let i = 1; i < firsts.length; i++) {
      expect((firsts[i] ?? 0) - (firsts[i - 1] ?? 0)).toBeGreaterThanOrEqual(TIMESTAMPS_PER_REQUEST_MAX);
    }
  });

  test("an empty reservation is not repeated forever", async () => {
    const rig = new Rig();
    const call = watch(rig.oracle.take(1));
    rig.prove();
    rig.bound = Number.MAX_SAFE_INTEGER - 1;
    rig.apply();
    await settle();
    expect(call.end).toBe("GROUP_NO_LEADER");
    expect(rig.proposals).toHaveLength(0);
  });

  test("oracle/leadership-proof: takeNow() responds only if no other node has to be contacted, and reserves as take() does", async () => {
    const rig = new Rig();
    rig.mayReadNow = true;
    expect(rig.oracle.takeNow(1)).toBeUndefined();
    rig.apply();
    const first = rig.oracle.takeNow(2) ?? 0;
    expect(first).toBeGreaterThan(0);
    rig.mayReadNow = false;
    expect(rig.oracle.takeNow(1)).toBeUndefined();
    rig.mayReadNow = true;
    expect(rig.oracle.takeNow(1)).toBeGreaterThan(first + 1);
    rig.term = term(5); // without a notification yet
    expect(rig.oracle.takeNow(1)).toBeUndefined();
  });

  test("proves its leadership with the configured read level, without waiting for apply", () => {
    const rig = new Rig("lease");
    watch(rig.oracle.take(1));
    expect(rig.proofs).toEqual([["lease", true]]);
  });

  test("fails after close(), and removes its listener", async () => {
    const rig = new Rig();
    const call = watch(rig.oracle.take(1));
    rig.prove();
    rig.oracle.close();
    rig.oracle.close();
    await settle();
    expect(call.end).toBe("GROUP_NO_LEADER");
    expect(rig.listenerCount).toBe(0);
    expect(rig.oracle.isLeading).toBe(false);
    rig.apply();
    expect(watch(rig.oracle.take(1)).end).toBeUndefined();
  });
});

test("oracle/confirmed-clock: after a pause the next timestamp is the time of day, if the voters agree", async () => {
  const rig = new Rig("linearizable", { hasVoters: true });
  await rig.lagMs();
  await rig.clock.advance(HOUR_MS);
  expect(await rig.lagMs()).toBe(0);
  await rig.clock.advance(HOUR_MS);
  rig.change({ leads: true, term: 2 });
  expect(await rig.lagMs()).toBe(0);
  await rig.clock.advance(HOUR_MS);
  rig.peerErrorsMs = [undefined, undefined];
  expect(await rig.lagMs()).toBeGreaterThan(HOUR_MS - 15_000);
});

test("oracle/confirmed-clock: busy timestamps catch up after a suspend, which the monotonic clock misses", async () => {
  const rig = new Rig("linearizable", { hasVoters: true });
  await rig.lagMs();
  await rig.clock.advance(1_000);
  rig.clock.wallOffsetMs += HOUR_MS;
  rig.peerErrorsMs = [HOUR_MS, HOUR_MS];
  await rig.lagMs();
  expect(await rig.lagMs()).toBe(-HOUR_MS); // the rig's true time has missed the hour too
});

test.each([
  ["from the start", 0],
  ["later", 20],
])("oracle/outvoted-clock: the timestamps do not follow a leader whose clock is ahead %s", async (_, jumpsAt) => {
  const rig = new Rig("linearizable", { hasVoters: true });
  for (let step = 0; step < 120; step++) {
    if (step === jumpsAt) rig.clock.wallOffsetMs += HOUR_MS;
    if (step === 100) rig.clock.wallOffsetMs -= HOUR_MS;
    expect(Math.abs(await rig.lagMs()), `step ${step}`).toBeLessThanOrEqual(3_000);
    await rig.clock.advance(500);
  }
});
