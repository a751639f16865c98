/**
 * Orders the ON UPDATE CASCADE checks of a large statement through temporary files. `references.ts` orders each chunk.
 *
 * cascade-order/vacated-first. Children move to a key only after the children of its previous owner have left it.
 *
 * Keys that decrease go in ascending order, and keys that increase in descending order. After `SET id = id + 1`, 2 → 3
 * comes before 1 → 2. That is not enough if an increasing key replaces a decreasing one, or the reverse. Then all
 * checks of the foreign key are one chunk.
 */
import { ByteWriter, compareBytes, EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { ExternalSort } from "../storage/external-sort.ts";
import type { StreamContext } from "../storage/write-stream.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { CHECK_BYTES } from "./change-work.ts";
import { chunksOf, formatOf, type ParentCheck, parentKeyOf, valuesOf, withValues } from "./constraint-check.ts";

const [DOWN, UP] = [0, 1];
const PAUSE_RECORDS = 1_024;

/** `checks`: cascades of updates of one foreign key. Fails with 53200 if they must be one chunk, and are too many. */
export async function* orderedCascades(
  checks: readonly ParentCheck[],
  { types, budget }: SqlEnvironment,
  context: StreamContext,
): AsyncGenerator<readonly ParentCheck[]> {
  const [first] = checks;
  if (first === undefined) return;
  const [format, out] = [formatOf(first, types), new ByteWriter()];
  const [moves, ends] = [new ExternalSort(context), new ExternalSort(context)];
  try {
    let count = 0;
    for await (const chunk of chunksOf(checks, types)) {
      for (const check of chunk) {
        const [from, to] = [parentKeyOf(check, check.from, types), parentKeyOf(check, check.to ?? [], types)];
        const direction = compareBytes(from, to) < 0 ? UP : DOWN;
        for (const key of [from, to]) ends.buffer.add(direction, key, 0, key.length, EMPTY_BYTES, 0, 0);
        // No key is a prefix of another, so inverting its bytes reverses the order.
        const position = direction === UP ? from.map((byte) => ~byte) : from;
        format.write(out.clear(), valuesOf(check));
        moves.buffer.add(0, position, 0, position.length, out.finish(), 0, out.length);
        if (++count % PAUSE_RECORDS === 0) await context.pause();
      }
      await moves.spillIfFull();
      await ends.spillIfFull();
    }
    const size = (await changesDirection(ends, context)) ? count : context.batchSizes.checks;
    budget.checkCapacity(CHECK_BYTES * Math.min(size, count));
    const chunk: ParentCheck[] = [];
    for (const records = await moves.sorted(); await records.next();) {
      for (const row of format.readRows(records.value, 1).rows) chunk.push(withValues(first, row));
      if (chunk.length >= size) yield chunk.splice(0);
      else if (chunk.length % PAUSE_RECORDS === 0) await context.pause();
    }
    if (chunk.length > 0) yield chunk;
  } finally {
    moves.close();
    ends.close();
  }
}

/** Whether some key is left in one direction, and taken in the other. */
async function changesDirection(ends: ExternalSort, context: StreamContext): Promise<boolean> {
  const records = await ends.sorted();
  let [key, direction]: [Uint8Array, number] = [EMPTY_BYTES, DOWN];
  for (let count = 1; await records.next(); count++) {
    if (records.tag !== direction && equalBytes(records.key, key)) return true;
    [key, direction] = [records.key, records.tag];
    if (count % PAUSE_RECORDS === 0) await context.pause();
  }
  return false;
}
