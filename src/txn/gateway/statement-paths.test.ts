/** A gateway's synchronous responses against those with messages, and its checks at the boundaries of their batches. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { rowLockStrengths } from "../tablet-protocol.ts";
import type { Statement, StepResult } from "../transaction-service.ts";
import { BATCH_KEYS_MAX } from "./lock-check.ts";
import { KEYS_MAX } from "./locked-read.ts";

const key = fc.constantFrom("a", "ä", "m", "字").map(utf8);
const keys = fc.uniqueArray(key, { minLength: 1, maxLength: 3, selector: fromUtf8 });
const value = fc.option(fc.constantFrom("1", "2", "ü").map(utf8), { nil: undefined });
const guard = { key: utf8("guard"), value: utf8("1") };
const shared = utf8("b");

const statement: fc.Arbitrary<Statement> = fc.oneof(
  fc.record({ type: fc.constant("read"), keys, written: fc.nat(4) }, { requiredKeys: ["type", "keys"] }),
  fc.record({ type: fc.constant("read"), keys, lock: fc.constantFrom(...rowLockStrengths) }),
  fc.record({
    type: fc.constant("write"),
    writes: fc.array(
      fc.record({ key, value, locks: fc.boolean(), ifAbsent: fc.boolean() }, { requiredKeys: ["key", "value"] }),
      { maxLength: 2 },
    ),
  }),
  fc.record({ type: fc.constant("write"), writes: fc.array(fc.record({ key, value }), { maxLength: 2 }) }),
  keys.map(
    (all) =>
      ({
        type: "locked-read",
        keys: all,
        guard,
        lock: { shared, strength: "update" },
        waitMs: 0,
        isClientVisible: true,
      }) as const,
  ),
);

/** Without timestamps and transaction ids, which depend on the path. */
function shown(result: StepResult): unknown {
  if (result.type === "failed") return result.outcome.type;
  return result.type === "values" ? result.values : result;
}

test("two transactions get the same results whether their gateway leads the tablets or not", async () => {
  const steps = fc.array(
    fc.tuple(fc.nat(1), fc.oneof({ weight: 8, arbitrary: statement }, fc.constant("commit" as const))),
    { maxLength: 14, size: "max" },
  );
  await fc.assert(
    fc.property(steps, async (list) => {
      const play = async (isLocal: boolean): Promise<readonly unknown[]> => {
        const cluster = new MemoryCluster(["n"]);
        cluster.link.readsNow = isLocal;
        const begin = () => cluster.gateway.begin({ level: "read-committed", lockMs: 0 });
        await cluster.until(begin().commit([guard, { key: utf8("a"), value: utf8("0") }]));
        const open = [begin(), begin()];
        const results: unknown[] = [];
        for (const [i, step] of list) {
          const transaction = open[i] ?? begin();
          if (step === "commit") {
            results.push((await cluster.until(transaction.commit([]))).type);
            open[i] = begin();
            await cluster.pass(5);
          } else results.push(shown(await cluster.until(transaction.run([], step))));
        }
        return results;
      };
      expect(await play(true)).toEqual(await play(false));
    }),
    { seed: 26, numRuns: process.env["ALTHING_LONG"] === "1" ? 5_000 : 200 },
  );
});

const numbered = (count: number): readonly Uint8Array[] =>
  Array.from({ length: count }, (_, i) => utf8(`é${1_000 + i}`));

test.each([0, 1, 2, BATCH_KEYS_MAX - 1, BATCH_KEYS_MAX, BATCH_KEYS_MAX + 1])(
  "isolation/key-exists: a duplicate is not reported if lock %i of more than one batch was lost",
  async (lost) => {
    const cluster = new MemoryCluster();
    const begin = () => cluster.gateway.begin({ level: "read-committed" });
    const locked = numbered(BATCH_KEYS_MAX + 2);
    const transaction = begin();
    await cluster.until(transaction.run([], { type: "lock", keys: locked, strength: "update" }));
    cluster.link.changeLeaders();
    await cluster.until(begin().commit([guard, { key: locked[lost] ?? shared, value: guard.value }]));
    const insert = transaction.run([], { type: "write", writes: [{ ...guard, ifAbsent: true, locks: true }] });
    expect(shown(await cluster.until(insert))).toBe("retry");
  },
);

test.each([1, 2, KEYS_MAX - 1, KEYS_MAX])(
  "lock-order/no-later-locks: a locked read of %i keys holds none after the one that it waits for",
  async (count) => {
    const rows = numbered(count);
    for (const busy of new Set([0, count >> 1, count - 1])) {
      const cluster = new MemoryCluster();
      const begin = () => cluster.gateway.begin({ level: "read-committed" });
      await cluster.until(begin().commit([guard, ...rows.map((row) => ({ key: row, value: guard.value }))]));
      const [holder, reader] = [begin(), begin()];
      await cluster.until(holder.run([], { type: "lock", keys: rows.slice(busy, busy + 1), strength: "update" }));
      const lock = { shared, strength: "update" } as const;
      const read = reader.run([], {
        type: "locked-read",
        keys: rows,
        guard,
        lock,
        waitMs: 5_000,
        isClientVisible: true,
      });
      await cluster.pass(5);
      const rest = holder.run([], { type: "lock", keys: rows.slice(busy), strength: "update", waitMs: 0 });
      expect(await cluster.until(rest)).toEqual({ type: "locked" });
      await cluster.until(holder.commit([{ key: rows[busy] ?? shared, value: utf8("new") }]));
      expect(shown(await cluster.until(read))).toEqual(rows.map((_, i) => (i === busy ? utf8("new") : guard.value)));
    }
  },
);

test("validation/absent-key: key-share on a missing key does not replace the check that it is still missing", async () => {
  const cluster = new MemoryCluster();
  const begin = () => cluster.gateway.begin({ level: "read-committed" });
  const transaction = begin();
  await cluster.until(transaction.run([], { type: "lock", keys: [guard.key], strength: "key-share" }));
  await cluster.until(transaction.run([], { type: "write", writes: [{ ...guard, ifAbsent: true }] }));
  expect((await cluster.until(begin().commit([{ ...guard, strength: "no-key-update" }]))).type).toBe("committed");
  expect((await cluster.until(transaction.commit([]))).type).toBe("retry");
});
