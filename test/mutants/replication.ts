/** Bugs in self-repair, in the replication report and in the placement of tablets. */
import type { Mutant } from "./mutant.ts";

const directory = "src/node/replication";
const ofPlanner = `${directory}/placement-planner.test.ts`;

export const replicationMutants: readonly Mutant[] = [
  {
    name: "silence-restarts-with-each-leader",
    engine: "unit",
    invariant: "liveness/survives-leaders",
    test: `${directory}/node-liveness.test.ts`,
    edits: [{ file: `${directory}/node-liveness.ts`, find: "(before?.downMs ?? 0) + ", replace: "" }],
    why: "a dead node is never replaced",
  },
  {
    name: "paused-leader-counts-silence",
    engine: "unit",
    invariant: "liveness/observed-silence",
    test: `${directory}/node-liveness.test.ts`,
    edits: [{ file: `${directory}/node-liveness.ts`, find: "2 * TICK_MS);", replace: "Number.POSITIVE_INFINITY);" }],
    why: "a leader that resumes after a long pause declares nodes dead at once",
  },
  {
    name: "learner-counts-as-copy",
    engine: "unit",
    invariant: "survey/real-copies",
    test: `${directory}/survey.test.ts`,
    edits: [{ file: `${directory}/survey.ts`, find: 'id === node && state === "current"', replace: "id === node" }],
    why: "the next node is stopped while a wiped one is still catching up",
  },
  {
    name: "drain-lowers-the-copies",
    engine: "unit",
    invariant: "tablet-admin/redundancy-kept",
    test: "src/node/tablets/admin-service.test.ts",
    edits: [
      {
        file: "src/node/tablets/admin-service.ts",
        find: "after.length < Math.min(factor, before.length)",
        replace: "after.length < Math.min(factor, 1)",
      },
    ],
    why: "draining two of three nodes leaves one copy of everything",
  },
  {
    name: "tablets-move-without-gain",
    engine: "unit",
    invariant: "placement/converges",
    test: ofPlanner,
    edits: [{ file: `${directory}/placement-planner.ts`, find: "const GAIN = 1.8;", replace: "const GAIN = 0.5;" }],
    why: "a tablet moves back and forth between two nodes forever",
  },
  {
    name: "full-node-receives-tablets",
    engine: "unit",
    invariant: "placement/room",
    test: ofPlanner,
    edits: [
      {
        file: `${directory}/placement-model.ts`,
        find: " && node.roomBytes >= neededBytes",
        replace: " && neededBytes >= 0",
      },
    ],
    why: "rebalancing fills a disk, and the cluster rejects writes",
  },
];
