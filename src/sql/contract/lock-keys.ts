/** The keys of advisory locks and catalog leases, as far as a tablet must recognize them. */

/** The prefix of `advisoryKey` without the database, with one character per byte. */
const PREFIX = "\x60\0\0\0\0\xff\xff\xff\xfd";
const NAME_OFFSET = PREFIX.length + 4;
const HINTS = ["queue ", "presence ", "waiter "];
/** The same for the gate of `catalog/lease-rows.ts`. */
const LEASE_PREFIX = "\x60\0\0\0\0\xff\xff\xff\xf0";

/**
 * Whether `name`, a key with one character per byte, is the queue of an advisory lock, the presence of its holder or
 * the private key of a waiter. A session may hold row locks on them indefinitely, and is not harmed by their loss
 * (design/sql.md#sequences-and-advisory-locks).
 */
export function isAdvisoryHint(name: string): boolean {
  return name.startsWith(PREFIX) && HINTS.some((kind) => name.startsWith(kind, NAME_OFFSET));
}

/** Whether `name` is the key that a transaction locks first to create or extend a catalog lease. */
export const isLeaseGate = (name: string): boolean =>
  name.length === LEASE_PREFIX.length + 4 && name.startsWith(LEASE_PREFIX);
