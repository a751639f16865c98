/**
 * Rewrites the parts of written files that are fragmented, or that keep mostly overwritten blobs alive
 * (design/files.md#extents).
 * Source  segment cleaning: Rosenblum & Ousterhout 1992, section 3.3.
 *
 * The node that has written a file examines it when the writes pause. It copies the visible bytes of
 *     a blob of which at most half is visible      so it copies no more than it frees
 *     a run of many small extents                  so a read needs few blobs
 *
 * compaction/same-content. The file keeps its bytes, ETag, version and times. A range is replaced only where it still
 *     has the blob that was copied, so concurrent writes win, and do not make the compaction fail.
 * compaction/bounded-window. It examines a limited number of extents at a time. A blob that is visible in several of
 *     these windows may be copied although more than half of it is visible.
 */

import { hasCode } from "../../base/errors.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { blobCount, bytesIn } from "../contents/content-blobs.ts";
import type { Blobs, Extent } from "../contents/content-store.ts";
import { nextIteration } from "../contents/extent-steps.ts";
import { isRequestError } from "../objects/change-queue.ts";
import type { ObjectRow } from "../objects/object-row.ts";
import { owning, rewritten } from "../objects/owned-content.ts";
import type { StoreParts } from "../objects/store-parts.ts";
import { cutExtents } from "../objects/stored-content.ts";
import type { InodeRef } from "./inode-service.ts";
import { type InodeWork, inSnapshot, inTransaction } from "./inode-work.ts";
import type { LayoutPages, StoredBlobs } from "./layout-pages.ts";
import { disjoint, type Edit, type Slices } from "./slices.ts";

export interface CompactorOptions extends TaskPorts {
  readonly parts: StoreParts;
  readonly pages: LayoutPages;
  readonly slices: Slices;
  /** Minimum number of extents in a fragmented run. */
  readonly joinMin?: number | undefined;
  /** compaction/bounded-window */
  readonly windowExtents?: number | undefined;
}

/** An extent within one blob, and its position in the file. */
interface Slice {
  readonly offset: number;
  readonly extent: Extent;
}

interface Written {
  readonly bucket: string;
  readonly file: InodeRef;
  readonly firstMs: number;
  readonly dueMs: number;
}

/** A file is examined after this pause, or `BUSY_MS` after its first write. */
export const IDLE_MS = 5_000;
const BUSY_MS = 60_000;
const FILES_MAX = 10_000;
const SIZES_MAX = 100_000;
const JOIN_MIN = 16;
/** A run is fragmented if a full blob of it would have more extents. */
const BLOB_EXTENTS_MAX = 64;
/** Slices that one transaction replaces. */
const STEP_SLICES_MAX = 512;

/** compaction/bounded-window */
const WINDOW_EXTENTS = 16_384;

const blobOf = ({ session, first }: Extent): string => `${session}/${first}`;
const endIn = ({ skip = 0, byteCount }: Extent): number => skip + byteCount;

export class Compactor {
  readonly #options: CompactorOptions;
  readonly #task: BackgroundTask;
  readonly #written = new Map<string, Written>();
  /** An extent does not say how much of its blob follows it, so the ends of cut extents are remembered. */
  readonly #sizes = new Map<string, number>();

  constructor(options: CompactorOptions) {
    this.#options = options;
    this.#task = new BackgroundTask(options, {
      name: "file-compaction",
      step: (signal) => this.#step(signal),
      intervalMs: () => (this.#written.size > 0 ? IDLE_MS : undefined),
      backlog: () => this.#written.size,
    });
  }

  /** Call after a splice. `removed`: the extents that it has cut or removed. */
  note(bucket: string, file: InodeRef, removed: readonly Extent[]): void {
    const name = `${bucket}/${file.inode}`;
    const nowMs = this.#options.clock.monotonicMs();
    const { firstMs = nowMs } = this.#written.get(name) ?? {};
    if (this.#written.size >= FILES_MAX && !this.#written.has(name) && removed.length === 0) return;
    this.#written.set(name, { bucket, file, firstMs, dueMs: Math.min(nowMs + IDLE_MS, firstMs + BUSY_MS) });
    for (const { extent } of this.#slicesOf(removed)) {
      this.#sizes.set(blobOf(extent), Math.max(endIn(extent), this.#sizes.get(blobOf(extent)) ?? 0));
    }
    evict(this.#written, 2 * FILES_MAX);
    evict(this.#sizes, SIZES_MAX);
    this.#task.wake(IDLE_MS);
  }

  close(): Promise<void> {
    return this.#task.close();
  }

  async #step(signal: AbortSignal): Promise<StepResult> {
    const nowMs = this.#options.clock.monotonicMs();
    for (const [name, written] of [...this.#written].filter(([, { dueMs }]) => dueMs <= nowMs)) {
      if (signal.aborted) break;
      this.#written.delete(name);
      try {
        await this.#compact(written, signal);
      } catch (error) {
        if (hasCode(error, "NOT_FOUND")) continue; // deleted or overwritten meanwhile
        if (isRequestError(error)) this.#task.reportError(error);
        else {
          if (!this.#written.has(name)) this.#written.set(name, written);
          throw error;
        }
      }
    }
    return "idle";
  }

  async #compact(written: Written, signal: AbortSignal): Promise<void> {
    for (let from = 0; !signal.aborted;) {
      const { extents, size } = await this.#windowAt(written, from);
      await this.#compactWindow(written, this.#slicesOf(extents, from), signal);
      from += bytesIn(extents);
      if (from >= size) return;
      await nextIteration(this.#options.parts.clock); // a local tablet responds within the same iteration
    }
  }

  /** compaction/bounded-window. A long extent counts once for each of its blobs. */
  async #windowAt({ bucket, file }: Written, from: number): Promise<{ extents: readonly Extent[]; size: number }> {
    const { parts, pages, windowExtents = WINDOW_EXTENTS } = this.#options;
    return await inSnapshot(parts, { bucket, refs: [file] }, {}, async (view) => {
      const inode = await view.find(file);
      const content = inode.isDirectory ? undefined : inode.found.newest.content;
      if (content?.type !== "blobs") return { extents: [], size: 0 };
      const size = content.byteCount;
      const extents = await pages.extentsIn(view.rows, content, { from, to: size }, windowExtents);
      let blobs = 0;
      const last = extents.findIndex((extent) => (blobs += blobCount(extent, parts.blobBytes)) >= windowExtents);
      return { extents: last < 0 ? extents : extents.slice(0, last + 1), size };
    });
  }

  async #compactWindow({ bucket, file }: Written, slices: readonly Slice[], signal: AbortSignal): Promise<void> {
    const { parts } = this.#options;
    const chosen = new Set([...this.#wasteful(slices), ...this.#fragmented(slices)]);
    for (const step of this.#stepsOf(slices.filter((slice) => chosen.has(slice)))) {
      if (signal.aborted) return;
      const copy = await rewritten(
        this.#options.parts.contents,
        step.map(({ extent }) => extent),
      );
      const replace = (work: InodeWork): Promise<void> => this.#replace(work, file, step, copy);
      await owning(parts.contents, [copy], () =>
        inTransaction(parts, { bucket }, { refs: [file], contents: [copy] }, {}, replace),
      );
    }
  }

  /** Splits extents at the ends of their blobs, and omits holes. */
  #slicesOf(extents: readonly Extent[], start = 0): readonly Slice[] {
    const { blobBytes } = this.#options.parts;
    const slices: Slice[] = [];
    let at = start;
    for (const whole of extents) {
      for (let i = 0; i < blobCount(whole, blobBytes); i++) {
        const to = (i + 1) * blobBytes - (whole.skip ?? 0);
        const from = Math.max(0, to - blobBytes);
        for (const extent of cutExtents([whole], { from, to }, blobBytes)) slices.push({ offset: at + from, extent });
      }
      at += whole.byteCount;
    }
    return slices;
  }

  #wasteful(slices: readonly Slice[]): readonly Slice[] {
    return [...Map.groupBy(slices, ({ extent }) => blobOf(extent))].flatMap(([blob, ofBlob]) => {
      const size = ofBlob.reduce((most, { extent }) => Math.max(most, endIn(extent)), this.#sizes.get(blob) ?? 0);
      return 2 * bytesIn(ofBlob.map(({ extent }) => extent)) <= size ? ofBlob : [];
    });
  }

  /** Runs end at holes, and at multiples of the blob size. Large extents at the start of a run stay, as in a log. */
  #fragmented(slices: readonly Slice[]): readonly Slice[] {
    const { parts, joinMin = JOIN_MIN } = this.#options;
    const windowBytes = Math.max(parts.blobBytes, BLOB_EXTENTS_MAX);
    const runs: Slice[][] = [];
    for (const slice of slices) {
      const last = runs.at(-1)?.at(-1);
      const isNext = last !== undefined && last.offset + last.extent.byteCount === slice.offset;
      const isSameWindow = Math.floor((last?.offset ?? 0) / windowBytes) === Math.floor(slice.offset / windowBytes);
      const isPart = slice.extent.byteCount < parts.blobBytes;
      if (isPart && isNext && isSameWindow) runs.at(-1)?.push(slice);
      else if (isPart) runs.push([slice]);
    }
    return runs.flatMap((run) => {
      let bytes = bytesIn(run.map(({ extent }) => extent));
      const from = run.findIndex(({ extent }) => extent.byteCount <= 2 * (bytes -= extent.byteCount));
      const rest = from < 0 ? [] : run.slice(from);
      const averageBytes = bytesIn(rest.map(({ extent }) => extent)) / rest.length;
      return rest.length >= joinMin && averageBytes <= Math.max(2, parts.blobBytes / BLOB_EXTENTS_MAX) ? rest : [];
    });
  }

  #stepsOf(slices: readonly Slice[]): readonly (readonly Slice[])[] {
    const steps: Slice[][] = [];
    let bytes = Number.POSITIVE_INFINITY;
    for (const slice of slices) {
      bytes += slice.extent.byteCount;
      if (bytes > this.#options.parts.blobBytes || steps.at(-1)?.length === STEP_SLICES_MAX) {
        steps.push([]);
        bytes = slice.extent.byteCount;
      }
      steps.at(-1)?.push(slice);
    }
    return steps;
  }

  /** compaction/same-content */
  async #replace(work: InodeWork, ref: InodeRef, step: readonly Slice[], copy: Blobs): Promise<void> {
    const { parts, slices } = this.#options;
    const { versions } = parts;
    const file = await work.find(ref);
    const { content, isShared = false } = file.isDirectory ? {} : file.found.newest;
    if (file.isDirectory || content?.type !== "blobs") return work.change.release(copy);
    const edits = await this.#unchanged(work, content, step);
    const splice = { edits, added: copy.extents, size: content.byteCount };
    const spliced = await slices.splice(work.change, { content, isShared }, splice);
    const others = await versions.links.others(work.change, file);
    for (const { found } of others) {
      await versions.layouts.share(work.rows, spliced.content); // hard-link/same-inode
      await versions.layouts.drop(work.change, found.newest.content, true);
    }
    const own = { content: spliced.content, isShared: spliced.isShared || others.length > 0 };
    for (const { target } of [file, ...others]) {
      await versions.change(work.change, target, undefined, (row): ObjectRow => ({ ...row, ...own }));
    }
  }

  /** The ranges of the copied slices that the file still has at the same positions. */
  async #unchanged({ rows }: InodeWork, content: StoredBlobs, step: readonly Slice[]): Promise<readonly Edit[]> {
    const edits: Edit[] = [];
    let source = 0;
    for (const { offset, extent } of step) {
      const range = { from: offset, to: offset + extent.byteCount };
      for (const now of this.#slicesOf(await this.#options.pages.extentsIn(rows, content, range), offset)) {
        const moved = now.offset - offset;
        const isSame = blobOf(now.extent) === blobOf(extent) && (now.extent.skip ?? 0) === (extent.skip ?? 0) + moved;
        if (isSame) edits.push({ offset: now.offset, byteCount: now.extent.byteCount, source: source + moved });
      }
      source += extent.byteCount;
    }
    return disjoint(edits);
  }
}

/** Removes the oldest entries. */
function evict(map: Map<string, unknown>, sizeMax: number): void {
  for (const name of map.keys()) {
    if (map.size <= sizeMax) return;
    map.delete(name);
  }
}
