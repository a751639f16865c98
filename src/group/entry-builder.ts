/**
 * Brings parts with commands to the leader, where it joins them into log entries.
 * Owns    the route of a part (the leader may be this node or another one); joining the parts of one turn, from this
 *         node and from others, into as few entries as possible.
 * Leaves  numbering, resending and answering commands to `proposer.ts` of the node that they came from.
 */
import { assert } from "../base/assert.ts";
import { BytesError, concatBytes, EMPTY_BYTES } from "../base/bytes.ts";
import type { NodeId } from "../base/ids.ts";
import { decodeParts } from "./batch.ts";
import type { CoreDriver } from "./driver.ts";

const ENTRY_BYTES_MAX = 4 * 1024 * 1024;

const refusedReasons = ["not-leader", "overloaded"] as const;
type ForwardRefusal = (typeof refusedReasons)[number];

interface WaitingPart {
  /** Undefined: this node. */
  readonly from: NodeId | undefined;
  readonly part: Uint8Array;
}

export interface EntryBuilderPort {
  /**
   * False before the voters are bound to their data directorys (M2 of `membership.ts`), and while the consensus engine has
   * to finish something first. Both end with a new configuration, which causes another turn.
   */
  mayPropose(): boolean;
  /** This node's own parts were refused and must be sent again. */
  resend(): void;
}

export class EntryBuilder {
  readonly #driver: CoreDriver;
  readonly #port: EntryBuilderPort;
  #parts: WaitingPart[] = [];

  constructor(driver: CoreDriver, port: EntryBuilderPort) {
    this.#driver = driver;
    this.#port = port;
  }

  get isEmpty(): boolean {
    return this.#parts.length === 0;
  }

  /**
   * Sends a part of this node to the leader; if this node leads, the part waits for the end of the turn. False: the
   * leader is unknown or cannot be reached.
   */
  route(part: Uint8Array): boolean {
    const { leader } = this.#driver;
    if (leader === undefined) return false;
    if (leader !== this.#driver.nodeId) return this.#driver.send(leader, { type: "forward", part });
    this.#parts.push({ from: undefined, part });
    return true;
  }

  /** Takes a part that another node forwarded. */
  forwarded(from: NodeId, part: Uint8Array): void {
    if (!this.#driver.isLeader) this.#refuse([{ from, part }], "not-leader");
    else if (!isReadable(part)) {
      // In the log, this part would stop every replica each time that it is applied.
      const { ports, settings } = this.#driver;
      ports.observer.observe({ type: "part-unreadable", level: "warn", group: settings.group, from });
    } else {
      this.#parts.push({ from, part });
      this.#driver.scheduleTurn();
    }
  }

  /** Proposes the parts that have gathered. */
  proposeAll(): void {
    if (!this.#port.mayPropose()) return;
    while (this.#parts.length > 0) {
      const taken: WaitingPart[] = [];
      let bytes = 0;
      for (const waiting of this.#parts) {
        if (taken.length > 0 && bytes + waiting.part.length > ENTRY_BYTES_MAX) break;
        taken.push(waiting);
        bytes += waiting.part.length;
      }
      this.#parts.splice(0, taken.length);
      const body = taken.length === 1 ? (taken[0]?.part ?? EMPTY_BYTES) : concatBytes(taken.map((t) => t.part));
      const waiting = taken.flatMap((t) => t.from ?? []);
      const bodyCrc = this.#driver.ports.kernels.crc32(body);
      const outcome = this.#driver.step({ type: "propose", body, bodyCrc, waiting });
      assert(outcome !== undefined, "a proposal has an outcome");
      if (outcome.type === "refused")
        this.#refuse(taken, outcome.reason === "overloaded" ? "overloaded" : "not-leader");
    }
  }

  /** This node no longer leads: it refuses the parts that have gathered, so that their nodes send them again. */
  refuseAll(): void {
    for (const part of this.#parts.splice(0)) this.#refuse([part], "not-leader");
  }

  #refuse(parts: readonly WaitingPart[], reason: ForwardRefusal): void {
    for (const { from } of parts) {
      if (from === undefined) this.#port.resend();
      else this.#driver.send(from, { type: "forward-refused", reason: refusedReasons.indexOf(reason) });
    }
  }
}

function isReadable(part: Uint8Array): boolean {
  try {
    for (const _ of decodeParts(part)) continue;
    return true;
  } catch (error) {
    if (error instanceof BytesError) return false;
    throw error;
  }
}
