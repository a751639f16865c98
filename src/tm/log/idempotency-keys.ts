/**
 * The rows of idempotency keys.
 *
 * tm/once-per-key. (I5) A key row is written once, in the transaction that logs the decision, or by `settle`. So of all
 *     attempts with one key at most one commits, even if a suspended manager resumes during the next attempt.
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, messageOf } from "../../base/errors.ts";
import { type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import type { ManagerContext } from "../manager-settings.ts";
import type { LogReader, LogRows, LogTransaction } from "./log-rows.ts";
import { isKeyRecord, type KeyRecord, parseRecord } from "./records.ts";
import { expiryAfter } from "./retention.ts";

const KEY_BYTES_MAX = 1_000;
/** At three bytes a character, a key row stays below the size limit of values. */
const VALUE_CHARS_MAX = 256_000;

export interface KeyClaim {
  readonly key: string;
  readonly record: KeyRecord;
  /** Its retention begins only with `releaseKeys`. */
  readonly isHeld?: boolean | undefined;
}

/** Throws REQUEST_INVALID. */
export function checkKey(key: unknown): void {
  if (typeof key === "string" && key !== "" && key.isWellFormed() && utf8(key).length <= KEY_BYTES_MAX) return;
  throw new AlthingError("REQUEST_INVALID", `Cannot use the key: it must be a string of 1 to ${KEY_BYTES_MAX} bytes`);
}

/** Returns the stored form of a transaction's value. Throws REQUEST_INVALID or REQUEST_TOO_LARGE. */
export function encodeResult(value: unknown): string | undefined {
  if (value === undefined) return undefined;
  const action = "Cannot store the result of a transaction with a key";
  let text: string;
  try {
    text = jsonText(value as JsonCompatible); // `jsonText` checks it
  } catch (cause) {
    const next = "Nothing was changed; return plain JSON data";
    throw new AlthingError("REQUEST_INVALID", `${action}: ${messageOf(cause)}. ${next}`, { cause });
  }
  if (text.length <= VALUE_CHARS_MAX) return text;
  const why = `it has more than ${VALUE_CHARS_MAX} characters. Nothing was changed; return less`;
  throw new AlthingError("REQUEST_TOO_LARGE", `${action}: ${why}`);
}

/** Throws DATA_CORRUPT. */
export function decodeResult({ txId, value }: KeyRecord): unknown {
  try {
    return value === undefined ? undefined : JSON.parse(value);
  } catch (cause) {
    throw new AlthingError("DATA_CORRUPT", `Cannot read the result of the committed transaction ${txId}`, { cause });
  }
}

/** Fails with DATA_CORRUPT for an invalid row, which may have been that of a commit. */
export async function readKey(rows: LogRows, reader: LogReader, key: string): Promise<KeyRecord | undefined> {
  const text = await reader.get(rows.key("key", key));
  const record = parseRecord(text, isKeyRecord);
  if (text === undefined || record !== undefined) return record;
  throw new AlthingError("DATA_CORRUPT", `Cannot use the key ${key}: its row is corrupt; check whether it committed`);
}

/** Writes the keys that have no row yet. Returns those that the given records own afterwards. */
export async function claimKeys(
  { rows, keyRetentionMs }: ManagerContext,
  tx: LogTransaction,
  claims: readonly KeyClaim[],
): Promise<ReadonlySet<KeyClaim>> {
  const texts = await tx.getMany(claims.map(({ key }) => rows.key("key", key)));
  const dueMs = await expiryAfter(rows, tx, keyRetentionMs);
  const owned = new Set<KeyClaim>();
  const written = new Set<string>();
  for (const [index, claim] of claims.entries()) {
    const { key, record } = claim;
    const text = JSON.stringify(record);
    if (texts[index] === text) owned.add(claim); // an earlier attempt of this write has committed
    if (texts[index] !== undefined || written.has(key)) continue;
    tx.put(rows.key("key", key), text);
    if (claim.isHeld !== true) tx.put(rows.key("expiry", dueMs, "key", key), "");
    written.add(key);
    owned.add(claim);
  }
  return owned;
}

/** Begins the retention of keys that were claimed as held. The expiry of a key without a row has no effect. */
export async function releaseKeys({ rows, keyRetentionMs }: ManagerContext, keys: readonly string[]): Promise<void> {
  const dueMs = await expiryAfter(rows, rows.db, keyRetentionMs);
  await rows.db.transaction((tx) => {
    for (const key of keys) tx.put(rows.key("expiry", dueMs, "key", key), "");
  });
}
