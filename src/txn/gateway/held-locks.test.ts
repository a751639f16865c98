/** What a transaction remembers of its row locks, against a list of all grants. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { rankOf } from "../lock-strength.ts";
import type { LockStrength } from "../tablet-protocol.ts";
import { HeldLocks } from "./held-locks.ts";

const strengths: readonly LockStrength[] = ["key-share", "share", "no-key-update", "update"];

interface Grant {
  readonly key: string;
  readonly strength: LockStrength;
  readonly seen: Timestamp;
  readonly grant: number;
}

describe("HeldLocks", () => {
  test("held-locks/first-grant: a lock that was lost and taken again is checked as it was first granted", () => {
    const locks = new HeldLocks();
    const key = utf8("a");
    expect(locks.add(key, "update", { seen: timestamp(10), grant: 1 })).toBe(false);
    expect(locks.add(key, "update", { seen: timestamp(15), grant: 7 })).toBe(true); // T2 has written it at 15
    expect(locks.toCheck([], undefined, true)).toEqual([{ key, strength: "update", seen: 10, grant: 1 }]);
  });

  test.each(strengths)(
    "held-locks/first-grant, isolation/no-retry: an upgrade from key-share to %s is checked against the version that it saw",
    (strength) => {
      const locks = new HeldLocks();
      const key = utf8("ä");
      locks.add(key, "key-share", { seen: timestamp(10), grant: 1 });
      expect(locks.add(key, strength, { seen: timestamp(15), grant: 1 })).toBe(false); // an update has passed at 15
      expect(locks.toCheck([], undefined, true)).toEqual([{ key, strength, seen: 15, grant: 1 }]);
      locks.rollBackTo(1);
      expect(locks.toCheck([], undefined, true)).toEqual([{ key, strength: "key-share", seen: 15, grant: 1 }]);
    },
  );

  test("held-locks/first-grant: keeps the first grant of each key and its greatest strength, over any mix of grants and savepoints", async () => {
    const granted = fc.record({
      type: fc.constant("take" as const),
      key: fc.constantFrom("a", "b", "c"),
      strength: fc.constantFrom(...strengths),
      isLost: fc.boolean(),
      isChanged: fc.boolean(),
    });
    const dropped = fc.record({ type: fc.constant("drop" as const), count: fc.nat(3) });
    const steps = fc.array(fc.oneof({ weight: 5, arbitrary: granted }, dropped), { maxLength: 30, size: "max" });
    await fc.assert(
      fc.property(steps, (list) => {
        const locks = new HeldLocks();
        let grants: Grant[] = [];
        let now = 0;
        /** The position before each change that is not rolled back. */
        const positions: number[] = [];
        const last = new Map<string, Pick<Grant, "seen" | "grant">>();
        for (const step of list) {
          if (step.type === "drop") {
            const changes = grants.filter(({ key, strength }, i) =>
              grants.slice(0, i).every((one) => one.key !== key || rankOf(one.strength) < rankOf(strength)),
            );
            const gone = locks.rollBackTo(positions.splice(step.count)[0] ?? locks.position).map(fromUtf8);
            expect(new Set(gone)).toEqual(new Set(changes.slice(step.count).map(({ key }) => key)));
            grants = changes.slice(0, step.count);
            continue;
          }
          const { key, strength, isLost, isChanged } = step;
          const before = last.get(key) ?? { seen: timestamp(1), grant: 0 };
          // Another transaction can write the key only while the lock is lost.
          const seen = isLost && isChanged ? timestamp(++now + 1) : before.seen;
          const response = { seen, grant: isLost || before.grant === 0 ? ++now : before.grant };
          last.set(key, response);
          grants.push({ key, strength, ...response });
          const first = grants.find((one) => one.key === key);
          const { position } = locks;
          expect(locks.add(utf8(key), strength, response)).toBe(first !== undefined && response.seen > first.seen);
          if (locks.position > position) positions.push(position);
        }
        const expected = [...new Set(grants.map(({ key }) => key))].sort().map((key) => {
          const own = grants.filter((one) => one.key === key);
          const [first] = own;
          const strength = own.map((one) => one.strength).reduce((a, b) => (rankOf(b) > rankOf(a) ? b : a));
          return { key: utf8(key), strength, seen: first?.seen, grant: first?.grant };
        });
        expect(locks.toCheck([], undefined, true)).toEqual(expected);
        expect(locks.count).toBe(expected.length);
      }),
      { seed: 6, numRuns: 200 },
    );
  });
});

test("lock-order/spare-locks: a statement that starts again keeps the upgrade of its table lock, and a rollback undoes it", () => {
  const [locks, table, row] = [new HeldLocks(), Uint8Array.of(1), Uint8Array.of(2)];
  locks.add(table, "table-share", { seen: timestamp(10), grant: 1 });
  const { position } = locks;
  locks.add(table, "key-share", { seen: timestamp(10), grant: 1 });
  locks.add(row, "update", { seen: timestamp(10), grant: 2 });
  expect(locks.abandon(position).map(({ key }) => key)).toEqual([row]);
  expect(locks.strengthOf(table)).toBe("share-row-exclusive");
  expect(locks.rollBackTo(position)).toEqual([table]);
  expect(locks.strengthOf(table)).toBe("table-share");
});

test("lock-order/spare-locks: a statement that starts again keeps a table lock that it has made exclusive", () => {
  const [locks, table] = [new HeldLocks(), Uint8Array.of(1)];
  locks.add(table, "key-share", { seen: timestamp(10), grant: 1 });
  locks.add(table, "update", { seen: timestamp(10), grant: 1 });
  expect(locks.abandon(0).map(({ strength }) => strength)).toEqual(["update"]);
  expect(locks.strengthOf(table)).toBe("key-share");
});
