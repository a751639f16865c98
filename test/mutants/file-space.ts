/** Bugs in freeing the space of files, and at the boundaries of pages and steps. */
import type { Mutant } from "./mutant.ts";

export const fileSpaceMutants: readonly Mutant[] = [
  {
    name: "listing-skips-longer-names",
    engine: "unit",
    invariant: "name-tree/flat-order",
    test: "src/fs/objects/object-boundaries.test.ts",
    edits: [
      { file: "src/fs/namespace/tree-list.ts", find: 'next = key(name, "");', replace: "next = key(name, LAST);" },
    ],
    why: "after an object with many versions, a listing omits the long names that begin with its name",
  },
  {
    name: "rule-counts-a-version-twice",
    engine: "unit",
    invariant: "lifecycle/only-if-unchanged",
    test: "src/fs/objects/lifecycle.test.ts",
    edits: [
      {
        file: "src/fs/objects/lifecycle.ts",
        find: "[VERSION, ...last.suffix.slice(1), null]",
        replace: "[VERSION, ...last.suffix.slice(1)]",
      },
    ],
    why: "a page repeats the last version of the one before, so a rule keeps too few versions",
  },
  {
    name: "parts-left-after-a-full-step",
    engine: "unit",
    invariant: "fs-garbage/drop-with-row",
    test: "src/fs/objects/shared-blobs.test.ts",
    edits: [
      {
        file: "src/fs/objects/garbage.ts",
        find: "    return isFull();",
        replace: "    return removed > this.#stepRows;",
      },
    ],
    why: "an upload with more parts than one step removes keeps the others and their blobs",
  },
  {
    name: "trash-step-skips-a-deletion",
    engine: "unit",
    invariant: "trash/one-place",
    test: "src/fs/objects/object-boundaries.test.ts",
    edits: [
      {
        file: "src/fs/objects/trash.ts",
        find: 'await startOf(names, snapshot, { id }, { key, versionId }, { prefix, delimiter: "" })',
        replace: "{ from: key, everything: { behind: [1, 0, null] } }",
      },
    ],
    why: "emptying the trash leaves older deletions of the name at the end of a step",
  },
  {
    name: "deleted-blob-copied",
    engine: "unit",
    invariant: "blob-store/durable-delete",
    test: "src/storage/blobs/compactor.test.ts",
    edits: [
      {
        file: "src/storage/blobs/compactor.ts",
        find: "const present = batch.filter(({ blob }) => index.isCurrent(blob));",
        replace: "const present = batch;",
      },
    ],
    why: "a blob that is deleted while its batch is read gets a copy, and returns after a power failure",
  },
  {
    name: "full-record-of-marks-never-done",
    engine: "unit",
    invariant: "blob-store/durable-delete",
    test: "src/storage/blobs/blob-boundaries.test.ts",
    edits: [
      {
        file: "src/storage/blobs/mark-queue.ts",
        find: "from + MARKS_MAX >= locations.length",
        replace: "from + MARKS_MAX > locations.length",
      },
    ],
    why: "a deletion whose marks fill their last record exactly never returns",
  },
  {
    name: "copy-starts-during-a-deletion",
    engine: "unit",
    invariant: "blob-store/durable-delete",
    test: "src/storage/blobs/compactor.test.ts",
    edits: [
      {
        file: "src/storage/blobs/blob-store.ts",
        find: "    const locations: BlobLocation[] = [];\n    let count = 0;",
        replace: "    await Promise.resolve();\n    const locations: BlobLocation[] = [];\n    let count = 0;",
      },
    ],
    why: "a compaction starts copying between the check and the deletion, and the blob returns after a power failure",
  },
  {
    name: "copied-part-without-reference",
    engine: "unit",
    invariant: "shared-blob/released-once",
    test: "src/fs/objects/shared-blobs.test.ts",
    edits: [
      {
        file: "src/fs/objects/uploads.ts",
        find: "      await versions.layouts.blobs.share(work.rows, extents);\n",
        replace: "",
      },
    ],
    why: "deleting an object deletes the bytes of the parts that were copied from it",
  },
  {
    name: "unknown-outcome-never-audited",
    engine: "unit",
    invariant: "blob-id/in-doubt-run",
    test: "src/fs/contents/sessions.test.ts",
    edits: [{ file: "src/fs/contents/blob-ids.ts", find: "      await fence(id);\n", replace: "" }],
    why: "an audit deletes the blobs of a put whose commit is still in the network",
  },
  {
    name: "open-run-taken-for-garbage",
    engine: "unit",
    invariant: "blob-audit/orphan",
    test: "src/fs/upkeep/upkeep.test.ts",
    edits: [
      { file: "src/fs/contents/blob-ids.ts", find: "!runs.has(runStart(counter))", replace: "!runs.has(counter)" },
    ],
    why: "an audit deletes all blobs but the first of an upload in progress",
  },
];
