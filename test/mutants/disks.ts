/** Bugs of a node with several disks, or with an old copy of its disk. */
import type { Mutant } from "./mutant.ts";

const test = "src/node/files/disks/blob-disks.test.ts";

export const diskMutants: readonly Mutant[] = [
  {
    name: "copy-votes-at-once",
    engine: "unit",
    invariant: "abstention/until-caught-up",
    test: "src/node/watermarks.test.ts",
    edits: [{ file: "src/group/recovery.ts", find: "abstains: options.isCopy === true,", replace: "" }],
    why: "a copied data directory elects a leader that lacks acknowledged writes",
  },
  {
    name: "second-copy-deleted-unverified",
    engine: "unit",
    invariant: "disk-mover/verified-copy",
    test,
    edits: [
      { file: "src/node/files/disks/disk-mover.ts", find: "await this.#blobs.readFrom(other, id);", replace: "" },
    ],
    why: "the intact copy of a blob is deleted in favour of a corrupt one",
  },
  {
    name: "empty-mount-point-used",
    engine: "unit",
    invariant: "disk-identity/unmounted",
    test,
    edits: [
      {
        file: "src/node/files/disks/disk-identity.ts",
        find: "registry.paths.includes(path) && !names.includes(NEW_DISK_FILE)",
        replace: "false",
      },
    ],
    why: "blobs fill the root file system while their disk is not mounted",
  },
  {
    name: "disk-of-namesake-cluster-used",
    engine: "unit",
    invariant: "disk-identity/own-blobs-only",
    test,
    edits: [
      {
        file: "src/node/files/disks/disk-identity.ts",
        find: "identity.clusterIdentity !== owner.clusterIdentity",
        replace: "false",
      },
    ],
    why: "files have the contents of another cluster's files",
  },
  {
    name: "audit-survives-returning-disk",
    engine: "unit",
    invariant: "blob-upkeep/disk-change",
    test: "src/fs/upkeep/upkeep.test.ts",
    edits: [
      { file: "src/fs/upkeep/upkeep.ts", find: "if (changes !== this.#diskChanges.count) return true;", replace: "" },
    ],
    why: "the last copy of a blob is deleted as an orphan when its disk returns",
  },
  {
    name: "old-copy-keeps-its-vote",
    engine: "unit",
    invariant: "watermarks/old-copy-stops",
    test: "src/node/watermarks.test.ts",
    edits: [{ file: "src/node/watermarks.ts", find: "reported <= now", replace: "now >= 0" }],
    why: "a node that starts from a disk snapshot elects a leader that lacks committed entries",
  },
  {
    name: "watermark-of-a-replaced-disk-counts",
    engine: "unit",
    invariant: "watermarks/checked-by-owner",
    test: "src/node/watermarks.test.ts",
    edits: [
      {
        file: "src/node/watermarks.ts",
        find: "input.u53() === this.#own.identity.current.incarnation",
        replace: "input.u53() > 0",
      },
    ],
    why: "a node with a new, empty disk stops as if it were an old copy",
  },
];
