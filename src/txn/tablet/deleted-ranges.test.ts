/**
 * tablet-leader/deleted-ranges: scans that jump over deleted keys see what scans of the state see. And they do jump.
 */
// @slow
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { TabletResponse } from "../tablet-protocol.ts";
import { TabletRig, writeOf } from "../testing/tablet-rig.ts";

const keyOf = (i: number): string => String(i).padStart(4, "0");
const rangeOf = (from: number, to: number): KeyRange => ({ from: utf8(keyOf(from)), to: utf8(keyOf(to)) });

function scan(rig: TabletRig, range: KeyRange, at: Timestamp, limit: number): TabletResponse | undefined {
  const id = rig.send({ type: "scan", at, range, limit, transaction: undefined, reverse: false });
  const response = rig.response(id);
  if (response === undefined) rig.step({ type: "cancel", id }); // it waits for a writer
  return response;
}

test.each(Array.from({ length: 40 }, (_, seed) => seed))("scans miss no row, seed %i", (seed) => {
  const KEYS = 12;
  const random = new Prng(seed);
  const [deletedRangesMax, deletedKeysMin, deletedAgeMicros] = [
    1 + random.below(4),
    1 + random.below(2),
    random.below(4),
  ];
  const rig = new TabletRig({ limits: { deletedRangesMax, deletedKeysMin, deletedAgeMicros, scanSkipsMax: 5 } });
  const ends: (() => void)[] = [];
  for (let step = 0; step < 400; step++) {
    const key = keyOf(random.below(KEYS));
    const writes = [writeOf(key, random.below(4) === 0 ? "x" : undefined)];
    const transaction = rig.begin();
    const choice = random.below(10);
    if (choice < 2) rig.commit(transaction, { writes });
    else if (choice === 2) {
      const at = rig.now();
      const id = rig.prepare(transaction, { writes }, { at, anchor: key });
      const decision = { type: "committed", attempt: 1, at } as const;
      ends.push(() => {
        if (rig.response(id)?.type === "yes") rig.send({ type: "resolve", transaction, decision, keys: [utf8(key)] });
      });
    } else if (choice < 5) {
      rig.applyAll();
      if (random.below(2) === 0) ends.shift()?.();
    } else {
      const range = rangeOf(random.below(3), KEYS - random.below(3));
      const at = timestamp(Math.max(1, rig.now() - random.below(random.below(4) === 0 ? 60 : 8)));
      const page = scan(rig, range, at, 1 + random.below(5));
      if (page?.type !== "rows") continue;
      const wanted = [...rig.tablet.scan({ from: range.from, to: page.more ?? range.to }, { at })];
      expect(page.rows.map(([found]) => fromUtf8(found))).toEqual(wanted.map(([found]) => fromUtf8(found)));
    }
  }
});

test("the head of a queue is found in one request, also behind a job that stays", () => {
  const JOBS = 300;
  const rig = new TabletRig({ limits: { scanSkipsMax: 20, deletedKeysMin: 4, deletedAgeMicros: 10 } });
  rig.commit(rig.begin(), { writes: Array.from({ length: JOBS }, (_, i) => writeOf(keyOf(i), "job")) });
  rig.applyAll();
  const STAYS = 50;
  for (let i = 0; i < JOBS - 2; i++) {
    const page = scan(rig, rangeOf(0, JOBS), rig.now(), 2);
    const keys = page?.type === "rows" ? page.rows.map(([key]) => fromUtf8(key)) : [];
    expect(keys).toEqual((i > STAYS ? [STAYS, i] : [i, i + 1]).map(keyOf));
    if (i !== STAYS) rig.commit(rig.begin(), { writes: [writeOf(keyOf(i), undefined)] });
    rig.applyAll();
  }
});
