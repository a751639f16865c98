/**
 * Carries the chunks of a snapshot to a follower over a stream, so that a follower with a slow disk buffers little of
 * it, and all snapshots together delay a log entry by one piece (peer-stream/backpressure and peer-stream/shared-line).
 * If no stream can be opened, the chunks are sent as frames.
 *
 * On a stream each chunk is length-prefixed. A chunk counts as consumed when the follower has stored it.
 */
import { ByteReader, BytesError, ByteWriter, concatBytes } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import type { PeerFrame } from "../peers/frames.ts";
import type { StreamReader } from "../streams/stream-reader.ts";
import type { StreamWriter } from "../streams/stream-writer.ts";

export type Chunk = Extract<PeerFrame, { type: "snapshot-chunk" }>;

/** The capacity of a frame (`host/network/frame.ts`). `MachineSnapshot` guarantees much smaller chunks. */
const CHUNK_BYTES_MAX = 64 * 1024 * 1024;
/** At most this much of an incomplete chunk counts as unconsumed, so that a chunk may exceed the window. */
const INCOMPLETE_BYTES_MAX = 512 * 1024;
const LENGTH_BYTES = 4;
const HEAD_BYTES = 32;

export interface ChunkChannelOptions {
  /** Undefined: no stream can be opened now. */
  readonly openStream: () => StreamWriter | undefined;
  readonly sendFrame: (chunk: Chunk) => void;
  /** Called when `isFull` is no longer true. */
  readonly onCapacity: () => void;
}

export class ChunkChannel {
  readonly #options: ChunkChannelOptions;
  #stream: StreamWriter | undefined;
  /** Chunks to resend, held while the stream is full. */
  #held: Chunk[] = [];

  constructor(options: ChunkChannelOptions) {
    this.#options = options;
  }

  /** True: the next new chunk should wait for `onCapacity`. */
  get isFull(): boolean {
    return this.#stream?.isFull === true;
  }

  /** Bytes in flight on the stream, or waiting at the receiver to be stored. Undefined: there is no stream. */
  get streamedBytes(): number | undefined {
    return this.#stream?.unusedBytes;
  }

  send(chunk: Chunk): void {
    this.#stream ??= this.#open();
    if (this.#stream === undefined) this.#options.sendFrame(chunk);
    else if (this.#stream.isFull) this.#held.push(chunk);
    else this.#stream.write(encodeChunk(chunk));
  }

  /** The follower has the whole snapshot. */
  end(): void {
    this.#stream?.end();
  }

  /** Does nothing after `end`. */
  abort(reason: string): void {
    if (this.#stream?.isOpen === true) this.#stream.abort(reason);
  }

  #open(): StreamWriter | undefined {
    const { openStream, onCapacity } = this.#options;
    const stream = openStream();
    if (stream === undefined) return undefined;
    stream.onDrain = () => {
      for (const chunk of this.#held.splice(0)) this.send(chunk);
      if (!stream.isFull) onCapacity();
    };
    stream.onEnd = () => {
      this.#stream = undefined; // the next chunk opens another one
      this.#held = [];
      onCapacity();
    };
    return stream;
  }
}

const chunkCodec = c.struct<Chunk>({
  type: c.constant("snapshot-chunk"),
  snapshot: c.u53,
  offset: c.varint,
  crc: c.u32,
  last: c.flag,
  bytes: c.rest,
});

/** With its length before it. */
function encodeChunk(chunk: Chunk): Uint8Array {
  const out = new ByteWriter(LENGTH_BYTES + HEAD_BYTES + chunk.bytes.length).u32(0);
  chunkCodec.write(out, chunk);
  const bytes = out.finish();
  bytes.set(new ByteWriter(LENGTH_BYTES).u32(bytes.length - LENGTH_BYTES).finish());
  return bytes;
}

/** Delivers incoming chunks. `store` resolves when the chunk is no longer needed in memory. */
export function receiveChunks(stream: StreamReader, store: (chunk: Chunk) => Promise<void>): void {
  let parts: Uint8Array[] = [];
  let bytes = 0;
  /** How many of the bytes were reported as consumed before their chunk was complete. */
  let usedEarly = 0;
  let expected = LENGTH_BYTES;

  const next = (): boolean => {
    const all = concatBytes(parts);
    if (expected === LENGTH_BYTES) {
      const length = new ByteReader(all).u32();
      if (length === 0 || length > CHUNK_BYTES_MAX) throw new BytesError(`a snapshot chunk of ${length} bytes`);
      parts = [all];
      expected += length;
      return bytes >= expected;
    }
    const unused = expected - usedEarly;
    void store(chunkCodec.decode(all.subarray(LENGTH_BYTES, expected))).finally(() => stream.used(unused));
    parts = [all.subarray(expected)];
    bytes -= expected;
    usedEarly = 0;
    expected = LENGTH_BYTES;
    return bytes >= expected;
  };

  stream.onBytes = (part) => {
    parts.push(part);
    bytes += part.length;
    while (bytes >= expected && next());
    const early = bytes - usedEarly - INCOMPLETE_BYTES_MAX;
    if (early <= 0) return;
    usedEarly += early;
    stream.used(early);
  };
}
