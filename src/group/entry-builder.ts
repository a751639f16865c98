/**
 * Routes command parts to the leader, and batches them into log entries there.
 * Owns    routing a part (the leader may be local or remote); packing the local and forwarded parts of one event-loop
 *         iteration into as few entries as possible.
 * Leaves  numbering, resending and completing commands to `proposer.ts` on the originating node.
 *
 * entry-builder/paced. In a thrifty group the leader's own small commands wait while its last entry is being synced, so
 *     that entries grow with the load. On a fast link they also wait for its commit. On a slow one that would cost
 *     more latency than it saves work, so several entries are in flight there.
 */
import { assert } from "../base/assert.ts";
import { BytesError, concatBytes, EMPTY_BYTES } from "../base/bytes.ts";
import type { NodeId } from "../base/ids.ts";
import { decodeParts } from "./batch.ts";
import type { CoreDriver } from "./driver.ts";

const ENTRY_BYTES_MAX = 4 * 1024 * 1024;
/** entry-builder/paced: more bytes never wait; the commit time on a fast link; the longest wait for a commit. */
const PACED_BYTES_MAX = 64 * 1024;
const FAST_COMMIT_MS = 1;
const PACED_MS_MAX = 5;
/** The shortest commit time grows by this factor with each entry, so that it follows a link that has become slower. */
const FORGET = 1.02;

const rejectionReasons = ["not-leader", "overloaded"] as const;
type ForwardRejection = (typeof rejectionReasons)[number];

interface WaitingPart {
  /** Undefined: this node. */
  readonly from: NodeId | undefined;
  readonly part: Uint8Array;
}

export interface EntryBuilderPort {
  /**
   * False until the voters are bound to their data directories (members/bind-before-commands), and while the consensus
   * engine must finish something first. Both end with a new configuration, which schedules another batch.
   */
  mayPropose(): boolean;
  /** This node's own parts were rejected and must be resent. */
  resend(): void;
}

export class EntryBuilder {
  readonly #driver: CoreDriver;
  readonly #port: EntryBuilderPort;
  #parts: WaitingPart[] = [];
  /** entry-builder/paced: the last entry that was proposed, until it is committed. 0: none. */
  #openIndex = 0;
  #proposedMs = 0;
  /** The current batch has proposed that entry. */
  #hasProposed = false;
  #shortestCommitMs = Number.POSITIVE_INFINITY;

  constructor(driver: CoreDriver, port: EntryBuilderPort) {
    this.#driver = driver;
    this.#port = port;
  }

  get isEmpty(): boolean {
    return this.#parts.length === 0;
  }

  /** entry-builder/paced: true if `bytes` of local commands should wait. Each step of the core may change that. */
  mustWait(bytes: number, nowMs: number): boolean {
    const driver = this.#driver;
    if (bytes >= PACED_BYTES_MAX || this.#parts.length > 0) return false;
    if (driver.isLeader && driver.rounds.paces(driver)) return true;
    if (this.#openIndex === 0) return false;
    if (driver.isFlushing) return true;
    return this.#shortestCommitMs < FAST_COMMIT_MS && nowMs - this.#proposedMs < PACED_MS_MAX;
  }

  /** rounds/shared-pace */
  batchEnded(): void {
    const driver = this.#driver;
    if (this.#hasProposed && this.#openIndex !== 0 && driver.isFlushing) driver.rounds.hold(driver);
    this.#hasProposed = false;
  }

  /** Called after each step of the core. */
  stepped(): void {
    if (this.#openIndex === 0 || this.#driver.core.commit < this.#openIndex) return;
    this.#openIndex = 0;
    this.#driver.rounds.release(this.#driver);
    const tookMs = this.#driver.steppedMs - this.#proposedMs;
    this.#shortestCommitMs = Math.min(tookMs, Math.max(this.#shortestCommitMs, FAST_COMMIT_MS / 4) * FORGET);
  }

  /** Sends a local part to the leader, or queues it if this node leads. False: no leader is reachable. */
  route(part: Uint8Array): boolean {
    const { leader } = this.#driver;
    if (leader === undefined) return false;
    if (leader !== this.#driver.nodeId) return this.#driver.send(leader, { type: "forward", part });
    this.#parts.push({ from: undefined, part });
    return true;
  }

  /** Accepts a part that another node forwarded. */
  forwarded(from: NodeId, part: Uint8Array): void {
    if (!this.#driver.isLeader) this.#reject([{ from, part }], "not-leader");
    else if (!isReadable(part)) {
      // Once in the log, this part would crash every replica each time it is applied.
      const { ports, settings } = this.#driver;
      ports.observer.observe({ type: "part-unreadable", level: "warn", group: settings.group, from });
    } else {
      this.#parts.push({ from, part });
      this.#driver.scheduleBatch();
    }
  }

  /** Proposes the queued parts. */
  proposeAll(): void {
    if (!this.#port.mayPropose()) return;
    while (this.#parts.length > 0) {
      const batch = this.#parts;
      const waiting: NodeId[] = [];
      let [count, bytes] = [0, 0];
      for (const { from, part } of batch) {
        if (count > 0 && bytes + part.length > ENTRY_BYTES_MAX) break;
        if (from !== undefined) waiting.push(from);
        count++;
        bytes += part.length;
      }
      this.#parts = count === batch.length ? [] : batch.splice(count);
      const body = batch.length === 1 ? (batch[0]?.part ?? EMPTY_BYTES) : concatBytes(batch.map((t) => t.part));
      const bodyCrc = this.#driver.ports.kernels.crc32(body);
      const outcome = this.#driver.step({ type: "propose", body, bodyCrc, waiting });
      assert(outcome !== undefined, "a proposal has an outcome");
      if (outcome.type === "rejected")
        this.#reject(batch, outcome.reason === "overloaded" ? "overloaded" : "not-leader");
      else if (this.#driver.settings.lazyMs !== undefined) {
        this.#openIndex = outcome.index;
        this.#hasProposed = true;
        this.#proposedMs = this.#driver.steppedMs;
      }
    }
  }

  /** Rejects the queued parts after this node loses leadership, so that their senders resend them. */
  rejectAll(): void {
    this.#openIndex = 0;
    this.#driver.rounds.release(this.#driver);
    for (const part of this.#parts.splice(0)) this.#reject([part], "not-leader");
  }

  #reject(parts: readonly WaitingPart[], reason: ForwardRejection): void {
    for (const { from } of parts) {
      if (from === undefined) this.#port.resend();
      else this.#driver.send(from, { type: "forward-rejected", reason: rejectionReasons.indexOf(reason) });
    }
  }
}

function isReadable(part: Uint8Array): boolean {
  try {
    decodeParts(part);
    return true;
  } catch (error) {
    if (error instanceof BytesError) return false;
    throw error;
  }
}
