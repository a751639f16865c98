/**
 * The names of prepared transactions. A transaction locks the key of its identifier before it prepares, so the lock
 * makes the name unique, and ends with the transaction. The key never has a value, so no backup contains it.
 *
 *     60 00000000 · fffffff3 · gid
 *
 * Nodes use this module for metrics, so it must not load the SQL engine.
 */
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { type KeyRange, prefixRange } from "../../keyspace/key-range.ts";
import type { PreparedRun } from "../../txn/tablet-protocol.ts";
import type { PreparedTransaction, TransactionService } from "../../txn/transaction-service.ts";
import { CATALOG_STORAGE, storagePrefix } from "./row-keys.ts";

export interface PreparedDescription {
  readonly gid: string;
  /** The OID of the database. */
  readonly database: number;
  readonly databaseName: string;
  readonly owner: string;
  /** Distinguishes the owner from a later role with its name. Undefined: a guest. */
  readonly ownerSerial?: number | undefined;
  readonly preparedAtMs: number;
}

export type PreparedSqlTransaction = PreparedDescription & PreparedTransaction;

const PREFIX = concatBytes([storagePrefix(CATALOG_STORAGE), Uint8Array.of(0xff, 0xff, 0xff, 0xf3)]);
export const PREPARED_NAMES: KeyRange = prefixRange(PREFIX);

export const preparedName = (gid: string): Uint8Array => concatBytes([PREFIX, utf8(gid)]);

export const encodeDescription = (description: PreparedDescription): Uint8Array => utf8(JSON.stringify(description));

export const described = (prepared: PreparedTransaction): PreparedSqlTransaction => ({
  ...(JSON.parse(fromUtf8(prepared.description)) as PreparedDescription), // from `encodeDescription`
  ...prepared,
});

type Service = Pick<TransactionService, "prepared">;

/** The prepared transactions of the cluster, oldest first. Fails with UNREACHABLE or CLOSED. */
export async function listPreparedTransactions(
  service: Service,
  signal?: AbortSignal,
): Promise<readonly PreparedSqlTransaction[]> {
  return await describeHolders(service, (await service.prepared?.holders(PREPARED_NAMES, signal)) ?? [], signal);
}

/** Those of the holders that are prepared, oldest first. */
export async function describeHolders(
  { prepared }: Service,
  holders: readonly PreparedRun[],
  signal?: AbortSignal,
): Promise<readonly PreparedSqlTransaction[]> {
  const found = await Promise.all(holders.map(async (holder) => await prepared?.read(holder, signal)));
  return found
    .filter((it) => it !== undefined)
    .map(described)
    .sort((a, b) => a.preparedAtMs - b.preparedAtMs);
}
