/** The provisional runs of `naive-tablet.ts`: one list of rows for each, which every read sorts and filters. */
import { crc32 } from "node:zlib";
import { assert } from "../../base/assert.ts";
import { compareBytes, EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { containsKey, EVERY_KEY, intersectRanges, type KeyRange } from "../key-range.ts";
import { RowKind } from "../runs/block.ts";
import { NO_DISCARDS, withDiscard } from "../runs/discards.ts";
import type { CursorRow, KeyCursor, ProvisionalRun, RunAddition } from "../runs/provisional-run.ts";
import { segmentCursor } from "../runs/row-merge.ts";
import { openSegment } from "../runs/segment.ts";

type Row = CursorRow & { readonly key: Uint8Array };
type Discard = Parameters<typeof withDiscard>[1];

interface Run extends ProvisionalRun {
  readonly rows: readonly Row[];
  readonly history: readonly Discard[];
}

export class NaiveRuns {
  readonly #runs = new Map<string, Run>();

  get all(): readonly ProvisionalRun[] {
    const sorted = [...this.#runs.values()].sort((a, b) => (a.owner < b.owner ? -1 : 1));
    return sorted.map(({ owner, span, meta, discards }) => ({ owner, span, meta, discards }));
  }

  add(owner: string, { segment: bytes, range, firstSequence, meta }: RunAddition, tablet: KeyRange): boolean {
    const segment = openSegment(new Uint8Array(bytes), { crc32 });
    const within = intersectRanges(range, tablet);
    const spans =
      within === undefined ? [] : segment.summary.spans.flatMap((span) => intersectRanges(span, within) ?? []);
    if (spans.length === 0) return false;
    const before = this.#runs.get(owner);
    const bounds = [...spans, ...(before ? [before.span] : [])].flatMap(({ from, to }) => [from, to ?? from]);
    bounds.sort(compareBytes);
    const span = { from: new Uint8Array(bounds[0] ?? []), to: new Uint8Array(bounds.at(-1) ?? []) };
    const rows = [...(before?.rows ?? [])];
    for (const cursor = segmentCursor(segment, within); cursor.isValid; cursor.next()) {
      for (const { kind, tag, stamp, bytes: block, start, end } of cursor.rows.slice(0, cursor.count))
        rows.push({ key: cursor.key(), kind, tag, stamp: firstSequence + stamp, bytes: block, start, end });
    }
    rows.sort((a, b) => (equalBytes(a.key, b.key) ? b.stamp - a.stamp : compareBytes(a.key, b.key)));
    this.#runs.set(owner, {
      discards: NO_DISCARDS,
      history: [],
      ...before,
      owner,
      span,
      meta: new Uint8Array(meta),
      rows,
    });
    return true;
  }

  setMeta(owner: string, meta: Uint8Array): void {
    this.#runs.set(owner, { ...this.#get(owner), meta: new Uint8Array(meta) });
  }

  widen(owner: string, wider: ProvisionalRun["span"], meta: Uint8Array): void {
    const before = this.#runs.get(owner);
    const bounds = [wider, before?.span ?? wider].flatMap(({ from, to }) => [from, to]).sort(compareBytes);
    const span = { from: new Uint8Array(bounds[0] ?? []), to: new Uint8Array(bounds.at(-1) ?? []) };
    const empty = { discards: NO_DISCARDS, history: [], rows: [] };
    this.#runs.set(owner, { ...empty, ...before, owner, span, meta: new Uint8Array(meta) });
  }

  discard(owner: string, discard: Discard): void {
    const run = this.#get(owner);
    this.#runs.set(owner, { ...run, discards: withDiscard(run.discards, discard), history: [...run.history, discard] });
  }

  /** Removes the run, and returns the last write of each key. */
  end(owner: string): { key: Uint8Array; value: Uint8Array | undefined }[] {
    const keys = keysOf(this.#get(owner), EVERY_KEY);
    this.#runs.delete(owner);
    return keys.flatMap((rows) => {
      const row = rows.find(({ kind }) => kind !== RowKind.lock);
      if (row === undefined) return [];
      return [{ key: row.key, value: row.kind === RowKind.put ? row.bytes.subarray(row.start, row.end) : undefined }];
    });
  }

  /** A copy for one side of a split. */
  within(range: KeyRange): NaiveRuns {
    const copy = new NaiveRuns();
    for (const run of this.#runs.values()) {
      const { from, to } = intersectRanges(run.span, range) ?? {};
      if (from === undefined || to === undefined) continue;
      copy.#runs.set(run.owner, {
        ...run,
        span: { from, to },
        rows: run.rows.filter(({ key }) => containsKey(range, key)),
      });
    }
    return copy;
  }

  cursor(owner: string, range: KeyRange, reverse: boolean): KeyCursor {
    const run = this.#runs.get(owner);
    const keys = run === undefined ? [] : keysOf(run, range);
    if (reverse) keys.reverse();
    let at = 0;
    const key = (): Uint8Array => keys[at]?.[0]?.key ?? EMPTY_BYTES;
    return {
      get isValid() {
        return at < keys.length;
      },
      get keyBytes() {
        return key();
      },
      get keyLength() {
        return key().length;
      },
      get count() {
        return keys[at]?.length ?? 0;
      },
      get rows() {
        return keys[at] ?? [];
      },
      key: () => key().slice(),
      next: () => {
        at++;
      },
      seek: (target) => {
        assert(!reverse, "a reverse cursor does not seek");
        for (at = 0; at < keys.length && compareBytes(key(), target) < 0;) at++;
      },
    };
  }

  #get(owner: string): Run {
    const run = this.#runs.get(owner);
    assert(run !== undefined, "the run exists", { owner });
    return run;
  }
}

/** The first row at or after `key`. Each lock request looks into the runs, so this must not scan them. */
function positionOf(rows: readonly Row[], key: Uint8Array): number {
  let low = 0;
  for (let high = rows.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (compareBytes(rows[middle]?.key ?? key, key) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The remaining rows of each key in `range`. */
function keysOf({ rows, history }: Run, range: KeyRange): Row[][] {
  const keys: Row[][] = [];
  const end = range.to === undefined ? rows.length : positionOf(rows, range.to);
  for (const row of rows.slice(positionOf(rows, range.from), end)) {
    const discards = history.filter(({ from, to }) => from <= row.stamp && row.stamp < to);
    if (!containsKey(range, row.key) || discards.some(({ keepsLocks }) => !keepsLocks)) continue;
    const last = keys.at(-1)?.at(-1);
    if (last === undefined || !equalBytes(last.key, row.key)) keys.push([]);
    else if (last.stamp === row.stamp) continue;
    keys.at(-1)?.push(discards.length === 0 ? row : { ...row, kind: RowKind.lock, end: row.start });
  }
  return keys;
}
