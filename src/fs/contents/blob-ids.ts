/**
 * Allocates the ids of this node's new blobs. The first allocation creates the node's session, unless `renew` has.
 *
 * blob-id/unique. An id is allocated once. After a restart the node has another session.
 * blob-id/daily-session. Once a day new contents get a new session, and the one before the previous ends. Uploads have
 *     a day or more to finish.
 * blob-id/ended-session. If another process has ended the session, the node detects it within seconds of use, and
 *     creates a new one.
 * blob-id/open-runs. A run of ids is open from `newId` until no transaction can add the first reference to its blobs.
 *     Audits request the open runs (`progress`), so they can delete the other unreferenced blobs of a session that is
 *     still live (design/files.md#blobs).
 * blob-id/in-doubt-run. A run whose transaction has an unknown outcome stays open until the session is fenced
 *     (blob-session/fence).
 *
 * Example for blob-id/in-doubt-run: the commit of a put times out, and its request is still in the network. An audit
 * that deleted the blobs now would leave a file without contents when the request arrives. After the fence that commit
 * fails.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { BlobRun, SessionProgress } from "./blob-nodes.ts";
import { FIRST_RUN, RUN_BLOBS, runStart } from "./content-blobs.ts";
import { announceAudit, beginSession, fenceSession, isLive } from "./sessions.ts";

export interface BlobIdsOptions {
  readonly db: Database;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly random: Pick<Random, "below">;
  /** The node that writes. */
  readonly node: number;
  /** Called before a session is created. */
  readonly beforeSession?: () => Promise<void>;
  /** blob-session/fence. Default: only in `db`. */
  readonly fence?: (session: number) => Promise<void>;
}

interface Session {
  readonly id: number;
  nextSingle: number;
  nextRun: number;
  /** blob-id/open-runs: the first counters of the open runs. */
  readonly open: Set<number>;
  /** blob-id/in-doubt-run: the open runs that wait for the fence. */
  readonly inDoubt: Set<number>;
}

/** blob-id/open-runs. The predicate is true for the counters that can no longer get their first reference. */
export function settledIn({ nextSingle, nextRun, open }: SessionProgress): (counter: number) => boolean {
  const runs = new Set(open);
  return (counter) => counter < (counter < FIRST_RUN ? nextSingle : nextRun) && !runs.has(runStart(counter));
}

/** blob-id/daily-session. */
export const SESSION_MS: number = 24 * 60 * 60 * 1_000;
/** blob-id/ended-session. */
const CHECK_MS = 5_000;

export class BlobIds {
  readonly #options: BlobIdsOptions;
  #session: Promise<Session> | undefined;
  /** The last two sessions that this process created, the newest last. */
  #recent: readonly Session[] = [];
  #needsAudit = false;
  #beganMs = 0;
  #checkedMs = 0;

  constructor(options: BlobIdsOptions) {
    this.#options = options;
  }

  /** `large`: the first of `RUN_BLOBS` consecutive ids. Fails as transactions do. */
  async newId(size: "single" | "large"): Promise<BlobId> {
    const nowMs = this.#options.clock.monotonicMs();
    const pending = this.#current(nowMs);
    const session = await pending;
    if (nowMs - this.#checkedMs > CHECK_MS) {
      this.#checkedMs = nowMs;
      void this.#check(pending, session.id);
    }
    const counter = size === "single" ? session.nextSingle++ : session.nextRun;
    if (size === "large") session.nextRun += RUN_BLOBS;
    session.open.add(counter);
    return { session: session.id, counter };
  }

  /** blob-id/open-runs, blob-id/in-doubt-run. Ignores closed runs, and blobs of other processes. */
  settle({ session: id, first, count }: BlobRun, outcome: "certain" | "unknown"): void {
    const session = this.#recent.find((one) => one.id === id);
    for (let start = runStart(first); session !== undefined && start < first + count; start += RUN_BLOBS) {
      if (outcome === "certain") session.open.delete(start);
      else session.inDoubt.add(start);
    }
  }

  /** Call when a node may have unreferenced blobs. The next `renew` makes all nodes audit their disks. */
  requestAudit(): void {
    this.#needsAudit = true;
  }

  /** blob-id/open-runs */
  progress(): readonly SessionProgress[] {
    return this.#recent.map(({ id, nextSingle, nextRun, open }) => ({
      session: id,
      nextSingle,
      nextRun,
      open: [...open],
    }));
  }

  /**
   * Applies blob-id/daily-session on a node that does not write, ends the sessions of its earlier processes, applies
   * blob-id/in-doubt-run, and announces a requested audit. Fails as transactions do; the next call does what is left.
   */
  async renew(): Promise<void> {
    const { db, clock, fence = (session: number) => fenceSession(db, session) } = this.#options;
    await this.#current(clock.monotonicMs());
    for (const { id, open, inDoubt } of this.#recent) {
      const fenced = [...inDoubt]; // a later transaction may have read the new row
      if (fenced.length === 0) continue;
      await fence(id);
      for (const start of fenced) for (const runs of [open, inDoubt]) runs.delete(start);
      this.#needsAudit = true;
    }
    if (!this.#needsAudit) return;
    this.#needsAudit = false;
    await announceAudit(db).catch((error: unknown) => {
      this.#needsAudit = true;
      throw error;
    });
  }

  #current(nowMs: number): Promise<Session> {
    const isOld = nowMs - this.#beganMs > SESSION_MS;
    return this.#session === undefined || isOld ? this.#begin(nowMs) : this.#session;
  }

  #begin(nowMs: number): Promise<Session> {
    const { db, random, node, beforeSession } = this.#options;
    const create = (): Promise<number> => beginSession(db, random, { node, except: this.#recent.at(-1)?.id });
    const begun = (beforeSession?.().then(create) ?? create()).then((id) => {
      const session: Session = { id, nextSingle: 0, nextRun: FIRST_RUN, open: new Set(), inDoubt: new Set() };
      this.#recent = [...this.#recent.slice(-1), session];
      return session;
    });
    this.#beganMs = nowMs;
    this.#checkedMs = nowMs;
    this.#session = begun;
    begun.catch(() => this.#forget(begun)); // the next writer retries
    return begun;
  }

  /** blob-id/ended-session. */
  async #check(session: Promise<Session>, id: number): Promise<void> {
    try {
      if (!(await isLive(this.#options.db, id))) this.#forget(session);
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error; // the next check may succeed
    }
  }

  #forget(session: Promise<Session>): void {
    if (this.#session === session) this.#session = undefined;
  }
}
