/**
 * Fetches chosen values that this replica lacks. Any replica can send them, because a chosen value never changes.
 * Source  Lamport 2001, section 2.3 (learning a chosen value); Lamport & Massa 2004, section 3 (stateless acceptors).
 * Owns    the request in flight, the responses to such requests, and the offers that an acceptor collects
 *         (paxos/acceptor-trim).
 * Leaves  the slots to `replica.ts`; snapshots, if values were trimmed, to `responder.ts` and the host.
 *
 * Example. This node accepted slots 1 and 2 under ballot 1. Then it was partitioned away, and another value was chosen
 * in slot 2.
 *   It learns that slots up to 2 are chosen. It sends the digests of both values to a replica that is further ahead.
 *   The response says "held" for slot 1, because the digest matches the chosen value, and contains the value of slot 2.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import { chosenBallot } from "./ballot.ts";
import type { ChosenValue, ChosenValues, FetchChosen, OfferStart } from "./messages.ts";
import { Offers } from "./offers.ts";
import type { Replica } from "./replica.ts";
import { digestOf, sameValue, slotEra, type ValueDigest } from "./value.ts";

/** The maximum number of digests in one request. */
const DIGESTS_MAX = 256;

export class CatchUp {
  readonly #replica: Replica;
  /** When the last request was sent, if it is still pending. */
  #requestedMs = Number.NEGATIVE_INFINITY;
  /** The replica to query next, because the previous one has trimmed the missing values. */
  #nextPeer: NodeId | undefined;
  readonly #offers = new Offers();
  /** Per node, the slot after which the last response to it began. */
  readonly #onResponse = new Map<NodeId, LogIndex>();

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  /** Requests the missing slots up to `chosen` from `peer`, which knows them, unless a request is in flight. */
  fetch(peer: NodeId, chosen: LogIndex): void {
    const { log, nowMs, options, out } = this.#replica;
    if (chosen <= log.chosen || nowMs - this.#requestedMs < options.heartbeatMs) return;
    this.#requestedMs = nowMs;
    const to = this.#nextPeer ?? peer;
    this.#nextPeer = undefined;
    const held: { index: LogIndex; digest: ValueDigest }[] = [];
    for (let i = log.chosen + 1; i <= log.last && held.length < DIGESTS_MAX; i++) {
      const slot = log.slot(logIndex(i));
      if (slot !== undefined) held.push({ index: logIndex(i), digest: digestOf(slot.value) });
    }
    out.send(to, { type: "fetch-chosen", after: log.chosen, held });
  }

  /** The log has moved past what was requested: the next request may be sent immediately. */
  restart(): void {
    this.#requestedMs = Number.NEGATIVE_INFINITY;
  }

  /**
   * Responds to another replica. Returns false if the first values that it needs are trimmed here. A replica retries
   * its request until it has a response. While the first response is in flight, no second one is sent.
   */
  respond(to: NodeId, message: FetchChosen): boolean {
    const { after } = message;
    const { log, options, out, sendingTo } = this.#replica;
    if (sendingTo.includes(to) && this.#onResponse.get(to) === after) return true;
    this.#onResponse.set(to, after);
    const { start, chosen } = log;
    const values: ChosenValue[] = [];
    if (after >= start.index) {
      let bytes = 0;
      let at = 0;
      for (let i = after + 1; i <= chosen; i++) {
        const slot = log.slot(logIndex(i));
        assert(slot !== undefined, "paxos-log/chosen-is-final: chosen slots are in the log", { index: i });
        while ((message.held[at]?.index ?? i) < i) at++;
        const held = message.held[at];
        if (held?.index === i && sameValue(held.digest, slot.value)) {
          values.push({ type: "held", digest: digestOf(slot.value) });
          bytes += 16;
        } else {
          bytes += slot.value.body.length + 16;
          if (values.length > 0 && bytes > options.messageBytesMax) break;
          values.push({ type: "value", value: slot.value });
        }
        if (bytes > options.messageBytesMax) break;
      }
    }
    out.send(to, { type: "chosen-values", after, start: start.index, chosen, values });
    return after >= start.index;
  }

  /** Stores chosen values that another replica sent, and requests more if there are any. */
  learn(from: NodeId, message: ChosenValues): void {
    const replica = this.#replica;
    const { log } = replica;
    const before = log.chosen;
    if (replica.isAcceptor && message.values.length === 0 && message.chosen < before) {
      // An announcement (`announcer.ts`). An acceptor sends no pre-vote, from which that node would learn that it lags.
      const start = log.start.index;
      return replica.out.send(from, { type: "chosen-values", after: before, start, chosen: before, values: [] });
    }
    for (let i = 0; i < message.values.length; i++) {
      const received = message.values[i];
      const index = logIndex(message.after + 1 + i);
      if (received === undefined || index > log.chosen + 1) break;
      const slot = log.slot(index);
      const digest = received.type === "held" ? received.digest : received.value;
      const isHeld = slot !== undefined && sameValue(slot.value, digest);
      if (index <= log.chosen) {
        assert(slot === undefined || isHeld, "paxos/chosen-by-quorum: a chosen slot has one value", { index, from });
        continue;
      }
      if (slotEra(digest) !== log.era) break; // not of this group
      if (!isHeld) {
        if (received.type === "held") break; // our value was replaced since the request
        replica.store(index, chosenBallot(log.era), received.value);
      }
      replica.chooseNext();
    }
    if (log.chosen > before) this.restart();
    else if (message.after < message.start) {
      // The values were trimmed there. A node with a state waits for a snapshot. An acceptor has no state: the leader
      // moves its log (paxos/acceptor-trim), unless another replica still has the values.
      if (replica.keepsLogOnly) {
        this.#nextPeer ??= replica.otherVoters.find((id) => id > from) ?? replica.otherVoters[0];
      }
      return;
    }
    this.fetch(from, message.chosen);
  }

  /** paxos/acceptor-trim, acceptors only: a member that trimmed the missing values reports its log's start. */
  offered(from: NodeId, offer: OfferStart): void {
    const replica = this.#replica;
    if (!replica.keepsLogOnly || offer.start.index <= replica.log.chosen) return;
    const start = this.#offers.add(from, offer);
    if (start !== undefined) {
      if (replica.moveStart(start)) this.restart();
      return;
    }
    const next = this.#offers.nextAfter(from);
    if (next !== replica.id) this.#nextPeer = next ?? this.#nextPeer;
  }
}
