/** Bugs of rolling upgrades: in the cluster version, in a node's shutdown, and in work that outlasts a leader. */
import type { Mutant } from "./mutant.ts";

export const upgradeMutants: readonly Mutant[] = [
  {
    name: "finalization-skips-the-check",
    engine: "unit",
    invariant: "cluster-version/rollback-until-pending",
    test: "src/node/version/cluster-version.test.ts",
    edits: [
      {
        file: "src/node/version/cluster-version.ts",
        find: "if (blockers.length > 0) throw",
        replace: "if (false) throw",
      },
    ],
    why: "a premature finalization stops every node that still has the old build",
  },
  {
    name: "version-is-active-without-all-floors",
    engine: "unit",
    invariant: "cluster-version/floors-first",
    test: "src/node/version/cluster-version.test.ts",
    edits: [
      {
        file: "src/node/version/cluster-version.ts",
        find: "if (blockers.length === 0) await",
        replace: "if (true) await",
      },
    ],
    why: "new formats are written while a member can still start on the old build",
  },
  {
    name: "floor-is-acknowledged-before-it-is-stored",
    engine: "unit",
    invariant: "cluster-version/floors-first",
    test: "src/node/version/cluster-version.test.ts",
    edits: [
      {
        file: "src/node/version/cluster-version.ts",
        find: "floor.raise(required);\n        await floor.store();",
        replace: "floor.raise(required);",
      },
    ],
    why: "after a crash, the old build opens a directory with new formats",
  },
  {
    name: "pending-version-opens-the-gates",
    engine: "unit",
    invariant: "cluster-version/floors-first",
    test: "src/node/version/cluster-version.test.ts",
    edits: [
      {
        file: "src/node/version/cluster-version.ts",
        find: "return this.active >= feat",
        replace: "return (this.#entry.pending ?? this.active) >= feat",
      },
    ],
    why: "an old node ignores a change log, and its writes are lost",
  },
  {
    name: "old-peers-stay-connected",
    engine: "unit",
    invariant: "version-floor/compatible-peers",
    test: "src/node/version/cluster-version.test.ts",
    edits: [
      {
        file: "src/node/version/cluster-version.ts",
        find: "peers.disconnectOlderThan(floor.versions.floor);",
        replace: "",
      },
    ],
    why: "an old node that has joined during a finalization receives new formats",
  },
  {
    name: "hello-does-not-raise-the-floor",
    engine: "unit",
    invariant: "version-floor/compatible-peers",
    test: "src/node/version/cluster-version.test.ts",
    edits: [
      {
        file: "src/node/version-floor.ts",
        find: "if (floor >= this.supported.min) this.raise(floor);",
        replace: "",
      },
    ],
    why: "a joining node stores new formats before it knows their version",
  },
  {
    name: "floor-follows-an-older-peer",
    engine: "unit",
    invariant: "version-floor/only-rises",
    test: "src/node/version/cluster-version.test.ts",
    edits: [{ file: "src/node/version-floor.ts", find: "version <= this.#floor", replace: "version === this.#floor" }],
    why: "the hello of an old node lowers the floor that should keep it out",
  },
  {
    name: "too-old-node-continues",
    engine: "unit",
    invariant: "version-floor/too-old-stops",
    test: "src/node/version/cluster-version.test.ts",
    edits: [{ file: "src/node/version-floor.ts", find: "version > this.supported.max", replace: "false" }],
    why: "a node runs in a cluster whose formats it cannot read",
  },
  {
    name: "new-leader-forgets-gc-samples",
    engine: "unit",
    invariant: "gc-progress/survives-leaders",
    test: "src/node/tablets/gc-controller.test.ts",
    edits: [
      {
        file: "src/node/tablets/gc-controller.ts",
        find: "new GcSafePoint(historyMs, from.state)",
        replace: "this.#continued?.safePoint ?? new GcSafePoint(historyMs)",
      },
    ],
    why: "each leader retains versions until its own samples are old enough",
  },
  {
    name: "new-leader-restarts-the-gc-interval",
    engine: "unit",
    invariant: "gc-progress/survives-leaders",
    test: "src/node/tablets/gc-controller.test.ts",
    edits: [
      {
        file: "src/node/tablets/gc-controller.ts",
        find: "historyMs / ROUNDS - waitedMs",
        replace: "historyMs / ROUNDS",
      },
    ],
    why: "rounds are late or missing while leaders change often",
  },
  {
    name: "gc-clock-is-the-leaders-uptime",
    engine: "unit",
    invariant: "gc-progress/clock-lags",
    test: "src/node/tablets/gc-controller.test.ts",
    edits: [
      {
        file: "src/node/tablets/gc-progress.ts",
        find: "clockMs + Math.floor(this.#clock.monotonicMs() - seenMs)",
        replace: "Math.floor(this.#clock.monotonicMs())",
      },
    ],
    why: "a leader with a longer uptime removes versions that transactions still read",
  },
  {
    name: "locks-are-granted-during-a-transfer",
    engine: "unit",
    invariant: "lock-gate/closed-during-transfer",
    test: "src/txn/tablet/lock-gate.test.ts",
    edits: [{ file: "src/txn/tablet/lock-gate.ts", find: "if (this.#transfers > 0) return false;", replace: "" }],
    why: "a slow leadership transfer aborts the transactions that began during it",
  },
  {
    name: "parked-locks-outlive-their-handover",
    engine: "unit",
    invariant: "lock-handover/unpark-first",
    test: "test/sim/lock-handover.test.ts",
    edits: [{ file: "src/txn/tablet/parked-locks.ts", find: 'state.setRow("record", name, undefined);', replace: ";" }],
    why: "a later leader adopts locks that were released long ago",
  },
  {
    name: "lock-gate-blocks-lease-renewals",
    engine: "unit",
    invariant: "lock-gate/leases-pass",
    test: "src/txn/tablet/lock-gate.test.ts",
    edits: [{ file: "src/txn/tablet/lock-gate.ts", find: "closed.except.add(transaction);", replace: "return;" }],
    why: "a drain waits for a commit that waits for the drain, and aborts it at the deadline",
  },
  {
    name: "port-closes-on-waiting-connections",
    engine: "unit",
    invariant: "listener/input-first",
    test: "src/protocols/listener.test.ts",
    edits: [
      {
        file: "src/protocols/listener.ts",
        find: "await this.#catchUp();\n    if (this.#server",
        replace: "if (this.#server",
      },
    ],
    why: "a shutdown resets connections whose clients have already sent a request",
  },
  {
    name: "unread-request-counts-as-quiet",
    engine: "unit",
    invariant: "listener/input-first",
    test: "src/protocols/listener.test.ts",
    edits: [{ file: "src/protocols/listener.ts", find: "await this.#catchUp();\n    for (", replace: "for (" }],
    why: "after a pause of the event loop, a shutdown closes connections that are in use",
  },
];
