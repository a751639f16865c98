/**
 * While a large scan is in one tablet, the next ones run its program already (ADR 31).
 *
 * A1. A page is given to the scan only if it begins exactly where the scan is. So it does not matter whether tablets are still where they were.
 * A2. Nobody depends on it. After a page that was not computed a tablet is left to the scan itself.
 * A3. A tablet is asked for more only while its pages that wait are small. Those of aggregates always are.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { PlainTransaction, RowPage, TransactionService } from "../../txn/transaction-service.ts";

/** Beside the one of the scan. */
const TABLETS_MAX = 4;
/** A3 */
const WAITING_BYTES_MAX = 1024 * 1024;

/** Never fails. undefined: the program did not run. */
type ComputePage = (range: KeyRange) => Promise<RowPage | undefined>;

/** A transaction makes one call at a time. So others read for it, at its timestamp, one page each. */
export class SideReaders {
  readonly #service: TransactionService;
  readonly #open = new Set<PlainTransaction>();

  constructor(service: TransactionService) {
    this.#service = service;
  }

  async compute(range: KeyRange, program: Uint8Array, at: Timestamp): Promise<RowPage | undefined> {
    let reader: PlainTransaction | undefined;
    try {
      reader = this.#service.begin({ level: "read-committed" });
      this.#open.add(reader);
      const result = await reader.run([], { type: "compute", range, program, at, written: 0 });
      await reader.commit([]);
      return result.type === "computed" ? result.page : undefined;
    } catch (error) {
      if (!isCoreError(error)) throw error;
      return undefined; // A2
    } finally {
      if (reader !== undefined) this.#open.delete(reader);
    }
  }

  /** Pages that are on their way are not computed. */
  giveUp(): void {
    for (const reader of this.#open) reader.giveUp();
  }
}

/** The pages of one tablet. */
class TabletPages {
  /** Where the next page that is taken begins. undefined: there is no more. */
  from: Uint8Array | undefined;
  readonly #to: Uint8Array | undefined;
  readonly #compute: ComputePage;
  readonly #pages: RowPage[] = [];
  #bytes = 0;
  /** What has not been asked for. */
  #rest: KeyRange | undefined;
  #asked: Promise<void> | undefined;

  constructor(range: KeyRange, compute: ComputePage) {
    this.from = range.from;
    this.#to = range.to;
    this.#rest = range;
    this.#compute = compute;
    this.#ask();
  }

  #ask(): void {
    const range = this.#rest;
    if (range === undefined || this.#asked !== undefined || this.#bytes >= WAITING_BYTES_MAX) return;
    this.#asked = this.#compute(range).then((page) => {
      this.#asked = undefined;
      if (this.from === undefined) return;
      this.#rest = page?.rest;
      if (page === undefined) return; // A2
      this.#pages.push(page);
      this.#bytes += bytesOf(page);
      this.#ask();
    });
  }

  /** `end`: of the whole scan. */
  async take(end: Uint8Array | undefined): Promise<RowPage | undefined> {
    if (this.#pages.length === 0) await this.#asked;
    const page = this.#pages.shift();
    this.from = page?.rest?.from;
    if (page === undefined) return undefined;
    this.#bytes -= bytesOf(page);
    this.#ask();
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

export class ScanAhead {
  /** Those that are not asked yet, in the order of keys. */
  readonly #later: KeyRange[];
  readonly #compute: ComputePage;
  #asked: TabletPages[] = [];

  /** `starts`: where tablets begin, in any order. */
  constructor({ from, to }: KeyRange, starts: readonly Uint8Array[], compute: ComputePage) {
    const inside = starts
      .filter((start) => compareBytes(start, from) > 0 && (to === undefined || compareBytes(start, to) < 0))
      .sort(compareBytes);
    this.#later = inside.map((start, i) => ({ from: start, to: inside[i + 1] ?? to }));
    this.#compute = compute;
  }

  /** The first page of `rest`. undefined: the scan has to get it itself. Each call asks one more tablet, because a query with LIMIT may end soon. */
  async take(rest: KeyRange): Promise<RowPage | undefined> {
    const isPassed = (from: Uint8Array | undefined): boolean => from === undefined || compareBytes(from, rest.from) < 0;
    for (const tablet of this.#asked) if (isPassed(tablet.from)) tablet.stop();
    this.#asked = this.#asked.filter(({ from }) => from !== undefined);
    while (this.#later.length > 0 && isPassed(this.#later[0]?.from)) this.#later.shift();
    const next = this.#asked.length < TABLETS_MAX ? this.#later.shift() : undefined;
    if (next !== undefined) this.#asked.push(new TabletPages(next, this.#compute));
    const [first] = this.#asked;
    return first?.from !== undefined && equalBytes(first.from, rest.from) ? await first.take(rest.to) : undefined; // A1
  }

  stop(): void {
    for (const tablet of this.#asked) tablet.stop();
    this.#later.length = 0;
  }
}
