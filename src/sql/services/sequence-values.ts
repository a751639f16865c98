/**
 * Values of sequences. A node takes some at once, so most calls of nextval cost nothing; nobody else gets these, and those that a stopped node had left
 * are skipped. No rollback gives a value back.
 * Source  PostgreSQL's documentation, section 9.17 (sequence functions) and CREATE SEQUENCE (cache, cycles); SEQ_LOG_VALS in sequence.c, which skips up
 *         to 32 values after a crash.
 *
 * V1. Two calls never return the same value, unless the sequence is cycled or somebody sets it back.
 * V2. A sequence that a statement of DDL has made counts in memory until that statement ends. Nobody else knows it, so a new serial column costs no commit
 *     for its values, has no gap after them, and leaves nothing if the statement fails.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { Sequence } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import type { StatementWrites } from "../storage/statement-reads.ts";

/** As many as PostgreSQL skips after a crash at most. */
const TAKEN_AT_ONCE = 32n;
/** nextval does not fail because others use the sequence too, or because a leader has changed. */
const ATTEMPTS_MAX = 10;

/** What is stored: the last value that somebody may have got. */
interface StoredValue {
  readonly last: string;
  /** False: `last` itself comes next. */
  readonly isCalled: boolean;
}

interface Taken {
  next: bigint;
  left: bigint;
}

const keyOf = ({ storage }: Sequence): Uint8Array => {
  const prefix = storagePrefix(storage);
  const key = new Uint8Array(prefix.length + 1);
  key.set(prefix);
  key[prefix.length] = 1;
  return key;
};

const beginning = ({ start, restartAt }: Sequence): StoredValue => ({ last: restartAt ?? start, isCalled: false });

const read = (bytes: Uint8Array | undefined, sequence: Sequence): StoredValue =>
  bytes === undefined ? beginning(sequence) : (JSON.parse(fromUtf8(bytes)) as StoredValue); // written below

const written = (stored: StoredValue): Uint8Array => utf8(JSON.stringify(stored));

/** 2200H at the end of a sequence that is not cycled. */
function valueAfter({ last, isCalled }: StoredValue, sequence: Sequence): bigint {
  const [increment, min, max] = [BigInt(sequence.increment), BigInt(sequence.min), BigInt(sequence.max)];
  const next = isCalled ? BigInt(last) + increment : BigInt(last);
  if (next >= min && next <= max) return next;
  if (sequence.isCycled) return increment > 0n ? min : max;
  const [bound, value] = increment > 0n ? ["maximum", max] : ["minimum", min];
  throw new SqlError("2200H", `nextval: reached ${bound} value of sequence "${sequence.name}" (${value})`);
}

function checkBounds(sequence: Sequence, value: bigint): void {
  if (value >= BigInt(sequence.min) && value <= BigInt(sequence.max)) return;
  const range = `(${sequence.min}..${sequence.max})`;
  throw new SqlError("22003", `setval: value ${value} is out of bounds for sequence "${sequence.name}" ${range}`);
}

export type Sequences = Pick<SequenceValues, "next" | "set" | "state">;

/** V2. The sequences as one statement of DDL sees them. */
export class NewSequences implements Sequences {
  readonly #shared: SequenceValues;
  readonly #isNew: (storage: number) => boolean;
  /** By storage. */
  readonly #used = new Map<number, { readonly sequence: Sequence; readonly stored: StoredValue }>();

  constructor(shared: SequenceValues, isNew: (storage: number) => boolean) {
    this.#shared = shared;
    this.#isNew = isNew;
  }

  next(sequence: Sequence): bigint | Promise<bigint> {
    if (!this.#isNew(sequence.storage)) return this.#shared.next(sequence);
    const value = valueAfter(this.#stored(sequence), sequence);
    this.#used.set(sequence.storage, { sequence, stored: { last: String(value), isCalled: true } });
    return value;
  }

  async set(sequence: Sequence, value: bigint, isCalled: boolean): Promise<void> {
    if (!this.#isNew(sequence.storage)) return await this.#shared.set(sequence, value, isCalled);
    checkBounds(sequence, value);
    this.#used.set(sequence.storage, { sequence, stored: { last: String(value), isCalled } });
  }

  async state(sequence: Sequence): ReturnType<SequenceValues["state"]> {
    if (!this.#isNew(sequence.storage)) return await this.#shared.state(sequence);
    const { last, isCalled } = this.#stored(sequence);
    return { last: BigInt(last), isCalled };
  }

  /** At the end of a statement that is alone in its transaction: its commit stores them. */
  writeWith(statement: StatementWrites): void {
    for (const { sequence, stored } of this.#used.values()) statement.update(keyOf(sequence), written(stored));
  }

  /** At the end of any other. Later statements take values in transactions of their own, which would not see its writes. */
  async commit(): Promise<void> {
    for (const { sequence, stored } of this.#used.values())
      await this.#shared.set(sequence, BigInt(stored.last), stored.isCalled);
  }

  #stored(sequence: Sequence): StoredValue {
    return this.#used.get(sequence.storage)?.stored ?? beginning(sequence);
  }
}

export class SequenceValues {
  readonly #service: TransactionService;
  /** By storage number, which RESTART changes. */
  readonly #taken = new Map<number, Taken>();
  readonly #taking = new Map<number, Promise<void>>();

  constructor(service: TransactionService) {
    this.#service = service;
  }

  /** At once if there are some left. 2200H at the end of a sequence that is not cycled. */
  next(sequence: Sequence): bigint | Promise<bigint> {
    const taken = this.#taken.get(sequence.storage);
    if (taken === undefined || taken.left === 0n) return this.#afterTaking(sequence);
    const value = taken.next;
    taken.next += BigInt(sequence.increment);
    taken.left--;
    return value;
  }

  async #afterTaking(sequence: Sequence): Promise<bigint> {
    const { storage } = sequence;
    let taking = this.#taking.get(storage);
    if (taking === undefined) {
      taking = this.#take(sequence).finally(() => this.#taking.delete(storage));
      this.#taking.set(storage, taking);
    }
    await taking;
    return await this.next(sequence); // others may have used them up
  }

  async #take(sequence: Sequence): Promise<void> {
    const increment = BigInt(sequence.increment);
    const [min, max] = [BigInt(sequence.min), BigInt(sequence.max)];
    let taken: Taken | undefined;
    await this.#change(sequence, (stored) => {
      const first = valueAfter(stored, sequence);
      const room = (increment > 0n ? max - first : first - min) / (increment > 0n ? increment : -increment) + 1n;
      const wanted = BigInt(sequence.cache) > TAKEN_AT_ONCE ? BigInt(sequence.cache) : TAKEN_AT_ONCE;
      const count = room < wanted ? room : wanted;
      taken = { next: first, left: count };
      return { last: String(first + increment * (count - 1n)), isCalled: true };
    });
    // V1: only now, because the commit could have failed.
    if (taken !== undefined) this.#taken.set(sequence.storage, taken);
  }

  /** setval. Values that other nodes have taken before may still come. */
  async set(sequence: Sequence, value: bigint, isCalled: boolean): Promise<void> {
    checkBounds(sequence, value);
    const { storage } = sequence;
    // Values that were taken before this commit must not be handed out after it, however late their own commit is reported.
    while (this.#taking.has(storage)) await this.#taking.get(storage)?.catch(() => undefined);
    const setting = this.#change(sequence, () => ({ last: String(value), isCalled })).finally(() => {
      this.#taken.delete(storage);
      this.#taking.delete(storage);
    });
    this.#taking.set(
      storage,
      setting.catch(() => undefined),
    );
    await setting;
  }

  /** `select last_value, is_called from s`. No node has given out a later value, so a dump may go on from there. */
  async state(sequence: Sequence): Promise<{ readonly last: bigint; readonly isCalled: boolean }> {
    const transaction = new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs: 0 });
    const [bytes] = await transaction.statement().get([keyOf(sequence)]);
    transaction.rollBack();
    const { last, isCalled } = read(bytes, sequence);
    // If this node has taken the last values, it knows how many of them are used.
    const taken = this.#taken.get(sequence.storage);
    const increment = BigInt(sequence.increment);
    const isOurs = isCalled && taken !== undefined && taken.next + (taken.left - 1n) * increment === BigInt(last);
    return { last: isOurs ? taken.next - increment : BigInt(last), isCalled };
  }

  async #change(sequence: Sequence, change: (stored: StoredValue) => StoredValue): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#changeOnce(sequence, change);
      } catch (error) {
        // Also if it may have been committed: nobody has got the values, so they are skipped.
        const isPassing = error instanceof SqlError && (error.sqlState === "40001" || error.sqlState === "40003");
        if (!isPassing || attempt >= ATTEMPTS_MAX) throw error;
      }
    }
  }

  async #changeOnce(sequence: Sequence, change: (stored: StoredValue) => StoredValue): Promise<void> {
    const transaction = new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs: 0 });
    try {
      const statement = transaction.statement();
      const [bytes] = await statement.getLocked([keyOf(sequence)], "update");
      statement.update(keyOf(sequence), written(change(read(bytes, sequence))));
      await statement.finish();
      await transaction.commit();
    } catch (error) {
      this.#taken.delete(sequence.storage);
      transaction.rollBack();
      throw error;
    }
  }
}
