/** Bugs of nodes that keep replicas of many tablets, or that share their rows with other nodes. */
import type { Mutant } from "./mutant.ts";

const replicas = "src/node/tablets/tablet-replicas.ts";
const guessed = "src/database/guessed-reads.ts";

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
    why: "a node tries for ever to open a tablet that it has given up, and looks after no other one",
  },
  {
    name: "guessed-new-key-not-checked",
    engine: "node",
    invariant: "database E1",
    edits: [{ file: guessed, find: 'isNew: trace.unknown.has(names[i] ?? "")', replace: "isNew: false" }],
    why: "an upload replaces an object that another node has just made, whatever its condition says",
  },
  {
    name: "remembered-row-not-checked",
    engine: "node",
    invariant: "database E1",
    edits: [{ file: guessed, find: "keys: trace.remembered }", replace: "keys: [] }" }],
    why: "an upload goes into a folder that another node has renamed",
  },
];
