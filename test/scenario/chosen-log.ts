/**
 * What is proposed and chosen in a cluster of Paxos cores, as the safety checker sees it from outside. It checks the
 * invariants paxos-safety/one-value, paxos-safety/serial-changes and the second part of paxos-safety/chosen-is-found.
 */
import { assert } from "../../src/base/assert.ts";
import type { NodeId, Term } from "../../src/base/ids.ts";
import { type Configuration, decodeConfiguration } from "../../src/consensus/contract/configuration.ts";
import { chainHash } from "../../src/consensus/contract/record.ts";
import { ballotText } from "../../src/consensus/paxos/ballot.ts";
import type { QuorumsOf } from "../../src/consensus/paxos/replica.ts";
import { type SlotValue, ValueTag } from "../../src/consensus/paxos/value.ts";
import type { QuorumSystem } from "../../src/consensus/quorum/quorum-system.ts";

export interface Era {
  readonly system: QuorumSystem;
  readonly configuration: Configuration;
}

interface Chosen {
  readonly value: SlotValue;
  readonly key: string;
  readonly era: number;
  /** The lowest ballot under which a quorum is known to have accepted it. */
  ballot: number;
}

interface LogPosition {
  readonly term: number;
  readonly chain: number;
}

/** Two values are equal if their keys are. */
export const keyOf = (value: SlotValue): string =>
  `${value.tag} ${ballotText(value.origin)} ${Buffer.from(value.body).toString("latin1")}`;

/**
 * The mark of the change that made a configuration. `change` of `cluster.ts` writes it to the first member's address.
 */
const markOf = (configuration: Configuration): string | undefined => configuration.members[0]?.address.split("#")[1];

const textOf = ({ members }: Configuration): string =>
  members.map((m) => `${m.id}:${m.role}:${m.promote}:${m.incarnation}:${m.address}`).join(" ");

export class ChosenLog {
  /** The chosen log without gaps, as cores must hand it over: index 1 is at position 0. */
  readonly log: LogPosition[] = [];
  readonly #quorumsOf: QuorumsOf;
  readonly #eras = new Map<number, Era>();
  /** The values proposed in each slot, by ballot, from the leaders' messages and from the disks. */
  readonly #proposals = new Map<number, Map<number, string>>();
  readonly #chosen = new Map<number, Chosen>();
  readonly #openingBallots = new Map<number, number>();
  readonly #changeBases = new Map<string, string | undefined>();
  #newestEra = 0;
  #configuration: Configuration | undefined;

  constructor(quorumsOf: QuorumsOf) {
    this.#quorumsOf = quorumsOf;
  }

  get slots(): Iterable<number> {
    return this.#chosen.keys();
  }

  get newestEra(): number {
    return this.#newestEra;
  }

  value(slot: number): Chosen | undefined {
    return this.#chosen.get(slot);
  }

  era(era: number): Era | undefined {
    return this.#eras.get(era);
  }

  /** The ballot that a stop entry gave to the first leader of an era. */
  openingBallot(era: number): number | undefined {
    return this.#openingBallots.get(era);
  }

  /** The key of the value that was proposed in this slot under this ballot. */
  proposal(slot: number, ballot: number): string | undefined {
    return this.#proposals.get(slot)?.get(ballot);
  }

  /** Checks paxos-safety/one-value, and paxos-safety/chosen-is-found if the slot already has a chosen value. */
  propose(id: NodeId, slot: number, ballot: Term, key: string): void {
    let known = this.#proposals.get(slot);
    if (known === undefined) this.#proposals.set(slot, (known = new Map<number, string>()));
    const before = known.get(ballot);
    assert(before === undefined || before === key, "paxos-safety/one-value: two values under one ballot", {
      id,
      slot,
      ballot,
      key,
      before,
    });
    known.set(ballot, key);
    const chosen = this.#chosen.get(slot);
    if (chosen !== undefined) this.#checkProposal(slot, chosen, ballot, key);
  }

  #checkProposal(slot: number, chosen: Chosen, ballot: number, key: string): void {
    const isAllowed = ballot < chosen.ballot || key === chosen.key;
    assert(isAllowed, "paxos-safety/chosen-is-found: another value is proposed after one was chosen", {
      slot,
      ballot,
      key,
      chosen,
    });
  }

  /** A phase-2 quorum has accepted this value. Checks paxos-safety/one-value and paxos-safety/chosen-is-found. */
  choose(slot: number, chosen: Chosen): void {
    const known = this.#chosen.get(slot);
    assert(known === undefined || known.key === chosen.key, "paxos-safety/one-value: two values chosen in one slot", {
      slot,
      known: known?.key,
      now: chosen.key,
    });
    if (known !== undefined && known.ballot <= chosen.ballot) return;
    for (const [ballot, key] of this.#proposals.get(slot) ?? []) this.#checkProposal(slot, chosen, ballot, key);
    if (known !== undefined) {
      known.ballot = chosen.ballot;
      return;
    }
    this.#chosen.set(slot, chosen);
    for (let next = this.#chosen.get(this.log.length + 1); next !== undefined;) {
      this.#appendChosen(next);
      next = this.#chosen.get(this.log.length + 1);
    }
  }

  /** Appends the next value to the chosen log. */
  #appendChosen(next: Chosen): void {
    const { value } = next;
    const index = this.log.length + 1;
    assert(next.era === this.#newestEra, "paxos-safety/one-value: chosen in another era than its slot's", {
      index,
      era: next.era,
      is: this.#newestEra,
    });
    const before = this.log.at(-1) ?? { term: 0, chain: 0 };
    const term = Math.max(before.term, value.origin);
    this.log.push({ term, chain: chainHash(before.chain, term, value.bodyCrc) });
    if (value.tag !== ValueTag.stop) return;
    const configuration = decodeConfiguration(value.body);
    this.#checkBase(index, configuration);
    this.#configuration = configuration;
    this.#newestEra++;
    this.#openingBallots.set(this.#newestEra, value.origin);
    this.#beginEra(configuration);
  }

  /** Checks paxos-safety/serial-changes. */
  #checkBase(index: number, configuration: Configuration): void {
    const before = this.#configuration;
    const mark = markOf(configuration);
    if (before === undefined || mark === undefined) return;
    if (this.#changeBases.has(mark) && mark !== markOf(before)) {
      assert(
        this.#changeBases.get(mark) === textOf(before),
        "paxos-safety/serial-changes: a configuration undoes the one before it",
        {
          index,
          mark,
          made: this.#changeBases.get(mark),
          replaces: textOf(before),
        },
      );
    }
  }

  /** A core accepted a change with this mark. `base` was its configuration at that time. */
  changeAccepted(mark: string, base: Configuration): void {
    this.#changeBases.set(mark, textOf(base));
  }

  /** The configuration of era 0. */
  bootstrap(configuration: Configuration): void {
    if (this.#eras.has(0)) return;
    this.#configuration = configuration;
    this.#beginEra(configuration);
  }

  #beginEra(configuration: Configuration): void {
    const verdict = this.#quorumsOf(configuration);
    assert(verdict.type === "system", "a configuration in force has quorums that meet", { configuration });
    this.#eras.set(this.#newestEra, { system: verdict.system, configuration });
  }
}
