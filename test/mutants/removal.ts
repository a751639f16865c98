/** Bugs that leave a removed node, or the holder of an old key, with access to the cluster. */
import type { Mutant } from "./mutant.ts";

const ofNodes = "src/node/removal-recorder.test.ts";
const ofAuthorizer = "src/access/authorizer.test.ts";

export const removalMutants: readonly Mutant[] = [
  {
    name: "removed-node-completes-handshake",
    engine: "unit",
    invariant: "peers/removed-stay-out",
    test: ofNodes,
    edits: [
      {
        file: "src/group/peers/handshake.ts",
        find: "const asOf = this.#parts.removedAsOf(process.id);",
        replace: "const asOf = this.#parts.removedAsOf(self.nodeId);",
      },
    ],
    why: "a removed node connects again, and can pose as a leader",
  },
  {
    name: "removed-nodes-forgotten-at-restart",
    engine: "unit",
    invariant: "peers/removed-stay-out",
    test: ofNodes,
    edits: [{ file: "src/node/node-runtime.ts", find: "removed: identity.removed,", replace: "" }],
    why: "a restarted member admits removed nodes until it has caught up",
  },
  {
    name: "retained-state-deleted-at-rejoin",
    engine: "unit",
    invariant: "retained-state/until-confirmed",
    test: "src/backup/recovered-node.test.ts",
    edits: [{ file: "src/node/node.ts", find: ".tablets.unavailable === 0;", replace: ".tablets.unavailable >= 0;" }],
    why: "the last copies of a tablet are deleted because the meta group has a leader",
  },
  {
    name: "retained-state-replaced-at-restart",
    engine: "unit",
    invariant: "retained-state/oldest-stays",
    test: "src/backup/recovered-node.test.ts",
    edits: [
      {
        file: "src/node/retained-state.ts",
        find: "if (await hasFiles(disk, to)) await engines.discard(from);",
        replace: "if (from === to) await engines.discard(from);",
      },
    ],
    why: "the second start replaces the last copy with an empty one",
  },
  {
    name: "removal-notice-from-anyone",
    engine: "unit",
    invariant: "handshake/certified-id",
    test: "src/group/peers/peers.test.ts",
    edits: [
      {
        file: "src/group/peers/handshake.ts",
        find: "certificateMismatch(certified, dialled, self);",
        replace: "certificateMismatch(certified, certified?.nodeId as NodeId, self);",
      },
    ],
    why: "a removed node at a member's address makes the other members stop",
  },
  {
    name: "node-excluded-before-commit",
    engine: "unit",
    invariant: "removal-recorder/only-when-committed",
    test: ofNodes,
    edits: [{ file: "src/node/removal-recorder.ts", find: "listedAt <= status.commit", replace: "listedAt >= 0" }],
    why: "a node with an old configuration excludes a member permanently",
  },
  {
    name: "removed-list-stays-local",
    engine: "unit",
    invariant: "peers/removed-list-spreads",
    test: ofNodes,
    edits: [{ file: "src/group/peers/peers.ts", find: "this.removed.size > 0", replace: "this.removed.size < 0" }],
    why: "an acceptor continues to send its log to a removed node",
  },
  {
    name: "token-key-without-salt",
    engine: "unit",
    invariant: "token/current-key",
    test: ofAuthorizer,
    edits: [{ file: "src/access/token-signer.ts", find: "utf8(purpose), salt]", replace: "utf8(purpose)]" }],
    why: "the disk of a removed node can still sign an administrator's token after a rotation",
  },
  {
    name: "sessions-outlive-their-key",
    engine: "unit",
    invariant: "token/current-key",
    test: ofAuthorizer,
    edits: [{ file: "src/access/authorizer.ts", find: "tokenKey !== this.signer.version", replace: "false" }],
    why: "a forged token that a node has seen before the rotation stays valid",
  },
  {
    name: "acceptor-ignores-verdicts",
    engine: "unit",
    invariant: "acceptor-access/asks-members",
    test: ofNodes,
    edits: [
      {
        file: "src/access/member-verdicts.ts",
        find: "const isValid = verdict ??",
        replace: "const isValid = verdict ? true :",
      },
    ],
    why: "an acceptor continues to admit guests after `auth enable`, and revoked tokens",
  },
];
