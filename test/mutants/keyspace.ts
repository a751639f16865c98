/**
 * Bugs of a tablet's store: what reads see of layers and engine, what a crash leaves, what goes as garbage, what a
 * neighbour takes over.
 */
import type { Mutant } from "./mutant.ts";

const store = "src/keyspace/tablet-store.ts";
const rows = "src/keyspace/transaction-rows.ts";
const stream = "src/keyspace/tablet-stream.ts";
const storeTest = "src/keyspace/tablet-store.test.ts";
const compactionTest = "src/keyspace/runs/tablet-compaction.test.ts";
const conversionTest = "src/keyspace/format-14.test.ts";

export const keyspaceMutants: readonly Mutant[] = [
  {
    name: "layer-dropped-before-it-is-written",
    engine: "unit",
    invariant: "tablet-store/no-partial-write",
    test: storeTest,
    edits: [
      { file: store, find: "? [this.#live] : [this.#live, this.#frozen];", replace: "? [this.#live] : [this.#live];" },
    ],
    why: "rows are invisible while a checkpoint writes them",
  },
  {
    name: "removed-row-shows-through",
    engine: "txn",
    invariant: "transaction-rows/newer-hides-older",
    edits: [
      {
        file: rows,
        find: "if (entry !== undefined) return entry.bytes;",
        replace: "if (entry?.bytes !== undefined) return entry.bytes;",
      },
    ],
    why: "an intent that was resolved is found again in the engine",
  },
  {
    name: "older-layer-overrides",
    engine: "unit",
    invariant: "tablet-view/newest-wins",
    test: storeTest,
    edits: [
      { file: "src/keyspace/runs/version-merge.ts", find: "MEMTABLE_RANK - i", replace: "MEMTABLE_RANK - 9 + i" },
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
          "    this.#splits.push({ ...pending, child: pending.child && { ...pending.child, onDurable: () => undefined } });\n    void Promise.resolve().then(child.onDurable);",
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
          "const early = engine.createStorageTombstone(this.#keys.storageId);\n    await engine.write(early.writes);\n    engine.scheduleDeletion(early);\n    const install = new SnapshotInstallation(",
      },
    ],
    why: "a crash before the checkpoint leaves neither the old copy nor the new one",
  },
  {
    name: "taken-over-without-its-history",
    engine: "txn",
    invariant: "tablet-store/merged-history",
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
    invariant: "tablet-view/markers-hide",
    test: compactionTest,
    edits: [{ file: "src/keyspace/runs/compaction-step.ts", find: "(part) => !isInput(part)", replace: "() => false" }],
    why: "a fold of the newer levels drops a deletion, and the row in an older one is visible again",
  },
  {
    name: "segment-marker-not-checkpointed",
    engine: "unit",
    invariant: "tablet-view/markers-hide",
    test: compactionTest,
    edits: [{ file: "src/keyspace/memtable-flush.ts", find: "others: committed.layers", replace: "others: []" }],
    why: "a checkpoint omits a deletion below the horizon, and the row in a segment is visible again",
  },
  {
    name: "checkpoint-below-its-predecessors",
    engine: "unit",
    invariant: "manifest/levels",
    test: storeTest,
    edits: [{ file: "src/keyspace/memtable-flush.ts", find: "committed.topLevel + 1", replace: "0" }],
    why: "of two versions with one timestamp the earlier write counts",
  },
  {
    name: "child-keys-stay-in-a-checkpoint",
    engine: "unit",
    invariant: "tablet-store/own-keys-only",
    test: storeTest,
    edits: [{ file: store, find: "const own = this.#frozen.range;", replace: "const own = this.#range;" }],
    why: "a merge revives a row that the child has deleted",
  },
  {
    name: "child-keys-stay-in-the-memtable",
    engine: "unit",
    invariant: "tablet-store/own-keys-only",
    test: storeTest,
    edits: [{ file: store, find: "this.#live = withinRange(this.#live, own);", replace: "" }],
    why: "a merge revives a row that the child has deleted",
  },
  {
    name: "view-shows-later-versions",
    engine: "unit",
    invariant: "memtable/append-only",
    test: "src/keyspace/memtable.test.ts",
    edits: [{ file: "src/keyspace/memtable.ts", find: "count: this.count }", replace: "count: EVERY_VERSION }" }],
    why: "a snapshot has writes from after its log position",
  },
  {
    name: "filter-omits-first-keys",
    engine: "unit",
    invariant: "key-filter/no-false-negative",
    test: compactionTest,
    edits: [
      {
        file: "src/keyspace/runs/segment-writer.ts",
        find: "this.#hashes?.push(",
        replace: "if (this.#count > 0) this.#hashes?.push(",
      },
    ],
    why: "a lookup misses the first key of each block",
  },
  {
    name: "history-merged-whole",
    engine: "unit",
    invariant: "compaction/bounded-history",
    test: compactionTest,
    edits: [
      {
        file: "src/keyspace/runs/compaction-step.ts",
        find: "keyBytesMax: context.limits.keyBytesMax",
        replace: "keyBytesMax: Infinity",
      },
    ],
    why: "a step holds the whole history of a hot key in memory",
  },
  {
    name: "converted-below-old-segments",
    engine: "unit",
    invariant: "format-14/tree-above-segments",
    test: conversionTest,
    edits: [{ file: "src/keyspace/format-14.ts", find: "({ ...part, level: 0 })", replace: "part" }],
    why: "a converted tablet has the value that a later write had replaced",
  },
  {
    name: "old-rows-released-after-the-head",
    engine: "unit",
    invariant: "format-14/head-last",
    test: conversionTest,
    edits: [
      {
        file: "src/keyspace/format-14.ts",
        find: "await shared.write([...writes, ...tombstone.writes]);",
        replace: "await shared.write(writes);\n  await shared.write(tombstone.writes);",
      },
    ],
    why: "a crash leaves the old rows on the disk permanently",
  },
  {
    name: "format-not-raised",
    engine: "unit",
    invariant: "data-directory/format-raised-first",
    test: "src/node/data-directory.test.ts",
    edits: [{ file: "src/node/data-directory.ts", find: "!== formatOf(stored))", replace: "=== 0)" }],
    why: "an older build opens a converted directory",
  },
  {
    name: "fold-beside-checkpoint",
    engine: "unit",
    invariant: "compaction/excludes-checkpoints",
    test: storeTest,
    edits: [{ file: "src/keyspace/runs/tablet-compaction.ts", find: "await turn.ready;", replace: "" }],
    why: "a fold replaces the head that a checkpoint has just written",
  },
  {
    name: "fold-across-split",
    engine: "unit",
    invariant: "compaction/same-generation",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [{ file: "src/keyspace/runs/tablet-manifests.ts", find: "    this.generation++;\n", replace: "" }],
    why: "the parent of a split has rows of the child again",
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
        replace: "horizon: (head.horizon + 20) as Timestamp }",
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
        find: "if (child) engine.segments.setUsed",
        replace: "if (child && false) engine.segments.setUsed",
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
    edits: [{ file: "src/keyspace/runs/manifest.ts", find: "return range.upTo;", replace: "return TIMESTAMP_ZERO;" }],
    why: "the rows of a dropped table stay",
  },
  {
    name: "export-survives-fold",
    engine: "unit",
    invariant: "handed-range/revalidated",
    test: "src/keyspace/runs/tablet-compaction.test.ts",
    edits: [{ file: "src/keyspace/tablet-store.ts", find: "this.#engine.segments.isUsed(id)", replace: "id > 0" }],
    why: "a reader thread reports a segment that was folded while it ran as corrupt",
  },
  {
    name: "cached-intents-truncated",
    engine: "unit",
    invariant: "transaction-rows/cached-intents",
    test: storeTest,
    edits: [
      {
        file: rows,
        find: "if (bytesLeft < 0) return",
        replace: "if (bytesLeft < 0 && cached.count > 0) break;\n        if (bytesLeft < 0) return",
      },
    ],
    why: "stored intents that do not fit in the cache are invisible",
  },
  {
    name: "gap-includes-next-record",
    engine: "unit",
    invariant: "transaction-rows/known-gap",
    test: storeTest,
    edits: [{ file: rows, find: "name < gap.to", replace: "name <= gap.to" }],
    why: "a stored decision is invisible, so its transaction can be decided again",
  },
  {
    name: "gap-without-start",
    engine: "unit",
    invariant: "transaction-rows/known-gap",
    test: storeTest,
    edits: [{ file: rows, find: "name >= gap.from && ", replace: "" }],
    why: "the records of older transactions are invisible",
  },
  {
    name: "stored-intent-without-marker",
    engine: "unit",
    invariant: "transaction-rows/newer-hides-older",
    test: storeTest,
    edits: [{ file: store, find: "if (this.#views.rows.row(space, key) === undefined) return;", replace: "return;" }],
    why: "an intent that a checkpoint has stored is never resolved",
  },
  {
    name: "frozen-intent-without-marker",
    engine: "unit",
    invariant: "transaction-rows/newer-hides-older",
    test: storeTest,
    edits: [
      {
        file: store,
        find: "if (this.#views.rows.row(space, key) === undefined) return;",
        replace: "if (this.#engine.get(this.#keys.row(space, key)) === undefined) return;",
      },
    ],
    why: "an intent that is resolved while a checkpoint writes it reappears",
  },
];
