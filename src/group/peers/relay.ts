/**
 * Connections through a third node, for two nodes whose direct link is cut
 * (design/consensus.md#connections-between-nodes). A tunnel is a `Connection`, so the handshake, heartbeats, flow
 * control, streams and all frames work end to end, as on a socket.
 * Owns    the tunnels on this node's direct connections (their carriers), and splicing two of them for other nodes.
 * Leaves  when to open one, and through which node, to `peers.ts`.
 *
 *   node 1                        node 2                         node 3
 *   request: to node 3        →   offer: from node 1         →   accepts it like a socket
 *   data                      ↔   copies each frame          ↔   data
 *
 * relay/no-gaps. A tunnel stays on the carriers on which it was opened, and closes at both ends with either of them. So
 *     its frames arrive completely and in order, or the connection breaks.
 * relay/one-hop. A tunnel is never a carrier, so there are no loops.
 * relay/named-by-the-relay. The relay states who is at the other end, from the certificate of its own connection. A
 *     node cannot choose the name under which it arrives.
 * relay/bounded-queue. The send window of the two ends bounds what waits at the relay. Beyond `QUEUED_BYTES_MAX` the
 *     tunnel is closed, and its carriers stay open.
 */
import { ByteReader, BytesError, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ChecksummedFrame, Connection, NodeIdentity } from "../../ports/network.ts";

/** The kind of all frames of tunnels: `RELAY, operation, tunnel, body`. */
export const RELAY = 246;
const Operation = { request: 1, offer: 2, data: 3, close: 4 } as const;
const QUEUED_BYTES_MAX = 32 * 1024 * 1024;

export interface RelayPort {
  readonly clock: Pick<Clock, "afterIteration">;
  /** The cluster's name, as in certificates. */
  readonly cluster: string;
  /** relay/one-hop: the direct connection to a node, after its handshake. */
  carrierTo(node: NodeId): Connection | undefined;
  /** Another node has opened a tunnel to this one. */
  accept(tunnel: Tunnel): void;
}

export class Relay {
  readonly #port: RelayPort;
  /** By carrier and number. A tunnel has an even number where it was opened, and the next odd one at its other end. */
  readonly #tunnels = new Map<Connection, Map<number, Tunnel>>();
  #opened = 0;

  constructor(port: RelayPort) {
    this.#port = port;
  }

  /** Frames may be sent immediately. The tunnel closes if `via` has no direct connection to `to`. */
  open(to: NodeId, via: NodeId): Tunnel | undefined {
    return this.#open(Operation.request, via, to);
  }

  /** Handles a frame of kind `RELAY` from the node `from`. Throws `BytesError`. */
  receive(carrier: Connection, from: NodeId, bytes: Uint8Array): void {
    if (carrier instanceof Tunnel) throw new BytesError("a tunnel inside a tunnel"); // relay/one-hop
    const input = new ByteReader(bytes);
    input.u8();
    const operation = input.u8();
    const theirs = input.varint();
    const number = theirs % 2 === 0 ? theirs + 1 : theirs - 1;
    const known = this.#tunnels.get(carrier)?.get(number);
    if (operation === Operation.data) return known?.deliver(input.raw(input.remaining));
    if (operation === Operation.close) return known?.end("closed by the peer or by the relay");
    const other = input.varint();
    const isOpening = operation === Operation.request || operation === Operation.offer;
    if (!isOpening || other === 0 || known !== undefined) throw new BytesError("an invalid frame of a tunnel");
    const tunnel = this.#add(carrier, number, from, nodeId(other));
    if (operation === Operation.offer) return this.#port.accept(tunnel);
    const onward = this.#open(Operation.offer, nodeId(other), from); // relay/named-by-the-relay
    if (onward === undefined) return tunnel.close();
    pipe(tunnel, onward);
    pipe(onward, tunnel);
  }

  /** relay/no-gaps: called when any connection has closed. */
  carrierClosed(carrier: Connection): void {
    const tunnels = [...(this.#tunnels.get(carrier)?.values() ?? [])];
    this.#tunnels.delete(carrier);
    for (const tunnel of tunnels) tunnel.end(`the connection to node ${tunnel.via}, which relayed it, broke`);
  }

  #open(operation: number, neighbour: NodeId, other: NodeId): Tunnel | undefined {
    const carrier = this.#port.carrierTo(neighbour);
    if (carrier === undefined) return undefined;
    const number = 2 * this.#opened++;
    carrier.send(header(operation, number, 8).varint(other).finish());
    return this.#add(carrier, number, neighbour, other);
  }

  #add(carrier: Connection, number: number, via: NodeId, other: NodeId): Tunnel {
    const tunnels = this.#tunnels.get(carrier) ?? new Map<number, Tunnel>();
    const { clock, cluster } = this.#port;
    const certified = { cluster, nodeId: other };
    const tunnel = new Tunnel({ carrier, number, via, certified, clock, ended: () => void tunnels.delete(number) });
    this.#tunnels.set(carrier, tunnels.set(number, tunnel));
    return tunnel;
  }
}

interface TunnelParts {
  readonly carrier: Connection;
  readonly number: number;
  readonly via: NodeId;
  readonly certified: NodeIdentity;
  readonly clock: RelayPort["clock"];
  readonly ended: () => void;
}

/** One end of a tunnel. Its listeners must be set in the event-loop iteration in which it was opened. */
export class Tunnel implements Connection {
  readonly certified: NodeIdentity;
  /** The node at the other end of the carrier. */
  readonly via: NodeId;
  receivedBytes = 0;
  onFrame: (frame: Uint8Array) => void = () => undefined;
  onClose: (reason: string) => void = () => undefined;
  readonly #parts: TunnelParts;
  #frameBytesMax = Number.POSITIVE_INFINITY;
  #isOpen = true;

  constructor(parts: TunnelParts) {
    this.#parts = parts;
    this.certified = parts.certified;
    this.via = parts.via;
  }

  get bufferedBytes(): number {
    return this.#parts.carrier.bufferedBytes;
  }

  send(frame: ChecksummedFrame): void {
    if (this.#isOpen) this.#send(Operation.data, frame);
    frame.release?.();
  }

  limitFrames(bytesMax: number | undefined): void {
    this.#frameBytesMax = bytesMax ?? Number.POSITIVE_INFINITY;
  }

  close(): void {
    if (this.#isOpen) this.#send(Operation.close, EMPTY_BYTES);
    this.end("closed here");
  }

  /** For `Relay`: a frame has arrived. */
  deliver(frame: Uint8Array): void {
    this.receivedBytes += frame.length;
    if (frame.length > this.#frameBytesMax) this.close();
    else this.onFrame(frame);
  }

  /** For `Relay`: the other end is gone, so it is not notified. */
  end(reason: string): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#parts.ended();
    this.#parts.clock.afterIteration(() => this.onClose(reason));
  }

  #send(operation: number, body: Uint8Array): void {
    const { carrier, number } = this.#parts;
    carrier.send(header(operation, number, body.length).raw(body).finish());
  }
}

function pipe(from: Tunnel, to: Tunnel): void {
  from.onFrame = (frame) => (to.bufferedBytes > QUEUED_BYTES_MAX ? to.close() : to.send(frame)); // relay/bounded-queue
  from.onClose = () => to.close(); // relay/no-gaps
}

function header(operation: number, number: number, bodyBytes: number): ByteWriter {
  return new ByteWriter(12 + bodyBytes).u8(RELAY).u8(operation).varint(number);
}
