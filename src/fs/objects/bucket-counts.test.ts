/** Quotas compared with one number, with any order of changes by several nodes, and with changes that meet. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { sleep } from "../../ports/clock.ts";
import { storedRows, TransactionRows } from "../namespace/transaction-rows.ts";
import { type Amount, type Counted, countChange, countedIn } from "./bucket-counts.ts";
import { ObjectStoreError } from "./object-store.ts";

const QUOTA = { bytes: 100, objects: 30 };
const nodes = ["n1", "n2", "n3"] as const;

class Bucket {
  readonly cluster = new MemoryCluster();
  readonly #databases = new Map(
    nodes.map((node) => [node, this.cluster.databaseOf(this.cluster.newGateway()).withValues(storedRows)]),
  );
  row: Counted = { id: "b1", what: "the bucket", quota: QUOTA, quotaNumber: 1 };

  /** Whether the change fits. */
  async count(node: (typeof nodes)[number], change: Amount): Promise<boolean> {
    const { row } = this;
    try {
      await this.#databases.get(node)?.transaction(async (tx) => {
        const rows = new TransactionRows(tx, tx);
        await countChange(rows, row, node, change);
        rows.flush();
      });
      return true;
    } catch (error) {
      if (error instanceof ObjectStoreError) return false;
      throw error;
    }
  }

  total(): Promise<Amount> {
    return this.cluster.until(countedIn(this.cluster.db.withValues(storedRows), "b1"));
  }
}

const step = fc.record({
  node: fc.constantFrom(...nodes),
  change: fc.oneof(
    { weight: 3, arbitrary: fc.record({ bytes: fc.integer({ min: 0, max: 40 }), objects: fc.constant(1) }) },
    { weight: 2, arbitrary: fc.record({ bytes: fc.integer({ min: -40, max: 0 }), objects: fc.constant(-1) }) },
    { weight: 1, arbitrary: fc.record({ bytes: fc.integer({ min: -40, max: 40 }), objects: fc.constant(0) }) },
  ),
  quota: fc.option(fc.record({ bytes: fc.integer({ min: 20, max: 150 }) }), { freq: 12 }),
});

test("bucket-quota/never-exceeded, bucket-quota/no-false-reject: a change is rejected exactly if the sum would exceed the quota, whichever node makes it", async () => {
  await fc.assert(
    fc.property(fc.array(step, { minLength: 20, maxLength: 60, size: "max" }), async (steps) => {
      const bucket = new Bucket();
      let total: Amount = { bytes: 0, objects: 0 };
      for (const { node, change, quota } of steps) {
        if (quota !== null) {
          bucket.row = { ...bucket.row, quota, quotaNumber: bucket.row.quotaNumber + 1 };
        }
        const { bytes = Infinity, objects = Infinity } = bucket.row.quota ?? {};
        const next = { bytes: total.bytes + change.bytes, objects: total.objects + change.objects };
        const fits = (change.bytes <= 0 || next.bytes <= bytes) && (change.objects <= 0 || next.objects <= objects);
        expect(await bucket.cluster.until(bucket.count(node, change))).toBe(fits);
        if (fits) total = next;
      }
      expect(await bucket.total()).toEqual(total);
    }),
    { numRuns: 20, seed: 7, endOnFailure: true },
  );
});

test("bucket-quota/never-exceeded: nodes that fill a bucket at the same time stop at the quota, and none of it is left", async () => {
  const bucket = new Bucket();
  bucket.row = { ...bucket.row, quota: { bytes: 100 } };
  const stored = nodes.map(async (node) => {
    let count = 0;
    while (await bucket.count(node, { bytes: 1, objects: 1 })) {
      count++;
      await sleep(bucket.cluster.link.clock, 1); // otherwise the first node is done before any time has passed
    }
    return count;
  });
  const counts = await bucket.cluster.until(Promise.all(stored));
  expect(await bucket.total()).toEqual({ bytes: 100, objects: 100 });
  expect(Math.min(...counts), `${counts.join(", ")}: no node is starved by the others`).toBeGreaterThan(10);
});
