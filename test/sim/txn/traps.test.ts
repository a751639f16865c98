/**
 * The traps of docs/internals/two-phase-commit.md that concern a gateway or recovery. Trap 4 is in
 * `tablet-server.test.ts` (tablet-server/proof-then-read).
 */
import { describe, expect, it } from "vitest";
import { defaultCoordinatorOptions } from "../../../src/txn/gateway/coordinator.ts";
import { read, readAll, write, writeAll } from "../../../src/txn/testing/programs.ts";
import type { Program } from "../../../src/txn/testing/world-gateway.ts";
import { forms, Story } from "./rig.ts";

function* readOneWriteTwo(): Program {
  yield* read("t-read");
  yield* write("a", 1);
  yield* write("m", 1);
  return "commit";
}

describe("trap 1: no tablet prepares before the reads are validated", () => {
  for (const form of forms) {
    it(`${form}: a changed read is detected before any prepare is sent`, () => {
      const story = new Story({ form });
      story.put({ "t-read": 0 });
      let isChanged = false;
      const end = story.run(
        (function* (): Program {
          const inner = readOneWriteTwo();
          let next = inner.next({ type: "written" });
          while (next.done !== true) next = inner.next(yield next.value);
          // Another transaction changes the key before this one commits.
          if (!isChanged) {
            isChanged = true;
            story.begin(writeAll({ "t-read": 1 }), { gateway: 1 });
            for (let i = 0; i < 20; i++) yield* read("t-other");
          }
          return next.value;
        })(),
      );
      expect(end).toEqual({ type: "retry", why: "changed" });
      expect(story.count("validate")).toBe(1);
      expect(story.count("stage") + story.count("prepare")).toBe(0);
      story.world.settle();
      expect(story.get(["a", "m"])).toEqual([undefined, undefined]);
    });

    it(`${form}: the first prepare is sent after the last response to a validation`, () => {
      const story = new Story({ form });
      story.put({ "t-read": 0 });
      const order: string[] = [];
      story.onSend = ({ type }) => {
        if (type === "validate" || type === "prepare" || type === "stage") order.push(type);
        if (type === "validate") story.tablet("t-read").loseLeader(1); // its response is late, or never comes
      };
      const end = story.run(readOneWriteTwo());
      // The validation is repeated at a new timestamp, or the commit gives up. No prepare is sent before it.
      expect(["committed", "retry"]).toContain(end.type);
      const first = order.findIndex((type) => type !== "validate");
      expect(order.lastIndexOf("validate")).toBeLessThan(first < 0 ? order.length : first);
      story.world.settle();
    });
  }
});

describe("trap 2: a single read concurrent with snapshots", () => {
  it("has a timestamp, so no later commit is placed below what it saw", () => {
    // Slow T1 has commit timestamp C1. T2 commits at C2, above C1. A reader sees T2's write, and then T1's key without
    // its write: so T1 must not commit at C1.
    const story = new Story();
    story.put({ a: 0, m: 0, t: 0 });
    let isHeld = true;
    story.onSend = ({ type }, gateway) => {
      if (isHeld && type === "prepare") {
        isHeld = false;
        gateway.pause(300); // what it has sent arrives, but it cannot send the decision yet
      }
    };
    const slow = story.begin(writeAll({ a: 1, m: 1 }));
    story.world.run(story.world.nowMs + 30, () => !isHeld);
    const seen: unknown[] = [];
    expect(story.run(writeAll({ t: 2 }), { gateway: 1 }).type).toBe("committed");
    for (const key of ["t", "a"]) {
      story.run(
        readAll([key], ([value]) => {
          seen.push(value);
        }),
        { gateway: 1 },
      );
    }
    story.world.run(story.world.nowMs + 3_000, () => slow.end !== undefined);
    story.world.settle();
    // The reader has seen T2, so it must also see T1 if T1 committed below T2.
    const [before, after] = [story.world.ledger, slow.end];
    expect(before.counts().unreported).toBe(0);
    expect(seen[0]).toBe(2);
    if (after?.type === "committed" && seen[1] === 0) {
      expect(after.at).toBeGreaterThan(0);
      throw new Error("T1 was placed below a read that had not seen it");
    }
    expect(seen[1]).toBe(after?.type === "committed" ? 1 : 0);
  });
});

describe("trap 3: two attempts at the same time", () => {
  it("the record of an attempt is durable before any of its other prepares is sent", () => {
    const story = new Story({ form: "staged" });
    story.put({ a: 0, m: 0 });
    const order: { readonly type: string; readonly attempt: number }[] = [];
    let isAnswered = false;
    let durable = 0;
    story.onWrite = (tablet, when) => {
      if (tablet === story.tablet("a") && when === "applied") durable++;
    };
    story.onSend = (request) => {
      if (request.type !== "stage" && request.type !== "prepare") return;
      order.push({ type: request.type, attempt: request.attempt });
      if (request.type === "prepare" && request.attempt === 1 && !isAnswered) {
        // A read at a later timestamp makes one tablet respond `write-too-old` to the first attempt.
        isAnswered = true;
        const { leader } = story.tablet("m");
        leader?.close(story.world.oracle());
        durable = 0;
      }
      if (request.type === "prepare" && request.attempt === 2) expect(durable).toBeGreaterThanOrEqual(2);
    };
    const end = story.run(writeAll({ a: 1, m: 1 }));
    expect(end.type).toBe("committed");
    expect(order).toEqual([
      { type: "stage", attempt: 1 },
      { type: "prepare", attempt: 1 },
      { type: "stage", attempt: 2 },
      { type: "prepare", attempt: 2 },
    ]);
    story.world.settle();
    expect(story.get(["a", "m"])).toEqual([1, 1]);
  });

  it("after a lost response there is no further attempt: the gateway recovers the transaction", () => {
    const story = new Story({ form: "staged" });
    story.put({ a: 0, m: 0 });
    let isDone = false;
    story.onWrite = (tablet, when) => {
      if (isDone || when !== "applied" || tablet !== story.tablet("m")) return;
      isDone = true;
      tablet.loseLeader(1);
    };
    const prepared: number[] = [];
    story.onSend = (request) => {
      if (request.type === "stage" || request.type === "prepare") prepared.push(request.attempt);
      if (request.type === "prepare") story.world.faults = { ...story.world.faults, unknownOutcome: 1 };
      if (request.type === "inquire") story.world.faults = { ...story.world.faults, unknownOutcome: 0 };
    };
    const end = story.run(writeAll({ a: 1, m: 1 }));
    expect(new Set(prepared)).toEqual(new Set([1]));
    expect(story.count("inquire")).toBeGreaterThan(0);
    story.world.settle();
    expect(story.get(["a", "m"])).toEqual(end.type === "committed" ? [1, 1] : [0, 0]);
    expect(end.type).toBe("committed"); // everything was prepared, and recovery finds that out
  });
});

describe("trap 5: a new leader", () => {
  it("does not place a write below a read that the old one served", () => {
    const story = new Story();
    story.put({ a: 0, m: 0 });
    let at = 0;
    story.onSend = (request) => {
      if (request.type !== "one-phase-commit" || at !== 0) return;
      at = request.at;
      // After the write has its timestamp and before it arrives, the key is read, from a leader that is lost
      // afterwards.
      story.world.oracle();
      const { leader } = story.tablet("a");
      const key = new Uint8Array([0x61]);
      leader?.step({
        type: "request",
        id: 1_000_000,
        request: { type: "read", at: story.world.oracle(), keys: [key], transaction: undefined },
        nowMs: story.world.nowMs,
      });
      story.tablet("a").loseLeader(1);
    };
    const end = story.run(writeAll({ a: 1 }));
    expect(end.type).toBe("committed");
    if (end.type === "committed") expect(end.at).toBeGreaterThan(at);
    story.world.settle();
  });
});

describe("trap 6: an unknown outcome", () => {
  it("of a one-phase commit is reported as unknown, not as a retry", () => {
    const story = new Story({
      transaction: { commit: { ...defaultCoordinatorOptions, commitMs: 500, cleanupMs: 100 } },
    });
    story.put({ a: 0 });
    story.onSend = ({ type }) => {
      if (type === "one-phase-commit") story.world.faults = { ...story.world.faults, loss: 1 };
    };
    const end = story.run(writeAll({ a: 1 }));
    expect(end).toEqual({ type: "unknown" });
    story.world.faults = { ...story.world.faults, loss: 0 };
    story.world.settle();
  });

  it("of a one-phase commit whose response was lost is found out by a probe", () => {
    const story = new Story();
    story.put({ a: 0 });
    let lost = 0;
    story.onWrite = (tablet, when) => {
      if (when !== "applied" || lost++ > 0) return;
      tablet.loseLeader(1);
    };
    story.world.faults = { ...story.world.faults, unknownOutcome: 1 };
    story.onSend = ({ type }) => {
      if (type === "validate") story.world.faults = { ...story.world.faults, unknownOutcome: 0 };
    };
    const end = story.run(writeAll({ a: 1 }));
    expect(end.type).toBe("committed");
    expect(story.count("validate")).toBeGreaterThan(0);
    story.world.settle();
    expect(story.get(["a"])).toEqual([1]);
  });

  for (const form of forms) {
    it(`${form}: is reported as unknown when the anchor never responds and the transaction may be committed`, () => {
      const story = new Story({
        form,
        transaction: { commit: { ...defaultCoordinatorOptions, form, commitMs: 500, cleanupMs: 100 } },
      });
      story.put({ a: 0, m: 0 });
      story.onSend = ({ type }) => {
        if (type === (form === "plain" ? "decide" : "stage")) story.world.faults = { ...story.world.faults, loss: 1 };
      };
      const end = story.run(writeAll({ a: 1, m: 1 }));
      expect(end).toEqual({ type: "unknown" });
      story.world.settle();
      expect(new Set(story.get(["a", "m"])).size).toBe(1);
    });
  }

  it("plain: before the decision is sent, a lost response is a retry, and the transaction never commits", () => {
    const story = new Story({
      transaction: { commit: { ...defaultCoordinatorOptions, commitMs: 500, cleanupMs: 100 } },
    });
    story.put({ a: 0, m: 0 });
    story.onSend = ({ type }) => {
      if (type === "prepare") story.world.faults = { ...story.world.faults, loss: 1 };
    };
    expect(story.run(writeAll({ a: 1, m: 1 })).type).toBe("retry");
    story.world.settle();
    expect(story.get(["a", "m"])).toEqual([0, 0]);
  });
});

describe("trap 7: a write on its way into the log", () => {
  for (const form of forms) {
    it(`${form}: a snapshot that is taken meanwhile sees the whole transaction or nothing of it`, () => {
      for (let pause = 0; pause < 12; pause++) {
        const story = new Story({ form, seed: pause + 1 });
        story.put({ a: 0, m: 0, t: 0 });
        const writer = story.begin(writeAll({ a: 1, m: 1, t: 1 }));
        story.wait(pause * 1.3);
        const values = story.get(["a", "m", "t"]);
        expect(new Set(values).size, `read after ${pause * 1.3} ms: ${values.join(" ")}`).toBe(1);
        story.world.run(story.world.nowMs + 3_000, () => writer.end !== undefined);
        story.world.settle();
      }
    });
  }
});

describe("a read under a lock that is released", () => {
  it("keeps its snapshot: no write is placed below it afterwards", () => {
    for (let seed = 1; seed <= 12; seed++) {
      const story = new Story({ seed });
      story.put({ a: 0 });
      const { world } = story;
      let isUnderWay = false;
      story.onSend = ({ type }) => {
        if (type !== "one-phase-commit" || isUnderWay) return;
        isUnderWay = true;
        // The write has its timestamp, and is slow on its way to the tablet.
        const { faults } = world;
        world.faults = { ...faults, stall: 1, stallMs: 200 };
        world.after(0, () => {
          world.faults = faults;
        });
      };
      const writer = story.begin(writeAll({ a: 1 }));
      world.run(world.nowMs + 1_000, () => isUnderWay);
      let seen: unknown;
      const reader = story.run(
        (function* (): Program {
          seen = yield* read("a", "update");
          return "commit";
        })(),
        { gateway: 1 },
      );
      world.run(world.nowMs + 3_000, () => writer.end !== undefined);
      world.settle();
      if (reader.type !== "committed" || writer.end?.type !== "committed") continue;
      expect(seen, `seed ${seed}`).toBe(writer.end.at < reader.at ? 1 : 0);
    }
  });
});

describe("a gateway that was suspended during its commit", () => {
  for (const form of forms) {
    it(`${form}: reports a true outcome when it wakes up`, () => {
      const commit = { ...defaultCoordinatorOptions, form, commitMs: 500, cleanupMs: 100 };
      const story = new Story({ form, transaction: { commit } });
      story.put({ a: 0, m: 0 });
      story.onSend = ({ type }, gateway) => {
        if (type === "prepare") gateway.pause(2_000);
      };
      const end = story.run(writeAll({ a: 1, m: 1 }));
      story.world.settle();
      const values = story.get(["a", "m"]);
      expect(new Set(values).size).toBe(1);
      if (end.type !== "unknown") expect(values[0]).toBe(end.type === "committed" ? 1 : 0);
    });
  }
});
