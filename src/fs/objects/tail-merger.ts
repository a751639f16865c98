/**
 * Merges the small blobs that appends leave at the end of an object. Otherwise a log of 100,000 lines would have as
 * many blobs, and a read would fetch each of them.
 * Source  the merges of a log-structured merge tree: O'Neil et al. 1996, section 2. Runs double in size, so each byte
 *         is copied only a few times.
 *
 *     blob sizes 4,800, 1,600 and 16 of 100:  the 16 and the 1,600 make 3,200, and with the 4,800 they make 8,000
 *
 * tail-join/same-content. The object keeps its bytes and its ETag, and concurrent appends are allowed: blobs are
 *     replaced only if they are still in place.
 * tail-join/safe-discard. The new blobs are discarded only if the object certainly does not reference them. If the
 *     outcome of the transaction is unknown, the audit decides.
 */
import { AlthingError } from "../../base/errors.ts";
import { bytesIn, isHole } from "../contents/content-blobs.ts";
import type { Blobs, Extent } from "../contents/content-store.ts";
import type { ObjectName } from "./object-store.ts";
import { targetIn } from "./object-versions.ts";
import { owning, rewritten } from "./owned-content.ts";
import type { StoreParts } from "./store-parts.ts";

/** Minimum number of blobs per merge. */
const EXTENTS_MIN = 16;
const BYTES_MAX = 8 * 1024 * 1024;

export class TailMerger {
  readonly #parts: StoreParts;
  readonly #extentsMin: number;
  /** Objects whose blobs are being merged. */
  readonly #busy = new Set<string>();

  constructor(parts: StoreParts, { joinMin = EXTENTS_MIN }: { readonly joinMin?: number } = {}) {
    this.#parts = parts;
    this.#extentsMin = joinMin;
  }

  /** Call after an append. Merges in the background; if that fails, a later append retries it. */
  consider(name: ObjectName, extents: readonly Extent[]): void {
    const run = runAtEnd(extents);
    const object = JSON.stringify([name.bucket, name.key]);
    if (run.length < this.#extentsMin || this.#busy.has(object)) return;
    this.#busy.add(object);
    void this.#merge(name, run, object);
  }

  async #merge(name: ObjectName, run: readonly Extent[], object: string): Promise<void> {
    const old: Blobs = { type: "blobs", byteCount: bytesIn(run), extents: run };
    try {
      const merged = await rewritten(this.#parts.contents, run);
      await owning(this.#parts.contents, [merged], () => this.#replace(name, old, merged)); // tail-join/safe-discard
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
    } finally {
      this.#busy.delete(object);
    }
  }

  async #replace(name: ObjectName, old: Blobs, merged: Blobs): Promise<void> {
    const { changes, versions } = this.#parts;
    await changes.submit({
      objects: [name],
      contents: [merged],
      run: async (work) => {
        const target = await targetIn(work.rows, name);
        const found = await versions.find(work.rows, target);
        const content = found?.newest.content;
        const at = content?.type === "blobs" ? indexOfRun(content.extents, old.extents) : -1;
        if (found === undefined || content?.type !== "blobs" || at < 0) {
          work.release(merged); // tail-join/same-content
          return;
        }
        const extents = content.extents.toSpliced(at, old.extents.length, ...merged.extents);
        const mergedRow = { ...found.newest, content: { ...content, extents } };
        const isShared = await versions.grow(work, target, found, mergedRow);
        await versions.layouts.blobs.drop(work, old.extents, isShared);
      },
    });
  }
}

/** Returns the trailing blobs of which each is at most twice as large as all its successors together. Holes stay. */
function runAtEnd(extents: readonly Extent[]): readonly Extent[] {
  let bytes = 0;
  let from = extents.length;
  for (; from > 0; from--) {
    const extent = extents[from - 1];
    if (extent === undefined || isHole(extent)) break;
    const { byteCount } = extent;
    const isSimilar = bytes === 0 || byteCount <= 2 * bytes;
    if (!isSimilar || bytes + byteCount > BYTES_MAX) break;
    bytes += byteCount;
  }
  return extents.slice(from);
}

function indexOfRun(extents: readonly Extent[], run: readonly Extent[]): number {
  const isSame = (a: Extent | undefined, b: Extent): boolean =>
    a?.session === b.session && a.first === b.first && a.skip === b.skip && a.byteCount === b.byteCount;
  const at = extents.findIndex((extent) => run[0] !== undefined && isSame(run[0], extent));
  return at >= 0 && run.every((extent, i) => isSame(extents[at + i], extent)) ? at : -1;
}
