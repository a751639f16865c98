/**
 * Numbers the holders of each user name, in the directory entries `former-user/NAME`.
 *
 * users/name-confers-nothing. Bucket policies, ACLs, subscriptions and client certificates name a user. What they grant
 *     applies to one holder of the name, and never to a later one. A *label* names one holder: `anna`, then `anna#1`.
 * users/bounded-memory. Only a few names without a user keep their entry. The others are merged into the entry with the
 *     empty name, which counts for every name that has neither a user nor an entry. So a number can skip, but never
 *     repeats.
 */
import * as c from "../base/codec.ts";
import type { Directory, DirectoryUpdate } from "../coordination/directory.ts";
import { replaceEntry } from "./entry-updates.ts";
import { FORMER_USER_PREFIX, TOMBSTONE_PREFIX, userRow } from "./user-rows.ts";

export interface FormerUsers {
  /** The number of the current holder, or of the next one. */
  readonly count: number;
  readonly lastRemovedAtMs: number;
}

const formerUsersEntry = c.struct<FormerUsers>({ count: c.varint, lastRemovedAtMs: c.u53 });

export interface NameChanges {
  readonly created?: readonly string[];
  readonly removed?: readonly string[];
  readonly nowMs: number;
}

const UNUSED_NAMES_MAX = 64;
const MERGED = "";
const NONE: FormerUsers = { count: 0, lastRemovedAtMs: 0 };

export function formerUsers(directory: Directory, name: string): FormerUsers {
  const own = stored(directory, name);
  if (own !== undefined || directory.get(userRow(name)) !== undefined) return own ?? NONE;
  const merged = stored(directory, MERGED) ?? NONE;
  // A removal by 0.1.0 has left only a tombstone.
  return directory.get(TOMBSTONE_PREFIX + name) === undefined ? merged : { ...merged, count: merged.count + 1 };
}

function stored(directory: Directory, name: string): FormerUsers | undefined {
  const entry = directory.get(FORMER_USER_PREFIX + name);
  return entry && formerUsersEntry.decode(entry.bytes);
}

/** The updates that must be applied together with the creation or removal of these users. */
export function renumbering(
  directory: Directory,
  { created = [], removed = [], nowMs }: NameChanges,
): readonly DirectoryUpdate[] {
  const next = new Map<string, FormerUsers | undefined>();
  for (const name of created) {
    const former = formerUsers(directory, name);
    if (former.count > 0) next.set(name, former);
  }
  for (const name of removed) {
    const former = formerUsers(directory, name);
    next.set(name, latest([former, { count: former.count + 1, lastRemovedAtMs: Math.floor(nowMs) }]));
  }
  const unused = (removed.length === 0 ? [] : directory.list(FORMER_USER_PREFIX))
    .map(({ name }) => name.slice(FORMER_USER_PREFIX.length))
    .filter((name) => name !== MERGED && !next.has(name) && directory.get(userRow(name)) === undefined);
  if (unused.length >= UNUSED_NAMES_MAX) {
    const merged = unused.slice(0, UNUSED_NAMES_MAX); // users/bounded-memory
    next.set(MERGED, latest([MERGED, ...merged].map((name) => stored(directory, name) ?? NONE)));
    for (const name of merged) next.set(name, undefined);
  }
  const replace = (name: string, to?: FormerUsers): DirectoryUpdate =>
    replaceEntry(directory, FORMER_USER_PREFIX + name, to && formerUsersEntry.encode(to));
  const updates = [...next].map(([name, to]) => replace(name, to));
  return created.length === 0 || next.has(MERGED) ? updates : [...updates, { ...replace(MERGED), changes: [] }];
}

const latest = (all: readonly FormerUsers[]): FormerUsers => ({
  count: Math.max(...all.map(({ count }) => count)),
  lastRemovedAtMs: Math.max(...all.map(({ lastRemovedAtMs }) => lastRemovedAtMs)),
});

export const labelOf = (name: string, { count }: FormerUsers): string => (count === 0 ? name : `${name}#${count}`);

export const nameInLabel = (label: string): string => label.replace(/#\d+$/, "");
