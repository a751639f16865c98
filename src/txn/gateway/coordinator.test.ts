/**
 * The coordinator in isolation, one response at a time: the order of its requests, and what it reports. With tablets:
 * test/sim/txn.
 */
import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, timestamp } from "../../base/timestamp.ts";
import { RequestIds, type SendEffect } from "../retried-request.ts";
import type { Decision, TabletResponse } from "../tablet-protocol.ts";
import { PlainRouting } from "../testing/plain-routing.ts";
import { transactionId } from "../transaction-id.ts";
import type { TransactionOutcome } from "../transaction-service.ts";
import { LEADER_DISK_FULL } from "../txn-limits.ts";
import type { CommitWork } from "./commit-work.ts";
import { Coordinator, type CoordinatorEffect, defaultCoordinatorOptions } from "./coordinator.ts";

const transaction = transactionId({ start: timestamp(5), process: 1, counter: 1 });
const YES: TabletResponse = { type: "yes" };
const forms = ["plain", "staged"] as const;
const elsewhere: TabletResponse = { type: "wrong-tablet", range: { from: utf8(""), to: undefined }, epoch: 2 };

/** Writes `written`, and locks `locked`, whose versions were seen. */
function workOf(written: readonly string[], locked: readonly string[] = []): CommitWork {
  const [first] = written;
  return {
    transaction,
    anchor: first === undefined ? undefined : utf8(first),
    writes: written.toSorted().map((key) => ({ key: utf8(key), value: utf8("v"), strength: "update" })),
    locks: locked.toSorted().map((key) => ({ key: utf8(key), strength: "update", seen: TIMESTAMP_ZERO })),
    absent: [],
    reads: [],
    snapshot: timestamp(6),
  };
}

class Rig {
  readonly coordinator: Coordinator;
  effects: readonly CoordinatorEffect[];
  outcomes: TransactionOutcome[] = [];
  isEnded = false;
  nowMs = 0;
  #clock = 100;

  constructor(form: "plain" | "staged", work: CommitWork, isBlocking = false) {
    const options = {
      ...defaultCoordinatorOptions,
      form,
      isBlocking,
      restartsMax: 2,
      retryMs: 10,
      heartbeatMs: 1_000_000,
    };
    this.coordinator = new Coordinator(work, new PlainRouting(["m", "t"]), options, new RequestIds());
    this.effects = [];
    this.#took(this.coordinator.step({ type: "start", nowMs: 0 }));
  }

  get sends(): readonly SendEffect[] {
    return this.effects.filter(
      (effect) => effect.type === "send" && effect.request.type !== "heartbeat",
    ) as SendEffect[]; // by the filter
  }

  get requests(): readonly string[] {
    return this.sends.map(({ request }) => request.type);
  }

  timestamp(): this {
    expect(this.effects.map(({ type }) => type)).toContain("timestamp");
    return this.#took(this.coordinator.step({ type: "timestamp", at: timestamp(this.#clock++), nowMs: this.nowMs }));
  }

  respond(...responses: readonly TabletResponse[]): this {
    const { sends } = this;
    expect(sends.length).toBeGreaterThanOrEqual(responses.length);
    return this.#took(
      responses.flatMap((response, i) => {
        return this.coordinator.step({ type: "response", id: sends[i]?.id ?? 0, response, nowMs: this.nowMs });
      }),
    );
  }

  tick(ms: number): this {
    this.nowMs += ms;
    return this.#took(this.coordinator.step({ type: "tick", nowMs: this.nowMs }));
  }

  #took(effects: readonly CoordinatorEffect[]): this {
    expect(this.isEnded && effects.length > 0, "nothing comes after the end").toBe(false);
    for (const effect of effects) {
      if (effect.type === "outcome") this.outcomes.push(effect.outcome);
      if (effect.type === "ended") this.isEnded = true;
    }
    this.effects = effects;
    return this;
  }
}

const committed = (attempt: number, at: number): Decision => ({ type: "committed", attempt, at: timestamp(at) });
const decided = (decision: Decision): TabletResponse => ({ type: "decided", decision });

describe("a blocking commit in the staged form", () => {
  const UNKNOWN: TabletResponse = { type: "unknown" };
  const later: TabletResponse = { type: "write-too-old", after: timestamp(100) };

  it.each([0, 1])("repeats only the unanswered request %i, with the same attempt and timestamp", (lost) => {
    const rig = new Rig("staged", workOf(["a", "m"]), true).timestamp();
    const request = rig.sends[lost]?.request;
    rig.respond(...[0, 1].map((i) => (i === lost ? UNKNOWN : YES)));
    for (const response of [{ type: "unavailable", why: "no connection" }, UNKNOWN, YES] as const) {
      expect(rig.outcomes).toEqual([]);
      expect(rig.tick(500).sends.map((send) => send.request)).toEqual([request]);
      rig.respond(response);
    }
    expect(rig.outcomes).toEqual([{ type: "committed", at: timestamp(100) }]);
  });

  it("commit/one-attempt: sends no prepare of the next attempt until its repeated stage is handled", () => {
    const rig = new Rig("staged", workOf(["a", "m"]), true).timestamp().respond(YES, UNKNOWN);
    expect(rig.tick(500).respond(later).timestamp().requests).toEqual(["stage"]);
    expect(rig.respond(UNKNOWN).tick(500).requests).toEqual(["stage"]);
    expect(rig.respond(YES).requests).toEqual(["prepare"]);
    expect(rig.respond(YES).outcomes).toEqual([{ type: "committed", at: timestamp(101) }]);
  });

  it.each([elsewhere, { type: "unavailable", why: LEADER_DISK_FULL } as const])(
    "leaves $type to recovery",
    (response) => {
      const rig = new Rig("staged", workOf(["a", "m"]), true).timestamp().respond(YES, UNKNOWN);
      expect(rig.tick(500).respond(response).requests).toEqual(["inquire"]);
    },
  );

  it("commit/commit-point: reports `unknown` if the repetitions outlast its deadline", () => {
    const rig = new Rig("staged", workOf(["a", "m"]), true).timestamp().respond(YES, UNKNOWN);
    expect(rig.tick(defaultCoordinatorOptions.commitMs).outcomes).toEqual([{ type: "unknown" }]);
  });
});

describe("Coordinator", () => {
  for (const form of forms) {
    it(`${form}: an abort after a prepare is reported when a decision is durable, and as that decision (commit/commit-point, commit/durable-decision)`, () => {
      for (const standing of [{ type: "aborted" }, committed(1, 100)] as const) {
        const rig = new Rig(form, workOf(["a", "m"])).timestamp();
        rig.respond(YES, { type: "no", rejection: { type: "changed", key: utf8("m") } });
        expect(rig.outcomes).toEqual([]);
        expect(rig.requests).toEqual(["decide"]);
        expect(rig.sends[0]?.request).toMatchObject({ decision: { type: "aborted" }, ifAttempt: undefined });
        rig.effects = rig.sends;
        rig.respond(decided(standing));
        expect(rig.outcomes).toEqual([
          standing.type === "committed" ? { type: "committed", at: timestamp(100) } : { type: "retry", why: "changed" },
        ]);
        expect(rig.requests).toEqual(["resolve", "resolve"]);
        for (const { request } of rig.sends) expect(request).toMatchObject({ decision: standing });
        rig.respond({ type: "done" }, { type: "done" });
        expect(rig.isEnded).toBe(true);
      }
    });

    it(`${form}: after an unknown response there is no further attempt (commit/one-attempt)`, () => {
      const rig = new Rig(form, workOf(["a", "m"])).timestamp();
      rig.respond(YES, { type: "unknown" });
      expect(rig.requests).toEqual([form === "plain" ? "decide" : "inquire"]);
      expect(rig.outcomes).toEqual([]);
    });

    it(`${form}: it waits for all responses of a round, whatever the first ones are (commit/one-attempt)`, () => {
      const rig = new Rig(form, workOf(["a", "m", "t"])).timestamp();
      rig.respond(
        { type: "no", rejection: { type: "changed", key: utf8("a") } },
        { type: "write-too-old", after: timestamp(9) },
      );
      expect(rig.effects).toEqual([]);
    });

    it(`${form}: each round with a later timestamp costs an attempt, up to the limit`, () => {
      const rig = new Rig(form, workOf(["a", "m"])).timestamp();
      const later: TabletResponse = { type: "write-too-old", after: timestamp(1_000) };
      rig.respond(YES, later).timestamp();
      if (form === "staged") {
        expect(rig.requests).toEqual(["stage"]); // commit/one-attempt: alone, and first
        rig.respond(YES);
        expect(rig.requests).toEqual(["prepare"]);
        rig.respond(later).timestamp();
        rig.respond(later);
      } else {
        expect(rig.sends.map(({ request }) => "attempt" in request && request.attempt)).toEqual([2, 2]);
        rig.respond(YES, later).timestamp();
        rig.respond(YES, later);
      }
      expect(rig.requests).toEqual(["decide"]);
      rig.respond(decided({ type: "aborted" }));
      expect(rig.outcomes).toEqual([{ type: "retry", why: "contention" }]);
    });

    it(`${form}: when a key has moved there is another attempt, and the work is divided again`, () => {
      const rig = new Rig(form, workOf(["a", "m"])).timestamp();
      rig.respond(YES, elsewhere);
      expect(rig.effects).toEqual([]);
      rig.tick(10).timestamp();
      expect(rig.requests).toEqual(form === "plain" ? ["prepare", "prepare"] : ["stage"]);
    });

    it(`${form}: a failed validation leaves only locks behind, which are released`, () => {
      const rig = new Rig(form, workOf(["a"], ["a", "m", "t"])).timestamp();
      expect(rig.requests).toEqual(["validate", "validate"]);
      rig.respond(YES, { type: "no", rejection: { type: "changed", key: utf8("t") } });
      expect(rig.outcomes).toEqual([{ type: "retry", why: "changed" }]);
      expect(rig.requests).toEqual(["unlock", "unlock", "unlock"]);
      expect(rig.isEnded).toBe(true);
    });

    it(`${form}: after the commit, locks are released in tablets without a write`, () => {
      const rig = new Rig(form, workOf(["a"], ["a", "m"])).timestamp();
      rig.respond(YES);
      expect(rig.requests).toEqual(["one-phase-commit"]);
      rig.respond(YES);
      expect(rig.outcomes).toEqual([{ type: "committed", at: timestamp(100) }]);
      expect(rig.sends.map(({ request }) => request)).toEqual([{ type: "unlock", transaction, keys: [utf8("m")] }]);
      expect(rig.isEnded).toBe(true);
    });

    it(`${form}: a decision of recovery is accepted (ledger/final-decision)`, () => {
      const rig = new Rig(form, workOf(["a", "m"])).timestamp();
      rig.respond(YES, { type: "no", rejection: { type: "forbidden" } });
      rig.respond(decided({ type: "aborted" }));
      expect(rig.outcomes).toEqual([{ type: "retry", why: "forbidden" }]);
    });
  }

  it("plain: reports when COMMITTED is durable; staged: reports when all are prepared, and resolves later (commit/commit-point, commit/durable-decision)", () => {
    const plain = new Rig("plain", workOf(["a", "m"])).timestamp().respond(YES, YES);
    expect([plain.outcomes, plain.requests]).toEqual([[], ["decide"]]);
    plain.respond({ type: "unknown" }).tick(10);
    expect(plain.requests).toEqual(["decide"]); // the identical request: the decision that stands is reported
    plain.respond(decided({ type: "aborted" }));
    expect(plain.outcomes).toEqual([{ type: "retry", why: "forbidden" }]);

    const staged = new Rig("staged", workOf(["a", "m"])).timestamp().respond(YES, YES);
    expect([staged.outcomes, staged.requests]).toEqual([[{ type: "committed", at: timestamp(100) }], ["decide"]]);
  });

  it("uses a one-phase commit only until the tablet is split: then it needs two phases", () => {
    const work = workOf(["a", "b"]);
    const routing = new PlainRouting([]);
    const coordinator = new Coordinator(work, routing, defaultCoordinatorOptions, new RequestIds());
    coordinator.step({ type: "start", nowMs: 0 });
    const [alone] = coordinator.step({ type: "timestamp", at: timestamp(100), nowMs: 0 });
    if (alone?.type !== "send") throw new Error("it sends");
    expect(alone.request.type).toBe("one-phase-commit");
    routing.become(["b"]);
    coordinator.step({ type: "response", id: alone.id, response: elsewhere, nowMs: 0 });
    expect(coordinator.step({ type: "tick", nowMs: 1_000 }).map(({ type }) => type)).toEqual(["timestamp"]);
    const sends = coordinator.step({ type: "timestamp", at: timestamp(101), nowMs: 1_000 });
    expect(sends.map((effect) => effect.type === "send" && effect.request.type)).toEqual(["prepare", "prepare"]);
  });

  it("names a full disk that stays full for half a second", () => {
    const rig = new Rig("plain", workOf(["a"]));
    for (let tries = 0; tries < 6; tries++)
      rig.timestamp().respond({ type: "unavailable", why: LEADER_DISK_FULL }).tick(500);
    expect(rig.outcomes).toEqual([]);
    rig.timestamp().respond({ type: "unavailable", why: LEADER_DISK_FULL });
    expect(rig.outcomes).toEqual([{ type: "retry", why: "disk-full" }]);
  });

  const probing = (): Rig => new Rig("plain", workOf(["a"])).timestamp().respond({ type: "unknown" });

  it("reports only what the probe proves about a one-phase commit without a response (commit/commit-point, commit/probe-before-retry)", () => {
    for (const [response, outcome] of [
      [
        { type: "no", rejection: { type: "changed", key: utf8("a") } },
        { type: "committed", at: timestamp(100) },
      ],
      [{ type: "no", rejection: { type: "forbidden" } }, { type: "unknown" }],
    ] as const) {
      const rig = probing();
      expect(rig.sends.map(({ request }) => request)).toMatchObject([
        { type: "validate", at: 100, work: { snapshot: 99, reads: [{ from: utf8("a") }] } },
      ]);
      expect(rig.respond(response).outcomes).toEqual([outcome]);
    }
  });

  it("probes until a tablet responds, and commits at a new timestamp if nothing has happened (commit/probe-before-retry)", () => {
    const rig = probing();
    for (const silence of [{ type: "unknown" }, elsewhere] as const)
      expect(rig.respond(silence).tick(100).requests).toEqual(["validate"]);
    rig.respond(YES).tick(10).timestamp();
    expect(rig.sends.map(({ request }) => request)).toMatchObject([{ type: "one-phase-commit", at: 101 }]);
    expect(rig.respond(YES).outcomes).toEqual([{ type: "committed", at: timestamp(101) }]);
  });

  it("is unknown at its deadline while it probes, and a retry after the probe has found nothing (commit/commit-point)", () => {
    expect(probing().tick(60_000).outcomes).toEqual([{ type: "unknown" }]);
    expect(probing().respond(YES).tick(60_000).outcomes).toEqual([{ type: "retry", why: "unavailable" }]);
  });
});
