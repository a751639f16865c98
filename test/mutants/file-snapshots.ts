/** Bugs of what keeps files: holds of backups, snapshots, the trash; and of the quotas that count them. */
import type { Mutant } from "./mutant.ts";

const holds = "src/fs/upkeep/holds.test.ts";
const snapshots = "src/fs/objects/snapshots.test.ts";
const model = "src/fs/objects/object-model.test.ts";
const quotas = "src/fs/objects/folder-quotas.test.ts";

export const fileSnapshotMutants: readonly Mutant[] = [
  {
    name: "hold-of-another-node-unseen",
    engine: "unit",
    invariant: "blob-hold/retains-blobs",
    test: holds,
    edits: [
      {
        file: "src/fs/upkeep/holds.ts",
        find: "new SessionRows(db, BLOB_HOLDS,",
        replace: 'new SessionRows(db, ["fs", "h", Math.random()],',
      },
    ],
    why: "a node deletes files while a backup that runs through another node still needs them",
  },
  {
    name: "hold-that-beats-taken-for-silent",
    engine: "unit",
    invariant: "blob-hold/retains-blobs",
    test: holds,
    edits: [
      {
        file: "src/database/liveness.ts",
        find: "if (last?.beat === beat) return",
        replace: "if (last !== undefined) return",
      },
    ],
    why: "a backup that takes longer than five minutes loses its files",
  },
  {
    name: "hold-of-a-dead-backup-for-ever",
    engine: "unit",
    invariant: "blob-hold/expires",
    test: holds,
    edits: [{ file: "src/database/liveness.ts", find: "return nowMs >= last.deadlineMs;", replace: "return false;" }],
    why: "after a backup has crashed, no deleted file ever leaves the disks",
  },
  {
    name: "lost-hold-unnoticed",
    engine: "unit",
    invariant: "liveness/loss-signal",
    test: holds,
    edits: [
      {
        file: "src/database/liveness.ts",
        find: 'if (hasCode(error, "SESSION_EXPIRED")) this.abandon();',
        replace: 'if (hasCode(error, "SESSION_EXPIRED")) this.#stop();',
      },
    ],
    why: "a holder continues although its resources may be taken",
  },
  {
    name: "later-files-in-a-snapshot",
    engine: "unit",
    invariant: "fs-snapshot/immutable",
    test: model,
    edits: [
      {
        file: "src/fs/namespace/tree-snapshots.ts",
        find: "if (sinceOf(value) < this.#number) yield row;",
        replace: "yield row;",
      },
    ],
    why: "a snapshot lists files that were stored after it",
  },
  {
    name: "moved-folder-lost-by-its-snapshot",
    engine: "unit",
    invariant: "fs-snapshot/immutable",
    test: snapshots,
    edits: [
      {
        file: "src/fs/objects/snapshots.ts",
        find: "const roots = one.roots.length < ROOTS_MAX ? [...one.roots, id] : [one.roots[0] ?? id, bucket.id];",
        replace: "const roots = one.roots.length < ROOTS_MAX ? [...one.roots, id] : one.roots;",
      },
    ],
    why: "the files of the fifty-first folder that leaves the snapshot's folder change in the snapshot too",
  },
  {
    name: "snapshot-loses-emptied-folders",
    engine: "unit",
    invariant: "name-tree/snapshot-number",
    test: snapshots,
    edits: [
      {
        file: "src/fs/namespace/name-tree.ts",
        find: "        this.#retain(rows, locationOf.get(id), key, row);\n",
        replace: "",
      },
    ],
    why: "when a folder is emptied, the snapshots do not find their files in it any more",
  },
  {
    name: "kept-although-no-snapshot-has-it",
    engine: "unit",
    invariant: "fs-snapshot/retained-rows",
    test: snapshots,
    edits: [
      {
        file: "src/fs/namespace/tree-snapshots.ts",
        find: "number > since && roots.some((root) => folders.includes(root))",
        replace: "number > since",
      },
    ],
    why: "while one folder has a snapshot, nothing that is deleted in the bucket leaves the disks",
  },
  {
    name: "released-while-another-snapshot-has-it",
    engine: "unit",
    invariant: "fs-snapshot/retained-rows",
    test: snapshots,
    edits: [
      {
        file: "src/fs/objects/snapshots.ts",
        find: "snapshots.some((number) => live.has(number))",
        replace: "snapshots.every((number) => live.has(number))",
      },
    ],
    why: "removing one snapshot deletes files from the others",
  },
  {
    name: "released-although-kept",
    engine: "unit",
    invariant: "versions/retain-for-snapshots",
    test: snapshots,
    edits: [
      {
        file: "src/fs/objects/object-versions.ts",
        find: 'else if (successor === "none") await this.layouts.drop',
        replace: 'if (successor === "none") await this.layouts.drop',
      },
    ],
    why: "a snapshot still names the file, and its bytes are gone",
  },
  {
    name: "grown-file-not-shared-with-its-snapshot",
    engine: "unit",
    invariant: "fs-snapshot/retains-blobs",
    test: model,
    edits: [
      {
        file: "src/fs/objects/object-versions.ts",
        find: "const row = { ...newest, lineage, isShared: await this.#share(work, newest) };",
        replace: "const row = { ...newest, lineage };",
      },
    ],
    why: "deleting a file that was appended to deletes the bytes that a snapshot has of it",
  },
  {
    name: "snapshots-not-counted",
    engine: "unit",
    invariant: "fs-snapshot/usage",
    test: snapshots,
    edits: [
      {
        file: "src/fs/objects/object-versions.ts",
        find: 'else if (successor === "none" && !isRetained) await this.#countRemoved',
        replace: 'else if (successor === "none") await this.#countRemoved',
      },
    ],
    why: "with a snapshot, a bucket fills the disks far beyond its quota, and ends with a negative usage",
  },
  {
    name: "trash-without-contents",
    engine: "unit",
    invariant: "trash/one-place",
    test: snapshots,
    edits: [
      {
        file: "src/fs/objects/trash.ts",
        find: 'versions.removeNewest(work, target, found, "trash")',
        replace: "versions.removeNewest(work, target, found)",
      },
    ],
    why: "deleted files are listed in the trash, and cannot be read after a restore",
  },
  {
    name: "emptied-trash-still-counted",
    engine: "unit",
    invariant: "trash/counted",
    test: snapshots,
    edits: [
      {
        file: "src/fs/objects/trash.ts",
        find: "          await this.#uncount(work, target.bucket, row, left);\n",
        replace: "",
      },
    ],
    why: "a bucket with a trash reaches its quota although it is empty",
  },
  {
    name: "stored-meanwhile-and-counted-twice",
    engine: "unit",
    invariant: "folder-quota/exact-count",
    test: quotas,
    edits: [
      {
        file: "src/fs/objects/folder-quotas.ts",
        find: "difference(await this.usage(snapshot, root, folder), await countedIn(snapshot, id))",
        replace: "await this.usage(snapshot, root, folder)",
      },
    ],
    why: "files that are stored while a folder gets its quota count twice, forever",
  },
  {
    name: "renamed-folder-escapes-a-quota",
    engine: "unit",
    invariant: "folder-quota/follows-rename",
    test: quotas,
    edits: [
      {
        file: "src/fs/objects/folder-quotas.ts",
        find: "      await this.#count(rows, bucket, gained, size);\n",
        replace: "",
      },
    ],
    why: "a client that fills a folder outside and moves it in has no limit",
  },
];
