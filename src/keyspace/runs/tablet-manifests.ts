/**
 * The manifests of one replica: the current one, and that of the checkpoint in progress. Log entries change only the
 * current one. A compaction changes both.
 */
import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { intersectRanges, isEmptyRange, type KeyRange } from "../key-range.ts";
import type { StateView } from "../tablet-stream.ts";
import type { TabletView } from "../tablet-view.ts";
import type { RowView } from "../transaction-rows.ts";
import { withDiscard } from "./discards.ts";
import {
  type Manifest,
  runOf,
  withClearedRange,
  withCommittedRun,
  withoutRun,
  withRun,
  withRunParts,
  withWiderRun,
} from "./manifest.ts";
import type { KeyCursor, RunAddition, RunWriter } from "./provisional-run.ts";
import { RowMerge } from "./row-merge.ts";
import type { Segment } from "./segment.ts";
import { partsOf } from "./segment-list.ts";
import type { SegmentStore } from "./segment-store.ts";

export function runCursorOf({ runs }: Manifest, owner: string, range: KeyRange, reverse = false): KeyCursor {
  const run = runs.find((each) => each.owner === owner);
  return new RowMerge(run?.segments.layersIn(range) ?? [], range, { reverse, discards: run?.discards });
}

export const stateViewOf = (view: TabletView, rows: RowView): StateView => ({
  range: view.range,
  horizon: view.horizon,
  versions: (range) => view.versions(range),
  versionMerge: (range) => view.versionMerge(range),
  rows: (space, range) => rows.rows(space, range),
  runs: view.manifest.runs,
  runCursor: (owner, range, reverse) => runCursorOf(view.manifest, owner, range, reverse),
});

export interface TabletManifestsPort {
  readonly store: SegmentStore;
  readonly kernels: Pick<Kernels, "crc32">;
  readonly range: () => KeyRange;
  readonly horizon: () => Timestamp;
  readonly requireReady: () => void;
  /** Called after `live` has changed. */
  readonly changed: () => void;
}

export class TabletManifests implements RunWriter {
  live: Manifest;
  /** What the checkpoint in progress writes. */
  saving: Manifest | undefined;
  /** Counts splits, cleared ranges and installed snapshots. A compaction that began before one is abandoned. */
  generation = 0;
  /** The size of the segments that no checkpoint has written, and 1 for each other change. */
  dirtyBytes = 0;
  readonly #port: TabletManifestsPort;
  /** Segments that are in the engine, and in no durable head yet. */
  #pinned: Segment[] = [];

  constructor(live: Manifest, port: TabletManifestsPort) {
    this.live = live;
    this.#port = port;
  }

  addToRun(owner: string, { segment: bytes, range, firstSequence, meta }: RunAddition): boolean {
    const { store, kernels } = this.#port;
    const within = intersectRanges(range, this.#port.range());
    if (within === undefined) return false;
    const segment = store.create(new Uint8Array(bytes), kernels);
    const parts = partsOf(segment, within, { firstSequence, level: 0, commit: undefined });
    if (parts.length === 0) return false;
    this.dirtyBytes += bytes.length;
    this.#set(withRunParts(this.live, owner, parts, new Uint8Array(meta)));
    return true;
  }

  setRunMeta(owner: string, meta: Uint8Array): void {
    this.#set(withRun(this.live, { ...runOf(this.live, owner), meta: new Uint8Array(meta) }));
  }

  widenRun(...[owner, { from, to }, meta]: Parameters<RunWriter["widenRun"]>): void {
    const span = { from: new Uint8Array(from), to: new Uint8Array(to) };
    this.#set(withWiderRun(this.live, { owner, span, meta: new Uint8Array(meta) }, []));
  }

  discardFromRun(owner: string, discard: Parameters<RunWriter["discardFromRun"]>[1]): void {
    const run = runOf(this.live, owner);
    this.#set(withRun(this.live, { ...run, discards: withDiscard(run.discards, discard) }));
  }

  commitRun(owner: string, at: Timestamp): void {
    assert(at > this.#port.horizon(), "tablet-state/above-horizon: no run is committed at or below the horizon", at);
    this.#set(withCommittedRun(this.live, owner, at));
  }

  abortRun(owner: string): void {
    this.#set(withoutRun(this.live, runOf(this.live, owner).owner));
  }

  clearRange(range: KeyRange): void {
    const within = isEmptyRange(range) ? undefined : intersectRanges(range, this.#port.range());
    if (within === undefined) return;
    const cleared = { from: new Uint8Array(within.from), to: within.to && new Uint8Array(within.to) };
    this.replace(withClearedRange(this.live, { ...cleared, upTo: this.#port.horizon() }));
  }

  /** For a change after which no compaction in progress is valid. */
  replace(manifest: Manifest): void {
    this.generation++;
    this.#set(manifest);
  }

  /** Applies the result of a compaction. */
  editAll(edit: (manifest: Manifest) => Manifest): void {
    this.live = edit(this.live);
    this.saving &&= edit(this.saving);
    this.#port.changed();
  }

  /** Takes over segments from `SegmentStore.savePinned`, until the next head is durable. */
  keepPinned(segments: readonly Segment[]): void {
    this.#pinned.push(...segments);
  }

  unpin(): void {
    this.#port.store.unpin(this.#pinned);
    this.#pinned = [];
  }

  #set(manifest: Manifest): void {
    this.#port.requireReady();
    this.live = manifest;
    this.dirtyBytes++;
    this.#port.changed();
  }
}
