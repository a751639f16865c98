/** The programs of ANALYZE and DDL on a real store, against its plain scan. */
import { describe, expect, test, vi } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { groupId } from "../../base/ids.ts";
import { Prng } from "../../base/prng.ts";
import { timestamp } from "../../base/timestamp.ts";
import { MapEngine } from "../../coordination/testing/map-engine.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { EVERY_KEY, type KeyRange } from "../../keyspace/key-range.ts";
import { RowKind } from "../../keyspace/runs/block.ts";
import { Segment } from "../../keyspace/runs/segment.ts";
import { SegmentWriter } from "../../keyspace/runs/segment-writer.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import { TabletStore } from "../../keyspace/tablet-store.ts";
import { fuzzClock } from "../../keyspace/testing/store-fuzzer.ts";
import type { Row } from "../transaction-service.ts";
import { computeOnCore } from "./core-programs.ts";
import { PACKING_PROGRAM, PackedPage } from "./packing-program.ts";
import { sampledPage, sampleProgram } from "./sample-program.ts";
import { VALUE_OFFSET } from "./stored-value.ts";

const ROWS = 40_000;
const keyOf = (id: number): Uint8Array => utf8(`table${100_000 + id}`);
const valueOf = (id: number, at: number): Uint8Array => utf8(`${"-".repeat(VALUE_OFFSET)}${100_000 + id}@${at}`);
const RANGE: KeyRange = { from: keyOf(777), to: keyOf(ROWS - 333) };

class Table {
  readonly store = new TabletStore({
    tablet: groupId(1),
    range: EVERY_KEY,
    sharedEngine: new SharedEngine(new MapEngine(kernels), (error) => expect.fail(error.message)),
    kernels,
    clock: fuzzClock,
  });

  /** Commits a large transaction, with a segment for each 400 rows. */
  load(at: number, kind: RowKind, isWritten: (id: number) => boolean): this {
    const ids = Array.from({ length: ROWS }, (_, id) => id).filter(isWritten);
    for (let from = 0; from < ids.length; from += 400) {
      const writer = new SegmentWriter({ kernels, blockBytes: 256 });
      for (const id of ids.slice(from, from + 400))
        writer.add(keyOf(id), kind === RowKind.put ? valueOf(id, at) : undefined, kind);
      this.store.addToRun("load", { segment: writer.finish(), range: EVERY_KEY, firstSequence: 0, meta: utf8("") });
    }
    this.store.commitRun("load", timestamp(at));
    return this;
  }

  pages(program: Uint8Array, at: number): readonly (readonly Row[])[] {
    const pages: (readonly Row[])[] = [];
    for (let from: Uint8Array | undefined = RANGE.from; from !== undefined;) {
      const range = { from, to: RANGE.to };
      const request = {
        type: "compute",
        range,
        at: timestamp(at),
        limit: 256,
        program,
        transaction: undefined,
      } as const;
      const response = computeOnCore(request, (part) => this.store.exportRange(part));
      if (response.type !== "computed") expect.fail("the program has not run");
      pages.push(response.rows);
      from = response.more;
    }
    return pages;
  }

  sample(fraction: number, at: number): { readonly count: number; readonly values: readonly string[] } {
    const pages = this.pages(sampleProgram({ fraction, seed: 1 }), at).map((page) => sampledPage(page, 0, new Prng(1)));
    const values = pages.flatMap(({ rows }) => rows.map(([, value]) => fromUtf8(value)));
    return { count: pages.reduce((sum, { count }) => sum + count, 0), values };
  }

  scan(at: number): readonly (readonly [string, string])[] {
    const rows = [...this.store.scan(RANGE, { at: timestamp(at) })];
    return rows.map(([key, { value }]) => [fromUtf8(key), fromUtf8(value?.subarray(VALUE_OFFSET) ?? utf8("deleted"))]);
  }
}

/** Loaded at 10. Rows are updated at 20, deleted at 30, locked at 40, and changed in the memtable at 50. */
function changedTable(): Table {
  const table = new Table()
    .load(10, RowKind.put, () => true)
    .load(20, RowKind.put, (id) => id < ROWS / 2 && id % 2 === 0)
    .load(30, RowKind.delete, (id) => id > ROWS / 4 && id % 3 === 0)
    .load(40, RowKind.lock, (id) => id % 7 === 0);
  for (let id = 0; id < ROWS; id += 50)
    table.store.putVersion(keyOf(id), {
      timestamp: timestamp(50),
      value: id % 100 === 0 ? valueOf(id, 50) : undefined,
    });
  return table;
}
const changed = changedTable();

test.each([10, 50])("the packed rows are those of a scan at %i", (at) => {
  const rows = changed.pages(PACKING_PROGRAM, at).flatMap((page) => new PackedPage(page).take(ROWS));
  expect(rows.map((row) => row.map(fromUtf8).join()).join()).toBe(changed.scan(at).join());
});

describe("sample/uniform", () => {
  test("a loaded table is counted exactly, and only the blocks of the sample are read", () => {
    const table = new Table().load(10, RowKind.put, () => true);
    const blocks = vi.spyOn(Segment.prototype, "blocks");
    const { count, values } = table.sample(0.01, 10);
    const read = blocks.mock.calls.reduce((sum, [first, end]) => sum + end - first, 0);
    blocks.mockRestore();
    expect(count).toBe(ROWS - 777 - 333);
    expect(values.length / count).toBeCloseTo(0.01, 2);
    expect(read, "of about 3,000").toBeLessThan(values.length + 20);
  });

  test.each([20, 50])("only visible versions are sampled at %i, each with the same chance", (at) => {
    const visible = changed.scan(at).map(([, value]) => value);
    const { count, values } = changed.sample(0.03, at);
    const shareOf = (list: readonly string[]): number => list.filter((it) => it.endsWith("@20")).length / list.length;
    expect(new Set([...visible, ...values]).size).toBe(visible.length);
    expect(new Set(values).size).toBe(values.length);
    expect(Math.abs(count / visible.length - 1)).toBeLessThan(0.08);
    expect(Math.abs(values.length / visible.length / 0.03 - 1)).toBeLessThan(0.12);
    expect(Math.abs(shareOf(values) - shareOf(visible))).toBeLessThan(0.05);
  });

  test("a table that is mostly garbage is scanned", () => {
    const table = new Table().load(10, RowKind.put, () => true).load(20, RowKind.delete, (id) => id % 1_000 > 0);
    expect(table.sample(0, 20).count).toBe(39);
    expect(table.sample(1, 20).values).toHaveLength(39);
  });
});
