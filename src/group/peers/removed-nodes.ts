/**
 * The nodes that were removed from the cluster permanently, as one node knows them (design/security.md#removed-nodes).
 * Owns    the list and its frame. Leaves deciding that a node was removed, and storing the list, to
 *         `node/removal-recorder.ts`.
 *
 * peers/removed-stay-out. A removed node completes no handshake and receives no key, and its connections are closed
 *     after `REMOVED_GRACE_MS`. Instead of a hello it receives its own entry of the list, so it learns of its removal.
 * peers/removed-unless-listed. A node is admitted while this node's configuration of the meta group lists it. That
 *     configuration is then out of date, but may need the node for the quorum with which it catches up.
 * peers/removed-list-spreads. A node sends the list on every new connection, and when it grows. So it reaches
 *     acceptors, which have no directory, and nodes that join later.
 */
import * as c from "../../base/codec.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";

/** For each node, an index of the meta group's log as of which it is not a member. */
export type RemovedList = ReadonlyMap<NodeId, LogIndex>;

/** The kind of the frame. */
export const REMOVED_NODES = 247;
/** The removed node may be the one that has requested the removal, or the leader that has to hand over. */
export const REMOVED_GRACE_MS = 500;

export class RemovedNodes {
  readonly #list: Map<NodeId, LogIndex>;
  #members: ReadonlySet<NodeId> = new Set();

  constructor(stored: RemovedList = new Map()) {
    this.#list = new Map(stored);
  }

  /** It only grows. */
  get list(): RemovedList {
    return this.#list;
  }

  /** Undefined: the node is admitted. */
  asOf(id: NodeId): LogIndex | undefined {
    return this.#members.has(id) ? undefined : this.#list.get(id); // peers/removed-unless-listed
  }

  /** Sets the nodes of the meta group's active configuration. */
  follow(members: ReadonlySet<NodeId>): void {
    this.#members = members;
  }

  /** Returns true if the list has grown. */
  merge(more: RemovedList): boolean {
    const { size } = this.#list;
    for (const [id, asOf] of more) if (!this.#list.has(id)) this.#list.set(id, asOf);
    return this.#list.size > size;
  }
}

const frame = c.prefixed(
  "kind",
  REMOVED_NODES,
  c.mapOf(c.repeated(c.pair(c.nodeId, c.u53.map<LogIndex>(Number, logIndex)))),
);

export const encodeRemoved = (list: RemovedList): Uint8Array => frame.encode(list);
/** Throws `BytesError`. */
export const decodeRemoved = (bytes: Uint8Array): RemovedList => frame.decode(bytes);
