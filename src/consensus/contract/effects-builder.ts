/**
 * Collects the effects of one step of a core. Raft and Paxos add their own rules for messages that wait for the disk.
 * Source  the `Ready` of etcd's Raft library; Ongaro 2014, section 3.8, for what must be durable first.
 */
import type { CoreEvent, Effects, Outgoing, ReadGrant, StepOutcome } from "./core.ts";
import type { LogRecord } from "./record.ts";

const NOTHING: readonly never[] = [];

export class EffectsBuilder {
  protected outgoing: Outgoing[] = [];
  protected records: LogRecord[] = [];
  #reads: ReadGrant[] = [];
  #events: CoreEvent[] = [];
  #outcome: StepOutcome | undefined;

  persist(record: LogRecord): void {
    this.records.push(record);
  }

  /** Responds to a read. A state that has applied the index may serve it. No index: this node cannot. */
  grant(read: ReadGrant): void {
    this.#reads.push(read);
  }

  emit(event: CoreEvent): void {
    this.#events.push(event);
  }

  setOutcome(outcome: StepOutcome): void {
    this.#outcome = outcome;
  }

  /** Ends the step. `ticket` is that of its records, if it has any. */
  protected build(ticket: number | undefined, committed: readonly LogRecord[]): Effects {
    const effects: Effects = {
      send: this.outgoing.length > 0 ? this.outgoing : NOTHING,
      persist: ticket === undefined ? undefined : { ticket, records: this.records },
      committed,
      reads: this.#reads.length > 0 ? this.#reads : NOTHING,
      events: this.#events.length > 0 ? this.#events : NOTHING,
      outcome: this.#outcome,
    };
    if (this.outgoing.length > 0) this.outgoing = [];
    if (this.records.length > 0) this.records = [];
    if (this.#reads.length > 0) this.#reads = [];
    if (this.#events.length > 0) this.#events = [];
    this.#outcome = undefined;
    return effects;
  }
}
