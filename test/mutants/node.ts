/** Bugs of nodes that keep replicas of many tablets, or that share their rows with other nodes. */
import type { Mutant } from "./mutant.ts";

const replicas = "src/node/tablets/tablet-replicas.ts";
const guessed = "src/database/speculative-reads.ts";

export const nodeMutants: readonly Mutant[] = [
  {
    name: "failed-node-keeps-its-groups",
    engine: "unit",
    invariant: "node/failure-ends-waits",
    edits: [
      { file: "src/node/node-runtime.ts", find: "this.failed.then(() => this.#halt());", replace: "this.failed;" },
    ],
    test: "test/sim/close-under-load.test.ts",
    why: "a node whose disk has failed waits for its groups, and is killed instead of reporting the error",
  },
  {
    name: "one-tablet-keeps-all-others-waiting",
    engine: "node",
    invariant: "replicas/one-at-a-time",
    edits: [
      {
        file: replicas,
        find: "isKnown: (child: GroupId) => host.has(child) || host.hasDestroyed(child),",
        replace: "isKnown: (child: GroupId) => host.has(child),",
      },
      {
        file: replicas,
        find: "      this.#task.reportError(error, { tablet });",
        replace:
          '      if (error.code === "MEMBERSHIP_REJECTED") throw new AlthingError("CLOSED", error.message);\n      this.#task.reportError(error, { tablet });',
      },
    ],
    why: "a node tries forever to open a tablet that it has given up, and opens no other one",
  },
  {
    name: "guessed-new-key-not-checked",
    engine: "node",
    invariant: "guessed-read/validated-at-commit",
    edits: [{ file: guessed, find: 'isNew: trace.unknown.has(names[i] ?? "")', replace: "isNew: false" }],
    why: "an upload replaces an object that another node has just created, whatever its condition says",
  },
  {
    name: "guessed-missing-key-not-checked",
    engine: "unit",
    invariant: "guessed-read/validated-at-commit",
    test: "src/database/speculative-reads.test.ts",
    edits: [{ file: guessed, find: "absent.push(key);", replace: "void key;" }],
    why: "a mount creates a file with the name of a directory that another node has just created",
  },
  {
    name: "remembered-row-not-checked",
    engine: "node",
    invariant: "guessed-read/validated-at-commit",
    edits: [{ file: guessed, find: "keys: trace.cached }", replace: "keys: [] }" }],
    why: "an upload goes into a folder that another node has renamed",
  },
  {
    name: "locked-read-shown-unproved",
    engine: "node",
    invariant: "locked-read/witness-validated",
    edits: [
      {
        file: "src/txn/gateway/locked-read.ts",
        find: "needsProof: statement.isClientVisible && isUnproved",
        replace: "needsProof: false",
      },
    ],
    why: "RETURNING shows a value that a deposed leader has given",
  },
  {
    name: "snapshot-after-an-unproved-read",
    engine: "node",
    invariant: "locked-read/witness-validated",
    edits: [
      {
        file: "src/txn/gateway/statement-machine.ts",
        find: "if (!this.#state.isUnproved) return undefined;",
        replace: "if (this.id >= 0) return undefined;",
      },
    ],
    why: "a query shows own writes that were computed from the rows of a deposed leader",
  },
  {
    name: "error-from-an-unproved-read",
    engine: "node",
    invariant: "locked-read/witness-validated",
    edits: [{ file: "src/sql/session/statement-runner.ts", find: "!/^(40|5)/.test(error.sqlState)", replace: "false" }],
    why: "a CHECK fails for a row that only a deposed leader has",
  },
  {
    name: "locked-read-of-a-missing-row",
    engine: "node",
    invariant: "locked-read/existing-rows",
    edits: [
      { file: "src/txn/tablet/row-locks.ts", find: "if (newest?.value === undefined) return NOT_DONE;", replace: "" },
    ],
    why: "an UPDATE misses a row that the next leader has committed",
  },
];
