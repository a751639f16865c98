/** Bugs in erasure coding. */
import type { Mutant } from "./mutant.ts";

const UPKEEP = "src/fs/erasure/shard-upkeep.ts";
const UPKEEP_TEST = "src/fs/erasure/shard-upkeep.test.ts";

export const erasureMutants: readonly Mutant[] = [
  {
    name: "copy-deleted-before-all-shards",
    engine: "unit",
    invariant: "erasure/delete-after-complete",
    test: UPKEEP_TEST,
    edits: [{ file: "src/fs/erasure/piece-census.ts", find: "return owners.every(", replace: "return owners.some(" }],
    why: "the copies are deleted when the first shard exists",
  },
  {
    name: "deletion-relies-on-leaving-shard",
    engine: "unit",
    invariant: "erasure/delete-after-complete",
    test: UPKEEP_TEST,
    edits: [
      {
        file: UPKEEP,
        find: 'piece.state === "kept" &&',
        replace: '(piece.state === "kept" || piece.node !== nodes.self) &&',
      },
    ],
    why: "two nodes that disagree on the policy each delete what the other has counted",
  },
  {
    name: "lost-shard-counts-as-converting",
    engine: "unit",
    invariant: "erasure/honest-gaps",
    test: UPKEEP_TEST,
    edits: [{ file: UPKEEP, find: "else found.noteMissing(id);", replace: "else found.noteUnbuilt(id);" }],
    why: "the cluster reports full redundancy while shards are lost",
  },
  {
    name: "parity-shards-are-dependent",
    engine: "unit",
    invariant: "erasure/any-k-shards",
    test: "src/fs/erasure/shard-reader.test.ts",
    edits: [
      {
        file: "src/fs/erasure/reed-solomon.ts",
        find: "inverse(index ^ column)",
        replace: "inverse(Math.min(index, dataShards + 2) ^ column)",
      },
    ],
    why: "the fourth parity shard repeats the third, so some patterns of four losses cannot be decoded",
  },
  {
    name: "shards-ignore-zones",
    engine: "unit",
    invariant: "erasure/failure-domains",
    test: "src/node/files/shard-placement.test.ts",
    edits: [{ file: "src/node/files/shard-placement.ts", find: "inZone <= this.#perZone && ", replace: "" }],
    why: "the loss of one zone takes more than m shards of a blob",
  },
];
