/** Bugs in the sessions and locks of mounts: changes that happen twice, too late, or without permission. */
import type { Mutant } from "./mutant.ts";

const slot = "src/fs/sessions/replay-slot.ts";
const inodes = "src/fs/sessions/node-inodes.ts";
const ofSessions = "src/fs/sessions/node-inodes.test.ts";

export const fileSessionMutants: readonly Mutant[] = [
  {
    name: "change-not-fenced",
    engine: "unit",
    invariant: "replay/fenced",
    test: ofSessions,
    edits: [{ file: slot, find: "    await fence(rows, this.#request);\n", replace: "" }],
    why: "a client that was suspended writes while another one holds its lock",
  },
  {
    name: "response-not-stored",
    engine: "unit",
    invariant: "replay/exactly-once",
    test: ofSessions,
    edits: [{ file: slot, find: "    await this.#store(rows, { response });\n", replace: "" }],
    why: "an append whose response is lost in a failover is applied twice",
  },
  {
    name: "rejection-not-stored",
    engine: "unit",
    invariant: "replay/final-rejection",
    test: ofSessions,
    edits: [{ file: inodes, find: "|| !isFinalRejection(error)) throw", replace: "|| isFinalRejection(error)) throw" }],
    why: "a stalled node creates a file after the client was informed that this has failed",
  },
  {
    name: "unknown-change-not-cancelled",
    engine: "unit",
    invariant: "client-session/no-late-change",
    test: ofSessions,
    edits: [
      {
        file: "src/fs/sessions/client-session.ts",
        find: "if (mayTakeEffect(error)) this.#inDoubt",
        replace: "if (!mayTakeEffect(error)) this.#inDoubt",
      },
    ],
    why: "a write that timed out takes effect after its lock was released",
  },
  {
    name: "outage-expires-sessions",
    engine: "unit",
    invariant: "session-table/outage-is-no-silence",
    test: ofSessions,
    edits: [
      { file: "src/fs/sessions/session-table.ts", find: "> ttlMs / 2 ? [] : sessions", replace: "< 0 ? [] : sessions" },
    ],
    why: "every mount loses its locks when the cluster returns from an outage",
  },
  {
    name: "directory-renamed-past-a-policy",
    engine: "unit",
    invariant: "node-inodes/authorize-current-path",
    test: "src/server/inode-access.test.ts",
    edits: [{ file: inodes, find: 'isTree: name === "rename" &&', replace: 'isTree: name === "" &&' }],
    why: "a user reads a file that a policy denies, by renaming its directory",
  },
  {
    name: "kept-inode-with-its-successors-acl",
    engine: "unit",
    invariant: "inode-guard/kept-as-prefix",
    test: "src/server/inode-access.test.ts",
    edits: [{ file: "src/protocols/api/inode-guard.ts", find: "isTree || isKept }", replace: "isTree }" }],
    why: "a user reads a deleted file, by storing a public object under its name",
  },
];
