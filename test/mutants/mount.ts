/** Bugs of the mount's caches: reordered writes and stale reads. */
import type { Mutant } from "./mutant.ts";

const writeBack = "src/mount/write-back.ts";

export const mountMutants: readonly Mutant[] = [
  {
    name: "overlapping-batches-sent-concurrently",
    engine: "unit",
    invariant: "write-back/ordered",
    test: "src/mount/write-back.test.ts",
    edits: [{ file: writeBack, find: " || (other.from < batch.to && batch.from < other.to)", replace: "" }],
    why: "an older write replaces a newer one",
  },
  {
    name: "batch-sent-after-a-failed-one",
    engine: "unit",
    invariant: "write-back/no-silent-loss",
    test: "src/mount/write-back.test.ts",
    edits: [{ file: writeBack, find: "batch.isDiscarded = true;", replace: "batch.isDiscarded = false;" }],
    why: "a log gets a record without the one before it",
  },
  {
    name: "read-ahead-kept-after-a-change",
    engine: "unit",
    invariant: "read-ahead/current",
    test: "src/mount/read-ahead.test.ts",
    edits: [
      {
        file: "src/mount/read-ahead.ts",
        find: "this.#version !== this.#inode.dataVersion",
        replace: "this.#version < 0",
      },
    ],
    why: "the holder of a lock reads what the file had before the last holder wrote",
  },
];
