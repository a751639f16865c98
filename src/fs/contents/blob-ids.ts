/**
 * Gives out the ids of this node's new blobs. The first one makes the node's session, unless `renew` has.
 *
 * I1. An id is given out once. After a restart the node has another session.
 * I2. Once a day new contents get a new session, and the one before the last ends. So the audit can delete what was written there and never
 *     got a name, also on a node that runs for years. Uploads have a day or more to finish.
 * I3. If somebody else has ended the session, the node notices it within seconds of use, and makes a new one.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import { FIRST_RUN, RUN_BLOBS } from "./content-blobs.ts";
import { beginSession, isLive } from "./sessions.ts";

export interface BlobIdsOptions {
  readonly db: Database;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly random: Pick<Random, "below">;
  /** The node that writes. */
  readonly node: number;
}

interface Session {
  readonly id: number;
  nextSingle: number;
  nextRun: number;
}

/** I2. */
export const SESSION_MS: number = 24 * 60 * 60 * 1_000;
/** I3. */
const CHECK_MS = 5_000;

export class BlobIds {
  readonly #options: BlobIdsOptions;
  #session: Promise<Session> | undefined;
  #last: number | undefined;
  #beganMs = 0;
  #checkedMs = 0;

  constructor(options: BlobIdsOptions) {
    this.#options = options;
  }

  /** `large`: the first of `RUN_BLOBS` ids in a row. Fails as transactions do. */
  async newId(size: "single" | "large"): Promise<BlobId> {
    const nowMs = this.#options.clock.monotonicMs();
    const pending = this.#current(nowMs);
    const session = await pending;
    if (nowMs - this.#checkedMs > CHECK_MS) {
      this.#checkedMs = nowMs;
      void this.#check(pending, session.id);
    }
    if (size === "single") return { session: session.id, counter: session.nextSingle++ };
    const counter = session.nextRun;
    session.nextRun += RUN_BLOBS;
    return { session: session.id, counter };
  }

  /** I2 for a node that does not write, and the end of the sessions of its earlier processes. Fails as transactions do. */
  async renew(): Promise<void> {
    await this.#current(this.#options.clock.monotonicMs());
  }

  #current(nowMs: number): Promise<Session> {
    const isOld = nowMs - this.#beganMs > SESSION_MS;
    return this.#session === undefined || isOld ? this.#begin(nowMs) : this.#session;
  }

  #begin(nowMs: number): Promise<Session> {
    const { db, random, node } = this.#options;
    const begun = beginSession(db, random, { node, kept: this.#last }).then((id): Session => {
      this.#last = id;
      return { id, nextSingle: 0, nextRun: FIRST_RUN };
    });
    this.#beganMs = nowMs;
    this.#checkedMs = nowMs;
    this.#session = begun;
    begun.catch(() => this.#forget(begun)); // the next writer tries again
    return begun;
  }

  /** I3. */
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
