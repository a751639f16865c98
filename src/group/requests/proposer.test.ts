/**
 * A proposer with a log that loses, repeats and rejects its parts, and with the real table of sessions. Together they
 * must execute every command once and in order, and end every call with the truth.
 */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { logIndex, nodeId, type SessionId, sessionId } from "../../base/ids.ts";
import { decodeParts } from "../batch.ts";
import type { Outcome } from "../outcome.ts";
import { Proposer } from "./proposer.ts";
import { Sessions } from "./sessions.ts";

const limits = { pendingCommandsMax: 50, pendingBytesMax: 1_000, partBytesMax: 20, commandBytesMax: 100 };

/** A proposer, the parts that it has sent, and the state machine of its node. */
class Rig {
  readonly sent: Uint8Array[] = [];
  readonly executed: string[] = [];
  readonly outcomes = new Map<string, Outcome<string>>();
  /** Outcomes, in the order in which they came. */
  readonly ended: string[] = [];
  isConnected = true;
  sessions = new Sessions<string>(100);
  readonly proposer: Proposer<string>;
  #index = 1;
  #nonce = 1;

  constructor(overrides: Partial<typeof limits> = {}) {
    this.proposer = new Proposer<string>(
      { ...limits, ...overrides },
      {
        send: (part) => {
          if (this.isConnected) this.sent.push(part);
          return this.isConnected;
        },
      },
      () => this.#nonce++,
    );
  }

  submit(text: string, options: { deadlineMs?: number; signal?: AbortSignal } = {}): string | undefined {
    return this.proposer.submit(
      utf8(text),
      (outcome) => {
        if (this.outcomes.has(text)) throw new Error(`${text} was answered twice`);
        this.outcomes.set(text, outcome);
        this.ended.push(text);
      },
      { deadlineMs: 1_000, ...options },
    );
  }

  /** Commits a part: the local replica applies it. */
  commit(part: Uint8Array, nowMs = 0): void {
    const index = logIndex(this.#index++);
    for (const one of decodeParts(part)) {
      if (one.type === "open-session") {
        this.proposer.sessionOpened(one.nonce, this.sessions.open(index));
        continue;
      }
      this.sessions.touch(one.session, index, one.resultsBelow);
      let n = one.first;
      for (const command of one.commands) {
        const check = this.sessions.check(one.session, n);
        if (check === "gap") {
          this.proposer.outOfSequence(one.session);
          break;
        }
        if (check === "no-session") {
          this.proposer.noSession(one.session);
          break;
        }
        if (check === "next") {
          const text = fromUtf8(command);
          this.executed.push(text);
          this.sessions.record(one.session, `done ${text}`);
          this.proposer.executed(one.session, n, index, `done ${text}`, nowMs);
        }
        n++;
      }
    }
  }

  /** Flushes and commits until nothing more comes. */
  run(): void {
    for (let i = 0; i < 100; i++) {
      this.proposer.flush(0);
      const parts = this.sent.splice(0);
      if (parts.length === 0) return;
      for (const part of parts) this.commit(part);
    }
  }

  type(text: string): string {
    const outcome = this.outcomes.get(text);
    if (outcome === undefined) return "open";
    return outcome.type === "committed" ? "committed" : `${outcome.type}: ${outcome.reason}`;
  }
}

describe("Proposer", () => {
  test("commands are executed in the order of submit, each with its own result", () => {
    const rig = new Rig();
    const texts = Array.from({ length: 20 }, (_, i) => `c${i}`);
    for (const text of texts) rig.submit(text);
    rig.run();
    expect(rig.executed).toEqual(texts);
    expect(rig.outcomes.get("c7")).toMatchObject({ type: "committed", result: "done c7" });
    expect(rig.proposer.pendingCommands).toBe(0);
    expect(rig.proposer.pendingBytes).toBe(0);
    expect(rig.proposer.hasUnsent).toBe(false);
  });

  test("expire() ends all late commands immediately, sent or not, and the others continue", () => {
    const rig = new Rig();
    rig.submit("sent");
    rig.proposer.flush(0);
    for (const part of rig.sent.splice(0)) rig.commit(part); // the part that opens the session
    rig.proposer.flush(0);
    for (let i = 0; i < 20; i++) rig.submit(`c${i}`, { deadlineMs: i % 5 === 4 ? 5_000 : 1_000 });
    rig.proposer.expire(2_000);
    expect(rig.type("sent")).toBe("unknown: timeout");
    expect(rig.ended).toHaveLength(17);
    expect(rig.proposer.pendingCommands).toBe(5);
    rig.run();
    expect(rig.executed).toEqual(["sent", "c4", "c9", "c14", "c19"]);
    expect([rig.proposer.pendingCommands, rig.proposer.pendingBytes]).toEqual([0, 0]);
  });

  test("submit() rejects a command exactly above each limit", () => {
    const rig = new Rig({ pendingCommandsMax: 2, pendingBytesMax: 10, commandBytesMax: 6 });
    expect(rig.submit("1234567")).toBe("too-large");
    expect(rig.submit("123456")).toBeUndefined();
    expect(rig.submit("abcde")).toBe("overloaded");
    expect(rig.submit("abcd")).toBeUndefined();
    expect(rig.submit("")).toBe("overloaded");
    rig.run();
    expect(rig.submit("again")).toBeUndefined();
    rig.proposer.close();
    expect(rig.submit("late")).toBe("closed");
  });

  test("a lost part is sent again with all that follow, and no command is executed twice (proposer/go-back-n)", () => {
    const rig = new Rig();
    rig.submit("first");
    rig.run();
    for (const text of ["a234567890", "b234567890", "c234567890", "d234567890"]) rig.submit(text);
    rig.proposer.flush(0);
    const [lost, second] = rig.sent.splice(0);
    expect(lost).toBeDefined();
    if (second === undefined) throw new Error("two parts");
    rig.commit(second); // there is a gap, so nothing is executed, and everything is sent again
    expect(rig.executed).toEqual(["first"]);
    rig.run();
    rig.commit(second); // the old part arrives once more
    expect(rig.executed).toEqual(["first", "a234567890", "b234567890", "c234567890", "d234567890"]);
  });

  test("a part that was rejected and also arrived is executed once", () => {
    const rig = new Rig();
    rig.submit("open");
    rig.run();
    rig.submit("x");
    rig.proposer.flush(0);
    const [part] = rig.sent.splice(0);
    rig.proposer.resend(); // the leader changed
    rig.proposer.flush(0);
    const [again] = rig.sent.splice(0);
    if (part === undefined || again === undefined) throw new Error("sent twice");
    rig.commit(again);
    rig.commit(part);
    expect(rig.executed).toEqual(["open", "x"]);
    expect(rig.type("x")).toBe("committed");
  });

  test("a command that was never sent ends as rejected; one that was sent ends as unknown and keeps its number (proposer/sent-means-unknown)", () => {
    const rig = new Rig();
    rig.submit("open");
    rig.run();
    rig.submit("sent", { deadlineMs: 10 });
    rig.proposer.flush(0);
    const [part] = rig.sent.splice(0);
    rig.isConnected = false;
    rig.submit("unsent", { deadlineMs: 10 });
    rig.proposer.resend();
    rig.proposer.flush(0);
    rig.proposer.expire(9);
    expect(rig.type("sent")).toBe("open");
    rig.proposer.expire(10);
    expect(rig.type("sent")).toBe("unknown: timeout");
    expect(rig.type("unsent")).toBe("rejected: no-leader");
    rig.isConnected = true;
    rig.submit("next");
    if (part !== undefined) rig.commit(part);
    rig.run();
    expect(rig.executed).toEqual(["open", "sent", "next"]);
  });

  test("majorityLost() ends every call, and what was sent is executed once when the majority is back (proposer/sent-means-unknown)", () => {
    const rig = new Rig();
    rig.submit("open");
    rig.run();
    rig.submit("sent");
    rig.proposer.flush(0);
    rig.sent.splice(0); // lost with the majority
    rig.submit("unsent");
    const missing = [nodeId(2), nodeId(3)];
    const cause = new AlthingError("GROUP_NO_LEADER", "Cannot write: no majority");
    rig.proposer.majorityLost(missing, cause);
    expect(rig.outcomes.get("sent")).toEqual({ type: "unknown", reason: "no-majority", missing });
    expect(rig.outcomes.get("unsent")).toEqual({ type: "rejected", reason: "no-leader", leader: undefined, cause });
    rig.submit("next");
    rig.proposer.resend();
    rig.run();
    expect(rig.executed).toEqual(["open", "sent", "next"]);
  });

  test("an abort ends a call immediately with the right outcome, and leaves no listener", () => {
    const rig = new Rig();
    const abort = new AbortController();
    rig.submit("a", { signal: abort.signal });
    abort.abort();
    expect(rig.type("a")).toBe("rejected: no-leader");
    const other = new AbortController();
    rig.submit("b", { signal: other.signal });
    rig.run();
    other.abort();
    expect(rig.type("b")).toBe("committed");
  });

  test("if the session is evicted, sent commands end as unknown and the others continue in a new session", () => {
    const rig = new Rig({ partBytesMax: 4 });
    rig.submit("open");
    rig.run();
    for (let i = 0; i < 12; i++) rig.submit(`n${i}00`);
    rig.proposer.flush(0); // eight parts with one command each
    const parts = rig.sent.splice(0);
    expect(parts).toHaveLength(8);
    rig.sessions = new Sessions<string>(100); // other sessions have filled the table
    rig.sessions.open(logIndex(1));
    rig.sessions.open(logIndex(2));
    const [first] = parts;
    if (first === undefined) throw new Error("a part");
    rig.sessions.restore(new Sessions<string>(1).encode({ encode: utf8, decode: fromUtf8 }), {
      encode: utf8,
      decode: fromUtf8,
    });
    rig.commit(first);
    expect(Array.from({ length: 8 }, (_, i) => rig.type(`n${i}00`))).toEqual(Array(8).fill("unknown: session-expired"));
    expect(rig.type("n800")).toBe("open");
    rig.run();
    expect(rig.executed.slice(1)).toEqual(["n800", "n900", "n1000", "n1100"]);
  });

  test("restored() takes results from a snapshot, and reports the lost ones", () => {
    const rig = new Rig({ partBytesMax: 1 });
    rig.submit("open");
    rig.run();
    for (const text of ["a", "b", "c", "d"]) rig.submit(text);
    rig.proposer.flush(0);
    const kept = new Map([[3, "from afar"]]); // number 2 has lost its result, 4 and 5 were not executed
    rig.proposer.restored(
      () => 3,
      (_: SessionId, n) => (kept.has(n) ? { value: kept.get(n) ?? "" } : undefined),
      logIndex(9),
      0,
    );
    expect([rig.type("a"), rig.type("b"), rig.type("c")]).toEqual(["unknown: result-lost", "committed", "open"]);
    expect(rig.outcomes.get("b")).toMatchObject({ result: "from afar", index: 9 });
    expect(rig.proposer.nextNumber).toBe(6);
    rig.proposer.restored(
      () => undefined,
      () => undefined,
      logIndex(20),
      0,
    ); // now the session itself is gone
    expect([rig.type("c"), rig.type("d")]).toEqual(Array(2).fill("unknown: session-expired"));
  });

  test("nextNumber and answeredBelow continue across sessions, so a read after ended commands is released", () => {
    const rig = new Rig();
    for (const text of ["a", "b", "c"]) rig.submit(text);
    rig.run();
    rig.submit("d");
    rig.proposer.flush(0);
    const { nextNumber } = rig.proposer; // what a read of level `session` waits for
    rig.sessions = new Sessions(100); // the session was evicted
    rig.submit("e"); // after that read, and never sent in the ended session
    for (const part of rig.sent.splice(0)) rig.commit(part);
    rig.run();
    expect(rig.type("d")).toBe("unknown: session-expired");
    expect(rig.type("e")).toBe("committed");
    expect(rig.proposer.completedBelow).toBeGreaterThanOrEqual(nextNumber);
    expect(rig.proposer.nextNumber).toBe(nextNumber + 1);
  });

  test("isStuck() measures the time since the last progress, also for a session that does not open", () => {
    const rig = new Rig();
    rig.submit("a");
    expect(rig.proposer.isStuck(10_000, 100)).toBe(false);
    rig.proposer.flush(0);
    expect([rig.proposer.isStuck(100, 100), rig.proposer.isStuck(101, 100)]).toEqual([false, true]);
    rig.proposer.resend();
    expect(rig.proposer.hasUnsent).toBe(true);
    rig.run();
    rig.submit("b");
    rig.proposer.flush(200);
    expect([rig.proposer.isStuck(300, 100), rig.proposer.isStuck(301, 100)]).toEqual([false, true]);
  });

  test("a replica that applies each attempt to open a session after the next one was sent still gets one", () => {
    const rig = new Rig();
    rig.submit("a");
    rig.proposer.flush(0);
    rig.proposer.resend();
    rig.proposer.flush(200);
    const [first = new Uint8Array(), second = first] = rig.sent.splice(0);
    rig.commit(first);
    rig.proposer.flush(300);
    for (const part of [second, ...rig.sent.splice(0)]) rig.commit(part);
    expect(rig.proposer.pendingCommands).toBe(0);
  });

  test("close() ends every call, in order", () => {
    const rig = new Rig();
    rig.submit("open");
    rig.run();
    rig.submit("sent");
    rig.proposer.flush(0);
    rig.isConnected = false;
    rig.submit("unsent");
    rig.proposer.close();
    expect([rig.type("sent"), rig.type("unsent")]).toEqual(["unknown: closed", "rejected: closed"]);
    for (const part of rig.sent) rig.commit(part); // too late for a result
    expect(rig.ended).toEqual(["open", "sent", "unsent"]);
  });

  test("with any network faults: in order, at most once, rejected means never executed, and every call ends", async () => {
    const action = fc.oneof(
      fc.record({ type: fc.constant("submit" as const), size: fc.nat(12) }),
      fc.record({ type: fc.constant("flush" as const) }),
      fc.record({ type: fc.constant("commit" as const), which: fc.nat(20), again: fc.boolean() }),
      fc.record({ type: fc.constant("lose" as const), which: fc.nat(20) }),
      fc.record({ type: fc.constant("resend" as const) }),
      fc.record({ type: fc.constant("cut" as const), isConnected: fc.boolean() }),
      fc.record({ type: fc.constant("evict" as const) }),
      fc.record({ type: fc.constant("expire" as const) }),
    );
    // Some runs begin just before the proposer cuts the handled part off its queue.
    const before = fc.oneof({ weight: 9, arbitrary: fc.constant(0) }, fc.constant(1_024));
    await fc.assert(
      fc.property(before, fc.array(action, { maxLength: 120, size: "max" }), (answered, actions) => {
        const rig = new Rig();
        let count = 0;
        let taken = answered;
        while (count < answered) {
          for (let i = 0; i < 40 && count < answered; i++) rig.submit(`${count++}`);
          rig.run();
        }
        let nowMs = 0;
        for (const a of actions) {
          nowMs += 10;
          const at = (which: number): number => (rig.sent.length === 0 ? -1 : which % rig.sent.length);
          switch (a.type) {
            case "submit":
              if (rig.submit(`${count++}${"-".repeat(a.size)}`, { deadlineMs: nowMs + 200 }) === undefined) taken++;
              break;
            case "flush":
              rig.proposer.flush(nowMs);
              break;
            case "commit": {
              const i = at(a.which);
              const part = rig.sent[i];
              if (part === undefined) break;
              if (!a.again) rig.sent.splice(i, 1);
              rig.commit(part, nowMs);
              break;
            }
            case "lose":
              if (at(a.which) >= 0) rig.sent.splice(at(a.which), 1);
              break;
            case "resend":
              rig.proposer.resend();
              break;
            case "cut":
              rig.isConnected = a.isConnected;
              break;
            case "evict":
              for (let i = 0; i < 100; i++) rig.sessions.open(logIndex(1_000_000));
              break;
            case "expire":
              rig.proposer.expire(nowMs);
              break;
          }
        }
        rig.isConnected = true;
        for (let i = 0; i < 4; i++) {
          rig.proposer.resend(); // a lost part is not reported; housekeeping notices that the proposer is stuck
          rig.run();
        }
        const numbers = rig.executed.map((text) => Number.parseInt(text, 10));
        expect(numbers).toEqual([...new Set(numbers)].sort((x, y) => x - y));
        expect(rig.proposer.pendingCommands).toBe(0);
        const executed = new Set(rig.executed);
        const lies = [...rig.outcomes].filter(([text, outcome]) => {
          if (outcome.type === "unknown") return false;
          if (outcome.type === "rejected") return executed.has(text);
          return !executed.has(text) || outcome.result !== `done ${text}`;
        });
        expect(lies).toEqual([]);
        expect(rig.outcomes.size).toBe(taken);
      }),
      { numRuns: 200 },
    );
  });
});

test("an executed command is garbage immediately, although its place in the queue is kept for a while", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const rig = new Rig();
  const submit = (): WeakRef<object> => {
    const command = new Uint8Array(100);
    expect(rig.proposer.submit(command, () => undefined, { deadlineMs: 1_000 })).toBeUndefined();
    return new WeakRef(command.buffer);
  };
  const commands = [submit(), submit()];
  rig.run();
  expect(rig.proposer.pendingCommands).toBe(0);
  rig.sent.length = 0;
  await new Promise(setImmediate); // a target of a new WeakRef is kept until the end of the turn
  collect();
  expect(commands.filter((command) => command.deref() !== undefined)).toHaveLength(0);
});

test("no session has the id 0", () => {
  expect(new Sessions<string>(1).check(sessionId(0), 1)).toBe("no-session");
});
