/**
 * Phase 1 of a candidate, for all slots that are not known to be chosen: collects what a phase-1 quorum of acceptors
 * has accepted, and decides what the new leader proposes in each slot.
 * Source  Lamport 2001, section 3 (phase 1 for infinitely many instances, gaps filled with no-ops).
 *
 * paxos/highest-ballot-wins. Each slot gets the value with the highest *ballot*, not the newest message. A slot for
 *     which no acceptor reports a value is free: it gets a no-op.
 * paxos/fetch-chosen-slots. The candidate decides nothing for slots that any acceptor knows to be chosen. It fetches
 *     their values instead. An acceptor that has trimmed slots reports where its log starts; it never reports them as
 *     "nothing accepted".
 * paxos/stop-entry-recovery. A leader that proposes a stop entry proposes nothing above it in its ballot, and its own
 *     phase 1 has shown that nothing above it was chosen before. So for a stop entry in slot s under ballot b, and
 *     values above s:
 *     - a value under a ballot above b shows that a later leader found the stop entry not chosen: slot s is free;
 *     - a value under a ballot below b was not chosen and is dropped: the era ends with s.
 * Values of other eras than the ballot's are leftovers of deposed leaders. They do not count.
 *
 * Example of paxos/highest-ballot-wins. Five nodes, any three are a quorum. Node 3 led with ballot 1. Node 2 took over
 * with ballot 2: it queried nodes 1, 2 and 5, which had no value in slot 5, so it proposed B there. Now node 4 prepares
 * ballot 3 and gets these promises:
 *             slot 5          slot 6          slot 7
 *   node 3    A, ballot 1     -               C, ballot 1
 *   node 4    A, ballot 1     -               -
 *   node 5    B, ballot 2     -               -
 *   Slot 5 gets B, which may be chosen, on nodes 1, 2 and 5. Two nodes report A, but A cannot be chosen any more: nodes
 *   1, 2 and 5 have promised ballot 2. If node 4 took the value that most nodes report, it could replace a chosen one.
 *   Slot 6 gets a no-op. If a value were chosen there, one of these three nodes would have accepted it.
 *   Slot 7 gets C. It may be chosen, on nodes 1, 2 and 3, or not. Proposing it again is safe in both cases.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import { addToList } from "../../base/maps.ts";
import { type Ballot, eraOf } from "./ballot.ts";
import type { PaxosLog } from "./log.ts";
import type { PaxosPromise, Report } from "./messages.ts";
import { highestAccepted } from "./single-decree.ts";
import { digestOf, type SlotValue, sameValue, ValueTag } from "./value.ts";

/** A promise contains values up to this size, and digests of larger ones, which the candidate may fetch. */
const SMALL_VALUE_BYTES = 512;

/** An acceptor's accepted values above its chosen watermark: the contents of a promise. */
export function* reportsOf(log: PaxosLog, withLargeValues: boolean): Iterable<Report> {
  for (let i = log.chosen + 1; i <= log.last; i++) {
    const index = logIndex(i);
    const slot = log.slot(index);
    if (slot === undefined) continue;
    const { ballot, value } = slot;
    const isIncluded = withLargeValues || value.body.length <= SMALL_VALUE_BYTES;
    yield { index, ballot, digest: digestOf(value), value: isIncluded ? value : undefined };
  }
}

/** The promise of one acceptor, or the parts of it that have arrived. */
interface Promised {
  readonly chosen: LogIndex;
  readonly start: LogIndex;
  readonly parts: number;
  readonly arrived: Set<number>;
  readonly reports: Report[];
}

/** The leader's proposals for the slots from `first` to `last`. A slot without a value gets a no-op. */
export interface Plan {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly values: ReadonlyMap<LogIndex, SlotValue>;
  /** The last slot holds a stop entry, so nothing may be proposed above it. */
  readonly hasStopEntry: boolean;
}

export type Conclusion =
  | { readonly type: "plan"; readonly plan: Plan }
  /** The values that were reported only by digest, and the nodes that can send them. */
  | { readonly type: "fetch"; readonly requested: ReadonlyMap<NodeId, readonly LogIndex[]> };

export class PhaseOne {
  readonly ballot: Ballot;
  readonly #promises = new Map<NodeId, Promised>();
  readonly #fetched = new Map<LogIndex, SlotValue[]>();

  constructor(ballot: Ballot) {
    this.ballot = ballot;
  }

  /** Adds a part of a promise. Parts may be reordered or repeated. A higher watermark restarts the promise. */
  add(from: NodeId, message: PaxosPromise): void {
    let promised = this.#promises.get(from);
    if (promised === undefined || (message.chosen > promised.chosen && !this.isComplete(from))) {
      const { chosen, start, parts } = message;
      promised = { chosen, start, parts, arrived: new Set(), reports: [] };
      this.#promises.set(from, promised);
    }
    const isPart = message.chosen === promised.chosen && message.parts === promised.parts;
    if (!isPart || promised.arrived.has(message.part)) return;
    promised.arrived.add(message.part);
    promised.reports.push(...message.reports);
  }

  addFetched(index: LogIndex, value: SlotValue): void {
    addToList(this.#fetched, index, value);
  }

  isComplete(from: NodeId): boolean {
    const promised = this.#promises.get(from);
    return promised !== undefined && promised.arrived.size === promised.parts;
  }

  /** True if no complete promise reports an accepted value or a chosen slot. */
  get isEmpty(): boolean {
    for (const [id, { chosen, reports }] of this.#promises) {
      if (this.isComplete(id) && (chosen > 0 || reports.length > 0)) return false;
    }
    return true;
  }

  /**
   * paxos/fetch-chosen-slots: the highest chosen watermark and the highest log start among the complete promises, and
   * the node with that watermark.
   */
  get furthest(): { readonly chosen: LogIndex; readonly start: LogIndex; readonly by: NodeId | undefined } {
    let chosen = logIndex(0);
    let start = logIndex(0);
    let by: NodeId | undefined;
    for (const [id, promised] of this.#promises) {
      if (!this.isComplete(id)) continue;
      if (by === undefined || promised.chosen > chosen) {
        chosen = promised.chosen;
        by = id;
      }
      if (promised.start > start) start = promised.start;
    }
    return { chosen, start, by };
  }

  /** Decides the slots above `chosen`, which is at least every acceptor's watermark. `own`: values accepted here. */
  conclude(chosen: LogIndex, own: Iterable<Report>): Conclusion {
    assert(this.furthest.chosen <= chosen, "paxos/fetch-chosen-slots: chosen slots are learned first", {
      chosen,
      far: this.furthest.chosen,
    });
    const slots = this.#gather(chosen, own);
    const best = new Map<LogIndex, Report>();
    let last = chosen;
    for (const [index, reports] of slots) {
      const report = highestAccepted(reports);
      if (report === undefined) continue;
      for (const other of reports) {
        assert(
          other.ballot !== report.ballot || sameValue(other.digest, report.digest),
          "paxos/highest-ballot-wins: one value a ballot",
          {
            index,
            ballot: report.ballot,
          },
        );
      }
      best.set(index, report);
      if (index > last) last = index;
    }
    const stop = resolveStops(best, last);
    const end = stop ?? last;
    return this.#fill({ first: logIndex(chosen + 1), last: end, hasStopEntry: stop !== undefined }, best, slots);
  }

  #gather(chosen: LogIndex, own: Iterable<Report>): Map<LogIndex, (Report & { readonly by?: NodeId })[]> {
    const era = eraOf(this.ballot);
    const slots = new Map<LogIndex, (Report & { readonly by?: NodeId })[]>();
    const add = (report: Report & { readonly by?: NodeId }): void => {
      if (report.index <= chosen || eraOf(report.ballot) !== era) return;
      addToList(slots, report.index, report);
    };
    for (const report of own) add(report);
    for (const [id, promised] of this.#promises) {
      if (this.isComplete(id)) for (const report of promised.reports) add({ ...report, by: id });
    }
    return slots;
  }

  #fill(
    range: { readonly first: LogIndex; readonly last: LogIndex; readonly hasStopEntry: boolean },
    best: ReadonlyMap<LogIndex, Report & { readonly by?: NodeId }>,
    slots: ReadonlyMap<LogIndex, readonly Report[]>,
  ): Conclusion {
    const values = new Map<LogIndex, SlotValue>();
    const requested = new Map<NodeId, LogIndex[]>();
    for (const [index, report] of best) {
      if (index > range.last) continue;
      const available =
        report.value ??
        slots.get(index)?.find((r) => r.value !== undefined && sameValue(r.digest, report.digest))?.value ??
        this.#fetched.get(index)?.find((value) => sameValue(value, report.digest));
      if (available !== undefined) values.set(index, available);
      else {
        assert(report.by !== undefined, "this node has its own values", { index });
        addToList(requested, report.by, index);
      }
    }
    return requested.size > 0 ? { type: "fetch", requested } : { type: "plan", plan: { ...range, values } };
  }
}

/** paxos/stop-entry-recovery: removes unchosen stop entries. Returns the slot of the one that ends the era. */
function resolveStops(best: Map<LogIndex, Report>, last: LogIndex): LogIndex | undefined {
  const stops = [...best.values()].filter((r) => r.digest.tag === ValueTag.stop).sort((a, b) => a.index - b.index);
  for (const stop of stops) {
    let above = false;
    for (const other of best.values()) {
      if (other.index <= stop.index || other.ballot < stop.ballot) continue;
      assert(other.ballot > stop.ballot, "paxos/stop-entry-recovery: nothing above a stop entry in its ballot", {
        index: stop.index,
        last,
      });
      above = true;
    }
    if (!above) return stop.index;
    best.delete(stop.index);
  }
  return undefined;
}
