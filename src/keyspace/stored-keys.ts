/**
 * The keys under which a tablet's rows are stored in the node's engine.
 *
 *     storageId (6) · 3 · key                          intents            as given
 *     storageId (6) · 4 | 5 · tablet (6) · name        record, rejection  as given
 *     0         (6) · 1 · tablet (6)                   heads of tablets   `tablet-head.ts`
 *     0         (6) · 2 · number (6)                   range tombstones   `shared-engine.ts`
 *     0         (6) · 3 · segment (6)                  list of segments   empty
 *     0         (6) · 4 · segment (6)                  segments           `runs/segment-writer.ts`
 *     0         (6) · 5 · tablet (6)                   manifests          `tablet-head.ts`
 *
 * A storage id is local to this node, and belongs to one copy of one tablet. So a snapshot is installed beside the old
 * copy, and the rows of a destroyed replica can be deleted later. `format-14.ts` describes the spaces 1 and 2.
 */
import { assert } from "../base/assert.ts";
import { BytesError } from "../base/bytes.ts";
import type { GroupId } from "../base/ids.ts";
import type { KeyRange } from "./key-range.ts";
import type { RowSpace } from "./tablet-state.ts";

const ID_BYTES = 6;
export const PREFIX_BYTES: number = ID_BYTES + 1;
const INTENT = 3;
const RECORD = 4;
const REJECTION = 5;
/** The engine accepts keys of up to 4,000 bytes. The longest key is that of a version in format 14. */
export const STORED_KEY_BYTES_MAX = 3_400;
export const STORED_NAME_BYTES_MAX = 3_528;

export interface EngineSpan {
  readonly from: Uint8Array;
  readonly to: Uint8Array;
}

export class TabletKeys {
  readonly storageId: number;
  readonly tablet: GroupId;

  constructor(storageId: number, tablet: GroupId) {
    this.storageId = storageId;
    this.tablet = tablet;
  }

  row(space: RowSpace, name: Uint8Array): Uint8Array {
    if (space === "intent") return this.#plain(INTENT, name);
    const out = this.#begin(space === "record" ? RECORD : REJECTION, ID_BYTES + name.length);
    putId(out, PREFIX_BYTES, this.tablet);
    out.set(name, PREFIX_BYTES + ID_BYTES);
    return out;
  }

  /** Reads the name of a row from the engine's key. Returns a view of it. */
  nameOf(space: RowSpace, stored: Uint8Array): Uint8Array {
    return stored.subarray(space === "intent" ? PREFIX_BYTES : PREFIX_BYTES + ID_BYTES);
  }

  /** The span of rows with names in `range`. Of records and rejections, it has only this tablet's own. */
  rowSpan(space: RowSpace, range: KeyRange): EngineSpan {
    if (space === "intent") return this.plainSpan(INTENT, range);
    if (range.to !== undefined) return { from: this.row(space, range.from), to: this.row(space, range.to) };
    const to = this.#begin(space === "record" ? RECORD : REJECTION, ID_BYTES);
    putId(to, PREFIX_BYTES, this.tablet + 1);
    return { from: this.row(space, range.from), to };
  }

  /** The span of `range` in a space whose keys follow the prefix unchanged. */
  plainSpan(space: number, { from, to }: KeyRange): EngineSpan {
    return {
      from: this.#plain(space, from),
      to: to === undefined ? this.#begin(space + 1, 0) : this.#plain(space, to),
    };
  }

  #plain(space: number, key: Uint8Array): Uint8Array {
    const out = this.#begin(space, key.length);
    out.set(key, PREFIX_BYTES);
    return out;
  }

  #begin(space: number, size: number): Uint8Array {
    const out = new Uint8Array(PREFIX_BYTES + size);
    putId(out, 0, this.storageId);
    out[ID_BYTES] = space;
    return out;
  }
}

const HEADS = 1;
const TOMBSTONES = 2;
const SEGMENT_LIST = 3;
const SEGMENTS = 4;
const MANIFESTS = 5;

export const headKey = (tablet: GroupId): Uint8Array => nodeKey(HEADS, tablet);
export const manifestKey = (tablet: GroupId): Uint8Array => nodeKey(MANIFESTS, tablet);
export const tombstoneKey = (number: number): Uint8Array => nodeKey(TOMBSTONES, number);
export const segmentListKey = (id: number): Uint8Array => nodeKey(SEGMENT_LIST, id);
export const segmentKey = (id: number): Uint8Array => nodeKey(SEGMENTS, id);
export const segmentListSpan: EngineSpan = { from: nodePrefix(SEGMENT_LIST), to: nodePrefix(SEGMENT_LIST + 1) };
export const headsSpan: EngineSpan = { from: nodePrefix(HEADS), to: nodePrefix(HEADS + 1) };
export const tombstonesSpan: EngineSpan = { from: nodePrefix(TOMBSTONES), to: nodePrefix(TOMBSTONES + 1) };

/** The number at the end of the key of a head, a tombstone or a segment. */
export function nodeKeyNumber(stored: Uint8Array): number {
  if (stored.length !== PREFIX_BYTES + ID_BYTES) throw new BytesError("a node's row has a key of another length");
  return getId(stored, PREFIX_BYTES);
}

/** Everything under one storage id. */
export function storageSpan(storageId: number): EngineSpan {
  const from = new Uint8Array(ID_BYTES);
  const to = new Uint8Array(ID_BYTES);
  putId(from, 0, storageId);
  putId(to, 0, storageId + 1);
  return { from, to };
}

/** The storage id at the beginning of an engine key. */
export function storageIdOf(stored: Uint8Array): number {
  if (stored.length < ID_BYTES) throw new BytesError("a key without a storage id");
  return getId(stored, 0);
}

function nodePrefix(space: number): Uint8Array {
  const out = new Uint8Array(PREFIX_BYTES);
  out[ID_BYTES] = space;
  return out;
}

function nodeKey(space: number, number: number): Uint8Array {
  const out = new Uint8Array(PREFIX_BYTES + ID_BYTES);
  out[ID_BYTES] = space;
  putId(out, PREFIX_BYTES, number);
  return out;
}

function putId(bytes: Uint8Array, at: number, id: number): void {
  assert(Number.isSafeInteger(id) && id >= 0 && id < 2 ** 48, "an id of 48 bits", { id });
  for (let i = ID_BYTES - 1; i >= 0; i--) {
    bytes[at + i] = id % 0x100;
    id = Math.floor(id / 0x100);
  }
}

function getId(bytes: Uint8Array, at: number): number {
  let id = 0;
  for (let i = 0; i < ID_BYTES; i++) id = id * 0x100 + (bytes[at + i] as number); // callers have checked the length
  return id;
}
