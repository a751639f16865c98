/**
 * Dedicated connections for file data, in addition to the regular ones that the groups share
 * (design/files.md#large-transfers). A lost packet of a file then delays no vote, and a log entry is not interleaved
 * with a blob.
 * Owns    when such a connection is opened, to which process, and when it closes.
 * Leaves  the authenticated handshake, the send window and streams to `peer-link.ts`, as for every connection;
 *         unresponsive connections to `peers.ts`; the traffic to `node-calls.ts`.
 *
 * bulk/optional. A node dials a bulk connection when it first has bulk data for a peer. Until it is established, the
 *     data uses the regular connection. So nothing depends on a bulk connection.
 * bulk/same-process. A bulk connection leads to the same process as the regular ones, and closes when one of them
 *     closes. So peers/one-directory-per-id and peers/newest-process-only hold for it too.
 * bulk/close-together. If a bulk connection closes, so does the one in the other direction, with all streams and calls
 *     on them. The groups are unaffected.
 * bulk/borrowed-frames. Its frames are only borrowed (`Connection.reuseFrameBuffers`).
 *
 * Calls and streams start at the node that dialled. Replies and credit return on the same connection.
 */
import type { NodeId } from "../../base/ids.ts";
import type { Connection } from "../../ports/network.ts";
import type { Ports } from "../../ports/ports.ts";
import type { PeerFrame } from "./frames.ts";
import type { RemoteProcess } from "./hello.ts";
import type { PeerLink } from "./peer-link.ts";

/** Delay between dial attempts. */
const REDIAL_MS = 1_000;

/** The services that `peers.ts` provides for these connections. */
export interface BulkPort {
  regularLink(id: NodeId): PeerLink | undefined;
  /** The address at which the peer last responded. */
  reachedAt(id: NodeId): string | undefined;
  dial(address: string): Promise<Connection>;
  /** `onHandshake` is called after the handshake. */
  link(connection: Connection, onHandshake: (from: RemoteProcess) => void, address: string): PeerLink;
  /** Ends the link's streams, and calls `ended`. */
  drop(link: PeerLink, reason: string): void;
}

export interface BulkListener {
  frame(from: NodeId, frame: PeerFrame): void;
  /** bulk/close-together */
  disconnected(peer: NodeId): void;
}

export interface BulkLinks {
  readonly dialled?: PeerLink;
  readonly accepted?: PeerLink;
}

export class BulkConnections {
  readonly #ports: Pick<Ports, "clock" | "observer">;
  readonly #port: BulkPort;
  /** Links that have completed the handshake. */
  readonly #links = new Map<NodeId, BulkLinks>();
  /** When each peer may be dialled again. Infinity: an attempt is in progress, or has succeeded. */
  readonly #dialsAtMs = new Map<NodeId, number>();
  #isStopped = false;
  listener: BulkListener | undefined;

  constructor(ports: Pick<Ports, "clock" | "observer">, port: BulkPort) {
    this.#ports = ports;
    this.#port = port;
  }

  /** The connection for bulk data to a peer. Undefined: there is none yet (bulk/optional). */
  to(id: NodeId): PeerLink | undefined {
    const link = this.#links.get(id)?.dialled;
    if (link === undefined) this.#dial(id);
    return link;
  }

  linksOf(id: NodeId): BulkLinks | undefined {
    return this.#links.get(id);
  }

  /** Accepts a bulk connection that a peer dialled. */
  accept(link: PeerLink, from: RemoteProcess): void {
    if (this.#links.get(from.id)?.accepted !== undefined) this.close(from.id, "the peer has dialled again");
    this.#add(link, from, "accepted");
  }

  /** Called when a link has closed, even one that was never used. */
  ended(link: PeerLink, reason: string): void {
    const id = link.peer?.id;
    const links = id === undefined ? undefined : this.#links.get(id);
    if (id !== undefined && (link === links?.dialled || link === links?.accepted)) this.close(id, reason);
  }

  /** The node shuts down. `peers.ts` closes the connections. */
  stop(): void {
    this.#isStopped = true;
  }

  /** bulk/close-together */
  close(id: NodeId, reason: string): void {
    const links = this.#links.get(id);
    if (links === undefined) return;
    this.#links.delete(id);
    if (!this.#isStopped) this.#ports.observer.observe({ type: "bulk-lost", peer: id, reason });
    for (const link of [links.dialled, links.accepted]) if (link !== undefined) this.#abandon(link, reason);
    this.listener?.disconnected(id);
  }

  #dial(id: NodeId): void {
    const { clock } = this.#ports;
    const address = this.#port.reachedAt(id);
    if (address === undefined || this.#port.regularLink(id)?.peer === undefined) return;
    if (clock.monotonicMs() < (this.#dialsAtMs.get(id) ?? 0)) return;
    this.#dialsAtMs.set(id, Number.POSITIVE_INFINITY);
    const nextMs = clock.monotonicMs() + REDIAL_MS;
    const allowRedial = (): void => void this.#dialsAtMs.set(id, nextMs);
    this.#port.dial(address).then((connection) => {
      if (this.#isStopped) return connection.close();
      const link = this.#port.link(connection, (from) => this.#add(link, from, "dialled"), address);
      connection.onClose = (reason) => {
        allowRedial();
        this.#port.drop(link, reason);
      };
      link.startHandshake(id, true);
    }, allowRedial);
  }

  #add(link: PeerLink, { id, bootId }: RemoteProcess, side: keyof BulkLinks): void {
    if (this.#port.regularLink(id)?.peer?.bootId !== bootId) {
      return this.#abandon(link, "there is no regular connection with that process"); // bulk/same-process
    }
    this.#links.set(id, { ...this.#links.get(id), [side]: link });
    this.#ports.observer.observe({ type: "bulk-connected", peer: id });
  }

  #abandon(link: PeerLink, reason: string): void {
    this.#port.drop(link, reason);
    link.connection.close();
  }
}
