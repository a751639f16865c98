/**
 * Access to the blobs of all nodes for `fs/contents/`: this node's disk directly, the others over their connections.
 * Source  design/consensus.md#connections-between-nodes (streams), design/files.md#large-transfers (bulk connections),
 *         and `group/peers/node-calls.ts`.
 * Owns    the choice between a call and a stream, and queueing for streams.
 *
 * peer-blobs/synced-put. A put succeeds only when the blob is synced on the other node, which responds to a call, or
 *     consumes the last byte of a stream, after its sync.
 * peer-blobs/bounded-streams. At most `STREAMS_MAX` blobs are streamed to a node concurrently, so that a snapshot
 *     always finds a free stream.
 */
import { AlthingError, type ErrorCode, errors } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { Semaphore } from "../../base/semaphore.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { BlobNodes, BlobRun, SessionProgress } from "../../fs/contents/blob-nodes.ts";
import type { OpenReads } from "../../fs/contents/open-reads.ts";
import type { NodePieces, ShardNodes } from "../../fs/erasure/shard-nodes.ts";
import type { Upkeep } from "../../fs/upkeep/upkeep.ts";
import type { UpkeepNodes, UpkeepState } from "../../fs/upkeep/upkeep-nodes.ts";
import { readableAmong } from "../../fs/upkeep/verified-pieces.ts";
import type { PeerCalls } from "../../group/peers/node-calls.ts";
import { StreamKind } from "../../group/streams/peer-streams.ts";
import type { StreamEnd, StreamWriter } from "../../group/streams/stream-writer.ts";
import { BLOCK_BYTES } from "../../storage/blobs/blob-format.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import {
  type BlobHeader,
  type BlobRequest,
  type BlobResponses,
  blobCalls,
  ReadStatus,
  streamHeader,
} from "./blob-wire.ts";
import type { LocalBlobs } from "./local-blobs.ts";

export interface PeerBlobsOptions {
  readonly self: NodeId;
  readonly local: LocalBlobs;
  readonly calls: PeerCalls;
  readonly features: FeatureGates;
  readonly isConnected: (node: NodeId) => boolean;
  /** This node's open reads, and its fetching of replicas. */
  readonly services: () => LocalServices;
}

export interface LocalServices {
  readonly openReads: OpenReads;
  readonly upkeep: Pick<Upkeep, "keeps" | "state" | "wake">;
  pieces(ids: readonly BlobId[]): Promise<NodePieces>;
  deleteShards(runs: readonly BlobRun[]): Promise<void>;
  shardTags(): Promise<readonly number[]>;
  fetch(ids: readonly BlobId[]): void;
  progress(): readonly SessionProgress[];
}

/** A blob up to this size is sent as one call. */
const CALL_BODY_BYTES_MAX: number = 64 * 1024;
/** peer-blobs/bounded-streams */
const STREAMS_MAX = 12;

export class PeerBlobs implements BlobNodes, UpkeepNodes, ShardNodes {
  readonly self: NodeId;
  readonly #options: PeerBlobsOptions;
  readonly #streamSlots = new Map<NodeId, Semaphore>();

  constructor(options: PeerBlobsOptions) {
    this.self = options.self;
    this.#options = options;
  }

  async put(node: NodeId, blob: NewBlob, signal: AbortSignal): Promise<void> {
    let bodyBytes = 0;
    for (const part of blob.parts) bodyBytes += part.length;
    if (node === this.self) return await this.#putLocally(blob, bodyBytes, signal);
    const { id, slot, replaces = false, checksums } = blob;
    const header: BlobHeader = { id, slot, replaces, bodyBytes, checksums };
    if (bodyBytes > CALL_BODY_BYTES_MAX) return await this.#putAsStream(node, header, blob.parts, signal);
    await this.#call(node, { type: "put", header, body: blob.parts }, signal);
  }

  async read(node: NodeId, id: BlobId, from: number, to: number): Promise<Uint8Array> {
    if (node === this.self) return await this.#options.local.read(id, from, to);
    const response = await this.#call(node, { type: "read", id, from, to });
    if (response[0] === ReadStatus.bytes) return response.subarray(1);
    throw new AlthingError("DATA_CORRUPT", `Cannot read blob ${blobIdText(id)}: the copy of node ${node} is damaged`);
  }

  async delete(node: NodeId, runs: readonly BlobRun[]): Promise<void> {
    if (node !== this.self) return await this.#call(node, { type: "delete", runs });
    await this.#options.local.delete(runs);
    await this.#options.services().deleteShards(runs);
  }

  async pieces(node: NodeId, ids: readonly BlobId[]): Promise<NodePieces> {
    if (node === this.self) return await this.#options.services().pieces(ids);
    return await this.#call(node, { type: "pieces", ids });
  }

  async shardTags(node: NodeId): Promise<readonly number[]> {
    if (node === this.self) return await this.#options.services().shardTags();
    return await this.#call(node, { type: "shard-tags" });
  }

  async recheck(node: NodeId): Promise<void> {
    if (node === this.self) return this.#options.services().upkeep.wake();
    await this.#call(node, { type: "recheck" });
  }

  async beingRead(node: NodeId, ids: readonly BlobId[]): Promise<readonly number[]> {
    if (node === this.self) return this.#options.services().openReads.among(ids);
    return await this.#call(node, { type: "being-read", ids });
  }

  async fetch(node: NodeId, ids: readonly BlobId[]): Promise<void> {
    if (node === this.self) return this.#options.services().fetch(ids);
    await this.#call(node, { type: "fetch", ids });
  }

  async keeps(node: NodeId, ids: readonly BlobId[], version: number): Promise<readonly number[]> {
    if (node === this.self) return await this.#options.services().upkeep.keeps(ids, version);
    return await this.#call(node, { type: "keeps", version, ids });
  }

  /** Before cluster version 3 the bytes are read over the network. */
  async verify(node: NodeId, ids: readonly BlobId[]): Promise<readonly number[]> {
    const { features, local } = this.#options;
    if (node !== this.self && features.isActive("safe-defaults"))
      return await this.#call(node, { type: "verify", ids });
    return await readableAmong(ids, async (id, from, to) => {
      const bytes = await this.read(node, id, from, to);
      local.readBuffers.release(bytes);
      return bytes.length;
    });
  }

  async state(node: NodeId): Promise<UpkeepState> {
    if (node === this.self) return await this.#options.services().upkeep.state();
    return await this.#call(node, { type: "state" });
  }

  async progress(node: NodeId): Promise<readonly SessionProgress[]> {
    if (node === this.self) return this.#options.services().progress();
    return await this.#call(node, { type: "progress" });
  }

  #call<One extends BlobRequest>(
    node: NodeId,
    request: One,
    signal?: AbortSignal,
  ): Promise<BlobResponses[One["type"]]> {
    const isBulk = request.type === "put" || request.type === "read";
    const options = signal === undefined ? { isBulk } : { isBulk, signal };
    return blobCalls.call(this.#options.calls, node, request, options);
  }

  /** blob-write/slow-node. Only the wait for memory can be aborted: after that, the disk may be using the body. */
  async #putLocally(blob: NewBlob, bodyBytes: number, signal: AbortSignal): Promise<void> {
    const { local } = this.#options;
    // Whole pages, or small blobs that wait for a stalled disk would keep all the pages for uploads.
    const heldBytes = Math.ceil(bodyBytes / BLOCK_BYTES) * BLOCK_BYTES;
    try {
      await local.memory.run(() => local.put(blob), heldBytes, signal);
    } catch (error) {
      throw error === signal.reason ? abortError(this.self) : error;
    }
  }

  async #putAsStream(
    node: NodeId,
    header: BlobHeader,
    parts: readonly Uint8Array[],
    signal: AbortSignal,
  ): Promise<void> {
    const slots = this.#streamSlots.get(node) ?? new Semaphore(STREAMS_MAX);
    this.#streamSlots.set(node, slots);
    await slots.acquire(); // peer-blobs/bounded-streams
    try {
      if (signal.aborted) throw abortError(node);
      const { calls } = this.#options;
      const writer = calls.openStream(node, StreamKind.blobs, streamHeader.encode(header));
      if (writer !== undefined) return await send(writer, { parts, checksums: header.checksums }, signal, node);
      const isConnected = this.#options.isConnected(node);
      const reason = isConnected ? "it is at its stream limit" : "it is not connected";
      throw new AlthingError(
        isConnected ? "GROUP_OVERLOADED" : "UNREACHABLE",
        `Cannot send a blob to node ${node}: ${reason}`,
      );
    } finally {
      slots.release();
    }
  }
}

/** peer-blobs/synced-put: resolves when the reader has consumed every byte. */
function send(
  writer: StreamWriter,
  { parts, checksums }: Pick<NewBlob, "parts"> & Pick<BlobHeader, "checksums">,
  signal: AbortSignal,
  node: NodeId,
): Promise<void> {
  const sums = checksums?.length === parts.length ? checksums : []; // otherwise parts are not blocks
  return new Promise((resolve, reject) => {
    let next = 0;
    const onAbort = (): void => {
      writer.abort("the sender has aborted");
      reject(abortError(node));
    };
    const resume = (): void => {
      for (let part = parts[next]; part !== undefined; part = parts[next]) {
        if (!writer.write(part, sums[next++])) return;
      }
      writer.end();
    };
    writer.onDrain = resume;
    writer.onEnd = (end) => {
      signal.removeEventListener("abort", onAbort);
      if (end.type === "complete") resolve();
      else reject(rejectedBy(node, end));
    };
    signal.addEventListener("abort", onAbort, { once: true });
    resume();
  });
}

const abortError = (node: NodeId): AlthingError =>
  new AlthingError("ABORTED", `Cannot store a blob on node ${node}: it timed out`);

/** The reason for which a node rejects a blob: the code and the message of its error. */
export const rejectionText = (error: AlthingError): string => `${error.code} ${error.message}`;

/** The codes that matter to the writer. Everything else means that the node does not have the blob. */
const forwardedCodes: ReadonlySet<string> = new Set<ErrorCode>([
  "DISK_FULL",
  "GROUP_OVERLOADED",
  "CLOSED",
  "REQUEST_INVALID",
]);

function rejectedBy(node: NodeId, end: Exclude<StreamEnd, { readonly type: "complete" }>): AlthingError {
  const [word = "", ...rest] = end.reason.split(" ");
  const isCode = word in errors;
  const code = forwardedCodes.has(word) ? (word as ErrorCode) : "UNREACHABLE"; // one of the set
  return new AlthingError(code, `Cannot store a blob on node ${node}: ${isCode ? rest.join(" ") : end.reason}`);
}
