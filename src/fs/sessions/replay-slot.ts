/**
 * The fence and the replay slot of one `Sequenced` request. Both are checked inside the transaction of its change.
 * Source  RFC 8881, section 2.10.6 (slots and the reply cache); Kleppmann 2016 (fencing).
 *
 * replay/fenced. A change commits only while its session is open: the transaction reads the session's row
 *     (liveness/fenced-write). It does not read the heartbeat, so the two never conflict.
 * replay/own-session. Only the user who opened a session can use it, and only in its bucket. A narrowed token can
 *     use only the sessions that were opened with the same restrictions. The id of a session is no secret.
 * replay/exactly-once. A change and its response commit together. A retry returns that response and changes nothing.
 * replay/no-stale-request. A request is not executed after a later request of its slot.
 * replay/final-rejection. A rejection is stored before the client learns of it, so that a delayed attempt of the same
 *     request cannot succeed afterwards.
 *
 * Example for replay/final-rejection: node 1 stalls with `rmdir d`. The client retries on node 2 and gets ENOTEMPTY.
 * Another client empties `d`. Node 1 resumes, finds the rejection in the slot, and leaves the directory alone.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { type InBucket, SESSION_ENDED, type Sequenced } from "../inodes/inode-service.ts";
import type { RowReader, TransactionRows } from "../namespace/transaction-rows.ts";
import { encodeRow, readRow, sessionKey, slotKey } from "./session-keys.ts";

/** What a session's row says about its client. */
export interface SessionOwner {
  readonly bucket: string;
  /** From `sessionUserOf`. */
  readonly user: string;
  /** As the client describes itself, for example by its host and mount point. */
  readonly client: string;
  /** Empty for an embedded node's application. */
  readonly address: string;
  readonly openedMs: number;
}

/** A request in a session, with the `sessionUserOf` its caller. */
export type InSession = InBucket & { readonly session: string; readonly user: string };

interface Rejection {
  readonly code: ErrorCode;
  readonly message: string;
  readonly details: Readonly<Record<string, unknown>>;
}

type SlotRow = { readonly sequence: number; readonly call: string } & (
  | { readonly response: object }
  | { readonly rejection: Rejection }
);

export function sessionEnded(session: string): AlthingError {
  const why = "it has expired or was ended, and its locks are released; open a new session";
  return new AlthingError("SESSION_EXPIRED", `Cannot use the session ${session}: ${why}`, {
    details: { reason: SESSION_ENDED },
  });
}

/** replay/fenced, replay/own-session. Fails with SESSION_EXPIRED or ACCESS_DENIED. */
export async function fence(reader: Pick<RowReader, "get">, { session, user, bucket }: InSession): Promise<void> {
  const owner = await readRow<SessionOwner>(reader, sessionKey(session));
  if (owner === undefined) throw sessionEnded(session);
  if ((owner.user === user || owner.user.startsWith(`${user}#`)) && owner.bucket === bucket) return;
  const why = "it belongs to another user or bucket, or to a token with other permissions; open a new session";
  throw new AlthingError("ACCESS_DENIED", `Cannot use the session ${session}: ${why}`);
}

export class ReplaySlot<Response extends object> {
  /** The rows that the methods read. */
  readonly keys: readonly Tuple[];
  readonly #call: string;
  readonly #request: Sequenced & InSession;
  readonly #key: Tuple;

  constructor(call: string, { bucket, session, slot, sequence }: Sequenced, user: string) {
    this.#call = call;
    this.#request = { bucket, session, slot, sequence, user };
    this.#key = slotKey(session, slot);
    this.keys = [sessionKey(session), this.#key];
  }

  /** replay/exactly-once. Runs the change, unless an earlier attempt has a response or a rejection. */
  async run(rows: TransactionRows, change: () => Promise<Response>): Promise<Response> {
    const earlier = await this.#earlier(rows);
    if (earlier !== undefined) return earlier;
    const response = await change();
    await this.#store(rows, { response });
    return response;
  }

  /** replay/final-rejection. Stores the rejection, unless another attempt has a result, which then prevails. */
  async reject(rows: TransactionRows, { code, message, details }: Rejection): Promise<Response | undefined> {
    const earlier = await this.#earlier(rows);
    if (earlier !== undefined) return earlier;
    const { errno, reason } = details;
    await this.#store(rows, { rejection: { code, message, details: { errno, reason } } });
    return undefined;
  }

  /** Uses up the sequence number, unless a request has done so. */
  async cancel(rows: TransactionRows): Promise<void> {
    const last = await this.#last(rows);
    if (last === undefined || last.sequence < this.#request.sequence) await this.#store(rows, { response: {} });
  }

  /** Returns the response of an earlier attempt, or fails with its rejection. Undefined: there is none. */
  async #earlier(rows: TransactionRows): Promise<Response | undefined> {
    const last = await this.#last(rows);
    const { slot, sequence } = this.#request;
    if (last === undefined || last.sequence < sequence) return undefined;
    if (last.sequence > sequence || last.call !== this.#call) {
      // replay/no-stale-request
      const why = `slot ${slot} has been used for ${last.call} with the sequence number ${last.sequence}`;
      throw new AlthingError("REQUEST_INVALID", `Cannot ${this.#call}: ${why}; this attempt has changed nothing`);
    }
    if ("response" in last) return last.response as Response; // stored for the same call
    const { code, message, details } = last.rejection;
    throw new AlthingError(code, message, { details });
  }

  async #last(rows: TransactionRows): Promise<SlotRow | undefined> {
    await rows.load(this.keys);
    await fence(rows, this.#request);
    return await readRow<SlotRow>(rows, this.#key);
  }

  async #store(rows: TransactionRows, result: { response: object } | { rejection: Rejection }): Promise<void> {
    const { sequence } = this.#request;
    const last = await readRow<SlotRow>(rows, this.#key);
    assert(last === undefined || last.sequence < sequence, "replay/exactly-once: a result is stored once");
    rows.put(this.#key, encodeRow({ sequence, call: this.#call, ...result }));
  }
}
