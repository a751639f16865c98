/**
 * Two nodes with streams between them, over a connection that delivers only when the test says so. As on a real one,
 * small frames may overtake data, and data never overtakes what was sent before it.
 */
import { groupId } from "../../base/ids.ts";
import { PeerStreams, StreamKind } from "../streams/peer-streams.ts";
import type { StreamReader } from "../streams/stream-reader.ts";
import type { StreamWriter } from "../streams/stream-writer.ts";

const NO_HEADER = new Uint8Array(0);

/** One end of the connection. */
export class StreamNode {
  readonly streams: PeerStreams;
  /** Frames in flight to this node: small frames, and data with the number of small frames that were sent before it. */
  readonly urgent: Uint8Array[] = [];
  readonly data: { readonly frame: Uint8Array; readonly after: number }[] = [];
  #urgentSent = 0;
  #urgentTaken = 0;
  /** The streams that the other node has opened. */
  readonly readers: StreamReader[] = [];
  /** How many data frames the connection accepts before it makes streams wait. */
  frameCapacity = Number.POSITIVE_INFINITY;
  frameBytes = 8 * 1024;
  acceptsStreams = true;
  onSent: () => void = () => undefined;
  onOpened: (reader: StreamReader) => void = () => undefined;
  other: StreamNode | undefined;

  constructor() {
    this.streams = new PeerStreams({
      sendUrgent: (frame) => {
        this.#urgentSent++;
        this.other?.urgent.push(frame);
        this.onSent();
      },
      sendData: (frame) => {
        this.other?.data.push({ frame, after: this.#urgentSent });
        this.onSent();
      },
      isDataWaiting: () => (this.other?.data.length ?? 0) >= this.frameCapacity,
      frameBytes: () => this.frameBytes,
      opened: (_, reader) => {
        if (!this.acceptsStreams) return false;
        this.readers.push(reader);
        this.onOpened(reader);
        return true;
      },
    });
  }

  open(header: Uint8Array = NO_HEADER): StreamWriter | undefined {
    return this.streams.open(groupId(1), StreamKind.snapshots, header);
  }

  /** Delivers the next frame in flight to this node. Returns false if there is none. */
  step(kind: "urgent" | "data"): boolean {
    if (kind === "urgent") {
      const frame = this.urgent.shift();
      if (frame === undefined) return false;
      this.#urgentTaken++;
      this.streams.receive(frame);
      return true;
    }
    const next = this.data.shift();
    if (next === undefined) return false;
    while (this.#urgentTaken < next.after && this.step("urgent"));
    this.streams.receive(next.frame);
    this.other?.streams.pump();
    return true;
  }
}

export class StreamPair {
  readonly near: StreamNode = new StreamNode();
  readonly far: StreamNode = new StreamNode();

  constructor() {
    this.near.other = this.far;
    this.far.other = this.near;
  }

  /** Delivers everything, small frames first. */
  settle(): void {
    while ([this.near, this.far].some((node) => node.step("urgent") || node.step("data")));
  }

  /** From now on everything is delivered soon after it was sent. */
  deliversItself(): void {
    const schedule = (): void => queueMicrotask(() => this.settle());
    this.near.onSent = schedule;
    this.far.onSent = schedule;
  }

  /** Breaks the connection: frames in flight are lost. */
  break(reason = "the cable was cut"): void {
    for (const node of [this.near, this.far]) {
      node.urgent.length = 0;
      node.data.length = 0;
    }
    this.near.streams.close(reason);
    this.far.streams.close(reason);
  }
}
