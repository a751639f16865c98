/**
 * The slots of a replica: accepted values, possibly with gaps, and a prefix that is known to be chosen.
 * Source  Lamport 2001, section 3 (one instance for each slot, applied in order). The chain hash is our addition.
 * Owns    slots, the chosen watermark, the chain over chosen values, and the active configuration and era.
 * Leaves  the decision of what may be accepted to `replica.ts`. Durability: each slot names the ticket that wrote it.
 *
 * paxos-log/chosen-is-final. When a slot is chosen, its value is final: nothing replaces it.
 * paxos-log/derived-term-chain. Term and chain of an entry are computed from the chosen values in slot order, not from
 *     the ballots of acceptances. So they are the same on every replica.
 * paxos-log/era-of-slot. The era of a slot is the era of the previous entry's term. A chosen stop entry begins the next
 *     era.
 * paxos-log/terms-ascend. Terms never decrease along the log: the term of an entry is the highest origin (`value.ts`)
 *     up to it.
 *
 * Example of paxos-log/terms-ascend. Leader 1 proposes a value in slot 8 and fails. Leader 2 chooses slot 7. Leader 3
 * finds the old value in slot 8 and proposes it again. The entry in slot 8 gets the term of leader 2, not that of
 * leader 1. So code that fences by term, such as leases, treats it as late, as it would in Raft's log.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type Term } from "../../base/ids.ts";
import { type Configuration, decodeConfiguration } from "../contract/configuration.ts";
import type { LogStart } from "../contract/core.ts";
import { chainHash, type LogRecord } from "../contract/record.ts";
import { type Ballot, eraOf, NO_BALLOT } from "./ballot.ts";
import { kindOf, type SlotValue, ValueTag } from "./value.ts";

export interface Slot {
  readonly ballot: Ballot;
  readonly value: SlotValue;
  /** The ticket of the write that stores the slot; 0: it was read from the disk. */
  readonly ticket: number;
  /** Set when the slot is chosen: paxos-log/derived-term-chain, paxos-log/terms-ascend. */
  chain: number;
  term: Term;
}

interface IndexedConfiguration {
  readonly index: LogIndex;
  readonly configuration: Configuration;
}

export class PaxosLog {
  #start: LogStart;
  #slots: (Slot | undefined)[] = [];
  #chosen: LogIndex;
  #chain: number;
  #term: Term;
  #era: number;
  /** The configurations in chosen slots that are still in the log, oldest first. */
  #configurations: IndexedConfiguration[] = [];

  constructor(start: LogStart) {
    this.#start = start;
    this.#chosen = start.index;
    this.#chain = start.chain;
    this.#term = start.term;
    this.#era = eraOf(start.term);
  }

  get start(): LogStart {
    return this.#start;
  }

  get first(): LogIndex {
    return logIndex(this.#start.index + 1);
  }

  /** The highest slot with a value, or the start. */
  get last(): LogIndex {
    return logIndex(this.#start.index + this.#slots.length);
  }

  /** Every slot up to here is known to be chosen. */
  get chosen(): LogIndex {
    return this.#chosen;
  }

  get era(): number {
    return this.#era;
  }

  get configuration(): Configuration {
    return this.#configurations.at(-1)?.configuration ?? this.#start.configuration;
  }

  get configurationIndex(): LogIndex {
    return this.#configurations.at(-1)?.index ?? this.#start.index;
  }

  slot(index: LogIndex): Slot | undefined {
    return this.#slots[index - this.#start.index - 1];
  }

  put(index: LogIndex, ballot: Ballot, value: SlotValue, ticket: number): void {
    assert(index > this.#chosen, "paxos-log/chosen-is-final: a chosen slot is final", { index, chosen: this.#chosen });
    const at = index - this.#start.index - 1;
    while (this.#slots.length < at) this.#slots.push(undefined);
    this.#slots[at] = { ballot, value, ticket, chain: 0, term: NO_BALLOT };
  }

  /** The value in the slot after the watermark is known to be the chosen one. */
  choose(): Slot {
    const index = logIndex(this.#chosen + 1);
    const slot = this.slot(index);
    assert(slot !== undefined, "only a slot that is in the log can be chosen", { index });
    const { value } = slot;
    assert(
      eraOf(value.origin) === this.#era + (value.tag === ValueTag.stop ? 1 : 0),
      "paxos-log/era-of-slot: a value of this era",
      {
        index,
        origin: value.origin,
        era: this.#era,
      },
    );
    if (value.origin > this.#term) this.#term = value.origin;
    this.#chain = chainHash(this.#chain, this.#term, value.bodyCrc);
    slot.term = this.#term;
    slot.chain = this.#chain;
    this.#chosen = index;
    if (value.tag === ValueTag.stop) {
      this.#configurations.push({ index, configuration: decodeConfiguration(value.body) });
      this.#era++;
    }
    return slot;
  }

  /** A chosen entry as the host receives it. */
  entry(index: LogIndex): LogRecord {
    const slot = this.slot(index);
    assert(slot !== undefined && index <= this.#chosen, "a chosen entry in the log", { index, chosen: this.#chosen });
    const { tag, body, bodyCrc } = slot.value;
    return { kind: kindOf(tag), index, term: slot.term, chain: slot.chain, body, bodyCrc };
  }

  startAt(index: LogIndex): LogStart | undefined {
    if (index === this.#start.index) return this.#start;
    const slot = index <= this.#chosen ? this.slot(index) : undefined;
    if (slot === undefined) return undefined;
    return { index, term: slot.term, chain: slot.chain, configuration: this.#configurationAt(index) };
  }

  #configurationAt(index: LogIndex): Configuration {
    return (this.#configurations.findLast((it) => it.index <= index) ?? this.#start).configuration;
  }

  /** Drops everything up to `start.index`, which must be chosen. */
  trim(start: LogStart): void {
    if (start.index <= this.#start.index) return;
    assert(this.startAt(start.index)?.chain === start.chain, "a trim point lies on the chosen log", {
      index: start.index,
    });
    this.#slots.splice(0, start.index - this.#start.index);
    this.#configurations = this.#configurations.filter((c) => c.index > start.index);
    this.#start = start;
  }

  /** Undoes a trim, if the chosen slots of `earlier` end where this log begins. */
  prepend(earlier: PaxosLog): void {
    if (earlier.last !== this.#start.index || earlier.startAt(earlier.last)?.chain !== this.#start.chain) return;
    this.#slots = earlier.#slots.concat(this.#slots);
    this.#configurations = earlier.#configurations.concat(this.#configurations);
    this.#start = earlier.#start;
  }

  /** A snapshot replaced everything up to `start.index`. Values above stay: they may have been acknowledged. */
  install(start: LogStart): void {
    assert(start.index > this.#chosen, "a snapshot goes forward", { index: start.index, chosen: this.#chosen });
    this.#slots.splice(0, start.index - this.#start.index);
    this.#configurations = [];
    this.#start = start;
    this.#chosen = start.index;
    this.#chain = start.chain;
    this.#term = start.term;
    this.#era = eraOf(start.term);
  }
}
