/**
 * The rows of client sessions. All values are JSON, and only nodes write them.
 *
 *     ["fs", "client", "s", session, …]        the liveness session and its heartbeat (`database/session-rows.ts`)
 *     ["fs", "client", "m", session]           a marker, which stays until everything of an ended session is freed
 *     ["fs", "client", "r", session, slot]     the last request of a replay slot, and its result
 *     ["fs", "client", "l", bucket, inode]     all locks of a file
 *     ["fs", "client", "h", session, inode]    the session holds locks on this file: its path at that time
 *     ["fs", "client", "n", session]           the number of these files
 */
import { jsonValues } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { LAST } from "../namespace/name-tree.ts";
import type { RowReader, RowSpan } from "../namespace/transaction-rows.ts";

const CLIENT: Tuple = ["fs", "client"];
const below = (...parts: Tuple): RowSpan => ({ from: [...CLIENT, ...parts], to: [...CLIENT, ...parts, LAST] });

export const SESSIONS: Tuple = [...CLIENT, "s"];
export const sessionKey = (session: string): Tuple => [...SESSIONS, session];

export const markerKey = (session: string): Tuple => [...CLIENT, "m", session];
export const allMarkers: RowSpan = below("m");

export const slotKey = (session: string, slot: number): Tuple => [...CLIENT, "r", session, slot];
export const slotsOf = (session: string): RowSpan => below("r", session);

export const locksKey = (bucket: string, inode: string): Tuple => [...CLIENT, "l", bucket, inode];

export const heldKey = (session: string, inode: string): Tuple => [...CLIENT, "h", session, inode];
export const heldBy = (session: string): RowSpan => below("h", session);

export const heldCountKey = (session: string): Tuple => [...CLIENT, "n", session];
export const allHeldCounts: RowSpan = below("n");

/** The caller names the type that it has stored. */
export const decodeRow = <T>(stored: Uint8Array): T => jsonValues.decode(stored) as T;

export const encodeRow = (value: object | string | number): Uint8Array => jsonValues.encode(value);

export async function readRow<T>(reader: Pick<RowReader, "get">, key: Tuple): Promise<T | undefined> {
  const stored = await reader.get(key);
  return stored === undefined ? undefined : decodeRow<T>(stored);
}

/** The session or inode with which one of these keys ends. */
export const idIn = (key: Tuple): string => key.at(-1) as string; // as written by the functions above
