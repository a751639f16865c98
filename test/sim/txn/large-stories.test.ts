/** Large transactions in situations that random runs rarely reach, or that take minutes. */
import { expect, it } from "vitest";
import { utf8 } from "../../../src/base/bytes.ts";
import type { Savepoint } from "../../../src/txn/gateway/transaction-state.ts";
import { batchOf, read, write, writeAll } from "../../../src/txn/testing/programs.ts";
import type { Program, Step } from "../../../src/txn/testing/world-gateway.ts";
import { Story } from "./rig.ts";

const large = { level: "read-committed", bufferRowsMax: 1, lockMs: 60_000, statementMs: 120_000 } as const;
const ingest = (value: unknown, ...keys: string[]): Extract<Step, { readonly type: "ingest" }> => ({
  type: "ingest",
  batch: batchOf(
    keys.map((key) => [key, value]),
    { strength: "update" },
  ),
});

/** Reads a key that no other transaction writes, until `isDone`. */
function* idle(isDone: () => boolean): Generator<Step, void, unknown> {
  while (!isDone()) yield { type: "read", keys: [utf8("idle")] };
}

it("flush/locks-handed-over: a lock that was lost before its flush fails the transaction", () => {
  const story = new Story();
  story.put({ a: 1 });
  let [isLocked, mayContinue] = [false, false];
  const seen = story.begin(
    (function* (): Program {
      const value = Number(yield* read("a", "update"));
      isLocked = true;
      yield* idle(() => mayContinue);
      yield ingest(value + 1, "a");
      return "commit";
    })(),
    { level: "read-committed" },
  );
  story.world.run(story.world.nowMs + 1_000, () => isLocked);
  story.tablet("a").loseLeader();
  story.wait(2_000);
  story.run(writeAll({ a: 10 }), { gateway: 1 });
  mayContinue = true;
  story.wait(2_000);
  expect([seen.end, story.get(["a"])]).toEqual([{ type: "retry", why: "changed" }, [10]]);
});

it("flush/waits-in-queue: a deadlock between two runs is detected, and the victim continues from its savepoint", () => {
  const story = new Story();
  const results: string[] = [];
  let holders = 0;
  function* crossing(name: string, first: string, second: string): Program {
    const savepoints: Savepoint[] = [];
    yield ingest(name, `t-${name}`);
    yield { type: "savepoint", keep: (savepoint) => void savepoints.push(savepoint) };
    yield ingest(name, first);
    holders++;
    yield* idle(() => holders === 2);
    const result = yield ingest(name, second);
    results.push(
      `${name} ${result.type === "failed" && result.outcome.type === "aborted" ? result.outcome.why.type : result.type}`,
    );
    if (result.type === "failed") for (const savepoint of savepoints) yield { type: "roll-back-to", savepoint };
    return "commit";
  }
  story.begin(crossing("older", "a", "m"), large);
  story.wait(5);
  story.begin(crossing("younger", "m", "a"), { ...large, gateway: 1 });
  story.wait(2_000);
  expect(results).toEqual(["younger deadlock", "older ingested"]);
  expect(story.get(["a", "m", "t-older", "t-younger"])).toEqual(["older", "older", "older", "younger"]);
  story.world.settle();
});

it("safe-point/open-runs: outlasts the history many times, with splits and new leaders, and then uses another tablet", () => {
  const story = new Story({ historyMs: 1_000 });
  story.put({ a: 0, c: 0, e: 0 });
  let isHolding = true;
  const seen = story.begin(
    (function* (): Program {
      yield ingest(1, "a", "c", "e");
      while (isHolding) yield { type: "scan", range: { from: utf8("a"), to: utf8("b") }, reverse: false, limit: 1 };
      yield* write("t", Number(yield* read("e")) + 1);
      return "commit";
    })(),
    { ...large, level: "serializable" },
  );
  for (const key of ["b", "d", "e"]) {
    story.wait(2_000);
    story.tablet(key).splitAt(utf8(key));
    story.wait(2_000);
    story.tablet(key).loseLeader();
    story.world.declareMerge(story.tablet("a"));
  }
  expect(story.get(["a", "c", "e"])).toEqual([0, 0, 0]);
  isHolding = false;
  story.wait(3_000);
  expect([seen.end?.type, story.get(["a", "c", "e", "t"])]).toEqual(["committed", [1, 1, 1, 2]]);
  story.world.settle();
});

it("row-sender/bounded: has four requests in flight, or one if it must lock in key order", () => {
  for (const [isOrdered, expected] of [
    [false, 4],
    [true, 1],
  ] as const) {
    const story = new Story();
    let [inFlight, most] = [0, 0];
    story.onSend = ({ type }) => {
      if (type === "flush") most = Math.max(most, ++inFlight);
    };
    story.onWrite = (_, when) => {
      if (when === "applied") inFlight--;
    };
    const program = (function* (): Program {
      const first = yield { type: "read", keys: [utf8("a")] };
      const at = isOrdered && first.type === "values" ? first.at : undefined;
      yield { ...ingest(1, ...Array.from({ length: 20 }, (_, i) => `k${10 + i}`)), at };
      return "commit";
    })();
    expect([story.run(program, { ...large, flushBytes: 1 }).type, most]).toEqual(["committed", expected]);
  }
});
