/**
 * Keeps all nodes from deleting blobs while somebody copies the contents of all files, which takes hours.
 * Source  leases: Gray & Cheriton 1989.
 *
 * J1. A blob that a snapshot names stays until the hold ends that was begun before the snapshot. The hold is a row. Whoever deletes a blob looks for
 *     such rows after the last name of the blob has gone. So either the name went before the snapshot, or the row is found. No clock decides.
 * J2. A hold ends also if its holder dies: the holder changes the row all the time. A node that has seen the same row for `SILENT_MS`
 *     removes it. So does a restored cluster, whose backup has the row that protected it.
 * J3. A holder whose row is gone hears of it. It may be too late then: a blob may be missing, and the copy fails. It is never complete without it.
 *
 * Example for J1: a backup begins its hold, and takes its snapshot, which names film.mp4. Somebody deletes the film. Its node finds the
 * row and keeps the blobs. The backup comes to the film an hour later, saves it, and ends. Now the blobs are deleted.
 */
import { hexOf } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { byteValues, jsonFields, jsonOf } from "../../database/value-codec.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";

export interface Hold {
  /** Aborts when the hold has ended and not by `end` (J3). */
  readonly lost: AbortSignal;
  end(): Promise<void>;
}

/** The contents of all files, for a backup. */
export interface BlobExport {
  /** Fails with NOT_FOUND if no file has blobs, and as transactions do. */
  hold(): Promise<Hold>;
  /** A whole blob, in parts of at most 1 MiB. Fails as `ContentStore.read` does. */
  readBlob(id: BlobId): AsyncIterable<Uint8Array>;
}

interface HoldRow {
  readonly beat: number;
}

type HoldKey = readonly ["fs", "h", number, number];

const HOLDS = ["fs", "h"] as const;
const rows = jsonOf<HoldRow>();
const BEAT_MS = 20_000;
export const SILENT_MS: number = 5 * 60_000;

export interface HoldsOptions {
  readonly db: Database;
  readonly clock: Clock;
  readonly random: Pick<Random, "below">;
  readonly node: number;
}

export class Holds {
  readonly #options: HoldsOptions;
  readonly #closing = new AbortController();
  /** J2: the rows that this node has seen, and since when they have not changed. */
  #seen: ReadonlyMap<string, { readonly beat: number; readonly sinceMs: number }> = new Map();

  constructor(options: HoldsOptions) {
    this.#options = options;
  }

  /** Whether blobs that have lost their last name must stay. To be asked after that. Fails as reads of the database do. */
  async areAny(): Promise<boolean> {
    const { db, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const seen = new Map<string, { readonly beat: number; readonly sinceMs: number }>();
    for await (const [key, stored] of db.withValues(byteValues).scan({ prefix: [...HOLDS] })) {
      const beat = beatIn(stored);
      const name = hexOf(encodeTuple(key));
      const known = this.#seen.get(name);
      const sinceMs = known?.beat === beat ? known.sinceMs : nowMs;
      if (nowMs - sinceMs < SILENT_MS) {
        seen.set(name, { beat, sinceMs });
        continue;
      }
      await db.transaction(async (tx) => {
        const holds = tx.withValues(byteValues);
        const last = await holds.get(key);
        if (last !== undefined && beatIn(last) === beat) holds.delete(key);
      });
    }
    this.#seen = seen;
    return seen.size > 0;
  }

  /** J1. Fails as transactions do. */
  async begin(): Promise<Hold> {
    const { db, random, node } = this.#options;
    const key: HoldKey = [...HOLDS, node, random.below(2 ** 30)];
    await db.withValues(rows).put(key, { beat: 0 });
    const lost = new AbortController();
    const ending = new AbortController();
    const onClose = (): void => ending.abort();
    this.#closing.signal.addEventListener("abort", onClose, { once: true });
    const beating = this.#beat(key, ending.signal, lost);
    return {
      lost: lost.signal,
      end: async () => {
        ending.abort();
        this.#closing.signal.removeEventListener("abort", onClose);
        await beating;
        await db.delete(key).catch(ignoreOperating); // J2
      },
    };
  }

  /** Ends no hold: there may be no leader any more. Others do it (J2). */
  close(): void {
    this.#closing.abort();
  }

  async #beat(key: HoldKey, ending: AbortSignal, lost: AbortController): Promise<void> {
    const { db, clock } = this.#options;
    for (let beat = 1; ; beat++) {
      await sleep(clock, BEAT_MS, ending);
      if (ending.aborted) break;
      try {
        const isThere = await db.transaction(async (tx) => {
          const holds = tx.withValues(rows);
          if ((await holds.get(key)) === undefined) return false;
          holds.put(key, { beat });
          return true;
        });
        if (!isThere) return lost.abort(); // J3
      } catch (error) {
        ignoreOperating(error); // the next beat may succeed
        if (hasCode(error, "CLOSED")) return lost.abort();
      }
    }
    if (this.#closing.signal.aborted) lost.abort();
  }
}

/** J2: an invalid row is a hold that never changes. */
function beatIn(stored: Uint8Array): number {
  const { beat } = jsonFields(stored);
  return typeof beat === "number" ? beat : -1;
}

function ignoreOperating(error: unknown): void {
  if (!(error instanceof AlthingError)) throw error;
}
