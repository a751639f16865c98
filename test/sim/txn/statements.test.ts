/** What single statements return and do at each isolation level, and how they fail. */
import { describe, expect, it } from "vitest";
import { utf8 } from "../../../src/base/bytes.ts";
import { prefixRange } from "../../../src/keyspace/key-range.ts";
import type { Savepoint } from "../../../src/txn/gateway/transaction-state.ts";
import { bytesOf, insert, read, scan, write, writeAll } from "../../../src/txn/testing/programs.ts";
import type { Program } from "../../../src/txn/testing/world-gateway.ts";
import type { IsolationLevel, Statement, StatementResult } from "../../../src/txn/transaction-service.ts";
import { forms, Story } from "./rig.ts";

/** Lets some time pass inside a transaction. */
function* idle(statements: number): Generator<Statement, void, StatementResult> {
  for (let i = 0; i < statements; i++) yield { type: "read", keys: [utf8("zz-idle")] };
}

/** Reads, lets another transaction change the key, reads again. */
function readTwice(level: IsolationLevel): readonly unknown[] {
  const story = new Story({ transaction: { level } });
  story.put({ a: 1 });
  const seen: unknown[] = [];
  story.run(
    (function* (): Program {
      seen.push(yield* read("a"));
      story.begin(writeAll({ a: 2 }), { gateway: 1 });
      yield* idle(20);
      seen.push(yield* read("a"));
      return "commit";
    })(),
  );
  return seen;
}

describe("levels", () => {
  it("READ COMMITTED: each statement sees what is committed by then (isolation/one-timestamp)", () => {
    expect(readTwice("read-committed")).toEqual([1, 2]);
  });

  it("REPEATABLE READ and SERIALIZABLE: all statements see one snapshot (isolation/one-timestamp)", () => {
    expect(readTwice("repeatable-read")).toEqual([1, 1]);
    expect(readTwice("serializable")).toEqual([1, 1]);
  });

  for (const locks of [true, false]) {
    it(`REPEATABLE READ does not overwrite a version after its snapshot, ${locks ? "with" : "without"} a lock (isolation/no-lost-update)`, () => {
      const story = new Story({ transaction: { level: "repeatable-read" } });
      story.put({ a: 1 });
      const end = story.run(
        (function* (): Program {
          yield* read("m");
          story.begin(writeAll({ a: 2 }), { gateway: 1 });
          yield* idle(20);
          yield* write("a", 3, locks);
          return "commit";
        })(),
      );
      expect(end).toEqual({ type: "retry", why: "changed" });
      story.world.settle();
      expect(story.get(["a"])).toEqual([2]);
    });
  }

  it("REPEATABLE READ does not overwrite a write that its own weaker lock has let pass (isolation/no-lost-update)", () => {
    const story = new Story({ transaction: { level: "repeatable-read" } });
    story.put({ a: 1 });
    const end = story.run(
      (function* (): Program {
        const value = (yield* read("a", "key-share")) as number; // written here
        story.begin(
          (function* (): Program {
            yield { type: "write", writes: [{ key: utf8("a"), value: bytesOf(5), strength: "no-key-update" }] };
            return "commit";
          })(),
          { gateway: 1 },
        );
        yield* idle(20);
        yield* write("a", value + 1);
        return "commit";
      })(),
    );
    expect(end).toEqual({ type: "retry", why: "changed" });
    story.world.settle();
    expect(story.get(["a"])).toEqual([5]);
  });

  it("READ COMMITTED reads the newest version under a lock, so no update is lost", () => {
    const story = new Story({ transaction: { level: "read-committed" } });
    story.put({ counter: 0 });
    const ends: string[] = [];
    let open = 0;
    function* increment(): Program {
      const value = (yield* read("counter", "update")) as number; // written here
      yield* write("counter", value + 1, true);
      return "commit";
    }
    for (let i = 0; i < 20; i++) {
      open++;
      story.gateway(i % 2).run(increment(), ({ outcome }) => {
        ends.push(outcome.type);
        open--;
      });
    }
    story.world.run(20_000, () => open === 0);
    expect(ends.filter((type) => type === "committed")).toHaveLength(20);
    expect(story.get(["counter"])).toEqual([20]);
    story.world.settle();
  });

  it("READ COMMITTED runs a locking scan again when a row changed before it was locked", () => {
    const story = new Story({ transaction: { level: "read-committed" } });
    story.put({ a1: 1, a2: 1 });
    let rows: readonly (readonly [string, unknown])[] = [];
    // The holder keeps a1 until it has changed a2.
    const holder = story.begin(
      (function* (): Program {
        yield* write("a1", 2, true);
        yield* write("a2", 2, true);
        yield* idle(10);
        return "commit";
      })(),
      { gateway: 1 },
    );
    story.wait(15);
    const end = story.run(
      (function* (): Program {
        const result = yield {
          type: "scan",
          range: prefixRange(utf8("a")),
          reverse: false,
          limit: 10,
          lock: "update",
        };
        if (result.type === "rows") rows = result.rows.map(([, value]) => ["", value[0]] as const);
        return "commit";
      })(),
    );
    expect(holder.end?.type).toBe("committed");
    expect(end.type).toBe("committed");
    expect(rows.map(([, value]) => value)).toEqual([bytesOf(2)[0], bytesOf(2)[0]]);
    story.world.settle();
  });

  it("READ COMMITTED shows under a weak lock what was there when it was granted, not before", () => {
    const story = new Story({ transaction: { level: "read-committed" } });
    story.put({ parent: 1 });
    const deleting = story.begin(
      (function* (): Program {
        yield* read("parent", "update");
        yield* idle(20);
        yield* write("parent", undefined);
        return "commit";
      })(),
      { gateway: 1 },
    );
    story.wait(10);
    let parent: unknown = "not read";
    const end = story.run(
      (function* (): Program {
        parent = yield* read("parent", "key-share"); // waits for the transaction that deletes it
        if (parent !== undefined) yield* write("child", 1);
        return "commit";
      })(),
    );
    expect([deleting.end?.type, end.type, parent]).toEqual(["committed", "committed", undefined]);
    story.world.settle();
    expect(story.get(["parent", "child"])).toEqual([undefined, undefined]);
  });

  for (const how of ["read", "scan"] as const) {
    it(`READ COMMITTED: a ${how} also locks what its own transaction has written`, () => {
      const story = new Story({ transaction: { level: "read-committed" } });
      story.put({ a: 0 });
      const first = story.begin(
        (function* (): Program {
          yield* write("a", 10);
          if (how === "read") yield* read("a", "update");
          else yield { type: "scan", range: prefixRange(utf8("a")), reverse: false, limit: 10, lock: "update" };
          yield* idle(30);
          return "commit";
        })(),
        { gateway: 1 },
      );
      story.wait(15);
      const second = story.run(
        (function* (): Program {
          const value = (yield* read("a", "update")) as number; // written here
          yield* write("a", value + 1);
          return "commit";
        })(),
      );
      expect([first.end?.type, second.type]).toEqual(["committed", "committed"]);
      story.world.settle();
      expect(story.get(["a"])).toEqual([11]);
    });
  }

  for (const [level, expected] of [
    ["read-committed", "retry"],
    ["repeatable-read", "retry"],
    ["serializable", "committed"], // it validates what it has read
  ] as const) {
    for (const does of ["writes", "only reads"] as const) {
      it(`row-lock/lost-lock: ${level}, ${does}, a lock that was lost with its leader, and held by another transaction since: ${expected}`, () => {
        const story = new Story({ transaction: { level } });
        story.put({ a: 1, m: 1, t: 1 });
        const holder = story.begin(
          (function* (): Program {
            yield* read("m", "update");
            yield* idle(600);
            if (does === "writes") yield* write("a", 2);
            return "commit";
          })(),
          { gateway: 1 },
        );
        story.wait(20);
        story.tablet("m").loseLeader(1);
        story.wait(320);
        const other = story.run(
          (function* (): Program {
            yield* read("m", "update");
            yield* write("t", 2);
            return "commit";
          })(),
        );
        expect([other.type, holder.end]).toEqual(["committed", undefined]);
        story.wait(3_000);
        expect(holder.end?.type).toBe(expected);
        story.world.settle();
      });
    }
  }

  for (const form of forms) {
    it(`${form}: a transaction that began before the GC horizon gets its retry immediately`, () => {
      const story = new Story({ form, historyMs: 100, transaction: { level: "read-committed" } });
      story.put({ a: 0, m: 0 });
      let calledMs = 0;
      const end = story.run(
        (function* (): Program {
          yield* write("a", 1);
          yield* write("m", 1);
          yield* idle(200);
          calledMs = story.world.nowMs;
          return "commit";
        })(),
      );
      expect(end).toEqual({ type: "retry", why: "forbidden" });
      expect(story.world.nowMs - calledMs).toBeLessThan(200);
      story.world.settle();
      expect(story.get(["a", "m"])).toEqual([0, 0]);
    });
  }

  it("a failure at the first statement says that the client has seen nothing yet", () => {
    const story = new Story({ transaction: { level: "repeatable-read" } });
    story.put({ a: 1 });
    const holder = story.begin(
      (function* (): Program {
        yield* write("a", 2, true);
        yield* idle(10);
        return "commit";
      })(),
      { gateway: 1 },
    );
    story.wait(10);
    let end: string | undefined;
    story.gateway().run(
      (function* (): Program {
        yield* write("a", 3, true);
        return "commit";
      })(),
      ({ outcome }) => {
        end = outcome.type;
      },
    );
    story.world.run(story.world.nowMs + 3_000, () => end !== undefined);
    expect(holder.end?.type).toBe("committed");
    expect(end).toBe("retry");
    story.world.settle();
  });
});

describe("writes", () => {
  it("are visible to the transaction itself, in reads and in scans of both directions", () => {
    const story = new Story();
    story.put({ a1: 1, a2: 2, m3: 3, t4: 4 });
    const seen: unknown[] = [];
    const end = story.run(
      (function* (): Program {
        yield* write("a2", undefined);
        yield* write("m1", 10);
        yield* write("t4", 40);
        seen.push(yield* read("a2"), yield* read("m1"), yield* read("t4"));
        const all = yield* scan("");
        const last = yield* scan("", { reverse: true, limit: 3 });
        seen.push(all.map(([key]) => key).join(" "), last.map(([key, value]) => `${key}=${String(value)}`).join(" "));
        return "commit";
      })(),
    );
    expect(end.type).toBe("committed");
    expect(seen).toEqual([undefined, 10, 40, "a1 m1 m3 t4", "t4=40 m3=3 m1=10"]);
    story.world.settle();
  });

  for (const locks of [true, false]) {
    it(`that insert the same key: one of two wins, ${locks ? "by a lock" : "at the commit"}`, () => {
      const story = new Story();
      story.put({ m: 0 });
      const made: boolean[] = [];
      function* make(): Program {
        made.push(yield* insert("unique", 1, locks));
        yield* write("m2", made.length);
        return made.at(-1) === true ? "commit" : "rollback";
      }
      const [one, two] = [story.begin(make()), story.begin(make(), { gateway: 1 })];
      story.world.run(story.world.nowMs + 5_000, () => one.end !== undefined && two.end !== undefined);
      expect([one.end?.type, two.end?.type].filter((type) => type === "committed")).toHaveLength(1);
      story.world.settle();
      expect(story.run(make(), { gateway: 1 })).toEqual({ type: "aborted", why: { type: "rollback" } });
      expect(made.at(-1)).toBe(false);
    });
  }

  it("over a limit are rejected, and the transaction can continue", () => {
    const story = new Story({
      transaction: { limits: { keyBytesMax: 8, valueBytesMax: 8, transactionBytesMax: 16 } },
    });
    const results: string[] = [];
    const put = (key: string, value: string): { type: "write"; writes: { key: Uint8Array; value: Uint8Array }[] } => ({
      type: "write",
      writes: [{ key: utf8(key), value: utf8(value) }],
    });
    const end = story.run(
      (function* (): Program {
        for (const [key, value] of [
          ["123456789", "1"],
          ["k", "123456789"],
          ["key", "12345678"],
          ["key2", "12345678"],
        ] as const) {
          results.push((yield put(key, value)).type);
        }
        results.push((yield { type: "read", keys: [utf8("123456789")] }).type);
        return "commit";
      })(),
    );
    expect(results).toEqual(["rejected", "rejected", "written", "written", "rejected"]);
    expect(end.type).toBe("committed");
  });
});

describe("savepoints", () => {
  it("undo the writes, locks and inserts since then, and keep what was before", () => {
    const story = new Story();
    story.put({ a: 1, m: 1 });
    const after: unknown[] = [];
    let other: { end: { type: string } | undefined } = { end: undefined };
    const end = story.run(
      (function* (): Program {
        let point: Savepoint | undefined;
        yield* write("a", 2, true);
        yield { type: "savepoint", keep: (savepoint) => (point = savepoint) };
        yield* write("a", 3);
        yield* write("m", 3, true);
        yield* insert("t-new", 3);
        if (point !== undefined) yield { type: "roll-back-to", savepoint: point };
        after.push(yield* read("a"), yield* read("t-new"));
        // The lock of m is released: another transaction gets it immediately.
        other = story.begin(writeLocked("m", 9), { gateway: 1 });
        yield* idle(30);
        return "commit";
      })(),
      { level: "read-committed" },
    );
    expect(other.end?.type).toBe("committed");
    expect(end.type).toBe("committed");
    expect(after).toEqual([2, undefined]);
    story.world.settle();
    expect(story.get(["a", "m", "t-new"])).toEqual([2, 9, undefined]);
  });

  it("save a transaction that did not get a lock", () => {
    const story = new Story({ transaction: { level: "read-committed" } });
    story.put({ a: 1, m: 1 });
    const holder = story.begin(
      (function* (): Program {
        yield* write("m", 2, true);
        yield* idle(60);
        return "commit";
      })(),
      { gateway: 1 },
    );
    story.wait(20);
    const results: string[] = [];
    const end = story.run(
      (function* (): Program {
        yield* write("a", 5, true);
        let point: Savepoint | undefined;
        yield { type: "savepoint", keep: (savepoint) => (point = savepoint) };
        const statement = { type: "read", keys: [utf8("m")], lock: "update" } as const;
        const failed = yield statement;
        results.push(failed.type === "failed" && failed.isRecoverable ? failed.outcome.type : failed.type);
        results.push((yield statement).type); // still failed
        if (point !== undefined) yield { type: "roll-back-to", savepoint: point };
        results.push((yield { type: "read", keys: [utf8("a")] }).type);
        return "commit";
      })(),
      { lockMs: 0 },
    );
    expect(results).toEqual(["aborted", "failed", "values"]);
    expect(end.type).toBe("committed");
    story.world.run(story.world.nowMs + 3_000, () => holder.end !== undefined);
    story.world.settle();
    expect(story.get(["a", "m"])).toEqual([5, 2]);
  });
});

function* writeLocked(key: string, value: unknown): Program {
  yield* write(key, value, true);
  return "commit";
}

/** Locks keys one after the other, with some time between. */
function* lockAll(keys: readonly string[]): Program {
  for (const key of keys) {
    yield* write(key, 1, true);
    yield* idle(5);
  }
  return "commit";
}

describe("waiting", () => {
  for (const cycle of [2, 3, 5]) {
    it(`in a cycle of ${cycle} ends soon: the youngest is aborted, the others commit (deadlock/real-cycle, deadlock/youngest-victim)`, () => {
      const story = new Story({ gateways: cycle, transaction: { level: "read-committed", lockMs: 30_000 } });
      const keys = Array.from({ length: cycle }, (_, i) => `${"amtcx"[i]}-key`);
      story.put(Object.fromEntries(keys.map((key) => [key, 0])));
      const began: string[] = [];
      const all = keys.map((key, i) => {
        const seen = { end: "", id: "", with: 0, endMs: 0 };
        story.gateway(i).run(lockAll([key, keys[(i + 1) % cycle] ?? key]), ({ outcome, transaction }) => {
          seen.end = outcome.type === "aborted" ? outcome.why.type : outcome.type;
          if (outcome.type === "aborted" && outcome.why.type === "deadlock") seen.with = outcome.why.with.length;
          seen.id = transaction?.id ?? "";
          seen.endMs = story.world.nowMs;
        });
        began.push(key);
        return seen;
      });
      const sinceMs = story.world.nowMs;
      story.world.run(sinceMs + 10_000, () => all.every(({ end }) => end !== ""));
      expect(all.map(({ end }) => end).sort()).toEqual([...Array(cycle - 1).fill("committed"), "deadlock"]);
      const victim = all.find(({ end }) => end === "deadlock");
      expect(victim?.id).toBe(
        all
          .map(({ id }) => id)
          .sort()
          .at(-1),
      );
      expect(victim?.with).toBe(cycle - 1);
      expect((victim?.endMs ?? 0) - sinceMs).toBeLessThan(500);
      story.world.settle();
    });
  }

  it("without a cycle aborts no transaction, however young or old (deadlock/not-by-age)", () => {
    const story = new Story({ gateways: 4, transaction: { level: "read-committed", lockMs: 30_000 } });
    story.put({ a: 0, m: 0 });
    const ends = [0, 1, 2, 3].map((i) => story.begin(lockAll(["a", "m"]), { gateway: i }));
    story.world.run(story.world.nowMs + 10_000, () => ends.every(({ end }) => end !== undefined));
    expect(ends.map(({ end }) => end?.type)).toEqual(["committed", "committed", "committed", "committed"]);
    story.world.settle();
  });

  it("for a lock ends at the lock's timeout, and names the holder", () => {
    const story = new Story({ transaction: { level: "read-committed", lockMs: 200 } });
    story.put({ a: 0 });
    const holder = story.begin(
      (function* (): Program {
        yield* write("a", 1, true);
        yield* idle(300);
        return "commit";
      })(),
      { gateway: 1 },
    );
    story.wait(30);
    const sinceMs = story.world.nowMs;
    const end = story.run(writeLocked("a", 2));
    expect(end.type === "aborted" && end.why.type === "lock-timeout" && end.why.holders.length).toBe(1);
    expect(story.world.nowMs - sinceMs).toBeGreaterThan(195);
    expect(story.world.nowMs - sinceMs).toBeLessThan(300);
    story.world.run(story.world.nowMs + 10_000, () => holder.end !== undefined);
    expect(holder.end?.type).toBe("committed");
    story.world.settle();
  });

  it("for a tablet without a leader ends at the statement's timeout", () => {
    const story = new Story({ transaction: { statementMs: 400 } });
    story.put({ a: 0 });
    story.world.faults = { ...story.world.faults, loss: 1 };
    const sinceMs = story.world.nowMs;
    const end = story.run(writeLocked("a", 2));
    expect(end).toEqual({ type: "aborted", why: { type: "statement-timeout" } });
    expect(story.world.nowMs - sinceMs).toBeLessThan(450);
    story.world.settle();
  });

  it("may take longer than a tablet waits for a heartbeat, for the holder and for the waiting transaction", () => {
    const story = new Story({ transaction: { level: "read-committed", lockMs: 20_000 } });
    story.put({ a: 0 });
    let heldMs = 0;
    const holder = story.begin(
      (function* (): Program {
        yield* write("a", 1, true);
        heldMs = story.world.nowMs;
        while (story.world.nowMs < heldMs + 8_000) yield* idle(1);
        yield* write("a", 2);
        return "commit";
      })(),
      { gateway: 1 },
    );
    story.wait(30);
    expect(story.run(writeLocked("a", 3)).type).toBe("committed");
    expect(holder.end?.type).toBe("committed");
    expect(story.world.nowMs - heldMs).toBeGreaterThan(8_000);
    expect(holder.endMs).toBeLessThanOrEqual(story.world.nowMs);
    story.world.settle();
    expect(story.get(["a"])).toEqual([3]);
  });

  it("for a lock whose holder has ended, but whose unlock was lost, ends with a message of the holder's gateway", () => {
    const story = new Story({ transaction: { level: "read-committed", lockMs: 5_000 } });
    story.put({ a: 0 });
    story.onSend = ({ type }) => {
      story.world.faults = { ...story.world.faults, loss: type === "unlock" && story.count("unlock") === 1 ? 1 : 0 };
    };
    const rolled = story.run(
      (function* (): Program {
        yield* write("a", 1, true);
        return "rollback";
      })(),
      { gateway: 1 },
    );
    expect(rolled.type).toBe("aborted");
    const sinceMs = story.world.nowMs;
    expect(story.run(writeLocked("a", 2)).type).toBe("committed");
    expect(story.world.nowMs - sinceMs).toBeLessThan(300);
    story.world.settle();
  });
});

describe("messages", () => {
  it("of a read-only transaction: none at the commit, at any level", () => {
    for (const level of ["read-committed", "repeatable-read", "serializable"] as const) {
      const story = new Story({ transaction: { level } });
      story.put({ a: 1, m: 1 });
      story.sent.length = 0;
      const end = story.run(
        (function* (): Program {
          yield* read("a");
          yield* read("m");
          return "commit";
        })(),
      );
      expect(end.type).toBe("committed");
      expect(story.sent.map(({ type }) => type)).toEqual(["read", "read"]);
    }
  });

  it("of one that writes in one tablet: one log entry, also if it has read in another one", () => {
    const story = new Story();
    story.put({ a: 1, m: 1 });
    story.sent.length = 0;
    expect(story.run(writeAll({ a: 2, a2: 2 })).type).toBe("committed");
    expect(story.sent.map(({ type }) => type)).toEqual(["one-phase-commit"]);
    story.sent.length = 0;
    story.run(
      (function* (): Program {
        yield* read("m");
        yield* write("a", 3);
        return "commit";
      })(),
    );
    expect(story.sent.map(({ type }) => type)).toEqual(["read", "validate", "one-phase-commit"]);
  });

  it("of one that writes in two tablets: two rounds before the response in the plain form, one in the staged form", () => {
    for (const [form, before] of [
      ["plain", ["prepare", "prepare", "decide"]],
      ["staged", ["stage", "prepare"]],
    ] as const) {
      const story = new Story({ form });
      story.put({ a: 1, m: 1 });
      story.sent.length = 0;
      expect(story.run(writeAll({ a: 2, m: 2 })).type).toBe("committed");
      const sent = story.sent.map(({ type }) => type);
      expect(sent.slice(0, before.length)).toEqual(before);
      story.world.settle();
      expect(story.sent.map(({ type }) => type).slice(before.length)).toEqual(
        form === "plain" ? ["resolve", "resolve"] : ["decide", "resolve", "resolve"],
      );
    }
  });
});
