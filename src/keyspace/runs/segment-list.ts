/** The parts of segments that make up a provisional run, or the committed rows of a tablet. Immutable. */
import { compareBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { compareEnds, type KeyRange } from "../key-range.ts";
import type { Discards } from "./discards.ts";
import { PartIndex } from "./part-index.ts";
import type { Segment } from "./segment.ts";

/** The rows of a segment in the key range [from, to). */
export interface SegmentPart {
  readonly segment: Segment;
  readonly from: Uint8Array;
  readonly to: Uint8Array;
  /** An estimate of their size. */
  readonly bytes: number;
  /** Added to each stamp. */
  readonly firstSequence: number;
  /** The bounds of the segment's stamps, with `firstSequence`. A fork lowers the second (tablet-fork/ceiling). */
  readonly lowestStamp: number;
  readonly highestStamp: number;
  /** In an open run: how often its rows have been merged. Once committed: higher for later writes (manifest/levels). */
  readonly level: number;
  /** Set if the rows come from a committed run. Their stamps are then sequence numbers, not timestamps. */
  readonly commit: { readonly at: Timestamp; readonly discards: Discards } | undefined;
}

/** No committed version of the part is later. */
export const newestOf = (part: SegmentPart): number => part.commit?.at ?? part.highestStamp;
/** No committed version of the part is earlier. */
export const oldestOf = (part: SegmentPart): number => part.commit?.at ?? part.lowestStamp;

/** tablet-fork/ceiling: the segment has rows that are too new for this part. */
export const hasCeiling = ({ segment, firstSequence, highestStamp }: SegmentPart): boolean =>
  highestStamp < firstSequence + segment.summary.highestStamp;

export type PartOptions = Pick<SegmentPart, "firstSequence" | "level" | "commit">;

/** One part for each span of `segment` that overlaps `range`. */
export function partsOf(segment: Segment, range: KeyRange, options: PartOptions): SegmentPart[] {
  const { spans, lowestStamp, highestStamp } = segment.summary;
  const { firstSequence, level, commit } = options;
  const stamps = { lowestStamp: firstSequence + lowestStamp, highestStamp: firstSequence + highestStamp };
  return spans.flatMap(({ from, to }) => {
    const { bytes } = segment.sizeOf({ from, to });
    return clipped({ segment, from, to, bytes, firstSequence, ...stamps, level, commit }, range);
  });
}

export const overlaps = (part: SegmentPart, { from, to }: KeyRange): boolean =>
  compareBytes(from, part.to) < 0 && compareEnds(part.from, to) < 0;

/** What `part` has in `range`: one part or none. */
export function clipped(part: SegmentPart, range: KeyRange): SegmentPart[] {
  const from = compareBytes(range.from, part.from) > 0 ? range.from : part.from;
  const to = range.to !== undefined && compareBytes(range.to, part.to) < 0 ? range.to : part.to;
  if (compareBytes(from, to) >= 0) return [];
  if (from === part.from && to === part.to) return [part];
  return [{ ...part, from: from.slice(), to: to.slice(), bytes: part.segment.sizeOf({ from, to }).bytes }];
}

/** What `part` has outside `range`: up to two parts. */
export function without(part: SegmentPart, range: KeyRange): SegmentPart[] {
  if (!overlaps(part, range)) return [part];
  const below = clipped(part, { from: part.from, to: range.from });
  return range.to === undefined ? below : [...below, ...clipped(part, { from: range.to, to: undefined })];
}

/** Parts with disjoint ranges, in key order. */
export type Layer = readonly SegmentPart[];

export class SegmentList {
  static readonly EMPTY: SegmentList = new SegmentList([]);

  /** Ordered by their first keys. */
  readonly parts: readonly SegmentPart[];
  readonly bytes: number;
  /** No committed version is later. */
  readonly newest: number;
  readonly topLevel: number;
  #layers: readonly Layer[] | undefined;
  #index: PartIndex<SegmentPart> | undefined;

  constructor(parts: readonly SegmentPart[]) {
    this.parts = parts.toSorted((a, b) => compareBytes(a.from, b.from));
    this.bytes = parts.reduce((sum, { bytes }) => sum + bytes, 0);
    this.newest = parts.reduce((newest, part) => Math.max(newest, newestOf(part)), 0);
    this.topLevel = parts.reduce((top, { level }) => Math.max(top, level), 0);
  }

  /** The parts, divided into as few layers as possible. A read of one key consults at most one part per layer. */
  get layers(): readonly Layer[] {
    if (this.#layers !== undefined) return this.#layers;
    const layers: SegmentPart[][] = [];
    for (const part of this.parts) {
      const layer = layers.find((parts) => compareBytes((parts.at(-1) as SegmentPart).to, part.from) <= 0); // not empty
      if (layer === undefined) layers.push([part]);
      else layer.push(part);
    }
    this.#layers = layers;
    return layers;
  }

  /** The parts whose ranges contain `key`, the newest first. */
  partsAt(key: Uint8Array): readonly SegmentPart[] {
    return (this.#index ?? this.#buildIndex()).partsAt(key);
  }

  #buildIndex(): PartIndex<SegmentPart> {
    const { layers } = this;
    const search = (key: Uint8Array): readonly SegmentPart[] =>
      layers.flatMap((layer) => partAt(layer, key) ?? []).sort((a, b) => newestOf(b) - newestOf(a));
    return (this.#index = new PartIndex(layers, search));
  }

  /** The parts that overlap `range`, layer by layer. Layers without such a part are omitted. */
  layersIn(range: KeyRange): Layer[] {
    const found: Layer[] = [];
    for (const layer of this.layers) {
      const first = firstEndingAbove(layer, range.from);
      let end = first;
      while (end < layer.length && compareEnds(layer[end]?.from, range.to) < 0) end++;
      if (end > first) found.push(layer.slice(first, end));
    }
    return found;
  }

  clipped(range: KeyRange): SegmentList {
    return new SegmentList(this.parts.flatMap((part) => clipped(part, range)));
  }
}

/** The position of the first part that ends above `key`; the layer's length if there is none. */
export function firstEndingAbove(layer: Layer, key: Uint8Array): number {
  let low = 0;
  for (let high = layer.length; low < high;) {
    const middle = (low + high) >>> 1;
    if (compareBytes((layer[middle] as SegmentPart).to, key) <= 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The part of `layer` whose range contains `key`. */
export function partAt(layer: Layer, key: Uint8Array): SegmentPart | undefined {
  const part = layer[firstEndingAbove(layer, key)];
  return part !== undefined && compareBytes(part.from, key) <= 0 ? part : undefined;
}
