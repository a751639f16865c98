/**
 * One connection to another node: first the handshake or an invitation, then group frames.
 * Owns    the meaning of a frame at each stage; the handshake timeout.
 * Leaves  the handshake itself to `handshake.ts`; splitting and interleaving large frames to `frame-multiplexer.ts`;
 *         streams to `streams/peer-streams.ts`; the frames themselves to `peers.ts`.
 */
import { BytesError } from "../../base/bytes.ts";
import type { GroupId, LogIndex, NodeId } from "../../base/ids.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Connection } from "../../ports/network.ts";
import { PeerStreams } from "../streams/peer-streams.ts";
import { STREAM } from "../streams/stream-frames.ts";
import type { StreamReader } from "../streams/stream-reader.ts";
import { ConnectionActivity } from "./connection-heartbeats.ts";
import type { Enrolment, HeldConnection } from "./enrolment.ts";
import { FrameMultiplexer, STREAMS_CHANNEL } from "./frame-multiplexer.ts";
import { channelOf, encodePeerFrame, type PeerFrame } from "./frames.ts";
import { Handshake, type HandshakeParts } from "./handshake.ts";
import type { RejectionCode, RemoteProcess } from "./hello.ts";
import { isInvite } from "./invitation-frames.ts";

const HANDSHAKE_MS = 2_000;
/** The most that a peer can make this node buffer before the handshake completes. */
const HANDSHAKE_BYTES_MAX = 4 * 1024;

export interface PeerLinkParts {
  readonly clock: Clock;
  readonly enrolment: Enrolment;
  readonly handshake: Omit<HandshakeParts, "membership" | "certified" | "send">;
}

export interface PeerLinkListener {
  /** Group frames may arrive from now on. `knownAs`: this node's data directory as the peer knows it; 0: none. */
  accepted(from: RemoteProcess, knownAs: number): void;
  /** The handshake was rejected. */
  rejected(why: string, code: RejectionCode): void;
  /** The handshake has ended because `node`, which is this node or the peer, was removed from the cluster. */
  removed(node: NodeId, asOf: LogIndex): void;
  frame(from: RemoteProcess, bytes: Uint8Array): void;
  /** The peer has opened a stream. Returns false if no handler accepts it. */
  stream(from: RemoteProcess, group: GroupId, reader: StreamReader): boolean;
  unreadable(why: string, from: NodeId | undefined): void;
}

export class PeerLink {
  readonly connection: Connection;
  readonly activity: ConnectionActivity;
  readonly #parts: PeerLinkParts;
  readonly #listener: PeerLinkListener;
  readonly #handshake: Handshake;
  #timeout: Timer | undefined;
  #peer: RemoteProcess | undefined;
  #isBulk = false;
  #frames: FrameMultiplexer | undefined;
  #streams: PeerStreams | undefined;
  /** The other side has invited this node to its cluster. */
  #held: HeldConnection | undefined;

  constructor(connection: Connection, parts: PeerLinkParts, listener: PeerLinkListener) {
    this.connection = connection;
    this.activity = new ConnectionActivity(parts.clock.monotonicMs());
    this.#parts = parts;
    this.#listener = listener;
    this.#handshake = new Handshake({
      ...parts.handshake,
      membership: parts.enrolment,
      certified: connection.certified,
      send: (frame) => connection.send(frame),
    });
    this.#timeout = parts.clock.timer(HANDSHAKE_MS, () => connection.close());
    connection.limitFrames(HANDSHAKE_BYTES_MAX);
    connection.onFrame = (bytes) => this.#receive(bytes);
  }

  /** Set by the handshake. */
  get peer(): RemoteProcess | undefined {
    return this.#peer;
  }

  /** Undefined before the handshake is done. */
  get frames(): FrameMultiplexer | undefined {
    return this.#frames;
  }

  /** Undefined before the handshake is done. */
  get streams(): PeerStreams | undefined {
    return this.#streams;
  }

  /** True for a connection of `bulk-connections.ts`. The acceptor learns it in the handshake. */
  get isBulk(): boolean {
    return this.#isBulk;
  }

  /** Starts the handshake. This node dialled the connection, so it sends first. */
  startHandshake(to: NodeId, isBulk = false): void {
    this.#isBulk = isBulk;
    this.#handshake.begin(to, isBulk);
  }

  /** Sends a frame of a group. False: it was not queued. */
  send(group: GroupId, frame: PeerFrame): boolean {
    if (this.#frames === undefined) return false;
    const bytes = encodePeerFrame(group, frame);
    this.activity.sentBytes += bytes.length;
    this.activity.hasSent = true;
    if (frame.type === "call") this.activity.hasCalled = true;
    return this.#frames.send(bytes, channelOf(group, frame));
  }

  /** The connection is closed. */
  ended(reason: string): void {
    this.#settled();
    this.#streams?.close(reason);
    this.#held?.closed();
    this.#held = undefined;
  }

  #settled(): void {
    this.#timeout?.cancel();
    this.#timeout = undefined;
  }

  #receive(bytes: Uint8Array): void {
    try {
      if (this.#peer === undefined) return this.#onHandshakeFrame(bytes);
      this.activity.hasReceived = true;
      const frame = this.#frames?.receive(bytes);
      if (frame === undefined) return;
      if (frame[0] === STREAM && this.#streams !== undefined) this.#streams.receive(frame);
      else this.#listener.frame(this.#peer, frame);
    } catch (error) {
      if (!(error instanceof BytesError)) throw error;
      this.#listener.unreadable(error.message, this.#peer?.id);
      this.connection.close();
    }
  }

  #onHandshakeFrame(bytes: Uint8Array): void {
    const { enrolment } = this.#parts;
    if (this.#held !== undefined) return this.#held.receive(bytes);
    if (isInvite(bytes)) {
      this.#held = enrolment.invited(this.connection, bytes);
      if (this.#held === undefined) this.connection.close();
      return;
    }
    const result = this.#handshake.receive(bytes);
    if (result === undefined) return;
    if (result.type === "accepted") {
      this.#peer = result.process;
      this.#isBulk ||= result.isBulk;
      if (this.#isBulk) this.connection.reuseFrameBuffers?.();
      this.#frames = new FrameMultiplexer(this.connection, this.#parts.clock);
      this.#streams = this.#openStreams(result.process, this.#frames);
      this.#settled();
      this.connection.limitFrames(undefined);
      return this.#listener.accepted(result.process, result.knownAs);
    }
    if (result.type === "rejected") this.#listener.rejected(result.why, result.code);
    if (result.type === "removed") this.#listener.removed(result.node, result.asOf);
    this.connection.close();
  }

  #openStreams(peer: RemoteProcess, frames: FrameMultiplexer): PeerStreams {
    const streams = new PeerStreams({
      sendUrgent: (frame) => void frames.send(frame),
      sendData: (frame) => {
        this.activity.sentBytes += frame.length;
        frames.send(frame, STREAMS_CHANNEL);
      },
      isDataWaiting: () => frames.isWaiting(STREAMS_CHANNEL),
      frameBytes: () => frames.pieceBytes,
      opened: (group, reader) => this.#listener.stream(peer, group, reader),
    });
    frames.onStreamsSent = () => streams.pump();
    return streams;
  }
}
