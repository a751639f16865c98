/**
 * The rows of one decision log in the keyspace, all under the key part of its namespace. `records.ts` has the values.
 *
 *     log                          its id, and the counter of epochs
 *     time                         log time: the milliseconds for which managers have run (`retention.ts`)
 *     collected                    the highest counter of an epoch that was deleted
 *     session, epoch, …            the liveness session of a manager, which is the fence of its decisions
 *     epoch, epoch                 its resources, and its horizon
 *     sealed, epoch                written when the session ends: the log has all decisions of the epoch
 *     decision, txId               a commit decision with unfinished branches
 *     ended, txId                  "commit" or "abort", written lazily when a transaction has ended
 *     heuristic, txId              kept until it is forgotten
 *     resolution, txId             an operator's decision
 *     key, key                     the transaction that committed with an idempotency key, and its value
 *     expiry, log time, …          what is deleted at that time: a key, or an epoch below a sequence number
 *     resource, name, id           what the last scan has left in a resource
 *     requests                     the last requests for scans
 *     report, request, epoch, n    a manager's response: the number of its resources, or the scan of resource n
 *
 * tm/restore-cuts-epochs. A restore omits the `session` and `sealed` rows (`isOmittedByRestore`). That fences the
 *     managers of the old cluster, and leaves all earlier epochs unsealed, so nothing is presumed about them
 *     (tm/no-guess). After the backup they may have logged decisions, and pruned witnesses.
 */
import { BytesError, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { DatabaseTransaction, Reader } from "../../database/database-transaction.ts";
import type { SessionTimings } from "../../database/liveness.ts";
import { SessionRows } from "../../database/session-rows.ts";
import type { ValueCodec } from "../../database/value-codec.ts";
import { decodeTuple, encodeTuple, type Tuple } from "../../keyspace/tuple.ts";
import { logNamespaceOf, spaceOf, TM_SPACE } from "../namespace.ts";
import type { Facts } from "../verdict.ts";
import { counterOf, parseTxId, type TxIdParts } from "../xid.ts";
import {
  type Check,
  isCount,
  isDecision,
  isDecisionRecord,
  isEpochRecord,
  isHeuristicRecord,
  isLogRecord,
  isResolution,
  parseRecord,
} from "./records.ts";

export type LogTransaction = DatabaseTransaction<string>;
export type LogReader = Reader<string>;

/** The same in all processes. With the poll interval, the TTL bounds how long a dead manager's locks are held. */
export const SESSION_TIMINGS: SessionTimings = { ttlMs: 3_000, heartbeatMs: 750 };

const decoder = new TextDecoder();
/** Bytes that are not UTF-8 make only their own row invalid. */
const rowValues: ValueCodec<string> = { encode: utf8, decode: (bytes) => decoder.decode(bytes) };
/** Without the string's terminator. */
const SPACE_PREFIX = encodeTuple([TM_SPACE]).slice(0, -1);

export class LogRows {
  readonly db: Database<string>;
  readonly sessions: SessionRows<object>;
  readonly #space: string;

  /** Throws REQUEST_INVALID for an invalid namespace. */
  constructor(db: Pick<Database, "withValues">, namespace: string) {
    this.#space = spaceOf(namespace);
    this.db = db.withValues(rowValues, "reserved");
    // It asks for strict text values, with which one corrupt row would fail every scan of the sessions
    const lenient = { withValues: () => this.db } as Pick<Database, "withValues">;
    this.sessions = new SessionRows(lenient, this.key("session"), () => ({}));
  }

  key(...parts: readonly (string | number)[]): Tuple {
    return [this.#space, ...parts];
  }

  async get<T>(reader: LogReader, parts: readonly string[], check: Check<T>): Promise<T | undefined> {
    return parseRecord(await reader.get(this.key(...parts)), check);
  }

  put(tx: LogTransaction, parts: readonly (string | number)[], record: unknown): void {
    tx.put(this.key(...parts), JSON.stringify(record));
  }

  /** Iterates over the valid rows below a prefix. Yields the next key part as `name`. */
  async *records<T>(
    reader: LogReader,
    prefix: readonly string[],
    check: Check<T>,
  ): AsyncGenerator<{ readonly key: Tuple; readonly name: string; readonly record: T }> {
    for await (const [key, text] of reader.scan({ prefix: this.key(...prefix) })) {
      const name = key[prefix.length + 1];
      const record = parseRecord(text, check);
      if (typeof name === "string" && record !== undefined) yield { key, name, record };
    }
  }

  /** Returns the log time. */
  async time(reader: LogReader): Promise<number> {
    return (await this.get(reader, ["time"], isCount)) ?? 0;
  }

  /** Reads the rows about a transaction in one call. Throws REQUEST_INVALID for a malformed id. */
  async facts(reader: LogReader, txId: string): Promise<Facts> {
    const { log, epoch, sequence } = checkTxId(txId);
    const [logText, collected, session, sealed, epochText, decision, ended, resolution, heuristic] =
      await reader.getMany([
        this.key("log"),
        this.key("collected"),
        ...["session", "sealed", "epoch"].map((type) => this.key(type, epoch)),
        ...["decision", "ended", "resolution", "heuristic"].map((type) => this.key(type, txId)),
      ]);
    let isCorrupt = false;
    const parsed = <T>(text: string | undefined, check: Check<T>): T | undefined => {
      const record = parseRecord(text, check);
      isCorrupt ||= text !== undefined && record === undefined;
      return record;
    };
    const header = parsed(logText, isLogRecord);
    const records = {
      epoch: parsed(epochText, isEpochRecord),
      decision: parsed(decision, isDecisionRecord),
      ended: parsed(ended, isDecision),
      resolution: parsed(resolution, isResolution),
      heuristic: parsed(heuristic, isHeuristicRecord),
    };
    return {
      ...records,
      sequence,
      isCorrupt,
      isForeign: header === undefined ? logText === undefined : header.id !== log,
      isCollected: counterOf(epoch) <= (parseRecord(collected, isCount) ?? 0),
      hasSession: session !== undefined,
      isSealed: sealed !== undefined,
    };
  }
}

export function checkTxId(txId: unknown): TxIdParts {
  const parts = parseTxId(txId);
  if (parts !== undefined) return parts;
  const rule = "a transaction id looks like 3fa85f64-00000007c1d2e3f4-000000002a";
  throw new AlthingError("REQUEST_INVALID", `Cannot find the transaction ${String(txId).slice(0, 100)}: ${rule}`);
}

/** tm/restore-cuts-epochs. Whether a restore omits the row with the key `key[0, length)`. */
export function isOmittedByRestore(key: Uint8Array, length: number): boolean {
  for (let at = 0; at < SPACE_PREFIX.length; at++) if (key[at] !== SPACE_PREFIX[at]) return false;
  try {
    const [space, type] = decodeTuple(key.subarray(0, length));
    return logNamespaceOf(space) !== undefined && (type === "session" || type === "sealed");
  } catch (error) {
    if (!(error instanceof BytesError)) throw error;
    return false;
  }
}
