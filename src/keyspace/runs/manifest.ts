/**
 * The manifest of a tablet: which segments it uses, its provisional runs, and its cleared ranges. It is immutable, so a
 * checkpoint or a snapshot keeps the one that it began with. It is stored in the tablet's head.
 * Source  LevelDB's manifest; design/storage.md#segments.
 *
 * manifest/cleared-range. A version in a cleared range with a timestamp up to the range's is invisible, wherever it is
 *     stored. The range stays in the manifest until a compaction has removed all such versions.
 * manifest/levels. Each checkpoint and each committed run gets a level above all others, and a fold replaces adjacent
 *     levels by the highest of them. So of two versions with one timestamp the later write has the higher level, and
 *     the parts of a run, which together decide its last writes, are folded together.
 */
import { assert } from "../../base/assert.ts";
import { type ByteReader, type ByteWriter, compareBytes } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import { containsKey, decodeRange, encodeRange, intersectRanges, isEmptyRange, type KeyRange } from "../key-range.ts";
import { decodeDiscards, encodeDiscards, NO_DISCARDS } from "./discards.ts";
import type { ProvisionalRun } from "./provisional-run.ts";
import type { Segment } from "./segment.ts";
import { newestOf, overlaps, partsOf, SegmentList, type SegmentPart, without } from "./segment-list.ts";

export interface StoredRun extends ProvisionalRun {
  readonly segments: SegmentList;
}

export interface ClearedRange extends KeyRange {
  readonly upTo: Timestamp;
}

export interface Manifest {
  readonly committed: SegmentList;
  /** Ordered by owner. */
  readonly runs: readonly StoredRun[];
  readonly cleared: readonly ClearedRange[];
}

export const EMPTY_MANIFEST: Manifest = { committed: SegmentList.EMPTY, runs: [], cleared: [] };

/** manifest/cleared-range: the versions of `key` up to this timestamp are invisible. */
export function clearedUpTo({ cleared }: Pick<Manifest, "cleared">, key: Uint8Array): Timestamp {
  for (const range of cleared) if (containsKey(range, key)) return range.upTo;
  return TIMESTAMP_ZERO;
}

export const bytesOf = ({ committed, runs }: Manifest): number =>
  runs.reduce((sum, { segments }) => sum + segments.bytes, committed.bytes);

export const allParts = ({ committed, runs }: Manifest): SegmentPart[] =>
  [committed, ...runs.map(({ segments }) => segments)].flatMap(({ parts }) => parts);

export const segmentsOf = (manifest: Manifest): Set<Segment> =>
  new Set(allParts(manifest).map(({ segment }) => segment));

/** Adds committed parts. */
export const withParts = (manifest: Manifest, parts: readonly SegmentPart[]): Manifest =>
  parts.length === 0 ? manifest : { ...manifest, committed: new SegmentList([...manifest.committed.parts, ...parts]) };

export function runOf({ runs }: Manifest, owner: string): StoredRun {
  const run = runs.find((each) => each.owner === owner);
  assert(run !== undefined, "the run exists", { owner });
  return run;
}

/** Adds the run, or replaces the one with its owner. */
export function withRun(manifest: Manifest, run: StoredRun): Manifest {
  const runs = [...withoutRun(manifest, run.owner).runs, run].sort((a, b) => (a.owner < b.owner ? -1 : 1));
  return { ...manifest, runs };
}

export function withoutRun(manifest: Manifest, owner: string): Manifest {
  return { ...manifest, runs: manifest.runs.filter((run) => run.owner !== owner) };
}

/** `parts` are in key order, and there is at least one. */
export function withRunParts(
  manifest: Manifest,
  owner: string,
  parts: readonly SegmentPart[],
  meta: Uint8Array,
): Manifest {
  const [first, last] = [parts[0], parts.at(-1)];
  assert(first !== undefined && last !== undefined, "a run grows by at least one part");
  return withWiderRun(manifest, { owner, span: { from: first.from, to: last.to }, meta }, parts);
}

/** Creates the run, or widens it to `span`. `parts` are in that span. */
export function withWiderRun(
  manifest: Manifest,
  { owner, span, meta }: Omit<ProvisionalRun, "discards">,
  parts: readonly SegmentPart[],
): Manifest {
  const before = manifest.runs.find((run) => run.owner === owner);
  const from = before !== undefined && compareBytes(before.span.from, span.from) < 0 ? before.span.from : span.from;
  const to = before !== undefined && compareBytes(before.span.to, span.to) > 0 ? before.span.to : span.to;
  const segments = new SegmentList([...(before?.segments.parts ?? []), ...parts]);
  return withRun(manifest, { owner, span: { from, to }, meta, discards: before?.discards ?? NO_DISCARDS, segments });
}

export function withCommittedRun(manifest: Manifest, owner: string, at: Timestamp): Manifest {
  const { segments, discards } = runOf(manifest, owner);
  const commit = { at, discards };
  const level = manifest.committed.topLevel + 1; // manifest/levels
  return withParts(
    withoutRun(manifest, owner),
    segments.parts.map((part) => ({ ...part, commit, level })),
  );
}

/** manifest/cleared-range. Parts without later versions are dropped immediately. */
export function withClearedRange(manifest: Manifest, cleared: ClearedRange): Manifest {
  const parts = manifest.committed.parts.flatMap((part) =>
    newestOf(part) <= cleared.upTo ? without(part, cleared) : [part],
  );
  return {
    ...manifest,
    committed: new SegmentList(parts),
    cleared: [...withoutCleared(manifest, cleared).cleared, cleared],
  };
}

/** For a range that no longer has hidden versions. */
function withoutCleared(manifest: Manifest, range: KeyRange): Manifest {
  return { ...manifest, cleared: manifest.cleared.flatMap((each) => outside(each, range)) };
}

function outside(cleared: ClearedRange, { from, to }: KeyRange): ClearedRange[] {
  const sides = [{ from: cleared.from, to: from }, ...(to === undefined ? [] : [{ from: to, to: undefined }])];
  return sides.flatMap((side) => inside(cleared, side));
}

function inside(cleared: ClearedRange, range: KeyRange): ClearedRange[] {
  const both = isEmptyRange(range) ? undefined : intersectRanges(cleared, range);
  return both === undefined ? [] : [{ from: both.from, to: both.to, upTo: cleared.upTo }];
}

/** The manifest of one side of a split. */
export function clippedManifest({ committed, runs, cleared }: Manifest, range: KeyRange): Manifest {
  return {
    committed: committed.clipped(range),
    runs: runs.flatMap((run) => {
      const span = intersectRanges(run.span, range);
      if (span?.to === undefined) return [];
      return [{ ...run, span: { from: span.from, to: span.to }, segments: run.segments.clipped(range) }];
    }),
    cleared: cleared.flatMap((each) => inside(each, range)),
  };
}

/** The result of a compaction step. */
export interface ManifestEdit {
  /** The inputs are some committed parts of the range, all of them, or some segments of one run. */
  readonly type: "fold" | "full-fold" | "merge";
  readonly range: KeyRange;
  /** The outputs replace what these segments have in the range. */
  readonly inputs: ReadonlySet<Segment>;
  readonly output: Segment | undefined;
  readonly level: number;
}

/**
 * Applies an edit to the manifest from which it was computed, or to a later one. Runs may have grown or ended since,
 * but there must have been no split and no cleared range.
 */
export function withEdit(manifest: Manifest, { type, range, inputs, output, level }: ManifestEdit): Manifest {
  const isInput = (part: SegmentPart): boolean => inputs.has(part.segment) && overlaps(part, range);
  const replace = (list: SegmentList, like?: SegmentPart): SegmentList =>
    new SegmentList([
      ...list.parts.flatMap((part) => (isInput(part) ? without(part, range) : [part])),
      ...(output === undefined
        ? []
        : partsOf(output, range, { firstSequence: 0, level: like?.level ?? level, commit: like?.commit })),
    ]);
  if (type === "fold") return { ...manifest, committed: replace(manifest.committed) };
  if (type === "full-fold") return { ...withoutCleared(manifest, range), committed: replace(manifest.committed) };
  const committed = manifest.committed.parts.find(isInput);
  if (committed !== undefined) return { ...manifest, committed: replace(manifest.committed, committed) };
  const run = manifest.runs.find(({ segments }) => segments.parts.some(isInput));
  return run === undefined ? manifest : withRun(manifest, { ...run, segments: replace(run.segments) });
}

export function encodeManifest(out: ByteWriter, { committed, runs, cleared }: Manifest): void {
  encodeParts(out, committed);
  out.varint(runs.length);
  for (const run of runs) {
    encodeRun(out, run);
    encodeParts(out, run.segments);
  }
  out.varint(cleared.length);
  for (const range of cleared) encodeRange(out.u53(range.upTo), range);
}

export function encodeRun(out: ByteWriter, { owner, span, meta, discards }: ProvisionalRun): void {
  encodeDiscards(out.text(owner).bytes(span.from).bytes(span.to).bytes(meta), discards);
}

/** Decodes into copies. Throws `BytesError`. */
export function decodeRun(input: ByteReader): ProvisionalRun {
  const owner = input.text();
  const span = { from: copied(input), to: copied(input) };
  return { owner, span, meta: copied(input), discards: decodeDiscards(input) };
}

const copied = (input: ByteReader): Uint8Array => new Uint8Array(input.bytes());

function encodeParts(out: ByteWriter, { parts }: SegmentList): void {
  // The parts of a committed run share one commit.
  const commits = [...new Set(parts.flatMap(({ commit }) => commit ?? []))];
  const numbers = new Map(commits.map((commit, i) => [commit, i + 1]));
  out.varint(commits.length);
  for (const { at, discards } of commits) encodeDiscards(out.u53(at), discards);
  out.varint(parts.length);
  for (const { segment, from, to, bytes, firstSequence, lowestStamp, highestStamp, level, commit } of parts) {
    out.varint(segment.id).varint(segment.length).bytes(from).bytes(to).varint(bytes);
    out.varint(firstSequence).varint(lowestStamp).varint(highestStamp).varint(level);
    out.varint(commit === undefined ? 0 : (numbers.get(commit) ?? 0));
  }
}

/** `open` is called once per segment. Throws `BytesError`. */
export function decodeManifest(input: ByteReader, open: (id: number, length: number) => Segment): Manifest {
  const segments = new Map<number, Segment>();
  const repeat = <T>(decode: () => T): T[] => {
    const all: T[] = [];
    for (let left = input.varint(); left > 0; left--) all.push(decode());
    return all;
  };
  const decodeParts = (): SegmentList => {
    const commits = repeat(() => ({ at: timestamp(input.u53()), discards: decodeDiscards(input) }));
    const parts = repeat((): SegmentPart => {
      const [id, length] = [input.varint(), input.varint()];
      const segment = segments.get(id) ?? open(id, length);
      segments.set(id, segment);
      return {
        segment,
        from: copied(input),
        to: copied(input),
        bytes: input.varint(),
        firstSequence: input.varint(),
        lowestStamp: input.varint(),
        highestStamp: input.varint(),
        level: input.varint(),
        commit: commits[input.varint() - 1],
      };
    });
    return new SegmentList(parts);
  };
  return {
    committed: decodeParts(),
    runs: repeat(() => ({ ...decodeRun(input), segments: decodeParts() })),
    cleared: repeat(() => ({ upTo: timestamp(input.u53()), ...decodeRange(input) })),
  };
}
