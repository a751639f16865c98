/**
 * The values of sequences with CACHE 1. A commit reserves a block of them in the sequence's row, and the leader of that
 * row's tablet hands them out from memory, as the tickets of that version (`txn/tablet/ticket-counters.ts`).
 * Owns    one request at a time for each sequence, which all waiting calls of this node share.
 * Leaves  the commits, setval and the blocks of a larger CACHE to `sequence-values.ts`.
 *
 * sequence/in-order. A statement gets later values than every call that returned before it began, on any node. The
 *     unused values of a block are skipped when its leader is lost.
 * sequence/runs. A statement that needs many values takes a *run* of them with one request. No other statement uses
 *     them. The rest is returned with this node's next request, after `RUN_MS` at the latest. It is skipped if another
 *     call has taken a later value by then.
 * sequence/growing-blocks. All calls wait for the commit of the next block. So a block has the size that would
 *     last `BLOCK_MS` at the rate of the previous one, and at most twice its size.
 */
import { backoffMs } from "../../base/backoff.ts";
import { equalBytes } from "../../base/bytes.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { DrawRequest, Tickets } from "../../txn/tablet-protocol.ts";
import type { LocalCalls } from "../../txn/transaction-service.ts";
import { statementTimeout } from "../budget/budget.ts";
import { decodeCatalogValue } from "../catalog/catalog-store.ts";
import type { Sequence } from "../catalog/relation.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import {
  BLOCK_SIZE,
  blockAfter,
  hasSameParameters,
  keyOf,
  type Position,
  type SharedBlock,
  type StoredValue,
  storedValueOf,
} from "./sequence-row.ts";

/** The statement that calls nextval. */
export interface SequenceCaller {
  /** The rows of the current batch whose defaults are not computed yet, including this one. 0: unknown. */
  readonly rowsLeft: number;
}

/** The transaction of a point program, whose statement or commit proves the tickets. */
export type LocalTickets = Pick<LocalCalls, "draw">;

/** `undefined` leaves the row as it is. */
export type RowChange = (stored: StoredValue, bytes: Uint8Array | undefined) => MaybePromise<StoredValue | undefined>;

export interface SequenceRows {
  /** As `TransactionService.drawTickets`. */
  draw(request: DrawRequest): MaybePromise<Tickets | undefined>;
  /** Reads the row in a transaction, which waits for its tablet. */
  read(sequence: Sequence): Promise<unknown>;
  change(sequence: Sequence, change: RowChange): Promise<void>;
}

/** sequence/runs */
interface Run {
  next: bigint;
  readonly increment: bigint;
  /** The ticket of `next`, and the first one after the run. */
  ticket: number;
  readonly end: number;
}

interface Call {
  readonly sequence: Sequence;
  readonly caller: SequenceCaller;
  readonly resolve: (value: bigint) => void;
  readonly reject: (error: unknown) => void;
}

/** What this node knows of one sequence. */
interface Source {
  readonly key: Uint8Array;
  waiting: Call[];
  isServing: boolean;
  readonly runs: Map<SequenceCaller, Run>;
  /** How many values each statement has taken. */
  readonly taken: WeakMap<SequenceCaller, number>;
  /** The end of the last draw, which can be returned. */
  last: { readonly receipt: Tickets["receipt"]; readonly run: Pick<Run, "ticket" | "end"> } | undefined;
  /** The row as it was last decoded. */
  known: { readonly version: number; readonly block: KnownBlock | undefined } | undefined;
  /** The last block that this node has reserved. */
  reserved: { readonly atMs: number; readonly size: number } | undefined;
}

const BLOCK_MS = 500;
const GROWN_MAX = 1_024;
export const RUN_MS = 5;
const RUN_MAX = 1_024;
/** The limit of a run for a statement that does not know how many values it needs. */
const GUESSED_RUN_MAX = 256;
/** A block lasts for this many requests like the one that has reserved it. */
const DRAWS_PER_BLOCK = 4;
const SOURCES_MAX = 50_000;
const RETRY = { initialDelayMs: 5, maxDelayMs: 500 };
const UNAVAILABLE_MS = 30_000;

export class SharedBlocks {
  readonly #rows: SequenceRows;
  readonly #clock: Clock;
  /** Keyed by storage id. */
  readonly #sources = new Map<number, Source>();

  constructor(rows: SequenceRows, clock: Clock) {
    this.#rows = rows;
    this.#clock = clock;
  }

  /** Synchronous within a run, and if this node is the only voter of the tablet. */
  next(sequence: Sequence, caller: SequenceCaller, local?: LocalTickets): MaybePromise<bigint> {
    const source = this.#sourceOf(sequence);
    const run = source.runs.get(caller);
    if (run !== undefined && run.ticket < run.end) return take(run);
    return (local && drawLocally(source, sequence, local)) ?? this.#request(source, sequence, caller);
  }

  #request(source: Source, sequence: Sequence, caller: SequenceCaller): MaybePromise<bigint> {
    let value: bigint | undefined;
    const call = { sequence, caller, resolve: (it: bigint): void => void (value = it), reject: ignore };
    source.waiting.push(call);
    if (!source.isServing) this.#serve(source);
    return value ?? new Promise((resolve, reject) => Object.assign(call, { resolve, reject }));
  }

  /** The stored value, without the values of its shared block that are unused so far. */
  async state(sequence: Sequence): Promise<StoredValue> {
    const { value, first } = await this.#drawRetrying(this.#sourceOf(sequence), sequence, 0);
    return withTicketsUsed(storedValueOf(value, sequence), first);
  }

  /**
   * Ends the shared block of a row that the caller has locked and will overwrite. Returns the stored value without the
   * block's unused values. Its tickets are never returned, because the next block begins with those values.
   */
  async close(sequence: Sequence, stored: StoredValue, bytes: Uint8Array | undefined): Promise<StoredValue> {
    if (stored.shared === undefined) return stored;
    const { value, first } = await this.#drawRetrying(this.#sourceOf(sequence), sequence, stored.shared.count);
    return withTicketsUsed(stored, isSame(value, bytes) ? first : undefined);
  }

  /** Called by setval. */
  endRuns({ storage }: Sequence): void {
    this.#sources.get(storage)?.runs.clear();
  }

  #sourceOf(sequence: Sequence): Source {
    let source = this.#sources.get(sequence.storage);
    if (source !== undefined) return source;
    const [key, runs, taken] = [keyOf(sequence), new Map<SequenceCaller, Run>(), new WeakMap<SequenceCaller, number>()];
    source = {
      key,
      waiting: [],
      isServing: false,
      runs,
      taken,
      last: undefined,
      known: undefined,
      reserved: undefined,
    };
    if (this.#sources.size >= SOURCES_MAX) this.#sources.clear(); // nothing reports a dropped sequence
    this.#sources.set(sequence.storage, source);
    return source;
  }

  /** Serves the waiting calls. Those that arrive during a request need the next one (sequence/in-order). */
  #serve(source: Source): void {
    for (let [first] = source.waiting; first !== undefined; [first] = source.waiting) {
      const { sequence } = first;
      const isAlike = (call: Call): boolean => hasSameParameters(call.sequence, sequence);
      const calls = source.waiting.filter(isAlike);
      source.waiting = source.waiting.filter((call) => !isAlike(call));
      const served = this.#serveCalls(source, sequence, calls);
      if (served === undefined) continue;
      source.isServing = true;
      const failed = (error: unknown): void => {
        for (const call of calls) call.reject(error);
      };
      return void served.catch(failed).then(() => {
        source.isServing = false;
        this.#serve(source);
      });
    }
  }

  /** Removes each call from `calls` when it has its value. */
  #serveCalls(source: Source, sequence: Sequence, calls: Call[]): Promise<void> | undefined {
    const sizes = calls.map(({ caller }) => runSize(source, caller));
    const count = sizes.reduce((sum, size) => sum + size);
    const served = (tickets: Tickets): Promise<void> | undefined => {
      this.#distribute(source, sequence, tickets, calls, sizes);
      if (calls.length === 0) return undefined;
      return this.#reserve(source, sequence, tickets.value, count).then(() =>
        this.#serveCalls(source, sequence, calls),
      );
    };
    const tickets = this.#drawRetrying(source, sequence, count);
    return tickets instanceof Promise ? tickets.then(served) : served(tickets);
  }

  #distribute(source: Source, sequence: Sequence, tickets: Tickets, calls: Call[], sizes: readonly number[]): void {
    const { receipt } = tickets;
    const block = blockOf(source, tickets);
    let ticket = tickets.first;
    if (block === undefined || ticket === undefined) return;
    source.last = { receipt, run: { ticket, end: block.count } };
    if (!hasSameParameters(block, sequence)) return;
    const increment = block.step;
    for (const size of sizes) {
      const call = ticket < block.count ? calls.shift() : undefined;
      if (call === undefined) return;
      const end = Math.min(ticket + size, block.count);
      const run: Run = { next: block.start + BigInt(ticket) * increment, increment, ticket, end };
      source.taken.set(call.caller, (source.taken.get(call.caller) ?? 0) + end - ticket);
      source.last = { receipt, run };
      call.resolve(take(run));
      if (run.ticket < end) this.#keep(source, call.caller, run);
      ticket = end;
    }
  }

  /** sequence/runs */
  #keep(source: Source, caller: SequenceCaller, run: Run): void {
    source.runs.set(caller, run);
    this.#clock.timer(RUN_MS, () => {
      if (source.runs.get(caller) === run) source.runs.delete(caller);
      if (source.last?.run === run && run.ticket < run.end) void this.#draw(source, 0);
    });
  }

  /** Replaces the block of the row `seen`, unless another node has just done that. */
  #reserve(source: Source, sequence: Sequence, seen: Uint8Array | undefined, wanted: number): Promise<void> {
    const [{ reserved }, atMs] = [source, this.#clock.monotonicMs()];
    const grown = reserved ? Math.floor(reserved.size * Math.min(2, BLOCK_MS / (atMs - reserved.atMs))) : 0;
    source.reserved = { atMs, size: Math.min(Math.max(Number(BLOCK_SIZE), grown), GROWN_MAX) };
    const size = BigInt(Math.max(source.reserved.size, DRAWS_PER_BLOCK * wanted));
    return this.#rows.change(sequence, async (stored, bytes) => {
      if (!isSame(bytes, seen)) return undefined;
      const closed = await this.close(sequence, stored, bytes);
      const { first, count, last } = blockAfter(closed, sequence, size);
      const { increment, min, max } = sequence;
      const before = { last: closed.last, isCalled: closed.isCalled };
      const shared = { increment, min, max, before, first: String(first), count: Number(count) };
      return { ...closed, last, isCalled: true, shared };
    });
  }

  /** Also returns the rest of the last run. */
  #draw(source: Source, count: number): MaybePromise<Tickets | undefined> {
    const { key, last, runs } = source;
    source.last = undefined;
    const hasUnused = last !== undefined && last.run.ticket < last.run.end;
    if (hasUnused) for (const [caller, run] of runs) if (run === last.run) runs.delete(caller);
    const unused = hasUnused ? { ...last.receipt, from: last.run.ticket } : undefined;
    return this.#rows.draw({ type: "draw", key, count, unused });
  }

  #drawRetrying(source: Source, sequence: Sequence, count: number): MaybePromise<Tickets> {
    const first = this.#draw(source, count);
    if (first !== undefined && !(first instanceof Promise)) return first;
    const retried = async (): Promise<Tickets> => {
      const untilMs = this.#clock.monotonicMs() + UNAVAILABLE_MS;
      for (let failures = 1, tickets = await first; ; tickets = await this.#draw(source, count)) {
        if (tickets !== undefined) return tickets;
        if (this.#clock.monotonicMs() >= untilMs) throw statementTimeout();
        await this.#rows.read(sequence); // fails at once without a quorum, and when the node shuts down
        await sleep(this.#clock, backoffMs(RETRY, failures++));
      }
    };
    return retried();
  }
}

const ignore = (): void => undefined;

/** With its first value and its increment as numbers, so that no draw parses them. */
interface KnownBlock extends SharedBlock {
  readonly start: bigint;
  readonly step: bigint;
}

function blockOf(source: Source, { value, receipt }: Tickets): KnownBlock | undefined {
  if (source.known?.version !== receipt.version) {
    const shared = value && decodeCatalogValue<StoredValue>(value).shared;
    const block = shared && { ...shared, start: BigInt(shared.first), step: BigInt(shared.increment) };
    source.known = { version: receipt.version, block };
  }
  return source.known.block;
}

/** undefined: the value needs a request, which also returns unused tickets and reserves the next block. */
function drawLocally(source: Source, sequence: Sequence, local: LocalTickets): bigint | undefined {
  if (source.last !== undefined && source.last.run.ticket < source.last.run.end) return undefined;
  const tickets = local.draw({ type: "draw", key: source.key, count: 1, unused: undefined });
  const block = tickets && blockOf(source, tickets);
  if (block === undefined || tickets?.first === undefined || tickets.first >= block.count) return undefined;
  if (hasSameParameters(block, sequence)) return block.start + BigInt(tickets.first) * block.step;
  source.last = { receipt: tickets.receipt, run: { ticket: tickets.first, end: block.count } };
  return undefined;
}

function take(run: Run): bigint {
  const value = run.next;
  run.next += run.increment;
  run.ticket++;
  return value;
}

/** sequence/runs. A guess is at most a quarter of what the statement has taken so far. */
function runSize({ taken }: Source, caller: SequenceCaller): number {
  if (caller.rowsLeft > 0) return Math.min(caller.rowsLeft, RUN_MAX);
  return Math.max(1, Math.min(Math.floor((taken.get(caller) ?? 0) / 4), GUESSED_RUN_MAX));
}

const isSame = (a: Uint8Array | undefined, b: Uint8Array | undefined): boolean =>
  a === undefined || b === undefined ? a === b : equalBytes(a, b);

/** The stored value without its shared block, of which `used` values were handed out. undefined: any may have been. */
function withTicketsUsed({ shared, ...stored }: StoredValue, used: number | undefined): StoredValue {
  if (shared === undefined || used === undefined || used >= shared.count) return stored;
  const last = BigInt(shared.first) + BigInt(used - 1) * BigInt(shared.increment);
  const position: Position = used === 0 ? shared.before : { last: String(last), isCalled: true };
  return { ...stored, ...position };
}
