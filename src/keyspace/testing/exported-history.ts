/** Compares the pages of `version-export.ts` with the versions of a naive tablet. */
import { assert } from "../../base/assert.ts";
import { concatBytes } from "../../base/bytes.ts";
import { unlimited } from "../../base/slices.ts";
import { TIMESTAMP_MAX, type Timestamp } from "../../base/timestamp.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { EngineReader } from "../../storage/engine/engine.ts";
import type { ExportedRange, History } from "../exported-range.ts";
import { compareEnds, type KeyRange } from "../key-range.ts";
import { RowKind } from "../runs/block.ts";
import { segmentCursor } from "../runs/row-merge.ts";
import { openSegment } from "../runs/segment.ts";
import type { TabletStore } from "../tablet-store.ts";
import type { VersionPage, VersionPosition } from "../version-export.ts";
import { decodePage, encodeLimits, exportVersions, type PageLimits, startOfKey } from "../version-export.ts";
import type { NaiveTablet } from "./naive-tablet.ts";

interface Request {
  readonly at: Timestamp;
  readonly history: History;
  readonly pageBytes: number;
}

const rowText = (key: Uint8Array, at: number, value: Uint8Array | undefined): string =>
  `${(key).toHex()}@${at}=${value === undefined ? "deleted" : `${value.length}*${value[0]}`}`;

function expectedRows(naive: NaiveTablet, range: KeyRange, { at, history }: Request): string[] {
  const rows: string[] = [];
  for (const { key, timestamp } of naive.versions(range)) {
    if (timestamp > at) continue;
    const base = naive.get(key, history.after);
    if (timestamp > history.after) rows.push(rowText(key, timestamp, naive.get(key, timestamp)?.value));
    else if (history.withBase && base?.timestamp === timestamp && base.value !== undefined)
      rows.push(rowText(key, timestamp, base.value));
  }
  return rows;
}

function readPage({ bytes }: ExportedRange, limits: PageLimits, rows: EngineReader): VersionPage {
  const parts: Uint8Array[] = [];
  for (const part of exportVersions([encodeLimits(limits), bytes], { rows, kernels: nodeKernels, meter: unlimited }))
    if (part !== undefined) parts.push(part);
  return decodePage(concatBytes(parts));
}

function rowsIn({ segment, rows }: VersionPage): string[] {
  const found: string[] = [];
  if (rows === 0) return found;
  for (const cursor = segmentCursor(openSegment(segment, nodeKernels)); cursor.isValid; cursor.next()) {
    for (const { kind, stamp, bytes, start, end } of cursor.rows.slice(0, cursor.count))
      found.push(rowText(cursor.key(), stamp, kind === RowKind.put ? bytes.subarray(start, end) : undefined));
  }
  return found;
}

function assertRows(seen: readonly string[], expected: readonly string[]): void {
  assert(seen.join() === expected.join(), "version-export/complete: the pages have the versions", { seen, expected });
}

/** Reads the whole tablet now, in pages. Returns a check of one export that is read later, while it is valid. */
export function checkHistory(
  store: TabletStore,
  naive: NaiveTablet,
  engine: EngineReader,
  request: Request,
): (() => void) | undefined {
  const { at, history, pageBytes } = request;
  const { to } = store.range;
  const seen: string[] = [];
  for (let next: VersionPosition | undefined = startOfKey(store.range.from); next !== undefined;) {
    const exported = store.exportRange({ range: { from: next.key, to }, at, history, unflushedKeysMax: 3 });
    if (exported === undefined) return undefined;
    const page: VersionPage = readPage(exported, { upTo: next.upTo, pageBytes }, engine);
    assert(pageBytes > 1 || page.rows <= 1, "version-export/bounded: a full page ends", { rows: page.rows });
    seen.push(...rowsIn(page));
    const end = exported.range.to;
    next = page.more ?? (end !== undefined && compareEnds(end, to) < 0 ? startOfKey(end) : undefined);
  }
  assertRows(seen, expectedRows(naive, store.range, request));
  const later = store.exportRange({ range: store.range, at, history, unflushedKeysMax: 100 });
  if (later === undefined) return undefined;
  const expected = expectedRows(naive, later.range, request);
  return () => {
    if (!later.isStillValid()) return;
    assertRows(rowsIn(readPage(later, { upTo: TIMESTAMP_MAX, pageBytes: 50_000 }, engine)), expected);
  };
}
