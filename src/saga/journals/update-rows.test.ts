import { expect, test } from "vitest";
import { encodeUpdate } from "../updates.ts";
import { type JournalRow, key, lastOf, type RowScanner } from "./journal-rows.ts";
import { readUpdates } from "./update-rows.ts";

/** Reads 200 updates as a stream does. A scan transfers all rows up to its limit, as a remote one does. */
async function streamed(chars: number): Promise<{ readonly transferred: number; readonly scans: number }> {
  const data = JSON.stringify("a".repeat(chars));
  const ids = Array.from({ length: 200 }, (_, index) => index + 1);
  const rows = ids.map((id): JournalRow => [key("published", "r", id), encodeUpdate({ id, type: "progress", data })]);
  const cost = { transferred: 0, scans: 0 };
  const scanner: RowScanner = {
    async *scan({ from = [], limit }) {
      const page = rows.slice(Number(lastOf(from)) - 1).slice(0, limit);
      cost.transferred += page.length;
      cost.scans++;
      yield* page;
    },
  };
  const received: number[] = [];
  for (let after = 0; after < ids.length; after = received.length)
    received.push(...(await readUpdates(scanner, "r", after)).map(({ id }) => id));
  expect(received).toEqual(ids);
  return cost;
}

test.each([60_000, 20_000, 2_000])("updates of %i characters are transferred once", async (chars) => {
  expect((await streamed(chars)).transferred).toBeLessThan(220);
});

test("a page of small updates needs two scans", async () => {
  expect(await streamed(10)).toEqual({ transferred: 200, scans: 8 });
});
