/**
 * The records that a consensus core writes to the WAL, and reads back when it starts. A log entry and its record are
 * the same thing: the proposer computes body and checksum once, and they stay the same in messages and on every disk.
 */
import type { LogIndex, Term } from "../../base/ids.ts";

/**
 * The number of a kind says which earlier records a record replaces. So a WAL can also recover kinds that a later
 * version added:
 *
 *   1–7    log entries (Raft): a record replaces the earlier ones at its index and at all higher indexes
 *   8–15   slots (Paxos): a record replaces only the earlier one in the same slot, and slots in between may be missing
 *   16 …   sticky records: only the newest of each kind in a group counts. Before the WAL deletes a segment,
 *          it copies the sticky records that still count into a newer segment
 */
export const RecordKind = {
  /** A batch of commands of the state machine above. */
  command: 1,
  /** The empty entry that a leader appends first in its term. */
  noop: 2,
  /** The members of the group: `encodeConfiguration`. */
  configuration: 3,
  /**
   * Slots: what a Paxos acceptor has accepted. `index` is the slot, `term` the ballot, and the body is the value. The
   * kind also says which kind of entry the value becomes when it is chosen.
   */
  acceptedCommand: 9,
  acceptedNoop: 10,
  acceptedConfiguration: 11,
  /** Sticky. Raft's durable vote: `term` is the current term; the body names the candidate that got the vote. */
  vote: 16,
  /** Sticky. The log begins after `index`; the body is the active configuration there. */
  start: 17,
  /** Sticky. The promise of a Paxos acceptor: `term` is the ballot. */
  promise: 18,
  /** Sticky. Every slot up to `index` is known to be chosen. */
  chosen: 19,
  /** Sticky, written by the host. Entries up to `index` were acknowledged and may be lost; 0: none are. */
  lostEntries: 20,
} as const;
export type RecordKind = (typeof RecordKind)[keyof typeof RecordKind];

const SLOT_KINDS = 8;
const STICKY_KINDS = 16;

export const isEntry = (kind: number): boolean => kind < SLOT_KINDS;
export const isSlot = (kind: number): boolean => kind >= SLOT_KINDS && kind < STICKY_KINDS;
export const isSticky = (kind: number): boolean => kind >= STICKY_KINDS;

export type EntryKind = (typeof RecordKind)["command" | "noop" | "configuration"];
export type SlotKind = (typeof RecordKind)["acceptedCommand" | "acceptedNoop" | "acceptedConfiguration"];

/** The kind of slot for an entry that is accepted and may never be chosen. */
export function acceptedKind(kind: EntryKind): SlotKind {
  switch (kind) {
    case RecordKind.command:
      return RecordKind.acceptedCommand;
    case RecordKind.noop:
      return RecordKind.acceptedNoop;
    case RecordKind.configuration:
      return RecordKind.acceptedConfiguration;
  }
}

export interface LogRecord {
  readonly kind: RecordKind;
  readonly index: LogIndex;
  readonly term: Term;
  /**
   * A hash over the whole log up to this entry (`chainHash`). Two logs with the same chain at an index are identical up
   * to there. Every append checks it, so a replica whose log diverges stops immediately instead of spreading the
   * divergence. In a slot the engine uses this field for its own purpose (`paxos/value.ts`). 0 in sticky records.
   */
  readonly chain: number;
  readonly body: Uint8Array;
  /** CRC-32 of the body, computed once by the proposer. */
  readonly bodyCrc: number;
}

/** The chain of the next entry: previous chain, term and body checksum, mixed to 32 bits (murmur3's finaliser). */
export function chainHash(before: number, recordTerm: number, bodyCrc: number): number {
  let h = Math.imul(before ^ 0x9e3779b9, 0x85ebca6b) ^ recordTerm;
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35) ^ bodyCrc;
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
