/** Bugs in inodes, slices, hard links and compaction. */
import type { Mutant } from "./mutant.ts";

export const inodeMutants: readonly Mutant[] = [
  {
    name: "cut-extent-without-reference",
    engine: "unit",
    invariant: "slices/references",
    test: "src/fs/inodes/file-contents.test.ts",
    edits: [{ file: "src/fs/inodes/slices.ts", find: "await blobs.share(rows, cut);", replace: "" }],
    why: "a write into the middle of a blob releases the blob, whose other bytes the file still has",
  },
  {
    name: "shared-page-unpacked-as-own",
    engine: "unit",
    invariant: "layout-page/moves-references",
    test: "src/fs/inodes/file-contents.test.ts",
    edits: [{ file: "src/fs/inodes/layout-pages.ts", find: "        shared.push(pieces);\n", replace: "" }],
    why: "a write to a file takes the references of the page that its copy still uses",
  },
  {
    name: "compaction-undoes-a-write",
    engine: "unit",
    invariant: "compaction/same-content",
    test: "src/fs/inodes/file-contents.test.ts",
    edits: [{ file: "src/fs/inodes/compactor.ts", find: "if (isSame) edits.push(", replace: "edits.push(" }],
    why: "the copy of a range replaces the bytes that were written while it was made",
  },
  {
    name: "draft-keeps-its-version-id",
    engine: "unit",
    invariant: "file-write/version-id",
    test: "src/fs/inodes/file-contents.test.ts",
    edits: [{ file: "src/fs/inodes/file-contents.ts", find: "{ ...row, versionId }", replace: "row" }],
    why: "an S3 client reads other bytes under a version id that it has read before",
  },
  {
    name: "put-leaves-its-link-counted",
    engine: "unit",
    invariant: "hard-link/count",
    test: "src/fs/inodes/inode-model.test.ts",
    edits: [
      {
        file: "src/fs/objects/object-versions.ts",
        find: "    if (left !== entered && left !== undefined) await this.links.detach(work, target, location, left);\n",
        replace: "",
      },
    ],
    why: "a name that a put or a rename has replaced stays in the index, and in the link count of the other names",
  },
  {
    name: "reference-finds-the-successor",
    engine: "unit",
    invariant: "inode/found-by-number",
    test: "src/fs/inodes/inodes.test.ts",
    edits: [
      { file: "src/fs/inodes/inode-finder.ts", find: "if (file?.inode === inode) return", replace: "if (file) return" },
    ],
    why: "an open file continues in another file that has taken its path",
  },
];
