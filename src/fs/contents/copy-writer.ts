/**
 * Replicates a blob to the nodes of its slot, in parallel.
 * Source  Gifford 1979 (weighted voting): data on a majority of the replicas survives the loss of the others.
 * Owns    when a blob counts as stored, and which nodes still need a replica afterwards.
 * Leaves  slow and dead nodes to `hedged-calls.ts`; missing replicas to `hinted-handoff.ts`.
 *
 * blob-write/quorum. A blob is acknowledged when a majority of the slot's replicas is durable: 2 of 3, 2 of 2, 1 of 1.
 *     So it survives the loss of one node out of three, and of no node out of two or one. It does not matter which
 *     nodes they are.
 * blob-write/hinted-handoff. An owner without a replica is recorded when the others are done. It gets its replica later
 *     (hinted handoff).
 * blob-write/slow-node. A slow node delays no writer: when `LATE_MAX` blobs wait for it, the oldest put is aborted and
 *     left to handoff.
 * blob-write/backpressure. If too few nodes can take a blob now, because they are overloaded or have just lost their
 *     connections, the put is retried for a while. The writer waits, and so does its client: an upload slows down
 *     instead of failing halfway. Each attempt uses the current owners and the current number of necessary copies.
 * blob-write/current-owners. An upload may take hours, and its slots may get other owners meanwhile. Their audits do
 *     not report its blobs as missing, because no file references them yet. So when the content is complete, its writer
 *     ensures that the new owners get replicas. If all nodes that had a blob have left the cluster, the upload fails.
 */
import { AlthingError, type ErrorCode, hasCode } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { type Clock, sleep, type Timer } from "../../ports/clock.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import { type BlobNodes, type BlobPlacement, slotOfBlob } from "./blob-nodes.ts";
import { hedgedCall, TooFewNodes } from "./hedged-calls.ts";

export interface CopyWriterOptions {
  readonly clock: Pick<Clock, "timer">;
  readonly nodes: BlobNodes;
  readonly placement: BlobPlacement;
  /** blob-write/hinted-handoff. */
  readonly addHint: (node: NodeId, id: BlobId) => void;
}

export interface WrittenBlob {
  readonly id: BlobId;
  /** The blob's owners at the time of the write. */
  readonly owners: readonly NodeId[];
}

export interface StoredCopies {
  readonly owners: WrittenBlob["owners"];
  /** blob-write/quorum. Fails with DISK_FULL, GROUP_OVERLOADED, UNREACHABLE, GROUP_NO_LEADER, CLOSED. */
  readonly durable: Promise<void>;
  /** Resolves when no node is writing the blob any more, so its bytes can be freed. Never rejects. */
  readonly settled: Promise<void>;
}

/** A typical put takes 10 to 100 ms. */
const HEDGE_MS = 1_000;
/** A node that is only slow takes 8 MiB in this time, and a dead one loses its connection long before. */
const PUT_MS = 60_000;
/** blob-write/backpressure, from the first rejection on. Disconnected nodes reconnect within a second. */
const RETRYING_MS = 15_000;
const RETRY_MS = 250;
/** blob-write/slow-node: 32 MiB of large blobs. */
const LATE_MAX = 4;
/** blob-write/current-owners. */
const CHECK_CONCURRENCY = 16;

export class CopyWriter {
  readonly #options: CopyWriterOptions;
  /** blob-write/slow-node: the puts still in flight to each node after their blob was acknowledged. */
  readonly #late = new Map<NodeId, Set<AbortController>>();

  constructor(options: CopyWriterOptions) {
    this.#options = options;
  }

  store(blob: NewBlob): StoredCopies {
    const { clock, nodes, placement, addHint } = this.#options;
    const owners = placement.owners(blob.slot);
    let needed = placement.copiesNeeded;
    const inFlight = new Map<NodeId, AbortController>();
    const attempts: Promise<void>[] = [];
    const has = new Set<NodeId>();
    let isDurable = false;

    const put = async (node: NodeId): Promise<void> => {
      const controller = new AbortController();
      inFlight.set(node, controller);
      try {
        await nodes.put(node, blob, controller.signal);
        has.add(node);
      } finally {
        inFlight.delete(node);
        this.#late.get(node)?.delete(controller);
      }
    };
    const abortAll = (): void => {
      for (const controller of inFlight.values()) controller.abort();
    };
    let timeout: Timer | undefined;
    const callOnce = (): Promise<unknown> =>
      hedgedCall({
        clock,
        nodes: [...placement.owners(blob.slot), ...placement.substitutes(blob.slot)].filter((node) => !has.has(node)),
        concurrency: Math.max(owners.length, needed) - has.size,
        needed: needed - has.size,
        hedgeMs: HEDGE_MS,
        call: (node) => {
          const attempt = put(node);
          attempts.push(attempt);
          return attempt;
        },
      });
    const call = async (): Promise<void> => {
      let isOver = false;
      let retryTimer: Timer | undefined;
      try {
        while (has.size < needed) {
          timeout?.cancel();
          timeout = clock.timer(PUT_MS, abortAll);
          try {
            await callOnce();
          } catch (error) {
            const failure = error instanceof TooFewNodes ? errorOf(error, needed, has.size) : error;
            if (isOver || !isTransient(failure)) throw failure;
            retryTimer ??= clock.timer(RETRYING_MS, () => {
              isOver = true;
            });
            abortAll(); // never two concurrent puts to one node
            await Promise.allSettled(attempts);
            await sleep(clock, RETRY_MS);
            needed = placement.copiesNeeded;
          }
        }
      } finally {
        retryTimer?.cancel();
      }
    };
    const durable = call().then(
      () => {
        isDurable = true;
        for (const [node, controller] of inFlight) this.#isLate(node, controller);
      },
      (error: unknown) => {
        abortAll();
        throw error;
      },
    );
    const settled = durable
      .catch(() => undefined)
      .then(() => Promise.allSettled(attempts)) // no put starts after the result
      .then(() => {
        timeout?.cancel();
        // blob-write/hinted-handoff
        if (isDurable) for (const owner of owners) if (!has.has(owner)) addHint(owner, blob.id);
      });
    return { owners, durable, settled };
  }

  /** blob-write/current-owners. Fails with UNREACHABLE if no node has a blob any more. */
  async completeCopies(blobs: readonly WrittenBlob[]): Promise<void> {
    const { placement, addHint } = this.#options;
    const moved = blobs.flatMap(({ id, owners }) => {
      const added = placement.owners(slotOfBlob(id)).filter((owner) => !owners.includes(owner));
      return added.length === 0 ? [] : [{ id, owners, added }];
    });
    for (let from = 0; from < moved.length; from += CHECK_CONCURRENCY) {
      await Promise.all(moved.slice(from, from + CHECK_CONCURRENCY).map((blob) => this.#find(blob)));
    }
    for (const { id, added } of moved) for (const owner of added) addHint(owner, id);
  }

  async #find({ id, owners }: WrittenBlob): Promise<void> {
    const { clock, nodes, placement } = this.#options;
    const { allNodes } = placement;
    const order = new Set([...owners.filter((owner) => allNodes.includes(owner)), ...allNodes]);
    const call = (node: NodeId): Promise<unknown> => nodes.read(node, id, 0, 1);
    try {
      await hedgedCall({ clock, nodes: [...order], concurrency: 1, needed: 1, hedgeMs: HEDGE_MS, call });
    } catch (error) {
      const why = "the nodes that had its beginning have left the cluster or are unreachable";
      throw new AlthingError("UNREACHABLE", `Cannot store the content: ${why}; no file was changed, send it again`, {
        cause: error,
      });
    }
  }

  /** blob-write/slow-node. */
  #isLate(node: NodeId, controller: AbortController): void {
    const late = this.#late.get(node) ?? new Set<AbortController>();
    this.#late.set(node, late.add(controller));
    const [oldest] = late;
    if (late.size <= LATE_MAX || oldest === undefined) return;
    late.delete(oldest);
    oldest.abort();
  }
}

/** A full disk is reported first, because an operator can act on it. */
const reportedFirst: readonly ErrorCode[] = ["DISK_FULL", "GROUP_OVERLOADED", "CLOSED"];

/** blob-write/backpressure */
const isTransient = (error: unknown): boolean => hasCode(error, "GROUP_OVERLOADED") || hasCode(error, "UNREACHABLE");

function errorOf({ reasons }: TooFewNodes, needed: number, done: number): AlthingError {
  const code = reportedFirst.find((one) => reasons.some((reason) => hasCode(reason, one))) ?? "UNREACHABLE";
  const cause = reasons.find((reason) => hasCode(reason, code)) ?? reasons[0];
  const why = cause instanceof Error ? `: ${cause.message}` : "";
  const text = `Cannot store the content: ${done} of ${needed} necessary copies could be written${why}`;
  return new AlthingError(code, `${text}; no file was changed, try again later`, { cause });
}
