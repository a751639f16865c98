/**
 * A tablet in a few plain maps, for tests of the layers above and for comparison with `tablet-store.ts`. It never
 * removes anything and searches everything on each read.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../base/bytes.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { containsKey, EVERY_KEY, type KeyRange } from "../key-range.ts";
import type { KeyCursor, ProvisionalRun, RunAddition, RunWriter } from "../runs/provisional-run.ts";
import { storedValue, storeVersion } from "../stored-version.ts";
import {
  type MergeableTablet,
  type MergedRow,
  NO_VERSION,
  type RowSpace,
  type ShortRows,
  type ShortScanOptions,
  type Version,
  type VersionScanOptions,
} from "../tablet-state.ts";
import { contentBytesOf, packTablet, unpackTablet } from "../tablet-stream.ts";
import type { VersionRow } from "../tablet-view.ts";
import { NaiveRuns } from "./naive-runs.ts";

interface KeyVersions {
  readonly key: Uint8Array;
  readonly versions: Map<Timestamp, Version>;
}

const nameOf = (key: Uint8Array): string => key.reduce((name, byte) => name + String.fromCharCode(byte), "");

export class NaiveTablet implements MergeableTablet {
  range: KeyRange;
  horizon: Timestamp = TIMESTAMP_ZERO;
  readonly #keys = new Map<string, KeyVersions>();
  readonly #rows: Readonly<Record<RowSpace, Map<string, { readonly key: Uint8Array; readonly bytes: Uint8Array }>>> = {
    intent: new Map(),
    record: new Map(),
    rejection: new Map(),
  };
  #runs = new NaiveRuns();

  constructor(range: KeyRange = EVERY_KEY) {
    this.range = range;
  }

  get(key: Uint8Array, at: Timestamp): Version | undefined {
    assert(at >= this.horizon, "nothing is read below the horizon", { at, horizon: this.horizon });
    assert(containsKey(this.range, key), "a key of another tablet");
    let best: Version | undefined;
    for (const version of this.#keys.get(nameOf(key))?.versions.values() ?? []) {
      if (version.timestamp <= at && (best === undefined || version.timestamp > best.timestamp)) best = version;
    }
    return best !== undefined && best.value === undefined && best.timestamp <= this.horizon ? undefined : best;
  }

  latest(key: Uint8Array): Version | undefined {
    return this.get(key, TIMESTAMP_MAX);
  }

  *scan(
    range: KeyRange,
    { at, reverse, limit, withDeleted }: VersionScanOptions,
  ): Iterable<readonly [key: Uint8Array, version: Version]> {
    assert(at >= this.horizon, "nothing is read below the horizon", { at, horizon: this.horizon });
    let left = limit ?? Number.POSITIVE_INFINITY;
    const keys = this.#within(range);
    for (const key of reverse === true ? keys.reverse() : keys) {
      const version = this.get(key, at) ?? NO_VERSION;
      if (version.value === undefined && withDeleted !== true) continue;
      if (left-- <= 0) return;
      yield [key, version];
    }
  }

  shortScan(range: KeyRange, { at, reverse, limit, valueOffset, bytesMax }: ShortScanOptions): ShortRows | undefined {
    const rows: ShortRows = [];
    let bytes = 0;
    for (const [key, { value }] of this.scan(range, { at, reverse, limit })) {
      bytes += value?.length ?? 0;
      if (value !== undefined) rows.push([key, value.subarray(valueOffset)]);
    }
    return bytes > bytesMax ? undefined : rows;
  }

  changed(range: KeyRange, after: Timestamp, upTo: Timestamp): Uint8Array | undefined {
    assert(after >= this.horizon, "nothing is read below the horizon", { after, horizon: this.horizon });
    return this.#within(range).find((key) => {
      const versions = [...(this.#keys.get(nameOf(key))?.versions.keys() ?? [])];
      return versions.some((timestamp) => timestamp > after && timestamp <= upTo);
    });
  }

  putVersion(key: Uint8Array, version: Version): void {
    assert(version.timestamp > this.horizon, "nothing is put at or below the horizon", version.timestamp);
    assert(containsKey(this.range, key), "a key of another tablet");
    this.#put(key, version);
  }

  #put(key: Uint8Array, version: Version): void {
    const name = nameOf(key);
    const known = this.#keys.get(name) ?? { key: key.slice(), versions: new Map<Timestamp, Version>() };
    this.#keys.set(name, known);
    known.versions.set(version.timestamp, { ...version, value: version.value?.slice() });
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    assert(space !== "intent" || containsKey(this.range, key), "a key of another tablet");
    return this.#rows[space].get(nameOf(key))?.bytes;
  }

  setRow(space: RowSpace, key: Uint8Array, bytes: Uint8Array | undefined): void {
    assert(space !== "intent" || containsKey(this.range, key), "a key of another tablet");
    if (bytes === undefined) this.#rows[space].delete(nameOf(key));
    else this.#rows[space].set(nameOf(key), { key: key.slice(), bytes: bytes.slice() });
  }

  *rows(space: RowSpace, range: KeyRange = EVERY_KEY): Iterable<readonly [key: Uint8Array, bytes: Uint8Array]> {
    const found = [...this.#rows[space].values()]
      .filter(({ key }) => containsKey(range, key) && (space !== "intent" || containsKey(this.range, key)))
      .sort((a, b) => compareBytes(a.key, b.key));
    for (const { key, bytes } of found) yield [key, bytes];
  }

  raiseHorizon(horizon: Timestamp): void {
    if (horizon > this.horizon) this.horizon = horizon;
  }

  clearRange(range: KeyRange): void {
    for (const key of this.#within(range)) {
      const versions = this.#keys.get(nameOf(key))?.versions;
      for (const at of versions?.keys() ?? []) if (at <= this.horizon) versions?.delete(at);
      if (versions?.size === 0) this.#keys.delete(nameOf(key));
    }
  }

  get runs(): readonly ProvisionalRun[] {
    return this.#runs.all;
  }

  runCursor(owner: string, range: KeyRange, reverse = false): KeyCursor {
    return this.#runs.cursor(owner, range, reverse);
  }

  addToRun(owner: string, addition: RunAddition): boolean {
    return this.#runs.add(owner, addition, this.range);
  }

  setRunMeta(owner: string, meta: Uint8Array): void {
    this.#runs.setMeta(owner, meta);
  }

  widenRun(owner: string, span: ProvisionalRun["span"], meta: Uint8Array): void {
    this.#runs.widen(owner, span, meta);
  }

  discardFromRun(owner: string, discard: Parameters<RunWriter["discardFromRun"]>[1]): void {
    this.#runs.discard(owner, discard);
  }

  commitRun(owner: string, at: Timestamp): void {
    assert(at > this.horizon, "nothing is put at or below the horizon", at);
    for (const { key, value } of this.#runs.end(owner)) this.#put(key, { timestamp: at, value });
  }

  abortRun(owner: string): void {
    this.#runs.end(owner);
  }

  /** The versions visible to reads at or above the horizon, newest first for each key. */
  *versions(range: KeyRange): Generator<VersionRow, void, undefined> {
    for (const key of this.#within(range)) {
      const all = [...(this.#keys.get(nameOf(key))?.versions.values() ?? [])].sort((a, b) => b.timestamp - a.timestamp);
      const above = all.filter(({ timestamp }) => timestamp > this.horizon);
      const last = this.get(key, this.horizon);
      for (const version of last === undefined ? above : [...above, last]) {
        const stored = storeVersion(version.value);
        yield { key, timestamp: version.timestamp, stored };
      }
    }
  }

  contentBytes(bytesMax: number): number {
    return contentBytesOf(this, bytesMax);
  }

  pack(): Uint8Array {
    return packTablet(this, { crc32 });
  }

  mergeRight(packed: Uint8Array): readonly MergedRow[] | undefined {
    const content = unpackTablet(packed, { crc32 });
    const end = this.range.to;
    if (content === undefined || end === undefined || compareBytes(end, content.range.from) !== 0) return undefined;
    if (content.horizon !== this.horizon) return undefined;
    this.range = { from: this.range.from, to: content.range.to };
    const others: MergedRow[] = [];
    for (const row of content.rows) {
      if (row.type === "version") this.#put(row.key, { timestamp: row.timestamp, value: storedValue(row.stored) });
      else if (row.type === "intent") this.setRow("intent", row.key, row.bytes);
      else others.push({ space: row.type, key: row.key, bytes: row.bytes });
    }
    return others;
  }

  /** Returns a copy that later changes of this tablet do not affect. */
  copy(): NaiveTablet {
    const copy = new NaiveTablet(this.range);
    copy.horizon = this.horizon;
    copy.#runs = this.#runs.within(this.range);
    for (const [name, { key, versions }] of this.#keys) copy.#keys.set(name, { key, versions: new Map(versions) });
    for (const space of ["intent", "record", "rejection"] as const) {
      for (const [name, row] of this.#rows[space]) copy.#rows[space].set(name, row);
    }
    return copy;
  }

  /** Returns the keys from `at` on as a tablet of their own. Records and rejections go to both. */
  split(at: Uint8Array): NaiveTablet {
    const child = new NaiveTablet({ from: at, to: this.range.to });
    child.horizon = this.horizon;
    for (const [name, { key, versions }] of [...this.#keys]) {
      if (!containsKey(child.range, key)) continue;
      child.#keys.set(name, { key, versions });
      this.#keys.delete(name);
    }
    for (const space of ["intent", "record", "rejection"] as const) {
      for (const [name, row] of [...this.#rows[space]]) {
        if (space === "intent" && !containsKey(child.range, row.key)) continue;
        child.#rows[space].set(name, row);
        if (space === "intent") this.#rows[space].delete(name);
      }
    }
    this.range = { from: this.range.from, to: at };
    child.#runs = this.#runs.within(child.range);
    this.#runs = this.#runs.within(this.range);
    return child;
  }

  /** Every key that has a version, in key order. */
  #within(range: KeyRange): Uint8Array[] {
    return [...this.#keys.values()]
      .map(({ key }) => key)
      .filter((key) => containsKey(range, key) && containsKey(this.range, key))
      .sort(compareBytes);
  }
}
