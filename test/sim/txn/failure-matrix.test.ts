/**
 * The failure matrix of docs/internals/two-phase-commit.md, one test for each row. Row 14, about clocks, is in
 * `test/sim/keyspace.test.ts`, because these simulated nodes have no clocks.
 */
import { describe, expect, it } from "vitest";
import { utf8 } from "../../../src/base/bytes.ts";
import { defaultCoordinatorOptions } from "../../../src/txn/gateway/coordinator.ts";
import type { TabletRequest } from "../../../src/txn/tablet-protocol.ts";
import { read, write, writeAll } from "../../../src/txn/testing/programs.ts";
import type { Program } from "../../../src/txn/testing/world-gateway.ts";
import { defaultTxnLimits } from "../../../src/txn/txn-limits.ts";
import { forms, Story } from "./rig.ts";

const three = { a: 1, m: 1, t: 1 };
const old = { a: 0, m: 0, t: 0 };
const keys = ["a", "m", "t"];

/** The first gateway dies at the first message for which `when` is true. */
function crashAt(story: Story, when: (request: TabletRequest) => boolean): void {
  let isOver = false;
  story.onSend = (request, gateway) => {
    if (isOver || gateway !== story.gateway() || !when(request)) return;
    isOver = true;
    gateway.crash(false);
  };
}

for (const form of forms) {
  describe(`${form} form`, () => {
    it("row 1: the gateway dies before any prepare: nothing has changed, nothing is left", () => {
      const story = new Story({ form });
      story.put(old);
      crashAt(story, ({ type }) => type === "prepare" || type === "stage");
      expect(story.run(writeAll(three, true)).type).toBe("crashed");
      story.world.settle(defaultTxnLimits.lockTtlMs + 1_000); // its row locks expire, as in row 12
      expect(story.get(keys)).toEqual([0, 0, 0]);
    });

    it("row 2: the gateway dies after some prepares: recovery aborts the transaction", () => {
      for (let died = 1; died <= 2; died++) {
        const story = new Story({ form });
        story.put(old);
        let sent = 0;
        crashAt(story, ({ type }) => (type === "prepare" || type === "stage") && sent++ === died);
        expect(story.run(writeAll(three)).type).toBe("crashed");
        story.world.settle(3_000);
        expect(story.get(keys)).toEqual([0, 0, 0]);
      }
    });

    it("row 3: the gateway dies when everything is prepared: the logs alone decide the outcome", () => {
      const story = new Story({ form });
      story.put(old);
      let prepared = 0;
      story.onWrite = (_tablet, when) => {
        if (when === "applied" && ++prepared === 3) story.gateway().crash(false);
      };
      story.run(writeAll(three));
      story.onWrite = () => {};
      story.world.settle(3_000);
      // Plain: there is no decision, so it is aborted. Staged: it is committed, although no log says so yet.
      expect(story.get(keys)).toEqual(form === "plain" ? [0, 0, 0] : [1, 1, 1]);
    });

    it("row 4: the gateway dies after the decision is durable: committed everywhere", () => {
      for (let died = 0; died < 3; died++) {
        const story = new Story({ form });
        story.put(old);
        let resolved = 0;
        crashAt(story, ({ type }) => type === "resolve" && resolved++ === died);
        const { type } = story.run(writeAll(three));
        // The client may have its outcome already. If the gateway dies in the same moment, it gets none.
        expect(["committed", "crashed"]).toContain(type);
        story.world.settle(3_000);
        expect(story.get(keys)).toEqual([1, 1, 1]);
      }
    });

    it("row 5: a gateway that wakes up after recovery reports the outcome that recovery decided", () => {
      let recovered = 0;
      for (let at = 0; at < 6; at++) {
        const story = new Story({ form, seed: at + 1 });
        story.put(old);
        let sent = 0;
        story.onSend = (request, gateway) => {
          if (gateway !== story.gateway() || request.type === "read" || sent++ !== at) return;
          gateway.pause(1_900);
        };
        const seen = story.begin(writeAll(three));
        story.wait(200);
        const values = story.get(keys); // meets the intents, and so starts recovery
        expect(new Set(values).size).toBe(1);
        if (story.world.nowMs > 600 && seen.end === undefined) recovered++;
        story.world.run(story.world.nowMs + 6_000, () => seen.end !== undefined);
        story.world.settle();
        const wanted = seen.end?.type === "committed" ? 1 : 0;
        if (seen.end?.type !== "unknown") expect(story.get(keys)).toEqual([wanted, wanted, wanted]);
        if (values[0] === 1) expect(seen.end?.type).not.toBe("retry");
      }
      expect(recovered).toBeGreaterThan(0);
    });

    it("row 6: a tablet does not vote: the transaction aborts, or is tried again", () => {
      const story = new Story({ form });
      story.put(old);
      let isOver = false;
      story.onSend = (request) => {
        if (isOver || request.type !== "prepare") return;
        isOver = true;
        story.tablet("t").loseLeader(0);
      };
      const end = story.run(writeAll(three));
      expect(["committed", "retry"]).toContain(end.type);
      story.world.settle();
      const wanted = end.type === "committed" ? 1 : 0;
      expect(story.get(keys)).toEqual([wanted, wanted, wanted]);
    });

    it("row 7: a tablet's leader dies after its vote, before or after the response: the intents stay", () => {
      for (let lost = 1; lost <= 3; lost++) {
        const story = new Story({ form });
        story.put(old);
        let applied = 0;
        story.onWrite = (tablet, when) => {
          if (when === "applied" && ++applied === lost) tablet.loseLeader(1);
        };
        const end = story.run(writeAll(three));
        story.onWrite = () => {};
        story.world.settle();
        const wanted = end.type === "committed" ? 1 : 0;
        expect(["committed", "retry"]).toContain(end.type);
        expect(story.get(keys)).toEqual([wanted, wanted, wanted]);
      }
    });

    it("row 9: responses to `resolve` are lost: it is repeated, and changes nothing the second time", () => {
      const story = new Story({ form });
      story.put(old);
      let lost = 0;
      story.onSend = ({ type }) => {
        if (type !== "resolve") return;
        lost++;
        story.world.faults = { ...story.world.faults, unknownOutcome: lost < 6 ? 1 : 0 };
      };
      expect(story.run(writeAll(three)).type).toBe("committed");
      story.world.run(story.world.nowMs + 4_000);
      story.world.settle();
      expect(story.count("resolve")).toBeGreaterThan(3);
      expect(story.get(keys)).toEqual([1, 1, 1]);
    });

    it("row 10: the anchor has no leader: the outcome is unknown, other tablets continue, and it ends with the next leader", () => {
      const story = new Story({ form });
      story.put({ ...old, t9: 0 });
      const anchor = story.tablet("a");
      const { elect } = anchor;
      let isDown = false;
      story.onSend = ({ type }) => {
        if (isDown || type !== (form === "plain" ? "decide" : "stage")) return;
        isDown = true;
        anchor.elect = () => {};
        anchor.loseLeader(1);
      };
      const end = story.run(writeAll({ a: 1, m: 1 }));
      expect(end).toEqual({ type: "unknown" });
      expect(story.run(writeAll({ t9: 1 }), { gateway: 1 }).type).toBe("committed");
      expect(anchor.leader).toBeUndefined();
      anchor.elect = elect;
      anchor.elect();
      story.world.settle();
      expect(new Set(story.get(["a", "m"])).size).toBe(1);
    });

    it("row 8: a tablet's leader dies while the transaction holds locks there: at worst it runs again", () => {
      const story = new Story({ form, transaction: { level: "read-committed" } });
      story.put(old);
      const rival = { isOver: false };
      const end = story.run(
        (function* (): Program {
          const value = (yield* read("m", "update")) as number; // written here
          story.tablet("m").loseLeader(1);
          for (let i = 0; i < 60; i++) yield* read("zz");
          // The lock is lost, and another transaction has written the key since.
          if (!rival.isOver) {
            rival.isOver = true;
            story.begin(writeAll({ m: 50 }, true), { gateway: 1 });
            for (let i = 0; i < 250; i++) yield* read("zz");
          }
          yield* write("m", value + 1);
          yield* write("a", 1);
          return "commit";
        })(),
      );
      expect(end).toEqual({ type: "retry", why: "changed" });
      story.world.settle();
      expect(story.get(["a", "m"])).toEqual([0, 50]);
    });

    it("row 8: a lock that was lost and taken again does not hide a write in between", () => {
      const story = new Story({ form, transaction: { level: "read-committed" } });
      story.put(old);
      const seen: unknown[] = [];
      const end = story.run(
        (function* (): Program {
          seen.push(yield* read("m", "update"));
          story.tablet("m").loseLeader(1);
          story.begin(writeAll({ m: 50 }, true), { gateway: 1 });
          for (let i = 0; i < 250; i++) yield* read("zz");
          seen.push(yield* read("m", "update"));
          yield* write("a", 1);
          return "commit";
        })(),
      );
      expect(seen).toEqual([0, 50]);
      expect(end).toEqual({ type: "retry", why: "changed" });
      story.world.settle();
    });

    it("row 11: a tablet is split while it holds intents, before each message of the commit", () => {
      for (let at = 0; at < 8; at++) {
        const story = new Story({ form, seed: at + 1 });
        story.put({ a: 0, a5: 0, m: 0, m5: 0 });
        let sent = 0;
        let isSplit = false;
        story.onSend = (request) => {
          if (request.type === "read" || sent++ !== at) return;
          isSplit = true;
          story.tablet("a").splitAt(utf8("a5"));
          story.tablet("m").splitAt(utf8("m5"));
        };
        const end = story.run(
          (function* (): Program {
            yield* read("m5");
            for (const key of ["a", "a5", "m", "m5"]) yield* write(key, 1);
            return "commit";
          })(),
        );
        story.world.settle();
        expect(end.type, `before message ${at}`).toBe("committed");
        expect(story.get(["a", "a5", "m", "m5"])).toEqual([1, 1, 1, 1]);
        if (at < 2) expect(isSplit).toBe(true);
      }
    });

    it("row 5: the gateway is suspended longer than every timeout, at each message: the client gets the one true outcome", () => {
      for (let at = 0; at < 10; at++) {
        const story = new Story({
          form,
          seed: at + 1,
          transaction: { commit: { ...defaultCoordinatorOptions, form, commitMs: 60_000, cleanupMs: 1_000 } },
        });
        story.put(old);
        let sent = 0;
        story.onSend = (request, gateway) => {
          if (gateway === story.gateway() && request.type !== "read" && sent++ === at) gateway.pause(3_000);
        };
        const end = story.run(writeAll(three));
        expect(["committed", "retry"]).toContain(end.type);
        story.world.settle();
        const wanted = end.type === "committed" ? 1 : 0;
        expect(story.get(keys)).toEqual([wanted, wanted, wanted]);
      }
    });
  });
}

describe("row 12: a gateway dies with locks held", () => {
  it("they are released within three seconds", () => {
    const story = new Story({ transaction: { level: "read-committed", lockMs: 5_000 } });
    story.put(old);
    story.begin(
      (function* (): Program {
        yield* write("a", 1, true);
        yield* write("m", 1, true);
        story.gateway().crash(false);
        yield* read("zz");
        return "commit";
      })(),
    );
    story.wait(50);
    const sinceMs = story.world.nowMs;
    expect(story.run(writeAll({ a: 2, m: 2 }, true), { gateway: 1 }).type).toBe("committed");
    expect(story.world.nowMs - sinceMs).toBeLessThan(3_000);
    story.world.settle();
  });
});

describe("row 13: abandoned intents that no request waits for", () => {
  for (const form of forms) {
    it(`${form}: are found by the scan for old intents`, () => {
      const story = new Story({ form });
      story.put(old);
      crashAt(story, ({ type }) => type === "resolve");
      story.run(writeAll(three));
      story.world.settle(5_000); // no request waits for the intents
      expect(story.get(keys)).toEqual([1, 1, 1]);
    });
  }
});
