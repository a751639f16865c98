/** Bugs of a node that keeps replicas of many tablets. */
import type { Mutant } from "./mutant.ts";

const replicas = "src/node/tablets/tablet-replicas.ts";

export const nodeMutants: readonly Mutant[] = [
  {
    name: "one-tablet-keeps-all-others-waiting",
    engine: "node",
    invariant: "node P3",
    edits: [
      {
        file: replicas,
        find: "isKnown: (child: GroupId) => host.has(child) || host.hasDestroyed(child),",
        replace: "isKnown: (child: GroupId) => host.has(child),",
      },
      {
        file: replicas,
        find: '      observer.observe({ type: "tablet-replicas-delayed"',
        replace:
          '      if (error.code === "MEMBERSHIP_REFUSED") throw new AlthingError("CLOSED", error.message);\n      observer.observe({ type: "tablet-replicas-delayed"',
      },
    ],
    why: "a node tries for ever to open a tablet that it has given up, and opens no other one",
  },
];
