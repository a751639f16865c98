/**
 * Compaction in one replica: merges overlapping segments, and drops garbage. It works in bounded steps and changes no
 * result (tablet-state/logical-reads), so each replica runs it at its own pace.
 * Owns    the order of a step: encode, write the segment, change the manifests, write the head.
 * Leaves  the choice of work to `compaction-plan.ts`, and the encoding to `compaction-step.ts`.
 *
 * compaction/excludes-checkpoints. A step and a checkpoint write the head in turns. The step would otherwise replace a
 *     newer head by one that it derived from the older, after the log was trimmed.
 * compaction/same-generation. A step is abandoned if the tablet was split, cleared or replaced since the checkpoint
 *     that it read. Its output would otherwise bring back keys that the tablet no longer has.
 * compaction/keeps-shared. A branch compacts only the levels above those that it shares with another branch, because a
 *     copy would free nothing. So does main while space is low. Only a very deep stack of levels is merged anyway.
 */
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { branchOf } from "../branch-ids.ts";
import { compareEnds, intersectRanges, type KeyRange } from "../key-range.ts";
import type { SharedEngine } from "../shared-engine.ts";
import { MAIN_BRANCH } from "../tablet-descriptor.ts";
import { headSegments, headWrites, type TabletHead } from "../tablet-head.ts";
import type { CompactionLimits } from "./compaction-limits.ts";
import { type CompactionJob, type PlanContext, passJobs, urgentJob } from "./compaction-plan.ts";
import { foldStep, mergeStep, type StepOutput, type StepWork } from "./compaction-step.ts";
import { type Manifest, withEdit } from "./manifest.ts";
import type { Segment } from "./segment.ts";
import { SegmentList } from "./segment-list.ts";
import type { TabletManifests } from "./tablet-manifests.ts";
import type { WriteTurns } from "./write-turns.ts";

/** A second pass removes what the first has left of its inputs. */
const PASSES_PER_CHANGE = 2;
/** compaction/keeps-shared. The inherited levels and a branch's own each reach about two widths. */
const DEEP_WIDTHS = 5;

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
}

export class TabletCompaction {
  /** Undefined: the tablet has no checkpoint. */
  saved: SavedState | undefined;
  readonly #port: CompactionPort;
  #job: CompactionJob | undefined;
  #pass: Iterator<CompactionJob | undefined, void> | undefined;
  /** What the last pass began with, after its own edits. */
  #passed = { committed: SegmentList.EMPTY, horizon: TIMESTAMP_ZERO as Timestamp, isSpaceLow: false };
  #passes = 0;
  #hasEdited = false;
  /** A job of this pass has found no space. */
  #isBlocked = false;

  constructor(saved: SavedState | undefined, port: CompactionPort) {
    this.saved = saved;
    this.#port = port;
  }

  /** Does a bounded amount of work. Returns true if there may be more now. One call at a time. */
  async step(): Promise<boolean> {
    const saved = this.#current();
    if (saved === undefined) return false;
    const { limits, engine } = this.#port;
    const urgent = this.#job === undefined ? urgentJob(saved.manifest, limits, engine.isSpaceLow()) : undefined;
    if (urgent !== undefined && (await this.#continue(urgent, saved))) return true;
    if (this.#job === undefined) {
      const next = this.#current() && (this.#pass ??= this.#beginPass(saved))?.next();
      if (next === undefined) return false;
      if (next.done === true) return this.#endPass();
      this.#job = next.value;
    }
    // Without space for one job the pass continues, because a later one may need none.
    if (this.#job !== undefined && !(await this.#continue(this.#job, saved))) this.#isBlocked = true;
    return true;
  }

  /** A blocked pass is repeated in the caller's next round. */
  #endPass(): boolean {
    const wasBlocked = this.#isBlocked;
    this.#pass = undefined;
    this.#isBlocked = false;
    if (wasBlocked) this.#passed.committed = SegmentList.EMPTY;
    return !wasBlocked;
  }

  /** Runs one step of a job. False: it needs more disk space. */
  async #continue(job: CompactionJob, saved: SavedState): Promise<boolean> {
    const passed = this.#passed;
    this.#job = undefined;
    this.#passed = { ...passed, committed: SegmentList.EMPTY }; // after a failure, a later pass finds the job again
    const range = intersectRanges(job.range, saved.head.range);
    const done = range === undefined ? undefined : await this.#execute({ ...job, range }, passed);
    this.#passed = passed;
    if (done === "no-space") return false;
    if (done?.to !== undefined && compareEnds(done.to, job.range.to) < 0)
      this.#job = { ...job, range: { from: done.to, to: job.range.to } };
    return true;
  }

  /** The last checkpoint, if a compaction of it can be applied (compaction/same-generation). */
  #current(): SavedState | undefined {
    return this.saved?.generation === this.#port.manifests.generation ? this.saved : undefined;
  }

  #beginPass(first: SavedState): Iterator<CompactionJob | undefined, void> | undefined {
    const { engine, limits } = this.#port;
    const now = { committed: first.manifest.committed, horizon: first.head.horizon, isSpaceLow: engine.isSpaceLow() };
    const passed = this.#passed;
    if (now.committed !== passed.committed || now.horizon > passed.horizon || now.isSpaceLow !== passed.isSpaceLow)
      this.#passes = 0;
    else if (!this.#hasEdited || this.#passes >= PASSES_PER_CHANGE) return undefined;
    if (now.committed.parts.length === 0) return undefined;
    this.#passed = now;
    this.#passes++;
    this.#hasEdited = false;
    const { tablet } = first.head;
    // compaction/keeps-shared
    const keepsShared = now.isSpaceLow || branchOf(tablet) !== MAIN_BRANCH;
    const kept = keepsShared ? engine.segments.usedByOtherBranches(tablet) : new Set<number>();
    let last: { readonly all: SegmentList; readonly own: SegmentList } | undefined;
    return passJobs((): PlanContext => {
      const { head, manifest } = this.saved ?? first;
      const all = manifest.committed;
      if (last?.all !== all) last = { all, own: levelsAbove(all, kept, limits) };
      const sharedSegments = (): ReadonlySet<number> => engine.segments.usedByOthers(head.tablet);
      const { range, horizon } = head;
      return { committed: last.own, range, horizon, limits, isSpaceLow: engine.isSpaceLow(), sharedSegments };
    });
  }

  /** Returns the range that the step has covered; undefined: the job is obsolete. */
  async #execute(job: CompactionJob, passed: { committed: SegmentList }): Promise<KeyRange | "no-space" | undefined> {
    const { engine, turns, manifests, kernels } = this.#port;
    const saved = this.#current();
    if (saved === undefined) return undefined;
    const hold = engine.segments.hold();
    let output: Segment | undefined;
    try {
      const result = await this.#encode(job, saved);
      if (result === undefined) return undefined;
      if (result.inputs.size === 0 && (result.type !== "full-fold" || saved.manifest.cleared.length === 0))
        return result.range;
      if (result.bytes !== undefined) {
        if (!engine.hasSpaceFor(result.bytes.length, freesSpace(result))) return "no-space";
        const segment = engine.segments.create(result.bytes, kernels);
        await engine.segments.savePinned(segment);
        output = segment;
      }
      const turn = turns.enter(); // compaction/excludes-checkpoints
      try {
        await turn.ready;
        const latest = this.#current();
        if (latest?.generation !== saved.generation) return undefined;
        const segment = output;
        output = undefined;
        manifests.keepPinned(segment === undefined ? [] : [segment]);
        const manifest = await this.#commit(latest, result, segment);
        if (passed.committed === latest.manifest.committed) passed.committed = manifest.committed;
        return result.range;
      } finally {
        turn.leave();
      }
    } finally {
      if (output !== undefined) engine.segments.unpin([output]);
      hold.release();
    }
  }

  /** compaction/durable-input */
  async #encode(job: CompactionJob, { head, manifest, generation }: SavedState): Promise<StepOutput | undefined> {
    const { manifests, pause } = this.#port;
    let work: StepWork | undefined;
    if (job.type === "fold") work = foldStep(job, { manifest, horizon: head.horizon }, this.#port);
    else {
      const run = manifest.runs.find(({ owner }) => owner === job.owner);
      work = run && mergeStep(job, run, this.#port);
    }
    while (work !== undefined && manifests.generation === generation) {
      const step = work.next();
      if (step.done === true) return step.value;
      await pause();
    }
    return undefined;
  }

  async #commit(saved: SavedState, result: StepOutput, output: Segment | undefined): Promise<Manifest> {
    const { engine, manifests } = this.#port;
    const edit = { ...result, output };
    const manifest = withEdit(saved.manifest, edit);
    const head = { ...saved.head, ...headSegments(manifest) };
    manifests.editAll((each) => withEdit(each, edit));
    // If the write fails, the manifests in memory are ahead of the head until the next checkpoint.
    this.saved = { ...saved, generation: -1 };
    try {
      await engine.write(headWrites(head));
    } catch (error) {
      manifests.dirtyBytes++;
      throw error;
    }
    this.saved = { head, manifest, generation: saved.generation };
    this.#hasEdited = true;
    engine.segments.setUsed(head.tablet, head.segments);
    engine.segments.compacted.steps++;
    engine.segments.compacted.bytes += output?.length ?? 0;
    manifests.unpin();
    return manifest;
  }
}

/** compaction/keeps-shared */
function levelsAbove(all: SegmentList, kept: ReadonlySet<number>, { levelWidth }: CompactionLimits): SegmentList {
  if (kept.size === 0 || all.layers.length >= DEEP_WIDTHS * levelWidth) return all;
  const floor = all.parts.reduce((top, { segment, level }) => (kept.has(segment.id) ? Math.max(top, level) : top), -1);
  return new SegmentList(all.parts.filter(({ level }) => level > floor));
}

/** Whether the output is smaller than the segments that it replaces. Such a step may use more of the reserve. */
function freesSpace({ type, inputs, bytes }: StepOutput): boolean {
  return type !== "merge" && (bytes?.length ?? 0) < [...inputs].reduce((sum, { length }) => sum + length, 0);
}
