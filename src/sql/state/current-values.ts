/** What `currval` and `lastval` return in one session. A statement that restarts returns to the values before it. */
import type { CatalogDraft } from "../catalog/catalog-draft.ts";

export class CurrentValues {
  /** By the OID of the sequence. */
  #values = new Map<number, bigint>();
  /** A checkpoint refers to `#values`, so the next change copies it. */
  #isShared = false;
  #lastSequence = 0;

  /** The OID of the sequence that `lastval` refers to. 0: none. */
  get lastSequence(): number {
    return this.#lastSequence;
  }

  get(sequence: number): bigint | undefined {
    return this.#values.get(sequence);
  }

  /** After `setval`, which does not change the sequence of `lastval`. */
  set(sequence: number, value: bigint): void {
    if (this.#isShared) [this.#values, this.#isShared] = [new Map(this.#values), false];
    this.#values.set(sequence, value);
  }

  /** After `nextval`. */
  setNext(sequence: number, value: bigint): void {
    this.set(sequence, value);
    this.#lastSequence = sequence;
  }

  /** Forgets the sequences whose creation is rolled back, if other objects will get their OIDs. */
  rollBack(discarded: CatalogDraft | undefined, restored?: CatalogDraft): void {
    if (discarded?.firstOid === undefined || discarded === restored) return;
    const first = restored?.nextOid ?? discarded.firstOid;
    this.#values = new Map([...this.#values].filter(([oid]) => oid < first || oid >= discarded.nextOid));
    this.#isShared = false;
  }

  clear(): void {
    if (this.#values.size > 0) [this.#values, this.#isShared] = [new Map<number, bigint>(), false];
  }

  /** Returns a function that restores the present values, and can be called repeatedly. */
  checkpoint(): () => void {
    const [values, lastSequence] = [this.#values, this.#lastSequence];
    this.#isShared = true;
    return () => {
      [this.#values, this.#lastSequence, this.#isShared] = [values, lastSequence, true];
    };
  }
}
