/**
 * Bugs of a tablet's store: what reads see of layers and engine, what a crash leaves, what goes as garbage, what a
 * neighbour takes over.
 */
import type { Mutant } from "./mutant.ts";

const store = "src/keyspace/tablet-store.ts";
const view = "src/keyspace/tablet-view.ts";
const garbage = "src/keyspace/gc-pass.ts";
const gaps = "src/keyspace/stored-gaps.ts";
const stream = "src/keyspace/tablet-stream.ts";
const storeTest = "src/keyspace/tablet-store.test.ts";

export const keyspaceMutants: readonly Mutant[] = [
  {
    name: "layer-dropped-before-it-is-written",
    engine: "txn",
    invariant: "tablet-store/no-partial-write",
    edits: [
      {
        file: store,
        find: "await this.#engine.writeCheckpoint(batch);",
        replace:
          "const written = this.#engine.writeCheckpoint(batch);\n      for (const piece of pieces) piece.unfreeze({ isSaved: true });\n      this.#view = this.#newView();\n      await written;",
      },
    ],
    why: "rows are invisible while a checkpoint writes them",
  },
  {
    name: "garbage-up-to-the-present-horizon",
    engine: "unit",
    test: "src/keyspace/tablet-store.test.ts",
    invariant: "gc-pass/checkpoint-horizon",
    edits: [
      {
        file: store,
        find: "await this.#gc.step(this.#pieces.all, this.#saved.horizon, committed);",
        replace: "await this.#gc.step(this.#pieces.all, this.#horizon, committed);",
      },
    ],
    why: "versions are removed that commands read again after a crash",
  },
  {
    name: "deletion-removed-under-a-checkpoint",
    engine: "txn",
    invariant: "gc-pass/marker-last",
    edits: [{ file: garbage, find: "if (port.isBeingWritten(run.key)) return;", replace: "" }],
    why: "a removal deletes what the checkpoint writes under the same key",
  },
  {
    name: "removed-row-shows-through",
    engine: "txn",
    invariant: "memtable/newer-hides-older",
    edits: [
      {
        file: view,
        find: "if (entry !== undefined) return entry.bytes;",
        replace: "if (entry?.bytes !== undefined) return entry.bytes;",
      },
    ],
    why: "an intent that was resolved is found again in the engine",
  },
  {
    name: "older-layer-overrides",
    engine: "unit",
    invariant: "tablet-view/newer-replaces",
    test: "src/keyspace/tablet-view.test.ts",
    edits: [
      {
        file: view,
        find: "const entry = versionAt(layer.versions.get(name), at);\n      if (entry !== undefined && (best === undefined || entry.timestamp > best.timestamp)) best = entry;",
        replace:
          "const entry = versionAt(layer.versions.get(name), at);\n      if (entry !== undefined && (best === undefined || entry.timestamp >= best.timestamp)) best = entry;",
      },
    ],
    why: "during a checkpoint a key has the value that was put in its place before",
  },
  {
    name: "split-off-opened-too-early",
    engine: "txn",
    invariant: "tablet-store/disjoint-ranges",
    edits: [
      {
        file: store,
        find: "    this.#splits.push(pending);",
        replace:
          "    this.#splits.push({ ...pending, onDurable: () => undefined });\n    void Promise.resolve().then(child.onDurable);",
      },
    ],
    why: "after a crash its keys are still its parent's, and what it had written is gone",
  },
  {
    name: "old-copy-swept-during-a-restore",
    engine: "txn",
    invariant: "tablet-store/old-copy-stays",
    edits: [
      {
        file: store,
        find: "const install = new SnapshotInstallation(",
        replace:
          "const early = engine.createTombstone(oldSpans);\n    await engine.write(early.writes);\n    engine.scheduleDeletion(early);\n    const install = new SnapshotInstallation(",
      },
    ],
    why: "a crash before the checkpoint leaves neither the old copy nor the new one",
  },
  {
    name: "taken-over-without-its-history",
    engine: "txn",
    invariant: "tablet-store/merged-piece",
    edits: [
      {
        file: stream,
        find: "for (const row of view.versions(range ?? view.range))",
        replace:
          "const seen = new Set<string>();\n  for (const row of view.versions(range ?? view.range)) if (!seen.has(String(row?.key)) && seen.add(String(row?.key)))",
      },
    ],
    why: "a tablet takes its neighbour over with the newest version of each key alone",
  },
  {
    name: "segment-marker-collected",
    engine: "unit",
    invariant: "layered-view/markers-hide",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [{ file: "src/keyspace/gc-pass.ts", find: " || port.isInSegments(run.key)", replace: "" }],
    why: "GC removes a deletion, and the row in a segment is visible again",
  },
  {
    name: "segment-marker-not-checkpointed",
    engine: "unit",
    invariant: "layered-view/markers-hide",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      { file: "src/keyspace/checkpoint-writes.ts", find: "if (hasVersion(segments, key)) return false;", replace: "" },
    ],
    why: "a checkpoint omits a deletion below the horizon, and the row in a segment is visible again",
  },
  {
    name: "fold-drops-marker-over-entry",
    engine: "unit",
    invariant: "compaction/entries-last",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      {
        file: "src/keyspace/runs/compaction-step.ts",
        find: "keepsMarkersOverEntries: true",
        replace: "keepsMarkersOverEntries: false",
      },
    ],
    why: "a deleted row is visible until the folded entries are deleted",
  },
  {
    name: "fold-beside-checkpoint",
    engine: "unit",
    invariant: "compaction/excludes-checkpoints",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      { file: "src/keyspace/tablet-store.ts", find: "if (turn.ready !== undefined) await turn.ready;", replace: "" },
    ],
    why: "a fold deletes the version that a checkpoint has just written",
  },
  {
    name: "fold-across-split",
    engine: "unit",
    invariant: "compaction/same-generation",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [{ file: "src/keyspace/runs/tablet-manifests.ts", find: "    this.generation++;\n", replace: "" }],
    why: "the child of a split lacks the rows that were folded meanwhile",
  },
  {
    name: "fold-with-current-horizon",
    engine: "unit",
    invariant: "compaction/durable-input",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      {
        file: "src/keyspace/runs/tablet-compaction.ts",
        find: "horizon: head.horizon }",
        replace: "horizon: head.newest }",
      },
    ],
    why: "a fold drops versions that commands read again after a crash",
  },
  {
    name: "segment-deleted-under-snapshot",
    engine: "unit",
    invariant: "segment-store/unused-only",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      { file: "src/keyspace/runs/segment-store.ts", find: "found <= oldestHold", replace: "found <= oldestHold + 1e9" },
    ],
    why: "a snapshot that is being sent loses a segment",
  },
  {
    name: "child-segments-not-counted",
    engine: "unit",
    invariant: "segment-store/unused-only",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      {
        file: "src/keyspace/tablet-store.ts",
        find: "if (split.manifest) store.setUsed",
        replace: "if (split.manifest && false) store.setUsed",
      },
    ],
    why: "a segment is deleted with the parent of a split, although the child uses it",
  },
  {
    name: "block-checksum-ignored",
    engine: "unit",
    invariant: "segment/checksummed-blocks",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      {
        file: "src/keyspace/runs/segment.ts",
        find: "this.#kernels.crc32(part) !== field(index, i, CRC)",
        replace: "false",
      },
    ],
    why: "a corrupt block is returned as rows",
  },
  {
    name: "run-commits-first-write",
    engine: "unit",
    invariant: "provisional-run/last-write",
    test: storeTest,
    edits: [
      {
        file: "src/keyspace/runs/row-merge.ts",
        find: "this.insert(commit.at, sequence)",
        replace: "this.insert(commit.at, -sequence)",
      },
    ],
    why: "a key that a large transaction has written twice gets its first value",
  },
  {
    name: "cleared-entries-visible",
    engine: "unit",
    invariant: "manifest/cleared-range",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [
      { file: "src/keyspace/runs/version-merge.ts", find: "return range.upTo;", replace: "return TIMESTAMP_ZERO;" },
    ],
    why: "the rows of a dropped table stay",
  },
  {
    name: "export-survives-fold",
    engine: "unit",
    invariant: "handed-range/revalidated",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [{ file: "src/keyspace/tablet-store.ts", find: " && !isRewritten()", replace: "" }],
    why: "a reader thread misses the rows that were folded while it ran",
  },
  {
    name: "gap-outlives-its-view",
    engine: "unit",
    invariant: "tablet-view/cached-gaps",
    test: storeTest,
    edits: [
      {
        file: view,
        find: "this.#gaps = new StoredGaps(",
        replace: "this.#gaps = (keys as TabletKeys & { gaps?: StoredGaps }).gaps ??= new StoredGaps(",
      },
    ],
    why: "a row that a checkpoint has written into a gap is invisible",
  },
  {
    name: "gap-covers-the-next-key",
    engine: "unit",
    invariant: "tablet-view/cached-gaps",
    test: storeTest,
    edits: [{ file: gaps, find: "(to !== undefined && to <= gap.before)", replace: "to !== undefined" }],
    why: "a scan that begins in a gap misses the stored rows after it",
  },
  {
    name: "cached-intents-truncated",
    engine: "unit",
    invariant: "tablet-view/cached-intents",
    test: storeTest,
    edits: [
      {
        file: view,
        find: "if (bytesLeft < 0) return",
        replace: "if (bytesLeft < 0 && cached.count > 0) break;\n        if (bytesLeft < 0) return",
      },
    ],
    why: "stored intents that do not fit in the cache are invisible",
  },
  {
    name: "stored-intent-without-marker",
    engine: "unit",
    invariant: "memtable/newer-hides-older",
    test: storeTest,
    edits: [{ file: store, find: "if (this.#view.row(space, key) === undefined) return;", replace: "return;" }],
    why: "an intent that a checkpoint has stored is never resolved",
  },
  {
    name: "frozen-intent-without-marker",
    engine: "unit",
    invariant: "memtable/newer-hides-older",
    test: storeTest,
    edits: [
      {
        file: store,
        find: "if (this.#view.row(space, key) === undefined) return;",
        replace: "if (this.#engine.get(piece.keys.row(space, key)) === undefined) return;",
      },
    ],
    why: "an intent that is resolved while a checkpoint writes it reappears",
  },
];
