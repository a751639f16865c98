import * as fc from "fast-check";
import { expect, test } from "vitest";
import { str, tuple, u32 } from "../codecs.ts";
import { lines } from "../formats/lines.ts";
import { identityReduce } from "../identity-reduce.ts";
import { runInline } from "../inline.ts";
import { type AnyJob, job } from "../job.ts";
import { GroupBuffer } from "./group-buffer.ts";
import { hashPartitioner } from "./partitioner.ts";
import { type MapBuffer, RecordBuffer } from "./record-buffer.ts";
import { shufflePlan } from "./shuffle-plan.ts";

const options = { input: lines(), value: str, map: () => undefined, reduce: identityReduce };
const plans = {
  strings: shufflePlan(job(options) as unknown as AnyJob),
  tuples: shufflePlan(job({ ...options, key: tuple(str, u32), groupBy: 1 }) as unknown as AnyJob),
};

function recordsOf(buffer: MapBuffer, pairs: readonly (readonly [unknown, unknown])[]): readonly string[] {
  const found: string[] = [];
  for (const [key, value] of pairs) {
    try {
      buffer.add(key, value);
    } catch {
      found.push("rejected");
    }
  }
  for (const records = buffer.sorted(); records.next();) {
    const { partition, bytes, keyAt, keyEnd, valueEnd } = records;
    found.push(`${partition} ${bytes.subarray(keyAt, keyEnd).toHex()} ${bytes.subarray(keyEnd, valueEnd).toHex()}`);
  }
  buffer.clear();
  return found;
}

test("group-buffer/arrival-order it gives what a record buffer gives, also after rejected records", async () => {
  const text = fc.constantFrom<unknown>("", "a", "a", "a\0", "é", "long key ".repeat(3), "x".repeat(2_000), 5);
  const runs = fc.array(fc.tuple(text, fc.nat(1), fc.array(text, { maxLength: 6 })), { maxLength: 12 });
  await fc.assert(
    fc.property(fc.constantFrom("strings", "tuples"), runs, runs, (kind, first, second) => {
      const grouped = new GroupBuffer(plans[kind], hashPartitioner(3), 1e6);
      const plain = new RecordBuffer(plans[kind], hashPartitioner(3), 1e6);
      for (const round of [first, second]) {
        const pairs = round.flatMap(([key, n, values]) =>
          values.map((value) => [kind === "strings" ? key : [key, n], value] as const),
        );
        expect(recordsOf(grouped, pairs)).toEqual(recordsOf(plain, pairs));
      }
      grouped.close();
    }),
    { numRuns: 150, seed: 1 },
  );
});

test("group-buffer/arrival-order records keep their order when distinct keys end the grouping", () => {
  const keys = Array.from({ length: 20_000 }, (_, i) => (i % 500 === 0 ? "again" : String((i * 7_919) % 20_011)));
  const map = (key: string, emit: (key: string, value: string) => void, { offset }: { offset: number }): void =>
    emit(key, String(offset));
  const sorted = keys.map((key, i) => [key, i] as const).sort(([a], [b]) => Number(a > b) - Number(a < b));
  const { text } = runInline(job({ ...options, map }), { input: keys });
  expect(text).toBe(sorted.map(([key, i]) => `${key}\t${i}\n`).join(""));
});
