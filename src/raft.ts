/**
 * `althing/raft`: replicate your own state machine with Raft.
 *
 * ```ts
 * import { replicate } from "althing/raft";
 * await using node = await replicate({ id: 1, dir: "data-1", peers, machine: new Counter() });
 * const outcome = await node.group.propose(command);
 * ```
 */
import { checkReplicateOptions } from "./config/node-options.ts";
import { openReplicatedNode, type ReplicatedNode, type ReplicateOptions } from "./node/replicated-node.ts";
import { openReplicaPorts } from "./server/replica-ports.ts";

export { ByteReader, ByteWriter, fromUtf8, utf8 } from "./base/bytes.ts";
export { AlthingError, type ErrorCode } from "./base/errors.ts";
export type { CallOptions, GroupStatus, ReplicatedGroup } from "./group/handle.ts";
export type { Outcome, ReadLevel } from "./group/outcome.ts";
export type { ApplyPoint, Codec, MachineSnapshot, StateMachine } from "./group/state-machine.ts";
export { type PeerOptions, ReplicatedNode, type ReplicateOptions } from "./node/replicated-node.ts";
export type { ObservedEvent, Observer } from "./ports/observer.ts";

/**
 * Starts this node of a replicated group. Resolves when its files are open and it accepts connections. There may be no
 * leader yet: `propose` and linearizable `read` wait for one. Fails with AlthingError: CONFIG_INVALID, DATA_LOCKED,
 * DATA_FOREIGN, DATA_OLDER, DATA_NEWER, DATA_CORRUPT, ADDRESS_IN_USE, ADDRESS_UNSAFE, DISK_FULL, DISK_FAILED.
 */
export async function replicate<Result, Query, QueryResult>(
  options: ReplicateOptions<Result, Query, QueryResult>,
): Promise<ReplicatedNode<Result, Query, QueryResult>> {
  checkReplicateOptions(options, "raft");
  const ports = await openReplicaPorts(options);
  return openReplicatedNode(ports, options, { consensus: "raft" });
}
