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
    edits: [
      { file: "src/backup/create/retention.ts", find: "Math.max(0, full)", replace: "Math.max(0, firstRetained)" },
    ],
    why: "retention deletes the full backup that retained increments need",
  },
];
