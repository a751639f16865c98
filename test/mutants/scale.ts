/** Bugs in the choice of voters, and in the heartbeats of large clusters. */
import type { Mutant } from "./mutant.ts";

export const scaleMutants: readonly Mutant[] = [
  {
    name: "voter-exchange-risks-quorum",
    engine: "unit",
    invariant: "voters/keep-quorum",
    test: "src/node/voters/voter-choice.test.ts",
    edits: [
      {
        file: "src/node/voters/voter-choice.ts",
        find: "ready < majority(voters.length)",
        replace: "ready + 1 < majority(voters.length)",
      },
    ],
    why: "the quorum depends on a new voter that may just have failed",
  },
  {
    name: "suspicion-ignored",
    engine: "unit",
    invariant: "checks/suspicion-spreads",
    test: "src/group/peers/peer-checks.test.ts",
    edits: [
      { file: "src/group/peers/peer-checks.ts", find: "isNeeded || this.#suspects.has(peer)", replace: "isNeeded" },
    ],
    why: "the quiescent tablets of a silent node fail over later with every node that is added",
  },
];
