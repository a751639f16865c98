/**
 * The settings of the peer.
 * Source  RFC 9113 sections 6.5 (SETTINGS), 6.5.2 (the settings), 6.9.2 (the window of each stream).
 */
import { uint32 } from "../../wire/big-endian.ts";
import {
  ConnectionError,
  DEFAULT_WINDOW_BYTES,
  ErrorCode,
  FRAME_BYTES_MAX,
  protocolError,
  Setting,
  WINDOW_BYTES_MAX,
} from "./frame.ts";
import type { HpackEncoder } from "./hpack-encoder.ts";

export class PeerSettings {
  readonly #encoder: HpackEncoder;
  #hasArrived = false;
  #streamWindow = DEFAULT_WINDOW_BYTES;

  constructor(encoder: HpackEncoder) {
    this.#encoder = encoder;
  }

  /** The first SETTINGS frame has arrived. */
  get hasArrived(): boolean {
    return this.#hasArrived;
  }

  /** Bytes that may be sent on a new stream. */
  get streamWindow(): number {
    return this.#streamWindow;
  }

  /** The payload of a SETTINGS frame, a multiple of six bytes. Fails with `ConnectionError`. */
  apply(bytes: Uint8Array, from: number, to: number): void {
    this.#hasArrived = true;
    for (let at = from; at < to; at += 6) {
      // In range: the payload is a multiple of six.
      this.#set(((bytes[at] as number) << 8) | (bytes[at + 1] as number), uint32(bytes, at + 2));
    }
  }

  #set(setting: number, value: number): void {
    switch (setting) {
      case Setting.headerTableSize:
        this.#encoder.peerTableBytes(value);
        return;
      case Setting.enablePush:
        if (value > 1) throw protocolError("ENABLE_PUSH must be 0 or 1");
        return;
      case Setting.initialWindowSize:
        if (value > WINDOW_BYTES_MAX) throw new ConnectionError(ErrorCode.flowControl, "a window over 2^31-1");
        this.#streamWindow = value;
        return;
      case Setting.maxFrameSize:
        // Our frames are never larger than the smallest value that a peer may set.
        if (value < FRAME_BYTES_MAX || value > 0xff_ffff) throw protocolError("MAX_FRAME_SIZE out of its range");
        return;
      default: // MAX_CONCURRENT_STREAMS limits pushes, and we push nothing; MAX_HEADER_LIST_SIZE is only a hint
    }
  }
}
