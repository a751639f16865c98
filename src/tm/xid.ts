/**
 * The ids of transactions and of their branches. All parts are lowercase hexadecimal numbers of a fixed width, so ids
 * sort bytewise by log, epoch and sequence number.
 * Source  X/Open XA 1991, section 4.2 (a global transaction id and a branch qualifier).
 *
 *     althing-3fa85f64-00000007c1d2e3f4-000000002a-01
 *             log      epoch            sequence   branch
 *             └───── transaction id ─────────────┘
 *
 * An epoch is a counter and a random suffix. A log that was restored from a backup issues a counter value again, but
 * not the suffix. The branch is the position of the resource in the manager's list.
 */

/** The id of a branch: 47 ASCII characters from `[a-z0-9-]`. It fits PostgreSQL's `gid` and XA's `gtrid`. */
export type Xid = string;

/** Every xid begins with this. */
export const XID_PREFIX = "althing-";
/** The number of resources of one manager. */
export const BRANCHES_MAX = 256;
/** Above every sequence number. */
export const SEQUENCE_END: number = 2 ** 40 - 1;

/** The parts of a transaction id. */
export interface TxIdParts {
  readonly log: string;
  readonly epoch: string;
  readonly sequence: number;
}

/** The parts of an xid. */
export interface XidParts extends TxIdParts {
  readonly txId: string;
  readonly branch: number;
}

const hex = (value: number, digits: number): string => value.toString(16).padStart(digits, "0");

export const formatEpoch = (counter: number, suffix: string): string => hex(counter, 8) + suffix;
export const counterOf = (epoch: string): number => Number.parseInt(epoch.slice(0, 8), 16);
export const isEpochId = (text: unknown): text is string => typeof text === "string" && /^[\da-f]{16}$/.test(text);

export const formatTxId = ({ log, epoch, sequence }: TxIdParts): string => `${log}-${epoch}-${hex(sequence, 10)}`;
export const formatXid = (txId: string, branch: number): Xid => `${XID_PREFIX}${txId}-${hex(branch, 2)}`;

/** Returns undefined if the value is not a transaction id. */
export function parseTxId(text: unknown): TxIdParts | undefined {
  if (typeof text !== "string" || !/^[\da-f]{8}-[\da-f]{16}-[\da-f]{10}$/.test(text)) return undefined;
  return { log: text.slice(0, 8), epoch: text.slice(9, 25), sequence: Number.parseInt(text.slice(26), 16) };
}

/** The transaction of an xid as a database lists it. `XA RECOVER` appends the branch qualifier, of 16 digits. */
export const txIdOfListed = (text: string): string | undefined =>
  (parseXid(text) ?? parseXid(text.replace(/[\da-f]{16}$/, "")))?.txId;

/** Returns the parts of an xid, or undefined if the value is not an xid of Althing. */
export function parseXid(text: unknown): XidParts | undefined {
  if (typeof text !== "string" || !text.startsWith(XID_PREFIX) || !/-[\da-f]{2}$/.test(text.slice(-3)))
    return undefined;
  const txId = text.slice(XID_PREFIX.length, -3);
  const parts = parseTxId(txId);
  return parts && { ...parts, txId, branch: Number.parseInt(text.slice(-2), 16) };
}
