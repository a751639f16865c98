/**
 * The rows `["althing load", job, user]`: whether a job has loaded its table (table-load/first-receipt-wins).
 *
 * A receipt outlives its job, because a master that was replaced may still send a load. It is removed after a week:
 * such a master can start a load for only ten minutes, and a local job can be resumed for a day. A suspended one
 * gives up in time (table-load/within-retention).
 */
import type { Authorizer } from "../access/authorizer.ts";
import type { Principal } from "../access/principal.ts";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { isCoreError } from "../base/errors.ts";
import { defaultLimits } from "../config/limits.ts";
import { type Database, openDatabase } from "../database/database.ts";
import { encodeKey } from "../database/database-key.ts";
import { byteValues } from "../database/value-codec.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import type { Receipt } from "../sql/contract/job-session.ts";
import type { TransactionService } from "../txn/transaction-service.ts";

type Outcome = "delivered" | "withdrawn";

const SPACE = "althing load";
const RETENTION_MS = 7 * 86_400_000;
const REMOVED_MAX = 32;

export class LoadReceipts {
  readonly #db: Database<Uint8Array>;
  readonly #access: Authorizer;

  constructor(service: TransactionService, access: Authorizer) {
    const db = openDatabase(service, { clock: new NodeClock(), random: new NodeRandom() });
    this.#db = db.withValues(byteValues, "reserved");
    this.#access = access;
  }

  of(principal: Principal, job: string, outcome: Outcome): Receipt {
    const key = encodeKey("write a receipt", this.#keyOf(principal, job), defaultLimits.keyBytesMax);
    return { key, value: utf8(`${outcome} ${Date.now()}`) };
  }

  get(principal: Principal, job: string): Promise<Uint8Array | undefined> {
    return this.#db.get(this.#keyOf(principal, job));
  }

  outcomeIn(value: Uint8Array): Outcome {
    return fromUtf8(value).startsWith("delivered") ? "delivered" : "withdrawn";
  }

  /** Job ids are random, so checking the receipts that follow each new one eventually covers all of them. */
  async removeExpired(after: string): Promise<void> {
    try {
      const span = { from: [SPACE, after], to: [SPACE, "~"], limit: REMOVED_MAX };
      for await (const [key, value] of this.#db.scan(span)) {
        if (Number(fromUtf8(value).split(" ")[1]) < Date.now() - RETENTION_MS) await this.#db.delete(key);
      }
    } catch (error) {
      if (!isCoreError(error)) throw error; // a later load removes them
    }
  }

  /** job-sql/own-receipt */
  #keyOf(principal: Principal, job: string): readonly string[] {
    return [SPACE, job, this.#access.ownerOf(principal)];
  }
}
