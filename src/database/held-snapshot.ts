/**
 * Snapshots that many processes read for hours, as a job over all rows does. Others end after some minutes, because versions that were overwritten are
 * removed then.
 * Source  leases: Gray & Cheriton 1989; snapshots that hold up the removal of old versions: PostgreSQL's documentation, section 24.1 (vacuum).
 *
 * H1. As long as a hold is renewed, the versions that its snapshot sees stay. A hold is a row with the snapshot's timestamp. Who removes versions
 *     (`node/tablets/gc-controller.ts`) looks at these rows before each round, and goes no further than the oldest.
 * H2. A hold ends also if its holder dies: if a row has not changed for `SILENT_MS`, it is removed.
 * H3. A reader gets the rows of its snapshot or an error, and never newer ones.
 * H4. Any client can write these rows. An invalid one holds nothing, and is removed.
 *
 * Example for H1: a job reads all users at timestamp 5,000, which takes an hour. Somebody deletes the user Ada at 6,000. The tablet would remove Ada's
 * last version ten minutes later. Its orders say "up to 5,000", so the task that comes to Ada after half an hour still finds her.
 */
import { assert } from "../base/assert.ts";
import { equalBytes, hexOf } from "../base/bytes.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import { isEmptyRange, type KeyRange } from "../keyspace/key-range.ts";
import { type Clock, sleep } from "../ports/clock.ts";
import type { Observer } from "../ports/observer.ts";
import type { Random } from "../ports/random.ts";
import type { Row, TransactionService } from "../txn/transaction-service.ts";
import type { Database } from "./database.ts";
import { type Key, textOfKey } from "./database-key.ts";
import { nextPageRows, PAGE_ROWS, rangeAfter } from "./database-transaction.ts";
import { TransactionCalls } from "./transaction-calls.ts";
import { byteValues, jsonFields, jsonOf } from "./value-codec.ts";

export interface HeldSnapshot {
  readonly id: string;
  readonly at: Timestamp;
}

interface HoldRow {
  readonly at: number;
  readonly beat: number;
}

const SPACE = "althing history";
const rows = jsonOf<HoldRow>();
const BEAT_MS = 30_000;
/** Longer than `BEAT_MS`, and than most failures of a cluster. */
export const SILENT_MS: number = 4 * 60_000;
const PAGE_ROWS_MAX = 1_000;

/** No transaction that begins afterwards has an older snapshot. Fails as reads do. */
export async function newSnapshot(service: TransactionService): Promise<Timestamp> {
  const nothing: KeyRange = { from: Uint8Array.of(0), to: Uint8Array.of(0, 0) };
  return (await pageAt(service, { range: nothing, limit: 1 }, undefined)).at;
}

/** Chooses a snapshot, and holds it for the first minutes. The caller renews it with `keepHolding`. Fails as transactions do. */
export async function holdSnapshot(
  service: TransactionService,
  db: Database,
  random: Pick<Random, "bytes">,
): Promise<HeldSnapshot> {
  const at = await newSnapshot(service);
  const id = hexOf(random.bytes(8));
  await db.withValues(rows, "own").put([SPACE, id], { at, beat: 0 });
  return { id, at };
}

export interface Holding {
  /** Lets the snapshot go. */
  end(): Promise<void>;
  /** Renews it no more, because somebody else does. */
  leave(): void;
}

/** H1. Renews the hold until `end` or `leave`. Several processes may renew the same. */
export function keepHolding(
  db: Database,
  { clock, random }: { readonly clock: Clock; readonly random: Pick<Random, "below"> },
  { id, at }: HeldSnapshot,
): Holding {
  const ending = new AbortController();
  const holds = db.withValues(rows, "own");
  const renewAll = async (): Promise<void> => {
    while (!ending.signal.aborted) {
      await holds.put([SPACE, id], { at, beat: 1 + random.below(2 ** 40) }).catch(ignoreOperating); // the next one may succeed
      await sleep(clock, BEAT_MS, ending.signal);
    }
  };
  const renewing = renewAll();
  return {
    leave: () => ending.abort(),
    end: async () => {
      ending.abort();
      await renewing;
      await holds.delete([SPACE, id]).catch(ignoreOperating); // H2
    },
  };
}

/** The holds, as who removes old versions sees them. */
export class SnapshotHolds {
  readonly #db: Pick<Database, "withValues" | "transaction">;
  readonly #ports: { readonly clock: Clock; readonly observer: Observer };
  /** H2 */
  #seen: ReadonlyMap<string, { readonly beat: number; readonly sinceMs: number }> = new Map();

  constructor(
    db: Pick<Database, "withValues" | "transaction">,
    ports: { readonly clock: Clock; readonly observer: Observer },
  ) {
    this.#db = db;
    this.#ports = ports;
  }

  /** The timestamp of the oldest snapshot that is held. Fails as reads of the database do, and then nothing may be removed. */
  async oldest(): Promise<Timestamp | undefined> {
    const nowMs = this.#ports.clock.monotonicMs();
    const seen = new Map<string, { readonly beat: number; readonly sinceMs: number }>();
    let oldest: number | undefined;
    for await (const [key, stored] of this.#db.withValues(byteValues, "own").scan({ prefix: [SPACE] })) {
      const [, name] = key;
      const { at, beat } = jsonFields(stored);
      if (key.length !== 2 || typeof name !== "string" || !isCount(at) || !isCount(beat)) {
        this.#ports.observer.observe({ type: "row-invalid", level: "warn", key: textOfKey(key) }); // H4
        await this.#remove(key, stored);
        continue;
      }
      const known = this.#seen.get(name);
      const sinceMs = known?.beat === beat ? known.sinceMs : nowMs;
      seen.set(name, { beat, sinceMs });
      if (nowMs - sinceMs >= SILENT_MS && (await this.#remove(key, stored))) continue;
      if (oldest === undefined || at < oldest) oldest = at;
    }
    this.#seen = seen;
    return oldest === undefined ? undefined : timestamp(oldest);
  }

  /** H2. False: its holder has just come back, and still needs the snapshot. */
  async #remove(key: Key, seen: Uint8Array): Promise<boolean> {
    try {
      return await this.#db.transaction(async (tx) => {
        const holds = tx.withValues(byteValues, "own");
        const last = await holds.get(key);
        if (last !== undefined && !equalBytes(last, seen)) return false;
        holds.delete(key);
        return true;
      });
    } catch (error) {
      if (hasCode(error, "DISK_FULL")) return true; // the row stays until there is room, which only a higher horizon makes
      throw error;
    }
  }
}

/** H3. The rows of a range in a snapshot that is held. Fails as reads do; the caller may begin again behind the last row. */
export async function* rowsAt(
  service: TransactionService,
  range: KeyRange,
  at: Timestamp,
): AsyncGenerator<readonly Row[], void, undefined> {
  const { pageRowsMax = PAGE_ROWS_MAX } = service.limits;
  const rowsMax = Math.min(PAGE_ROWS_MAX, pageRowsMax);
  let limit = Math.min(PAGE_ROWS, rowsMax);
  for (let rest: KeyRange | undefined = range; rest !== undefined && !isEmptyRange(rest); ) {
    const page: Page = await pageAt(service, { range: rest, limit }, at);
    if (page.rows.length > 0) yield page.rows;
    const last = page.rows.at(-1);
    if (last === undefined || (page.rows.length < limit && page.isCut !== true)) return;
    rest = rangeAfter(last[0], range.to, service.limits);
    limit = nextPageRows(page.rows, limit, rowsMax);
  }
}

interface Page {
  readonly rows: readonly Row[];
  readonly at: Timestamp;
  readonly isCut?: true;
}

/** Each page is a transaction of its own, because one that is open for hours would be given up. */
async function pageAt(
  service: TransactionService,
  what: { readonly range: KeyRange; readonly limit: number },
  at: Timestamp | undefined,
): Promise<Page> {
  const calls = new TransactionCalls(service, { level: "read-committed", run: 1, readOnly: true });
  try {
    // The first statement takes a new timestamp. Only then a scan may name an older one.
    const first = calls.call(
      "scan",
      () => ({ type: "read", keys: [Uint8Array.of(0)] }),
      () => undefined,
    );
    const scan = { type: "scan", ...what, reverse: false, ...(at === undefined ? {} : { at }) } as const;
    const found = calls.call(
      "scan",
      () => scan,
      (answer) => {
        assert(answer.type === "rows", "a scan answers with rows", { type: answer.type });
        return answer;
      },
    );
    const [, answer] = await Promise.all([first, found]);
    assert(at === undefined || answer.at === at, "H3: a page of another snapshot", { at, got: answer.at });
    return answer;
  } finally {
    calls.giveUp();
  }
}

const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && Number(value) >= 0;

function ignoreOperating(error: unknown): void {
  if (!(error instanceof AlthingError)) throw error;
}
