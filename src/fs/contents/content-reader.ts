/**
 * Reads contents: from this node's disk if it has the blob, else from the owners of its slot, else from its shards
 * (`erasure/shard-reader.ts`), else from any node.
 *
 * blob-read/intact-or-error. A reader gets the bytes that were written, or an error. Each node verifies checksums on
 *     read, so the reader falls back from a damaged replica to the next one.
 * blob-read/read-repair. An owner whose replica is missing or damaged is repaired afterwards.
 */
import { AlthingError, type ErrorCode, hasCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { Clock } from "../../ports/clock.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { ShardReader } from "../erasure/shard-reader.ts";
import { type BlobNodes, type BlobPlacement, READ_BYTES_MAX, slotOfBlob } from "./blob-nodes.ts";
import { type BlobPart, isHole, partsOf } from "./content-blobs.ts";
import type { Content, PlanParts, StoredPart } from "./content-store.ts";
import { extentsAround, nextIteration, STEP_EXTENTS } from "./extent-steps.ts";
import { hedgedCall, TooFewNodes } from "./hedged-calls.ts";
import type { OpenReads } from "./open-reads.ts";

export interface ContentReaderOptions {
  readonly clock: Pick<Clock, "timer" | "laterIteration">;
  readonly nodes: BlobNodes;
  readonly placement: BlobPlacement;
  readonly openReads: OpenReads;
  readonly blobBytes: number;
  /** blob-read/read-repair. */
  readonly addHint: (node: NodeId, id: BlobId) => void;
  readonly shards?: Pick<ShardReader, "read" | "isLikelyCoded"> | undefined;
}

const READ_AHEAD = 2;
/** A node that has not responded by then may be dead, so a hedged request goes to the next one. */
const HEDGE_MS = 500;

export class ContentReader {
  readonly #options: ContentReaderOptions;

  constructor(options: ContentReaderOptions) {
    this.#options = options;
  }

  async *read(
    content: Content,
    from: number,
    to: number,
    plan?: PlanParts,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    if (content.type === "inline") {
      const bytes = content.bytes.subarray(from, to);
      if (bytes.length > 0) yield new Uint8Array(bytes); // the row may be the store's memory, and readers may write
      return;
    }
    const { clock, openReads, blobBytes } = this.#options;
    const { extents, ...range } = extentsAround(content.extents, { from, to: Math.min(to, content.byteCount) });
    const end = extents.length > STEP_EXTENTS ? await openReads.beginInSteps(clock, extents) : openReads.begin(extents);
    try {
      const parts = plan?.(extents, range) ?? partsOf(extents, range, { partBytes: READ_BYTES_MAX, blobBytes });
      const ahead: Promise<Uint8Array>[] = [];
      const fetchNext = (): void => {
        const { value } = parts.next();
        if (value === undefined) return;
        const bytes = isHole(value.id) ? this.#zeros(value) : this.readPart(value);
        bytes.catch(() => undefined); // the caller may stop before it gets there
        ahead.push(bytes);
      };
      for (let i = 0; i <= READ_AHEAD; i++) fetchNext();
      for (let bytes = ahead.shift(); bytes !== undefined; bytes = ahead.shift()) {
        const part = await bytes;
        fetchNext();
        yield part;
      }
    } finally {
      end();
    }
  }

  /** Yields to the event loop like any other read: a checksum over a hole of terabytes would otherwise block it. */
  async #zeros({ from, to }: BlobPart): Promise<Uint8Array> {
    await nextIteration(this.#options.clock);
    return new Uint8Array(to - from);
  }

  /** `except` is known to have no intact replica. Fails with NOT_FOUND, DATA_CORRUPT, UNREACHABLE, CLOSED. */
  async readPart(part: StoredPart, except?: NodeId): Promise<Uint8Array> {
    try {
      return await this.#readAnywhere(part, except);
    } catch (error) {
      if (this.#options.shards === undefined || !hasCode(error, "NOT_FOUND")) throw error;
      return await this.#readAnywhere(part, except); // it may have changed between copies and shards during the search
    }
  }

  async #readAnywhere({ id, from, to, decode }: StoredPart, except: NodeId | undefined): Promise<Uint8Array> {
    const { clock, nodes, placement, addHint, shards } = this.#options;
    const owners = placement.owners(slotOfBlob(id));
    const coded = shards === undefined ? [] : [shards];
    const first = shards?.isLikelyCoded(id) === true ? coded : [];
    const order = new Set([...first, nodes.self, ...owners, ...coded, ...placement.allNodes]);
    if (except !== undefined) order.delete(except);
    const needRepair: NodeId[] = [];
    const fetch = async (node: NodeId | (typeof coded)[number]): Promise<Uint8Array> => {
      if (typeof node === "object") {
        const bytes = await node.read({ id, from, to });
        needRepair.length = 0; // a blob with shards needs no copies
        return bytes;
      }
      try {
        return await nodes.read(node, id, from, to);
      } catch (error) {
        if (owners.includes(node) && (hasCode(error, "NOT_FOUND") || hasCode(error, "DATA_CORRUPT")))
          needRepair.push(node);
        throw error;
      }
    };
    const call: typeof fetch = decode === undefined ? fetch : (node) => fetch(node).then(decode);
    try {
      const calls = { clock, nodes: [...order], concurrency: 1, needed: 1, hedgeMs: HEDGE_MS, call };
      const [bytes] = await hedgedCall(calls);
      for (const node of needRepair) addHint(node, id); // blob-read/read-repair
      return bytes as Uint8Array; // one was needed
    } catch (error) {
      throw error instanceof TooFewNodes ? errorOf(id, error) : error;
    }
  }
}

/** A node that did not respond may have an intact replica, so the blob is lost only if all have responded. */
function errorOf(id: BlobId, { reasons }: TooFewNodes): AlthingError {
  const blob = `Cannot read blob ${blobIdText(id)}`;
  const has = (code: ErrorCode): boolean => reasons.some((reason) => hasCode(reason, code));
  if (has("CLOSED")) return new AlthingError("CLOSED", `${blob}: the node is shutting down`);
  const isDefinite = (reason: unknown): boolean => hasCode(reason, "NOT_FOUND") || hasCode(reason, "DATA_CORRUPT");
  const unresponsive = reasons.filter((reason) => !isDefinite(reason));
  if (unresponsive.length > 0) {
    const why = `no reachable node has an intact copy, and ${unresponsive.length} did not respond; retry when they are back`;
    return new AlthingError("UNREACHABLE", `${blob}: ${why}`, { cause: unresponsive[0] });
  }
  return has("DATA_CORRUPT")
    ? new AlthingError("DATA_CORRUPT", `${blob}: every copy is damaged; restore the file from a backup`)
    : new AlthingError("NOT_FOUND", `${blob}: no node has it; the file was deleted, or its contents are lost`);
}
