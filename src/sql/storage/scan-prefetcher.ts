/**
 * Scan prefetching: while a large scan is in one tablet, the next tablets already run its pushed-down program
 * (design/sql.md#scans). The tablet that the scan is in is divided too, so that several of its leader's threads work on
 * it (design/sql.md#budgets). The keys that one page has covered give the size of the parts: after a page from 100 to
 * 200, they end at 290, 380 and so on. A part begins as soon as a request of another one has ended.
 *
 * scan-ahead/exact-position. A page is given to the scan only if it begins exactly at the scan's position. So it does
 *     not matter whether tablet boundaries have moved.
 * scan-ahead/optional. Prefetching is optional. After a page that was not computed, the scan reads that tablet itself.
 * scan-ahead/bounded. More pages are requested from a tablet only while its buffered pages are small. Pages of
 *     aggregates always are.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type {
  PlainTransaction,
  RowPage,
  StepResult,
  TransactionService,
  TransactionStep,
} from "../../txn/transaction-service.ts";

/** In addition to the tablet that the scan is in. */
const TABLETS_MAX = 4;
/** scan-ahead/bounded */
const BUFFERED_BYTES_MAX = 1024 * 1024;
/** Parts of one tablet that are finished or have not begun, in addition to the running ones. */
const SPARE_PARTS = 2;

/** Never fails. Returns undefined if the program did not run. */
type ComputePage = (range: KeyRange) => Promise<RowPage | undefined>;

export interface SpreadOptions {
  /** How many parts of one tablet are read at the same time. */
  readonly partsMax: number;
  /** Never fails. Returns undefined if the range is empty or cannot be read now. */
  readonly lastKey: (range: KeyRange) => Promise<Uint8Array | undefined>;
}

/** A transaction makes one call at a time, so separate transactions prefetch for it at its timestamp, one page each. */
export class PrefetchReaders {
  readonly #service: TransactionService;
  readonly #open = new Set<PlainTransaction>();

  constructor(service: TransactionService) {
    this.#service = service;
  }

  async compute(range: KeyRange, program: Uint8Array, at: Timestamp): Promise<RowPage | undefined> {
    const result = await this.#read({ type: "compute", range, program, at, written: 0 });
    return result?.type === "computed" ? result.page : undefined;
  }

  async lastKey(range: KeyRange, at: Timestamp): Promise<Uint8Array | undefined> {
    const result = await this.#read({ type: "scan", range, reverse: true, limit: 1, at, written: 0 });
    return result?.type === "rows" ? result.rows[0]?.[0] : undefined;
  }

  async #read(step: TransactionStep): Promise<StepResult | undefined> {
    let reader: PlainTransaction | undefined;
    try {
      reader = this.#service.begin({ level: "read-committed" });
      this.#open.add(reader);
      const result = await reader.run([], step);
      await reader.commit([]);
      return result;
    } catch (error) {
      if (!isCoreError(error)) throw error;
      return undefined; // scan-ahead/optional
    } finally {
      if (reader !== undefined) this.#open.delete(reader);
    }
  }

  /** Aborts the requests in flight. Their pages count as not computed. */
  abort(): void {
    for (const reader of this.#open) reader.abort();
  }
}

/** What the parts of a scan need from it. */
interface PartOwner {
  readonly compute: ComputePage;
  /** May give the end of `rest` to a new part, and then returns the key at which that begins. */
  divide(part: PartPages, rest: KeyRange, span: bigint): Uint8Array | undefined;
  /** Called when a part has received a page. */
  startWaiting(): void;
}

/** The pages of one tablet, or of a part of it. */
class PartPages {
  /** The start of the next page to be taken. undefined: there are no more. */
  from: Uint8Array | undefined;
  /** The parts of one tablet have the same object. */
  readonly tablet: KeyRange;
  /** No page has been requested yet. */
  isWaiting = true;
  /** How often its span has been passed on since a page has measured it. */
  inherited = 0;
  #to: Uint8Array | undefined;
  readonly #owner: PartOwner;
  readonly #pages: RowPage[] = [];
  #bytes = 0;
  /** The range that has not been requested yet. */
  #rest: KeyRange | undefined;
  #requested: Promise<void> | undefined;
  /** The distance between the first and the last key of a full page. 0: unknown. */
  #span: bigint;

  constructor(range: KeyRange, tablet: KeyRange, owner: PartOwner, span = 0n) {
    this.from = range.from;
    this.tablet = tablet;
    this.#to = range.to;
    this.#rest = range;
    this.#owner = owner;
    this.#span = span;
  }

  get isRunning(): boolean {
    return this.#requested !== undefined;
  }

  request(): void {
    const rest = this.#rest;
    if (rest === undefined || this.#requested !== undefined || this.#bytes >= BUFFERED_BYTES_MAX) return;
    this.isWaiting = false;
    this.#to = this.#owner.divide(this, rest, this.#span) ?? this.#to;
    this.#requested = this.#owner.compute({ from: rest.from, to: this.#to }).then((page) => {
      this.#requested = undefined;
      if (this.from === undefined) return;
      this.#rest = page?.rest;
      if (page === undefined) return; // scan-ahead/optional
      if (page.rest !== undefined) [this.#span, this.inherited] = [keyDistance(rest.from, page.rest.from), 0];
      this.#pages.push(page);
      this.#bytes += bytesOf(page);
      this.request();
      this.#owner.startWaiting();
    });
  }

  /** `end`: the end of the whole scan. */
  async take(end: Uint8Array | undefined): Promise<RowPage | undefined> {
    if (this.isWaiting) this.request();
    this.#owner.startWaiting();
    if (this.#pages.length === 0) await this.#requested;
    const page = this.#pages.shift();
    this.from = page?.rest?.from;
    if (page === undefined) return undefined;
    this.#bytes -= bytesOf(page);
    this.request();
    const from = this.from ?? this.#to;
    const isLast = from === undefined || (end !== undefined && equalBytes(from, end));
    return { rows: page.rows, rest: isLast ? undefined : { from, to: end } };
  }

  stop(): void {
    this.from = undefined;
    this.#rest = undefined;
  }
}

const bytesOf = ({ rows }: RowPage): number =>
  rows.reduce((sum, [key, value]) => sum + 200 + key.length + value.length, 0);

export class ScanPrefetcher {
  readonly #range: KeyRange;
  /** The tablets that have not been requested yet, in key order. */
  readonly #unrequested: KeyRange[];
  readonly #spread: SpreadOptions | undefined;
  readonly #owner: PartOwner;
  /** In key order. */
  #requested: PartPages[] = [];
  #takes = 0;
  #isStopped = false;
  /** No part begins after it. It is read when a tablet turns out to have several pages. */
  #lastKey: Uint8Array | undefined;
  #lastKeyRead: Promise<void> | undefined;

  /** `starts`: the start keys of the tablets, in any order. */
  constructor(range: KeyRange, starts: readonly Uint8Array[], compute: ComputePage, spread?: SpreadOptions) {
    const { from, to } = range;
    const inside = starts
      .filter((start) => compareBytes(start, from) > 0 && (to === undefined || compareBytes(start, to) < 0))
      .sort(compareBytes);
    this.#range = range;
    this.#unrequested = inside.map((start, i) => ({ from: start, to: inside[i + 1] ?? to }));
    this.#spread = spread !== undefined && spread.partsMax > 1 ? spread : undefined;
    this.#owner = {
      compute,
      divide: (part, rest, span) => this.#divide(part, rest, span),
      startWaiting: () => this.#startWaiting(),
    };
  }

  /**
   * Returns the first page of `rest`, or undefined if the scan has to fetch it itself. Each call starts only one more
   * tablet, because a query with LIMIT may end soon.
   */
  async take(rest: KeyRange): Promise<RowPage | undefined> {
    const isPassed = (from: Uint8Array | undefined): boolean => from === undefined || compareBytes(from, rest.from) < 0;
    for (const part of this.#requested) if (isPassed(part.from)) part.stop();
    this.#requested = this.#requested.filter(({ from }) => from !== undefined);
    while (this.#unrequested.length > 0 && isPassed(this.#unrequested[0]?.from)) this.#unrequested.shift();
    const tablets = new Set(this.#requested.map(({ tablet }) => tablet));
    const next = tablets.size < TABLETS_MAX ? this.#unrequested.shift() : undefined;
    if (next !== undefined) this.#start(this.#requested.length, new PartPages(next, next, this.#owner));
    if (++this.#takes === 2 && this.#spread !== undefined && !this.#isNext(rest)) await this.#takeOver(rest);
    return this.#isNext(rest) ? await this.#requested[0]?.take(rest.to) : undefined;
  }

  stop(): void {
    this.#isStopped = true;
    for (const part of this.#requested) part.stop();
    this.#unrequested.length = 0;
  }

  /** scan-ahead/exact-position */
  #isNext({ from }: KeyRange): boolean {
    const first = this.#requested[0]?.from;
    return first !== undefined && equalBytes(first, from);
  }

  #start(index: number, part: PartPages): void {
    this.#requested.splice(index, 0, part);
    part.request();
  }

  #startWaiting(): void {
    const tablet = this.#requested[0]?.tablet;
    // Starting a part may add another one.
    for (;;) {
      const parts = this.#requested.filter((part) => part.tablet === tablet && part.from !== undefined);
      const next = parts.find(({ isWaiting }) => isWaiting);
      if (next === undefined || parts.filter(({ isRunning }) => isRunning).length >= (this.#spread?.partsMax ?? 1))
        return;
      next.request();
    }
  }

  /** The scan has fetched one page of its first tablet itself, and that was not all. */
  async #takeOver({ from, to }: KeyRange): Promise<void> {
    await this.#readLastKey();
    if (this.#isStopped) return;
    const tablet = { from, to: this.#requested[0]?.tablet.from ?? to };
    // The first page may overstate the span, because small integers have shorter keys. Each thread gets a part anyway.
    const last = this.#lastKey ?? from;
    const end = tablet.to !== undefined && compareBytes(tablet.to, last) < 0 ? tablet.to : last;
    const even = (keyDistance(from, end) * 9n) / BigInt(8 * (this.#spread?.partsMax ?? 1));
    const span = keyDistance(this.#range.from, from);
    this.#start(0, new PartPages(tablet, tablet, this.#owner, span < even ? span : even));
  }

  #readLastKey(): Promise<void> | undefined {
    return (this.#lastKeyRead ??= this.#spread?.lastKey(this.#range).then((key) => void (this.#lastKey = key)));
  }

  /** Only the tablet that the scan is in is divided (scan-ahead/bounded). */
  #divide(part: PartPages, { from, to }: KeyRange, span: bigint): Uint8Array | undefined {
    if (this.#spread === undefined || span <= 0n) return undefined;
    void this.#readLastKey();
    // The last part of a round has no end, so a round reads a full page even if the keys have become sparse.
    if (part.inherited >= this.#spread.partsMax - 1) return undefined;
    const parts = this.#requested.filter(({ tablet }) => tablet === part.tablet);
    if (parts[0] !== this.#requested[0] || parts.length >= this.#spread.partsMax + SPARE_PARTS) return undefined;
    // A part is a little smaller than a page, so that it seldom needs a second request for a few rows.
    const at = keyAfter(from, (span * 9n) / 10n);
    if (at === undefined || this.#lastKey === undefined || compareBytes(at, this.#lastKey) > 0) return undefined;
    if (to !== undefined && compareBytes(at, to) >= 0) return undefined;
    const next = new PartPages({ from: at, to }, part.tablet, this.#owner, span);
    next.inherited = part.inherited + 1;
    this.#requested.splice(this.#requested.indexOf(part) + 1, 0, next);
    return at;
  }
}

// Keys as numbers, for estimating where the next pages of a scan begin. Results are only hints.

/** Keys that differ only after this many bytes have the distance 0. */
const BYTES = 48;

function numberOf(key: Uint8Array): bigint {
  let number = 0n;
  for (let i = 0; i < BYTES; i++) number = (number << 8n) | BigInt(key[i] ?? 0);
  return number;
}

const keyDistance = (from: Uint8Array, to: Uint8Array): bigint => numberOf(to) - numberOf(from);

/** Returns a key that is greater than `from` by about `distance`, or undefined if there is none. */
function keyAfter(from: Uint8Array, distance: bigint): Uint8Array | undefined {
  const key = new Uint8Array(BYTES);
  let rest = numberOf(from) + distance;
  for (let i = BYTES - 1; i >= 0; i--, rest >>= 8n) key[i] = Number(rest & 0xffn);
  return rest === 0n && compareBytes(key, from) > 0 ? key : undefined;
}
