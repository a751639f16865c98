/**
 * Compaction in one replica: folds cold entries into segments, merges overlapping segments, and drops garbage. It works
 * in bounded steps and changes no result (tablet-state/logical-reads), so each replica runs it at its own pace.
 * Owns    the order of a step: encode, write the segment, change the manifests, write the head and delete the entries.
 * Leaves  the choice of work to `compaction-plan.ts`, and the encoding to `compaction-step.ts`.
 *
 * compaction/excludes-checkpoints. No checkpoint writes between the reading of entries and their deletion. A deletion
 *     would otherwise remove the versions that the checkpoint has added.
 * compaction/same-generation. A step is abandoned if the tablet was split, cleared or replaced since the checkpoint
 *     that it read. After a split, the child's manifest would lack the folded entries.
 * compaction/spares-low-disk. While disk space is low, a step writes a segment only if it removes garbage. The engine's
 *     tree does not shrink, so folding its entries would use the space that deletions need. Entries that delete
 *     rows of segments are still folded, because nothing else frees those rows.
 */
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { EMPTY_READER, type EngineWrite } from "../../storage/engine/engine.ts";
import { compareEnds, intersectRanges, type KeyRange, rangesOverlap, successor } from "../key-range.ts";
import type { SharedEngine } from "../shared-engine.ts";
import { headKey } from "../stored-keys.ts";
import { isDeletion, timestampOf } from "../stored-version.ts";
import { encodeHead, headSegments, type TabletHead } from "../tablet-head.ts";
import { TabletPieces } from "../tablet-pieces.ts";
import type { CompactionLimits } from "./compaction-limits.ts";
import {
  CHANGED_ONE_IN,
  type CompactionJob,
  type FoldContext,
  firstInterval,
  type Interval,
  needsFold,
  rowsOf,
  urgentJob,
} from "./compaction-plan.ts";
import { foldStep, mergeStep, type StepOutput, type StepWork } from "./compaction-step.ts";
import { type Manifest, withEdit, withoutCleared } from "./manifest.ts";
import type { Segment } from "./segment.ts";
import type { TabletManifests } from "./tablet-manifests.ts";
import type { WriteTurns } from "./write-turns.ts";

/** An entry is cold if it is below the horizon, or this much older than the newest one. In microseconds. */
const COLD_AFTER = 60_000_000;
/** Entries that are inspected between two yields to the event loop. */
const INSPECTED_ENTRIES = 1_024;
/** Intervals that one step inspects. */
const INSPECTED_INTERVALS = 16;

/** The last durable head. */
export interface SavedState {
  readonly head: TabletHead;
  readonly manifest: Manifest;
  /** Of `TabletManifests`, when the checkpoint began. */
  readonly generation: number;
}

export interface CompactionPort {
  readonly engine: SharedEngine;
  readonly manifests: TabletManifests;
  readonly turns: WriteTurns;
  readonly kernels: Kernels;
  readonly limits: CompactionLimits;
  readonly pause: () => Promise<void>;
  /** Called after entries of this size were deleted. */
  readonly onFolded: (entryBytes: number) => void;
}

/** A pass over the tablet, interval by interval. */
interface Pass extends FoldContext {
  rest: KeyRange | undefined;
  /** Undefined: the pass inspects only segments and, with `findsDeletions`, the entries that delete their rows. */
  readonly coldUpTo: number | undefined;
  /** compaction/spares-low-disk */
  readonly findsDeletions: boolean;
}

/** compaction/spares-low-disk */
function freesSpace(job: CompactionJob, { committed, cleared }: Manifest, { range, bytes }: StepOutput): boolean {
  if (job.type !== "fold") return false;
  const replaced = committed.clipped(range).bytes;
  return (
    cleared.some((each) => rangesOverlap(each, range)) || (bytes?.length ?? 0) < replaced - replaced / CHANGED_ONE_IN
  );
}

export class TabletCompaction {
  /** Undefined: the tablet has no checkpoint. */
  saved: SavedState | undefined;
  readonly #port: CompactionPort;
  #job: CompactionJob | undefined;
  #pass: Pass | undefined;
  /** What the last pass began with. */
  #passed: { committed: unknown; horizon: Timestamp; coldUpTo: number } = {
    committed: undefined,
    horizon: TIMESTAMP_ZERO,
    coldUpTo: 0,
  };

  constructor(saved: SavedState | undefined, port: CompactionPort) {
    this.saved = saved;
    this.#port = port;
  }

  /** Does a bounded amount of work. Undefined: there is none. False: it needs more disk space. One call at a time. */
  step(): Promise<boolean> | undefined {
    const saved = this.#current();
    if (saved === undefined) return undefined;
    const job = this.#job ?? urgentJob(saved.manifest, this.#port.limits, this.#port.engine.isSpaceLow());
    if (job !== undefined) return this.#continue(job, saved);
    this.#pass ??= this.#beginPass(saved);
    return this.#pass && this.#inspect(this.#pass, saved);
  }

  async #continue(job: CompactionJob, saved: SavedState): Promise<boolean> {
    const { coldUpTo } = this.#passed;
    [this.#job, this.#passed.coldUpTo] = [undefined, 0]; // after a failure, a later pass inspects the entries again
    const range = intersectRanges(job.range, saved.head.range);
    const done = range === undefined ? undefined : await this.#execute({ ...job, range });
    if (done === "no-space") return false;
    this.#passed.coldUpTo = coldUpTo;
    if (done?.to !== undefined && compareEnds(done.to, job.range.to) < 0)
      this.#job = { ...job, range: { from: done.to, to: job.range.to } };
    return true;
  }

  /** The last checkpoint, if a compaction of it can be applied (compaction/same-generation). */
  #current(): SavedState | undefined {
    return this.saved?.generation === this.#port.manifests.generation ? this.saved : undefined;
  }

  async #inspect(pass: Pass, saved: SavedState): Promise<boolean> {
    for (let i = 0; i < INSPECTED_INTERVALS && this.#job === undefined && this.#current() === saved; i++) {
      const rest = pass.rest && intersectRanges(pass.rest, saved.head.range);
      if (rest === undefined) {
        this.#pass = undefined;
        break;
      }
      const interval = firstInterval(saved.manifest.committed, rest, this.#port.limits);
      let found = { range: interval.range, isWorthFolding: needsFold(interval, pass) };
      if (!found.isWorthFolding && (pass.coldUpTo !== undefined || (pass.findsDeletions && interval.parts.length > 0)))
        found = await this.#inspectEntries(saved, interval, pass);
      if (found.isWorthFolding) this.#job = { type: "fold", range: found.range };
      pass.rest = found.range.to && { from: found.range.to, to: undefined };
    }
    return true;
  }

  #beginPass({ head, manifest: { committed } }: SavedState): Pass | undefined {
    const { limits } = this.#port;
    const { horizon, newest, sizeBytes } = head;
    const passed = this.#passed;
    const coldUpTo = Math.max(horizon, newest - COLD_AFTER);
    const hasColder = coldUpTo >= passed.coldUpTo + COLD_AFTER || horizon > passed.horizon;
    const hasEntries = sizeBytes >= limits.foldBytesMin || committed.parts.length > 0;
    const isSpaceLow = this.#port.engine.isSpaceLow();
    const inspectsEntries = hasColder && hasEntries && !isSpaceLow && newest > passed.coldUpTo;
    const inspectsSegments = committed.parts.length > 0 && (committed !== passed.committed || horizon > passed.horizon);
    if (!inspectsEntries && !inspectsSegments) return undefined;
    this.#passed = { committed, horizon, coldUpTo: inspectsEntries ? coldUpTo : passed.coldUpTo };
    const usedBytes = new Map<Segment, number>();
    for (const { segment, bytes } of committed.parts) usedBytes.set(segment, (usedBytes.get(segment) ?? 0) + bytes);
    const findsDeletions = isSpaceLow && horizon > passed.horizon;
    const context = { horizon, limits, usedBytes };
    return { ...context, rest: head.range, coldUpTo: inspectsEntries ? coldUpTo : undefined, findsDeletions };
  }

  /** Reads up to one segment's worth of entries. The returned range ends there. */
  async #inspectEntries(
    { head }: SavedState,
    { range, parts }: Interval,
    { coldUpTo, horizon }: Pass,
  ): Promise<{ range: KeyRange; isWorthFolding: boolean }> {
    const { engine, limits, pause } = this.#port;
    const { keys, range: pieceRange } = TabletPieces.fromHead(head).at(range.from);
    let to = compareEnds(pieceRange.to, range.to) < 0 ? pieceRange.to : range.to;
    const cold = { rows: 0, bytes: 0 };
    let bytes = 0;
    for (let from: Uint8Array | undefined = range.from; from !== undefined; ) {
      let last: Uint8Array | undefined;
      let count = 0;
      for (const [key, value] of engine.range({ ...keys.newestSpan({ from, to }), limit: INSPECTED_ENTRIES })) {
        const at = timestampOf(value);
        const isCold = coldUpTo === undefined ? isDeletion(value) && at <= horizon : at <= coldUpTo;
        cold.rows += isCold ? 1 : 0;
        cold.bytes += isCold ? key.length + value.length : 0;
        bytes += key.length + value.length;
        last = key;
        count++;
        if (bytes >= limits.segmentBytes) break;
      }
      from = last && successor(keys.nameOf("newest", last));
      if (bytes >= limits.segmentBytes) to = from;
      if (bytes >= limits.segmentBytes || count < INSPECTED_ENTRIES) break;
      await pause();
    }
    if (bytes > 0) await pause();
    const isEnough =
      parts.length === 0 ? cold.bytes >= limits.foldBytesMin : CHANGED_ONE_IN * cold.rows >= rowsOf(parts);
    const isWorthFolding = isEnough && (coldUpTo === undefined || 2 * cold.bytes >= bytes); // deletions are small
    return { range: { from: range.from, to }, isWorthFolding };
  }

  /** Returns the range that the step has covered; undefined: the job is obsolete or postponed. */
  async #execute(job: CompactionJob): Promise<KeyRange | "no-space" | undefined> {
    const { engine, turns, manifests, kernels } = this.#port;
    const release = engine.segments.hold();
    let turn = turns.enter(); // compaction/excludes-checkpoints
    let output: Segment | undefined;
    try {
      await turn.ready;
      const saved = this.#current();
      if (saved === undefined) return undefined;
      const hasEntries = job.type === "fold" && this.#hasEntries(saved, job.range);
      if (!hasEntries) turn.leave();
      const result = await this.#encode(job, saved, hasEntries);
      if (result === undefined) return undefined;
      if (result.bytes !== undefined) {
        const isSpaceLow = engine.isSpaceLow();
        if (isSpaceLow && !freesSpace(job, saved.manifest, result)) return undefined;
        if (!engine.hasSpaceFor(result.bytes.length, isSpaceLow)) return "no-space";
        output = engine.segments.create(result.bytes, kernels);
        await engine.segments.savePinned(output);
      }
      if (!hasEntries) {
        turn = turns.enter();
        await turn.ready;
      }
      const latest = this.#current();
      if (latest === undefined || latest.generation !== saved.generation) return undefined;
      const segment = output;
      output = undefined;
      manifests.keepPinned(segment === undefined ? [] : [segment]);
      await this.#commit(job, latest, result, segment);
      return result.range;
    } finally {
      if (output !== undefined) engine.segments.unpin([output]);
      turn.leave();
      release();
    }
  }

  #hasEntries({ head }: SavedState, range: KeyRange): boolean {
    for (const { keys, range: pieceRange } of TabletPieces.fromHead(head).all) {
      const within = intersectRanges(range, pieceRange);
      if (within === undefined) continue;
      for (const _ of this.#port.engine.range({ ...keys.newestSpan(within), limit: 1 })) return true;
    }
    return false;
  }

  /** compaction/durable-input */
  async #encode(job: CompactionJob, saved: SavedState, hasEntries: boolean): Promise<StepOutput | undefined> {
    const { engine, kernels, manifests, pause } = this.#port;
    const { head, manifest, generation } = saved;
    const snapshot = hasEntries ? engine.snapshot() : undefined;
    let work: StepWork | undefined;
    try {
      if (job.type === "fold") {
        const entries = TabletPieces.fromHead(head).view({
          horizon: TIMESTAMP_ZERO,
          engine: snapshot ?? EMPTY_READER,
          latin1: (bytes) => kernels.latin1(bytes),
          layersOf: ({ layers }) => layers,
        });
        work = foldStep(job.range, { entries, manifest, horizon: head.horizon }, this.#port);
      } else {
        const run = manifest.runs.find(({ owner }) => owner === job.owner);
        work = run && mergeStep(job, run, this.#port);
      }
      while (work !== undefined && manifests.generation === generation) {
        const step = work.next();
        if (step.done === true) return step.value;
        await pause();
      }
      return undefined;
    } finally {
      work?.return(undefined as never); // ends its cursors; the value is not used
      snapshot?.close();
    }
  }

  async #commit(job: CompactionJob, saved: SavedState, result: StepOutput, output: Segment | undefined): Promise<void> {
    const { engine, manifests, onFolded } = this.#port;
    const { range, inputs, folded, entryBytes } = result;
    const edit = { type: job.type, range, inputs, output, level: job.type === "merge" ? job.level : 0 };
    const clear = (manifest: Manifest): Manifest => (job.type === "fold" ? withoutCleared(manifest, range) : manifest);
    const manifest = clear(withEdit(saved.manifest, edit));
    const sizeBytes = Math.max(0, saved.head.sizeBytes - entryBytes);
    const head = { ...saved.head, sizeBytes, ...headSegments(manifest) };
    const writes: EngineWrite[] = [{ type: "put", key: headKey(head.tablet), value: encodeHead(head) }];
    for (const { keys, range: pieceRange } of TabletPieces.fromHead(head).all) {
      for (const within of folded.flatMap((each) => intersectRanges(each, pieceRange) ?? []))
        writes.push(
          { type: "delete-range", ...keys.newestSpan(within) },
          { type: "delete-range", ...keys.olderSpan(within) },
        );
    }
    const isVisible = manifests.live.committed.parts.some(({ segment }) => inputs.has(segment));
    if (job.type === "fold" || isVisible) manifests.noteRewrite(range);
    manifests.editAll((each) => withEdit(each, edit)); // compaction/entries-last
    // If the write fails, the manifests in memory are ahead of the head until the next checkpoint.
    this.saved = { ...saved, generation: -1 };
    await engine.write(writes);
    this.saved = { head, manifest, generation: saved.generation };
    if (this.#passed.committed === saved.manifest.committed) this.#passed.committed = manifest.committed;
    engine.segments.setUsed(head.tablet, head.segments);
    engine.segments.compacted.steps++;
    engine.segments.compacted.bytes += output?.length ?? 0;
    manifests.unpin();
    if (manifests.generation === saved.generation) manifests.editAll(clear);
    if (folded.length > 0) onFolded(entryBytes);
  }
}
