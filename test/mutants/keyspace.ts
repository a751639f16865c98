/** Bugs of a tablet's store: what reads see of layers and engine, what a crash leaves, what goes as garbage, what a neighbour takes over. */
import type { Mutant } from "./mutant.ts";

const store = "src/keyspace/tablet-store.ts";
const view = "src/keyspace/tablet-view.ts";
const garbage = "src/keyspace/gc-pass.ts";
const stream = "src/keyspace/tablet-stream.ts";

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
    why: "for the time of a checkpoint's write its rows are nowhere",
  },
  {
    name: "garbage-up-to-the-present-horizon",
    engine: "txn",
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
    why: "its removal hits what the checkpoint puts in the same place",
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
    engine: "txn",
    invariant: "tablet-view/newer-replaces",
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
];
