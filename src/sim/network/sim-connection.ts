/**
 * One end of a simulated TCP connection that carries frames. Each end queues the frames that are in flight *to* it, in
 * order. While a link is cut they wait there, as with TCP's retransmissions, until the link heals or the connection is
 * reset.
 *
 * sim-network/ordered-prefix. In stream mode the received frames are a prefix of the sent ones: nothing is lost,
 *     duplicated or changed.
 * sim-network/closes-once. `onClose` is called exactly once for every end that a live process got, and no frame comes
 *     after it.
 * sim-network/dead-is-silent. A dead process receives and sends nothing.
 */
import { Slab } from "../../base/slab.ts";
import type { ChecksummedFrame, Connection, NodeIdentity } from "../../ports/network.ts";
import { hashBytes } from "../rolling-hash.ts";
import type { SimProcess } from "../sim-process.ts";
import { EventKind, type World } from "../world.ts";

/** The network around a connection: its latencies and faults. */
export interface Fabric {
  readonly world: World;
  /** True if no bytes can pass from one node to the other at this moment. */
  isCut(from: number, to: number): boolean;
  delayMs(from: number, to: number, bytes: number): number;
  /** What happens to the next segment of a stream. */
  drawSegment(): "pass" | "reset" | "corrupt";
  /** What happens to one frame of a connection in datagram mode. */
  drawFrame(frame: Uint8Array): "pass" | "drop" | "duplicate" | "reorder";
  /** How many bytes the sockets and the wire hold before the sender sees `bufferedBytes` rise. */
  readonly windowBytes: number;
  /** The first frames in each direction, the handshake, are always delivered in order. */
  readonly reliableFrames: number;
  below(bound: number): number;
  /** Called when a node has sent something in this event-loop iteration. */
  sent(process: SimProcess): void;
  nextPacket(): number;
  /** Called when an end has written to a peer that no longer exists. */
  wroteToDeadPeer(end: SimConnection): void;
  closed(end: SimConnection): void;
  /** Called with all frames that arrive, for traces. */
  delivered?: (from: number, to: number, frames: readonly Uint8Array[], sentMs: number) => void;
}

type Item =
  | {
      readonly type: "frames";
      /** Counts the packets of a world: the same packet has the same number in every run of a seed. */
      readonly number: number;
      frames: readonly Uint8Array[];
      readonly bytes: number;
      readonly hash: number;
      readonly sentMs: number;
      arrivesMs: number;
    }
  | { readonly type: "fin" };

/** Frames that were sent together and have not arrived yet. */
export interface Packet {
  readonly number: number;
  readonly from: number;
  readonly to: number;
  readonly frames: readonly Uint8Array[];
  readonly sentMs: number;
  readonly arrivesMs: number;
  /** True if it is blocked by a cut link. */
  readonly isWaiting: boolean;
}

type State = "open" | "closing" | "closed";

export class SimConnection implements Connection {
  /** Certificates are not simulated: each end is the node that it listens or dials as. */
  certified: NodeIdentity | undefined;
  readonly process: SimProcess;
  readonly #fabric: Fabric;
  #peer: SimConnection | undefined;
  #state: State = "open";
  /** Frames sent in this event-loop iteration that the kernel does not have yet. */
  #unsent: ChecksummedFrame[] = [];
  #unsentBytes = 0;
  /** Frames in flight to this end. */
  readonly #incoming: Item[] = [];
  #incomingBytes = 0;
  /** True if the first item of `#incoming` waits for a cut link. */
  #stalled = false;
  #stalledSinceMs = 0;
  #lastArrivalMs = 0;
  #framesSent = 0;
  /** The bytes of all received frames. */
  receivedBytes = 0;
  #frameBytesMax = Number.POSITIVE_INFINITY;
  #isLending = false;
  #buffered: Uint8Array[] = [];
  #closeReason: string | undefined;
  #frameHandler: ((frame: Uint8Array) => void) | undefined;
  #closeHandler: ((reason: string) => void) | undefined;

  private constructor(fabric: Fabric, process: SimProcess) {
    this.#fabric = fabric;
    this.process = process;
  }

  /** Creates the two ends of a connection. */
  static pair(fabric: Fabric, a: SimProcess, b: SimProcess): readonly [SimConnection, SimConnection] {
    const left = new SimConnection(fabric, a);
    const right = new SimConnection(fabric, b);
    left.#peer = right;
    right.#peer = left;
    return [left, right];
  }

  get isOpen(): boolean {
    return this.#state === "open";
  }

  /** The node at the other end. */
  get peerNode(): number {
    return this.#peer?.process.node ?? 0;
  }

  /** True if the other process is dead and could not close the connection. */
  get isPeerDead(): boolean {
    return this.#peer?.process.alive === false;
  }

  /** The packets in flight to this end, in order. */
  packets(): readonly Packet[] {
    const [from, to] = [this.peerNode, this.process.node];
    return this.#incoming.flatMap((item) => {
      if (item.type !== "frames") return [];
      const { number, frames, sentMs, arrivesMs } = item;
      return [{ number, from, to, frames, sentMs, arrivesMs, isWaiting: this.#stalled }];
    });
  }

  /** Drops the frames of a packet that `mayLose` allows. Returns false if there are none at this end. */
  lose(number: number, mayLose: (frame: Uint8Array) => boolean): boolean {
    const item = this.#incoming.find((one) => one.type === "frames" && one.number === number);
    if (item?.type !== "frames" || !item.frames.some(mayLose)) return false;
    item.frames = item.frames.filter((frame) => !mayLose(frame)); // the item stays: its arrival is scheduled
    return true;
  }

  get stalledSinceMs(): number | undefined {
    return this.#stalled ? this.#stalledSinceMs : undefined;
  }

  get bufferedBytes(): number {
    const peer = this.#peer;
    const outstanding = this.#unsentBytes + (peer === undefined ? 0 : peer.#incomingBytes);
    return Math.max(0, outstanding - this.#fabric.windowBytes);
  }

  get onFrame(): (frame: Uint8Array) => void {
    return this.#frameHandler ?? ignore;
  }

  set onFrame(handler: (frame: Uint8Array) => void) {
    this.#frameHandler = handler;
    if (this.#buffered.length > 0)
      this.#fabric.world.schedule(this.process, 0, EventKind.frames, 0, () => this.#deliverBuffered());
  }

  limitFrames(bytesMax: number | undefined): void {
    this.#frameBytesMax = bytesMax ?? Number.POSITIVE_INFINITY;
  }

  reuseFrameBuffers(): void {
    this.#isLending = true;
  }

  get onClose(): (reason: string) => void {
    return this.#closeHandler ?? ignore;
  }

  set onClose(handler: (reason: string) => void) {
    const late = this.#closeHandler === undefined && this.#closeReason !== undefined;
    this.#closeHandler = handler;
    if (late) this.#fabric.world.schedule(this.process, 0, EventKind.close, 0, () => this.#emitClose());
  }

  send(frame: ChecksummedFrame): void {
    if (this.#state !== "open" || !this.process.alive) return;
    if (this.#unsent.length === 0) this.#fabric.world.atTurnEnd(() => this.#flush());
    this.#unsent.push(frame);
    this.#unsentBytes += frame.length;
  }

  close(): void {
    if (this.#state !== "open" || !this.process.alive) return;
    this.#flush();
    this.#state = "closing";
    if (this.isPeerDead) this.#fabric.wroteToDeadPeer(this);
    else if (this.#peer !== undefined) this.#peer.#enqueue({ type: "fin" });
    this.#fabric.world.schedule(this.process, 0.001, EventKind.close, 0, () => this.#finish("closed here"));
  }

  /** The kernel of a killed process closes its sockets. The peer learns of it if it can be reached. */
  abandon(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#incoming.length = 0;
    this.#incomingBytes = 0;
    this.#unsent = [];
    this.#unsentBytes = 0;
    this.#fabric.closed(this);
  }

  /** Ends the connection abruptly at this end; frames in flight to it are lost. */
  break(reason: string, delayMs = 0): void {
    if (this.#state === "closed") return;
    const { world } = this.#fabric;
    world.schedule(this.process, delayMs, EventKind.close, 1, () => {
      this.#incoming.length = 0;
      this.#incomingBytes = 0;
      this.#stalled = false;
      this.#finish(reason);
    });
  }

  /** Breaks both ends, each after its own delay. */
  reset(reason: string): void {
    const peer = this.#peer;
    this.break(reason, this.#fabric.below(1000) / 1000);
    peer?.break(reason, this.#fabric.below(1000) / 1000);
  }

  /** The link to this end has healed, so waiting frames are retransmitted. */
  resumeStalled(): void {
    if (!this.#stalled) return;
    this.#stalled = false;
    const count = this.#incoming.length;
    for (let i = 0; i < count; i++) this.#scheduleArrival(this.#incoming[i]);
  }

  /** Passes the frames of this event-loop iteration to the kernel, which copies them. */
  #flush(): void {
    if (this.#unsent.length === 0) return;
    const unsent = this.#unsent;
    this.#unsent = [];
    this.#unsentBytes = 0;
    const peer = this.#peer;
    if (!this.process.alive || this.#state !== "open" || peer === undefined) return; // sim-network/dead-is-silent
    if (this.isPeerDead) {
      this.#fabric.wroteToDeadPeer(this);
      return;
    }
    let stream: Uint8Array[] = [];
    for (const frame of unsent) {
      const copy = copyFrame(frame);
      frame.release?.();
      const action = this.#framesSent++ < this.#fabric.reliableFrames ? "pass" : this.#fabric.drawFrame(copy);
      if (action === "pass" || action === "duplicate") stream.push(copy);
      if (action === "duplicate" || action === "reorder")
        peer.#arriveUnordered(action === "duplicate" ? copy.slice() : copy);
    }
    if (stream.length === 0) return;
    const segment = this.#fabric.drawSegment();
    if (segment !== "pass") stream = stream.slice(0, this.#fabric.below(stream.length + 1));
    for (const frames of inPackets(stream)) {
      let bytes = 0;
      let hash = 0;
      for (const frame of frames) {
        bytes += frame.length;
        hash = hashBytes(frame, hash);
      }
      const { nowMs } = this.#fabric.world;
      const number = this.#fabric.nextPacket();
      peer.#enqueue({ type: "frames", number, frames, bytes, hash, sentMs: nowMs, arrivesMs: nowMs });
    }
    this.#fabric.sent(this.process);
    if (segment === "reset") this.reset("reset by the network");
    if (segment === "corrupt") {
      const { node } = this.process;
      peer.break("checksum mismatch", this.#fabric.delayMs(node, peer.process.node, 0));
      this.break("reset by peer", this.#fabric.delayMs(node, peer.process.node, 0) * 2);
    }
  }

  #enqueue(item: Item): void {
    if (this.#state === "closed") return;
    this.#incoming.push(item);
    if (item.type === "frames") this.#incomingBytes += item.bytes;
    if (!this.#stalled) this.#scheduleArrival(item);
  }

  #scheduleArrival(item: Item | undefined): void {
    if (item === undefined) return;
    const { world } = this.#fabric;
    const bytes = item.type === "frames" ? item.bytes : 0;
    const delay = this.#fabric.delayMs(this.peerNode, this.process.node, bytes);
    const at = Math.max(this.#lastArrivalMs, world.nowMs + delay);
    this.#lastArrivalMs = at;
    if (item.type === "frames") item.arrivesMs = at;
    const payload = item.type === "frames" ? item.hash : 0;
    world.schedule(this.process, at - world.nowMs, EventKind.frames, payload, () => this.#arrive());
  }

  /** Each scheduled arrival takes the first item of the queue, which keeps the order (sim-network/ordered-prefix). */
  #arrive(): void {
    const head = this.#incoming[0];
    if (head === undefined || this.#stalled) return;
    if (this.#fabric.isCut(this.peerNode, this.process.node)) {
      this.#stalled = true;
      this.#stalledSinceMs = this.#fabric.world.nowMs;
      return;
    }
    this.#incoming.shift();
    if (head.type === "fin") {
      this.#finish("closed by peer");
      return;
    }
    this.#incomingBytes -= head.bytes;
    this.#fabric.delivered?.(this.peerNode, this.process.node, head.frames, head.sentMs);
    for (const frame of head.frames) this.#receive(frame);
  }

  /** Datagram mode: a frame that travels outside of the stream. */
  #arriveUnordered(frame: Uint8Array): void {
    const from = this.peerNode;
    const to = this.process.node;
    const sentMs = this.#fabric.world.nowMs;
    const delay = this.#fabric.delayMs(from, to, frame.length) * (1 + this.#fabric.below(20));
    this.#fabric.world.schedule(this.process, delay, EventKind.frames, hashBytes(frame), () => {
      if (this.#fabric.isCut(from, to)) return;
      this.#fabric.delivered?.(from, to, [frame], sentMs);
      this.#receive(frame);
    });
  }

  #receive(frame: Uint8Array): void {
    if (this.#state !== "open") return; // sim-network/closes-once
    if (this.#frameHandler === undefined || this.#buffered.length > 0) {
      this.#buffered.push(frame);
      return;
    }
    this.receivedBytes += frame.length;
    if (frame.length > this.#frameBytesMax) return this.close();
    if (!this.#isLending) return this.#frameHandler(frame);
    const lent = frame.slice(); // a trace may keep the frame
    this.#frameHandler(lent);
    lent.fill(0xdd); // exposes code that has retained the frame
  }

  #deliverBuffered(): void {
    const buffered = this.#buffered;
    this.#buffered = [];
    for (const frame of buffered) this.#receive(frame);
  }

  #finish(reason: string): void {
    if (this.#state === "closed") return;
    if (this.#frameHandler !== undefined) this.#deliverBuffered();
    this.#state = "closed";
    this.#unsent = [];
    this.#unsentBytes = 0;
    this.#incoming.length = 0;
    this.#incomingBytes = 0;
    this.#closeReason = reason;
    this.#fabric.closed(this);
    this.#emitClose();
  }

  #emitClose(): void {
    const handler = this.#closeHandler;
    if (handler !== undefined && this.#closeReason !== undefined) handler(this.#closeReason);
  }
}

function ignore(): void {}

/** Frames that are sent together arrive together up to this size. The first ones do not wait for what follows. */
const PACKET_BYTES = 16 * 1024;

function inPackets(frames: readonly Uint8Array[]): readonly (readonly Uint8Array[])[] {
  const packets: Uint8Array[][] = [];
  let bytes = PACKET_BYTES;
  for (const frame of frames) {
    const packet = packets.at(-1);
    if (packet === undefined || bytes + frame.length > PACKET_BYTES) {
      packets.push([frame]);
      bytes = frame.length;
    } else {
      packet.push(frame);
      bytes += frame.length;
    }
  }
  return packets;
}

/** Small frames share memory, as Node.js's buffers do: a separate allocation would cost more than the copy. */
const slab = new Slab(8 * 1024);

function copyFrame(frame: Uint8Array): Uint8Array {
  const copy = slab.allocate(frame.length);
  copy.set(frame);
  return copy;
}
