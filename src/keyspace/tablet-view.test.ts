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
