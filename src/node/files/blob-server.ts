/**
 * Serves other nodes' requests for the blobs of this node: the server side of `peer-blobs.ts`.
 *
 * blob-server/memory-reserved. Memory is reserved for a streamed blob before more than the stream's window is accepted.
 *     Until then the sender waits.
 * blob-server/cold-replica. Such a blob is cold: only the node that received it from the client keeps its replica in
 *     the page cache (design/files.md#large-transfers).
 * blob-server/sector-aligned. A large blob is received into one buffer, at the offset within a sector that it will have
 *     on disk if it begins a batch. The disk then reads it from there (direct-io/in-place). The buffer belongs to the
 *     stream, and from the last byte until the put has ended to the store.
 */
import { AssertionError } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { STREAM_WINDOW_BYTES } from "../../config/limits.ts";
import type { BlobNodes } from "../../fs/contents/blob-nodes.ts";
import { PagedBody } from "../../fs/contents/body-buffers.ts";
import type { ShardNodes } from "../../fs/erasure/shard-nodes.ts";
import type { UpkeepNodes } from "../../fs/upkeep/upkeep-nodes.ts";
import { ignoreOperatingError } from "../../group/ignore-operating-error.ts";
import type { PeerCalls } from "../../group/peers/node-calls.ts";
import { StreamKind } from "../../group/streams/peer-streams.ts";
import type { StreamReader } from "../../group/streams/stream-reader.ts";
import { BODY_BYTES_MAX, prefixBytes, SECTOR_BYTES } from "../../storage/blobs/blob-format.ts";
import { type BlobHeader, blobCalls, ReadStatus, streamHeader } from "./blob-wire.ts";
import type { LocalBlobs } from "./local-blobs.ts";
import { rejectionText } from "./peer-blobs.ts";

export interface BlobServerOptions {
  readonly calls: PeerCalls;
  readonly local: LocalBlobs;
  /** Executes requests on this node. */
  readonly nodes: BlobNodes & UpkeepNodes & ShardNodes;
  readonly fail: (error: unknown) => void;
}

const REPORT_BYTES: number = STREAM_WINDOW_BYTES / 4;
/** blob-server/sector-aligned. A smaller blob would leave too much of its buffer unused. */
const ALIGNED_BYTES_MIN: number = (3 * BODY_BYTES_MAX) / 4;

export function serveBlobs(options: BlobServerOptions): void {
  const { calls, nodes, local } = options;
  blobCalls.handle(calls, {
    put: async ({ header: { id, slot, replaces, bodyBytes }, body }) => {
      await local.memory.run(() => local.put({ id, slot, replaces, parts: body }), bodyBytes);
    },
    read: async ({ id, from, to }) => {
      try {
        const bytes = await local.read(id, from, to);
        const reply = new Uint8Array(1 + bytes.length);
        reply[0] = ReadStatus.bytes;
        reply.set(bytes, 1);
        local.readBuffers.release(bytes);
        return reply;
      } catch (error) {
        if (!hasCode(error, "DATA_CORRUPT")) throw error;
        return Uint8Array.of(ReadStatus.damaged);
      }
    },
    delete: ({ runs }) => nodes.delete(nodes.self, runs),
    "being-read": ({ ids }) => nodes.beingRead(nodes.self, ids),
    fetch: ({ ids }) => nodes.fetch(nodes.self, ids),
    keeps: ({ ids, version }) => nodes.keeps(nodes.self, ids, version),
    state: () => nodes.state(nodes.self),
    progress: () => nodes.progress(nodes.self),
    pieces: ({ ids }) => nodes.pieces(nodes.self, ids),
    recheck: () => nodes.recheck(nodes.self),
    "shard-tags": () => nodes.shardTags(nodes.self),
    verify: ({ ids }) => nodes.verify(nodes.self, ids),
  });
  calls.onStream(StreamKind.blobs, (_, reader) => receive(options, reader));
}

/** peer-blobs/synced-put: the last byte counts as consumed when the blob is synced. */
function receive({ local, fail }: BlobServerOptions, reader: StreamReader): void {
  let header: BlobHeader;
  try {
    header = streamHeader.decode(reader.header);
    if (header.bodyBytes === 0) throw new BytesError("an empty blob as a stream");
  } catch (error) {
    if (!(error instanceof BytesError)) throw error;
    return reader.abort(`REQUEST_INVALID ${error.message}`);
  }
  const { bodyBytes, checksums, ...named } = header;
  const { memory } = local;
  const aligned = bodyBytes >= ALIGNED_BYTES_MIN ? local.largeBodies : undefined;
  const bodies = aligned ?? local.bodies;
  const newPage = (): Uint8Array => aligned?.take().subarray(prefixBytes(bodyBytes) % SECTOR_BYTES) ?? bodies.take();
  /** Chunks that arrived before there was memory for the whole blob (blob-server/memory-reserved). */
  let early: Uint8Array[] = [];
  let body = new PagedBody();
  let receivedBytes = 0;
  let usedBytes = 0;
  let hasMemory = false;
  let isStoring = false;
  let isEnded = false;

  const releaseMemory = (): void => {
    if (hasMemory) memory.release(bodyBytes);
    hasMemory = false;
    for (const page of body.pages) bodies.release(page);
    body = new PagedBody();
  };
  const append = (bytes: Uint8Array): void => {
    for (let at = 0; at < bytes.length;) {
      if (!body.hasSpace) body.extend(newPage());
      at += body.append(bytes.subarray(at));
    }
  };
  const end = (): void => {
    isEnded = true;
    if (!isStoring) releaseMemory();
  };
  const reject = (error: unknown): void => {
    reader.abort(error instanceof AlthingError ? rejectionText(error) : String(error));
    end();
    if (error instanceof AssertionError) fail(error); // a bug in this node's code stops this node
  };
  const resume = (): void => {
    if (!hasMemory) return; // blob-server/memory-reserved
    const usable = Math.min(receivedBytes, bodyBytes - 1);
    // Each report is a message. The sender's window has room for the bytes that are not reported yet.
    if (usable > usedBytes && (usable - usedBytes >= REPORT_BYTES || receivedBytes === bodyBytes)) {
      const count = usable - usedBytes;
      usedBytes = usable;
      reader.used(count);
    }
    if (receivedBytes < bodyBytes) return;
    isStoring = true;
    const blob = { ...named, parts: body.parts(), isCold: true, ...(checksums !== undefined && { checksums }) };
    const stored = local.put(blob).finally(() => {
      isStoring = false;
      releaseMemory();
    });
    stored.then(() => reader.used(1), reject);
  };
  reader.onBytes = (bytes) => {
    receivedBytes += bytes.length;
    if (receivedBytes > bodyBytes) {
      return reject(new AlthingError("REQUEST_INVALID", "Cannot store a blob: it is longer than announced"));
    }
    if (hasMemory) append(bytes);
    else early.push(bytes.slice()); // the buffer is only borrowed
    resume();
  };
  reader.onEnd = end;
  const granted = async (): Promise<void> => {
    await memory.acquire(bodyBytes);
    if (isEnded) return memory.release(bodyBytes);
    hasMemory = true;
    for (const bytes of early) append(bytes);
    early = [];
    resume();
  };
  granted().catch(ignoreOperatingError);
}
