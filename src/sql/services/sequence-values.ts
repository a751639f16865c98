/**
 * Sequence values. With CACHE 1, all nodes take them from one place, in order (`shared-blocks.ts`). With a larger
 * CACHE, and before the cluster has the feature `safe-defaults`, each node reserves blocks of its own. No other node
 * gets those values, and the ones left unused when a node stops are skipped. A rollback never returns a value.
 * Source  PostgreSQL's documentation, section 9.17 (sequence functions) and CREATE SEQUENCE (cache).
 *
 * sequence/unique-values. Two calls never return the same value, unless the sequence cycles or is set back.
 * sequence/set-everywhere. Once setval has returned, no node uses an earlier block. A node uses its block only for
 *     `LEASE_MS` after it has read that there was no later setval. setval waits that long if another node may have one.
 *     Those blocks stay counted until it has waited, so an overlapping setval waits too.
 * sequence/current-storage. Above READ COMMITTED, a transaction's catalog may name a storage that RESTART has replaced.
 *     So the transaction locks the storage like a table (catalog/table-lock) before its first nextval or setval. It
 *     fails with 40001 if the storage was replaced after its snapshot, and a later RESTART waits for it.
 * sequence/private-in-ddl. A sequence created by a DDL statement counts in memory until that statement ends. No other
 *     transaction can see it, so a new serial column needs no commit for its values, has no gap after them, and leaves
 *     nothing behind if the statement fails.
 */
import type { FeatureGates } from "../../config/cluster-version.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { encodeCatalogValue } from "../catalog/catalog-store.ts";
import type { Sequence } from "../catalog/relation.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import type { StatementWrites } from "../storage/statement-reads.ts";
import {
  BLOCK_SIZE,
  type BlockParameters,
  blockAfter,
  hasSameParameters,
  initialValue,
  keyOf,
  type StoredValue,
  storedValueOf,
  valueAfter,
} from "./sequence-row.ts";
import { type LocalTickets, type RowChange, type SequenceCaller, SharedBlocks } from "./shared-blocks.ts";

/** Retries keep nextval from failing on contention or on a leader change. */
const ATTEMPTS_MAX = 10;
const LEASE_MS = 200;
/** With a margin for clocks that run at different rates. */
const LEASE_WAIT_MS = 1.1 * LEASE_MS;

interface ReservedBlock {
  readonly sequence: BlockParameters;
  next: bigint;
  remaining: bigint;
  /** As in the stored value when it was reserved. */
  readonly sets: number;
  /** How many of the stored value's `blocks` this node is known to have reserved. */
  readonly ownBlocks: number;
  /** The monotonic time until which calls may start to use it (sequence/set-everywhere). */
  untilMs: number;
}

/** Returns undefined if a setval has followed it. */
const ifCurrent = (block: ReservedBlock | undefined, { sets = 0 }: StoredValue): ReservedBlock | undefined =>
  block?.sets === sets ? block : undefined;

/** sequence/unique-values: with a larger increment, the remaining values would reach into later blocks. */
const isUsable = ({ sequence: old, remaining }: ReservedBlock, sequence: Sequence): boolean =>
  remaining > 0n && hasSameParameters(old, sequence);

/** If `block` is the last one that any node has reserved, its unused values do not count. */
function withoutUnused(stored: StoredValue, block: ReservedBlock | undefined): StoredValue {
  if (block === undefined || ifCurrent(block, stored) === undefined) return stored;
  const increment = BigInt(block.sequence.increment);
  const used = block.next - increment;
  return used + block.remaining * increment === BigInt(stored.last) ? { last: String(used), isCalled: true } : stored;
}

function checkBounds(sequence: Sequence, value: bigint): void {
  if (value >= BigInt(sequence.min) && value <= BigInt(sequence.max)) return;
  const range = `(${sequence.min}..${sequence.max})`;
  throw new SqlError("22003", `setval: value ${value} is out of bounds for sequence "${sequence.name}" ${range}`);
}

export type Sequences = Pick<SequenceValues, "next" | "set" | "state">;

/** sequence/private-in-ddl. The sequences as one DDL statement sees them. */
export class NewSequences implements Sequences {
  readonly #shared: SequenceValues;
  readonly #isNew: (storage: number) => boolean;
  /** Keyed by storage id. */
  readonly #used = new Map<number, { readonly sequence: Sequence; readonly stored: StoredValue }>();

  constructor(shared: SequenceValues, isNew: (storage: number) => boolean) {
    this.#shared = shared;
    this.#isNew = isNew;
  }

  next(sequence: Sequence, caller: SequenceCaller): bigint | Promise<bigint> {
    if (!this.#isNew(sequence.storage)) return this.#shared.next(sequence, caller);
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

  /** Called at the end of a statement that is alone in its transaction, whose commit then stores the values. */
  writeWith(statement: StatementWrites): void {
    for (const { sequence, stored } of this.#used.values())
      statement.update(keyOf(sequence), encodeCatalogValue(stored));
  }

  /**
   * Called at the end of any other statement. Later statements reserve values in separate transactions, which would not
   * see this transaction's writes.
   */
  async commit(): Promise<void> {
    for (const { sequence, stored } of this.#used.values())
      await this.#shared.set(sequence, BigInt(stored.last), stored.isCalled, true); // sequence/private-in-ddl
  }

  #stored(sequence: Sequence): StoredValue {
    return this.#used.get(sequence.storage)?.stored ?? initialValue(sequence);
  }
}

/** Nothing reports a dropped sequence, so the oldest blocks are forgotten. That skips values, as a restart does. */
const BLOCKS_MAX = 50_000;

export class SequenceValues {
  readonly #service: TransactionService;
  readonly #clock: Clock;
  /** Keyed by storage id, which RESTART changes. */
  readonly #blocks = new Map<number, ReservedBlock>();
  readonly #reserving = new Map<number, Promise<void>>();
  readonly #features: FeatureGates | undefined;
  readonly #shared: SharedBlocks;

  constructor(service: TransactionService, clock: Clock, features?: FeatureGates) {
    this.#service = service;
    this.#clock = clock;
    this.#features = features;
    this.#shared = new SharedBlocks(
      {
        draw: (request) => service.drawTickets?.(request),
        read: (sequence) => this.#read(sequence),
        change: (sequence, change) => this.#changeShared(sequence, change),
      },
      clock,
    );
  }

  /** Synchronous if it needs no message. Fails with 2200H at the end of a sequence that does not cycle. */
  next(sequence: Sequence, caller: SequenceCaller, local?: LocalTickets): bigint | Promise<bigint> {
    const hasTickets = this.#service.drawTickets !== undefined && this.#features?.isActive("safe-defaults") !== false;
    if (hasTickets && sequence.cache === "1") return this.#shared.next(sequence, caller, local);
    return this.#next(sequence, this.#clock.monotonicMs());
  }

  /** Returns the block that this node has from before the sequence's values were shared. */
  #changeShared(sequence: Sequence, change: RowChange): Promise<void> {
    const own = this.#blocks.get(sequence.storage);
    this.#blocks.delete(sequence.storage);
    return this.#change(sequence, (stored, bytes) =>
      change(stored.shared === undefined ? { ...stored, ...withoutUnused(stored, own) } : stored, bytes),
    );
  }

  /** The lease must cover only the start of the call, so reads that take longer than a lease cannot starve it. */
  #next(sequence: Sequence, calledMs: number): bigint | Promise<bigint> {
    const block = this.#blocks.get(sequence.storage);
    if (block === undefined || !isUsable(block, sequence))
      return this.#nextAfter(() => this.#reserve(sequence), sequence, calledMs);
    if (calledMs > block.untilMs) return this.#nextAfter(() => this.#renew(sequence, block), sequence, calledMs);
    const value = block.next;
    block.next += BigInt(sequence.increment);
    block.remaining--;
    return value;
  }

  async #nextAfter(prepare: () => Promise<void>, sequence: Sequence, calledMs: number): Promise<bigint> {
    const { storage } = sequence;
    let reserving = this.#reserving.get(storage);
    if (reserving === undefined) {
      reserving = prepare().finally(() => this.#reserving.delete(storage));
      this.#reserving.set(storage, reserving);
    }
    await reserving;
    return await this.#next(sequence, calledMs); // other callers may have used up the block
  }

  async #renew(sequence: Sequence, block: ReservedBlock): Promise<void> {
    const untilMs = this.#clock.monotonicMs() + LEASE_MS;
    if (ifCurrent(block, await this.#read(sequence)) === undefined) this.#blocks.delete(sequence.storage);
    else block.untilMs = untilMs;
  }

  async #reserve(sequence: Sequence): Promise<void> {
    const previous = this.#blocks.get(sequence.storage);
    this.#blocks.delete(sequence.storage); // a statement with an older catalog must not use what is given back
    const untilMs = this.#clock.monotonicMs() + LEASE_MS;
    let block: ReservedBlock | undefined;
    const size = BigInt(sequence.cache) > BLOCK_SIZE ? BigInt(sequence.cache) : BLOCK_SIZE;
    await this.#change(sequence, async (row, bytes) => {
      const stored = await this.#shared.close(sequence, row, bytes);
      const { first, count, last } = blockAfter(withoutUnused(stored, previous), sequence, size);
      const { sets = 0, blocks = 0 } = stored;
      const ownBlocks = (ifCurrent(previous, stored)?.ownBlocks ?? 0) + 1;
      block = { sequence, next: first, remaining: count, sets, ownBlocks, untilMs };
      return { last, isCalled: true, sets, blocks: blocks + 1 };
    });
    // sequence/unique-values: use the block only after the commit, which could have failed.
    if (block !== undefined) this.#blocks.set(sequence.storage, block);
    const [oldest] = this.#blocks.keys();
    if (oldest !== undefined && this.#blocks.size > BLOCKS_MAX) this.#blocks.delete(oldest);
  }

  /**
   * setval. Fails with 40003 if the outcome is unknown: other nodes may have continued from `value` already, and a
   * retry would hand those values out again (sequence/unique-values). `isPrivate`: no other transaction can see the
   * sequence yet, so a retry is safe.
   */
  async set(sequence: Sequence, value: bigint, isCalled: boolean, isPrivate = false): Promise<void> {
    checkBounds(sequence, value);
    const { storage } = sequence;
    // Values reserved before this commit must not be handed out after it, however late their own commit is reported.
    while (this.#reserving.has(storage)) await this.#reserving.get(storage)?.catch(() => undefined);
    const own = this.#blocks.get(storage);
    this.#blocks.delete(storage); // sequence/set-everywhere: from this commit on, no other setval waits for it
    this.#shared.endRuns(sequence);
    const written = { sets: 0, blocks: 0 };
    const change = (stored: StoredValue): StoredValue => {
      written.sets = (stored.sets ?? 0) + 1;
      written.blocks = (stored.blocks ?? 0) - (ifCurrent(own, stored)?.ownBlocks ?? 0);
      return { last: String(value), isCalled, ...written };
    };
    const setting = this.#change(sequence, change, isPrivate).finally(() => this.#reserving.delete(storage));
    this.#reserving.set(
      storage,
      setting.catch(() => undefined),
    );
    await setting;
    if (written.blocks <= 0) return;
    await sleep(this.#clock, LEASE_WAIT_MS); // sequence/set-everywhere
    const uncount: RowChange = async (stored, bytes) => {
      if (stored.sets !== written.sets) return undefined;
      return { ...(await this.#shared.close(sequence, stored, bytes)), blocks: (stored.blocks ?? 0) - written.blocks };
    };
    await this.#change(sequence, uncount, false).catch(() => undefined); // then the next setval waits needlessly
  }

  /** `select last_value, is_called from s`. No node has returned a later value, so a dump can resume from it. */
  async state(sequence: Sequence): Promise<{ readonly last: bigint; readonly isCalled: boolean }> {
    const stored = await this.#read(sequence);
    const { last, isCalled } =
      stored.shared === undefined
        ? withoutUnused(stored, this.#blocks.get(sequence.storage))
        : await this.#shared.state(sequence);
    return { last: BigInt(last), isCalled };
  }

  async #read(sequence: Sequence): Promise<StoredValue> {
    const transaction = new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs: 0 });
    try {
      const [bytes] = await transaction.statement().get([keyOf(sequence)]);
      return storedValueOf(bytes, sequence);
    } finally {
      transaction.rollBack();
    }
  }

  /** `mayRepeat`: the change may commit twice. The values of a reservation are then just skipped. */
  async #change(sequence: Sequence, change: RowChange, mayRepeat = true): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#changeOnce(sequence, change);
      } catch (error) {
        const mayRetry = hasState(error, "40001") || (mayRepeat && hasState(error, "40003"));
        if (!mayRetry || attempt >= ATTEMPTS_MAX) throw error;
      }
    }
  }

  async #changeOnce(sequence: Sequence, change: RowChange): Promise<void> {
    const transaction = new SqlTransaction(this.#service, { level: "read-committed", lockTimeoutMs: 0 });
    try {
      const statement = transaction.statement();
      const [bytes] = await statement.getLocked([keyOf(sequence)], "update");
      const changed = await change(storedValueOf(bytes, sequence), bytes);
      if (changed === undefined) return transaction.rollBack();
      statement.update(keyOf(sequence), encodeCatalogValue(changed));
      await statement.finish();
      await transaction.commit();
    } catch (error) {
      this.#blocks.delete(sequence.storage);
      transaction.rollBack();
      throw error;
    }
  }
}
