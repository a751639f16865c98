/** Bugs of buckets and objects: wrong listings, lost or leaked blobs, and requests that are not done exactly once. */
import type { Mutant } from "./mutant.ts";

const model = "src/fs/objects/object-model.test.ts";
const uploads = "src/fs/objects/uploads.test.ts";

export const objectMutants: readonly Mutant[] = [
  {
    name: "folder-of-deleted-objects-not-marked",
    engine: "unit",
    invariant: "name-tree/hidden-mark",
    test: "src/fs/objects/object-store.test.ts",
    edits: [
      {
        file: "src/fs/namespace/name-tree.ts",
        find: "if (isHiddenFile(file)) await this.#markHiding(rows, location.folders);",
        replace: "await Promise.resolve();",
      },
    ],
    why: "a listing shows folders in which every object is deleted",
  },
  {
    name: "refused-change-leaves-its-writes",
    engine: "unit",
    invariant: "tree-rows/undo",
    test: model,
    edits: [{ file: "src/fs/objects/change-queue.ts", find: "    rows.undoTo(mark);\n", replace: "" }],
    why: "a request that was rejected has changed something, and the others of its batch commit it",
  },
  {
    name: "blobs-released-before-the-commit",
    engine: "unit",
    invariant: "fs-write/ack-after-commit",
    test: "src/fs/objects/object-store.test.ts",
    edits: [
      {
        file: "src/fs/objects/change-queue.ts",
        find: "    return outcomes;",
        replace: "    this.#options.contents.release(work.released.splice(0));\n    return outcomes;",
      },
    ],
    why: "if the transaction fails, the old object is still there, without its bytes",
  },
  {
    name: "two-versions-named-null",
    engine: "unit",
    invariant: "versions/one-null",
    test: "src/fs/objects/object-store.test.ts",
    edits: [
      {
        file: "src/fs/objects/object-versions.ts",
        find: "if (!isVersioned && nullNumber !== undefined) {",
        replace: "if (!isVersioned && nullNumber === 0) {",
      },
    ],
    why: "with versions suspended, the version `null` from before stays, and comes back when the new one is deleted",
  },
  {
    name: "shared-blobs-released",
    engine: "unit",
    invariant: "versions/drop-references",
    test: model,
    edits: [
      {
        file: "src/fs/objects/shared-blobs.ts",
        find: "isShared ? await this.#dropShared(",
        replace: "isShared && extents.length === 0 ? await this.#dropShared(",
      },
    ],
    why: "deleting an object deletes the bytes of its copies",
  },
  {
    name: "shares-of-other-nodes-forgotten",
    engine: "unit",
    invariant: "bucket-quota/never-exceeded",
    test: "src/fs/objects/bucket-counts.test.ts",
    edits: [
      {
        file: "src/fs/objects/bucket-counts.ts",
        find: "share?.quotaNumber === quotaNumber ? greater(used, share) : used;",
        replace: "share?.quotaNumber === -1 ? greater(used, share) : used;",
      },
    ],
    why: "two nodes are given the same free part of a quota, and together exceed it",
  },
  {
    name: "part-for-an-upload-that-has-ended",
    engine: "unit",
    invariant: "multipart/late-part",
    test: uploads,
    edits: [
      {
        file: "src/fs/objects/uploads.ts",
        find: "await this.#find(work.rows, upload); // multipart/late-part",
        replace: "await this.#find(work.rows, upload).catch(() => ({ attributes: { encryption: undefined } }));",
      },
    ],
    why: "a part is acknowledged that will never be in an object, and its blobs stay until the audit",
  },
  {
    name: "repeated-append-added-again",
    engine: "unit",
    invariant: "append/idempotent",
    test: uploads,
    edits: [
      {
        file: "src/fs/objects/appends.ts",
        find: "  if (earlier !== undefined) {",
        replace: "  if (earlier !== undefined && earlier.length === 0) {",
      },
    ],
    why: "a client that retries an append after a lost response has its bytes in the object twice",
  },
  {
    name: "older-versions-missing-in-the-audit",
    engine: "unit",
    invariant: "blob-audit/complete-scan",
    test: model,
    edits: [
      {
        file: "src/fs/objects/row-references.ts",
        find: "key[4] !== VERSION",
        replace: "key[4] !== -1",
      },
    ],
    why: "the audit deletes the blobs of all older versions",
  },
  {
    name: "rule-removes-what-has-changed",
    engine: "unit",
    invariant: "lifecycle/only-if-unchanged",
    test: "src/fs/objects/lifecycle.test.ts",
    edits: [
      {
        file: "src/fs/objects/lifecycle.ts",
        find: "if (now === undefined || !isSameVersion(now, row)) return;",
        replace: "if (now === undefined) return;",
      },
      {
        file: "src/fs/objects/lifecycle.ts",
        find: "if ((found?.newest.number === row.number) !== (keptAbove === undefined)) return;",
        replace: "if (found === undefined) return;",
      },
    ],
    why: "an object that was put a moment ago expires because of the age of the one before it",
  },
];
