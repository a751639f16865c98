/** Bugs in self-repair, in the replication report and in the placement of tablets. */
import type { Mutant } from "./mutant.ts";

const directory = "src/node/replication";
const ofPlanner = `${directory}/placement-planner.test.ts`;

export const replicationMutants: readonly Mutant[] = [
  {
    name: "silence-restarts-with-each-leader",
    engine: "unit",
    invariant: "liveness/survives-leaders",
    test: "src/node/placement/node-liveness.test.ts",
    edits: [{ file: "src/node/placement/node-liveness.ts", find: "(before?.downMs ?? 0) + ", replace: "" }],
    why: "a dead node is never replaced",
  },
  {
    name: "paused-leader-counts-silence",
    engine: "unit",
    invariant: "liveness/observed-silence",
    test: "src/node/placement/node-liveness.test.ts",
    edits: [
      { file: "src/node/placement/node-liveness.ts", find: "2 * TICK_MS);", replace: "Number.POSITIVE_INFINITY);" },
    ],
    why: "a leader that resumes after a long pause declares nodes dead immediately",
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
        find: " && node.spareBytes >= neededBytes",
        replace: " && neededBytes >= 0",
      },
    ],
    why: "rebalancing fills a disk, and the cluster rejects writes",
  },
  {
    name: "live-member-removed-first",
    engine: "unit",
    invariant: "tablet-control/silent-first",
    test: "test/sim/repair.test.ts",
    edits: [
      {
        file: "src/node/tablets/tablet-controller.ts",
        find: "contactMs(b) < contactMs(a)",
        replace: "contactMs(b) > contactMs(a)",
      },
    ],
    why: "a tablet that shrinks while a node is down loses its quorum",
  },
  {
    name: "copy-waits-for-full-disk",
    engine: "unit",
    invariant: "placement/no-stuck-copy",
    test: "test/sim/repair.test.ts",
    edits: [
      {
        file: "src/node/replication/placement-planner.ts",
        find: "!copies.includes(id) && !descriptor.pinned",
        replace: "!copies.includes(id) && descriptor.pinned",
      },
    ],
    why: "a tablet stays under-replicated although other nodes have space",
  },
  {
    name: "outdated-audit-trusted",
    engine: "unit",
    invariant: "survey/known-gaps",
    test: "src/fs/upkeep/upkeep.test.ts",
    edits: [{ file: "src/fs/upkeep/upkeep.ts", find: "hasGaps ? 0 : ", replace: "" }],
    why: "blobs that a full disk has rejected count as copies",
  },
  {
    name: "incomplete-scrub-clears-finding",
    engine: "unit",
    invariant: "scrub/findings-stay",
    test: "test/sim/scrub.test.ts",
    edits: [
      {
        file: "src/node/scrub/tablet-scrub.ts",
        find: "pass.incomplete > 0 ?",
        replace: "pass.incomplete < 0 ?",
      },
    ],
    why: "stopping a node makes an inconsistent tablet look healthy",
  },
  {
    name: "blobs-move-to-unreachable-node",
    engine: "unit",
    invariant: "blob-shares/receivers-have-room",
    test: "src/node/replication/blob-shares.test.ts",
    edits: [
      {
        file: "src/node/replication/blob-shares.ts",
        find: "[...tried.quotas].every(fits)",
        replace: "[...tried.quotas].some(fits)",
      },
    ],
    why: "blobs are assigned to nodes that cannot take them",
  },
  {
    name: "blob-share-raised-without-room",
    engine: "unit",
    invariant: "blob-shares/converges",
    test: "src/node/replication/blob-shares.test.ts",
    edits: [
      { file: "src/node/replication/blob-shares.ts", find: "excess(id, slots, 1.5)", replace: "excess(id, slots, 0)" },
    ],
    why: "blobs move to a disk and away from it forever",
  },
];
