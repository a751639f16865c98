/**
 * The intents, records and rejections of a tablet. They have no versions and are few, so they are rows of the engine's
 * tree. Their changes since the last checkpoint are in memory.
 *
 * transaction-rows/newer-hides-older. A change hides the same row in older changes and in the engine.
 * transaction-rows/cached-intents. The intents that the engine has when a view first reads them are valid for this
 *     view: what a checkpoint writes later is in the view's changes, and there is a new view before these are dropped.
 *     The engine has only those that were unresolved at a checkpoint, so they usually fit in memory and need no lookup.
 * transaction-rows/known-gap. Of records and rejections the view caches the gap in the engine's names that
 *     follows its last miss. Names begin with a timestamp, so new transactions are in that gap, and need no lookup.
 */
import { assert } from "../base/assert.ts";
import { hasCode } from "../base/errors.ts";
import { cachedLatin1 } from "../base/latin1-cache.ts";
import { Slab } from "../base/slab.ts";
import type { EngineReader, EngineWrite } from "../storage/engine/engine.ts";
import { EVERY_KEY, isEmptyRange, type KeyRange } from "./key-range.ts";
import { type LayerCursor, SortedLayer } from "./sorted-layer.ts";
import type { TabletKeys } from "./stored-keys.ts";
import type { RowSpace } from "./tablet-state.ts";

export const ROW_SPACES: readonly RowSpace[] = ["intent", "record", "rejection"];
/** Memory that a change takes in addition to its key and value. */
const ROW_BYTES = 96;
/** transaction-rows/cached-intents: their maximum total size. */
const CACHED_INTENT_BYTES_MAX = 256 * 1024;

interface RowEntry {
  readonly name: string;
  readonly key: Uint8Array;
  /** undefined: the row was removed. */
  readonly bytes: Uint8Array | undefined;
}

type Latin1 = (bytes: Uint8Array) => string;
type Row = readonly [key: Uint8Array, bytes: Uint8Array];

export interface RowChangesView {
  readonly spaces: Readonly<Record<RowSpace, SortedLayer<RowEntry>>>;
  /** Incremented by each change, so that an open scan notices it. */
  readonly count: number;
}

export class RowChanges implements RowChangesView {
  readonly spaces: RowChangesView["spaces"] = {
    intent: new SortedLayer(),
    record: new SortedLayer(),
    rejection: new SortedLayer(),
  };
  count = 0;
  bytes = 0;
  /** Allocated by the first write, so that an idle tablet needs no memory for it. */
  #slab: Slab | undefined;

  set(space: RowSpace, name: string, key: Uint8Array, bytes: Uint8Array | undefined): void {
    this.spaces[space].put({ name, key: this.#copy(key), bytes: bytes && this.#copy(bytes) });
    this.bytes += key.length + ROW_BYTES + (bytes?.length ?? 0);
    this.count++;
  }

  /** Forgets the change of a row, so that an older one is visible again. */
  drop(space: RowSpace, name: string): void {
    this.spaces[space].delete(name);
    this.count++;
  }

  /** Returns an immutable view of the current content. */
  view(): RowChangesView {
    const { intent, record, rejection } = this.spaces;
    return { spaces: { intent: intent.view(), record: record.view(), rejection: rejection.view() }, count: this.count };
  }

  /** Adds the changes that followed these: for a checkpoint that could not be written. */
  putAll(later: RowChanges): void {
    for (const [space, entry] of later.#entries()) this.spaces[space].put(entry);
    this.bytes += later.bytes;
    this.count += later.count;
  }

  *writes(keys: TabletKeys): Generator<EngineWrite, void, undefined> {
    for (const [space, { key: name, bytes }] of this.#entries()) {
      const key = keys.row(space, name);
      yield bytes === undefined ? { type: "delete", key } : { type: "put", key, value: bytes };
    }
  }

  *#entries(): Generator<readonly [RowSpace, RowEntry], void, undefined> {
    for (const space of ROW_SPACES) {
      const cursor = this.spaces[space].cursor("", undefined);
      for (; cursor.current !== undefined; cursor.advance()) yield [space, cursor.current];
    }
  }

  #copy(bytes: Uint8Array): Uint8Array {
    const copy = (this.#slab ??= new Slab()).allocate(bytes.length);
    copy.set(bytes);
    return copy;
  }
}

/** Where the rows of one space are: in `layers`, the newest first, and possibly in the engine. */
interface RowSources {
  readonly layers: readonly SortedLayer<RowEntry>[];
  readonly needsEngine: boolean;
  /** transaction-rows/known-gap: the engine has no name in [from, to). */
  gap?: { readonly from: string; readonly to: string | undefined };
}

export class RowView {
  /** The newest first. */
  readonly #changes: readonly RowChangesView[];
  readonly #engine: EngineReader;
  readonly #keys: TabletKeys;
  readonly #latin1: Latin1;
  /** Undefined: not loaded yet. */
  readonly #sources: Record<RowSpace, RowSources | undefined> = {
    intent: undefined,
    record: undefined,
    rejection: undefined,
  };

  constructor(changes: readonly RowChangesView[], engine: EngineReader, keys: TabletKeys, latin1: Latin1) {
    this.#changes = changes;
    this.#engine = engine;
    this.#keys = keys;
    this.#latin1 = latin1;
  }

  /** The same changes above another reader of the engine. */
  on(engine: EngineReader): RowView {
    return new RowView(this.#changes, engine, this.#keys, this.#latin1);
  }

  row(space: RowSpace, key: Uint8Array): Uint8Array | undefined {
    const sources = (this.#sources[space] ??= this.#loadSources(space));
    if (isEmpty(sources)) return undefined;
    const name = cachedLatin1(key, this.#latin1);
    for (const layer of sources.layers) {
      const entry = layer.get(name);
      if (entry !== undefined) return entry.bytes;
    }
    if (!sources.needsEngine) return undefined;
    const { gap } = sources;
    if (gap !== undefined && name >= gap.from && (gap.to === undefined || name < gap.to)) return undefined;
    const bytes = this.#engine.get(this.#keys.row(space, key));
    if (bytes === undefined && space !== "intent") this.#learnGap(space, key, sources);
    return bytes;
  }

  /** transaction-rows/known-gap. The engine lacks `key`. */
  #learnGap(space: RowSpace, key: Uint8Array, sources: RowSources): void {
    try {
      const [next] = this.#engine.range({ ...this.#keys.rowSpan(space, { from: key, to: undefined }), limit: 1 });
      sources.gap = { from: this.#latin1(key), to: next && this.#latin1(this.#keys.nameOf(space, next[0])) };
    } catch (error) {
      if (!hasCode(error, "DATA_CORRUPT")) throw error; // other keys remain readable
    }
  }

  rows(space: RowSpace, range: KeyRange = EVERY_KEY): Iterable<Row> {
    const sources = (this.#sources[space] ??= this.#loadSources(space));
    return isEmpty(sources) || isEmptyRange(range) ? [] : this.#rows(space, range, sources);
  }

  /** transaction-rows/cached-intents */
  #loadSources(space: RowSpace): RowSources {
    const layers = this.#changes.map(({ spaces }) => spaces[space]);
    const cached = new SortedLayer<RowEntry>();
    let bytesLeft = space === "intent" ? CACHED_INTENT_BYTES_MAX : 0;
    try {
      for (const [stored, bytes] of this.#engine.range(this.#keys.rowSpan(space, EVERY_KEY))) {
        bytesLeft -= stored.length + bytes.length;
        if (bytesLeft < 0) return { layers, needsEngine: true };
        const key = this.#keys.nameOf(space, stored);
        cached.put({ name: this.#latin1(key), key, bytes });
      }
    } catch (error) {
      if (!hasCode(error, "DATA_CORRUPT")) throw error;
      return { layers, needsEngine: true }; // other keys remain readable
    }
    return { layers: cached.count === 0 ? layers : [...layers, cached], needsEngine: false };
  }

  *#rows(space: RowSpace, range: KeyRange, { layers, needsEngine }: RowSources): Generator<Row, void, undefined> {
    const [from, to] = [this.#latin1(range.from), range.to && this.#latin1(range.to)];
    const cursors = layers.map((layer) => layer.cursor(from, to));
    const live = this.#changes[0];
    const count = live?.count;
    const stored = (needsEngine ? this.#engine.range(this.#keys.rowSpan(space, range)) : [])[Symbol.iterator]();
    let next = stored.next();
    try {
      for (;;) {
        const key = next.done === true ? undefined : this.#keys.nameOf(space, next.value[0]);
        const name = key === undefined ? undefined : this.#latin1(key);
        const first = leastName(cursors, name);
        if (first === undefined) return;
        const entry = advancePast(cursors, first);
        const bytes = name === first && next.done !== true ? next.value[1] : undefined;
        if (name === first) next = stored.next();
        if (entry === undefined) {
          if (key !== undefined && bytes !== undefined) yield [key, bytes];
        } else if (entry.bytes !== undefined) yield [entry.key, entry.bytes];
        assert(live?.count === count, "a scan is consumed before anything is written");
      }
    } finally {
      stored.return?.();
    }
  }
}

function isEmpty({ layers, needsEngine }: RowSources): boolean {
  for (const { count } of layers) if (count > 0) return false;
  return !needsEngine;
}

function leastName(cursors: readonly LayerCursor<RowEntry>[], least: string | undefined): string | undefined {
  for (const { current } of cursors)
    if (current !== undefined && (least === undefined || current.name < least)) least = current.name;
  return least;
}

/** Moves all cursors past `name` and returns the row of the newest layer that has it. */
function advancePast(cursors: readonly LayerCursor<RowEntry>[], name: string): RowEntry | undefined {
  let newest: RowEntry | undefined;
  for (const cursor of cursors) {
    if (cursor.current?.name !== name) continue;
    newest ??= cursor.current;
    cursor.advance();
  }
  return newest;
}
