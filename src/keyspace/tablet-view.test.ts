import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { groupId } from "../base/ids.ts";
import { Slab } from "../base/slab.ts";
import { TIMESTAMP_ZERO, timestamp } from "../base/timestamp.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { EVERY_KEY } from "./key-range.ts";
import { Memtable } from "./memtable.ts";
import { TabletKeys } from "./stored-keys.ts";
import { storeVersion } from "./stored-version.ts";
import { TabletView } from "./tablet-view.ts";

test("cached versions do not retain the blocks of the engine's rows (tablet-view/cached-newest)", () => {
  const at = timestamp(10);
  const value = new Uint8Array(100).fill(7);
  let lookups = 0;
  const view = new TabletView({
    range: EVERY_KEY,
    horizon: TIMESTAMP_ZERO,
    layers: [new Memtable(at)],
    keys: new TabletKeys(1, groupId(2)),
    latin1: nodeKernels.latin1,
    engine: {
      // Each value is in another block, as when scans run between the lookups.
      get: () => {
        lookups++;
        return storeVersion({ timestamp: at, value }, new Slab(8 * 1024));
      },
      range: () => [],
      readPart: () => expect.unreachable(),
    },
  });
  const readAll = (): readonly (Uint8Array | undefined)[] =>
    Array.from({ length: 500 }, (_, i) => view.get(utf8(`key ${i}`), at)?.value);
  readAll();
  const cached = readAll();
  expect([lookups, cached.at(0), cached.at(-1)]).toEqual([500, value, value]);
  const blocks = [...new Set(cached.map((bytes) => bytes?.buffer))];
  expect(blocks.reduce((sum, block) => sum + (block?.byteLength ?? 0), 0)).toBeLessThan(2 * 500 * value.length);
});

test("tablet-view/newer-replaces: of two memtables with the same timestamp for a key, the newer one counts", () => {
  const [key, at] = [utf8("key"), timestamp(10)];
  const layers = ["newer", "older"].map((value) => {
    const layer = new Memtable(timestamp(20)); // so that a lookup does not end at the first layer
    layer.putVersion(nodeKernels.latin1(key), key, { timestamp: at, value: utf8(value) });
    return layer;
  });
  const view = new TabletView({
    range: EVERY_KEY,
    horizon: TIMESTAMP_ZERO,
    layers,
    keys: new TabletKeys(1, groupId(2)),
    latin1: nodeKernels.latin1,
    engine: { get: () => undefined, range: () => [], readPart: () => expect.unreachable() },
  });
  const scanned = [...view.scan(EVERY_KEY, { at })].map(([, { value }]) => value);
  expect([view.get(key, at)?.value, ...scanned]).toEqual([utf8("newer"), utf8("newer")]);
});
