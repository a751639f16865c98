/** Bugs of backups: their format, their retention, and the blobs that are held for them. */
import type { Mutant } from "./mutant.ts";

export const backupMutants: readonly Mutant[] = [
  {
    name: "backup-key-in-two-segments",
    engine: "unit",
    invariant: "backup-chain/one-segment-per-key",
    test: "src/backup/format/backup-collection.test.ts",
    edits: [{ file: "src/backup/format/backup-chain.ts", find: "at > upTo ?", replace: "at >= upTo ?" }],
    why: "a restore to the timestamp between two segments of one key loses that key's value",
  },
  {
    name: "retention-cuts-a-chain",
    engine: "unit",
    invariant: "retention/whole-chains",
    test: "src/backup/create/retention.test.ts",
    edits: [{ file: "src/backup/create/retention.ts", find: " || needed.has(id)", replace: "" }],
    why: "retention deletes the full backup that retained increments need",
  },
  {
    name: "retention-by-the-leaders-clock",
    engine: "unit",
    invariant: "cluster-time/majority",
    test: "src/backup/create/retention.test.ts",
    edits: [{ file: "src/backup/create/retention.ts", find: "Math.min(nowMs, ", replace: "Math.min(" }],
    why: "a leader whose clock is ahead deletes backups that must be retained",
  },
  {
    name: "hung-target-takes-all-threads",
    engine: "unit",
    invariant: "directory-target/bounded-threads",
    test: "src/backup/format/directory-target.test.ts",
    edits: [
      { file: "src/backup/format/directory-target.ts", find: "OPERATIONS_MAX = 2", replace: "OPERATIONS_MAX = 200" },
    ],
    why: "a backup directory that hangs stops the node's own disk I/O",
  },
  {
    name: "failed-job-loses-its-backup",
    engine: "unit",
    invariant: "backup-job/published-stays",
    test: "src/backup/format/backup-collection.test.ts",
    edits: [
      {
        file: "src/backup/format/backup-collection.ts",
        find: "if (!isComplete) await",
        replace: "await",
      },
    ],
    why: "an increment deletes the backup that it continues",
  },
];
