/**
 * The row locks and ticket counters of a leader while they pass to the next one (`lock-handover.ts`). They are rows
 * next to the transaction records, one for each key, so a split or a merge moves them with their keys.
 * Owns    the encoding of these rows, and what the commands `park` and `unpark` do on every replica.
 * Source  locks that are stored with their rows: Peng & Dabek 2010 (Percolator), section 2.2.
 */
import { concatBytes } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import type { Term } from "../../base/ids.ts";
import { containsKey, type KeyRange } from "../../keyspace/key-range.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import { rankOf } from "../lock-strength.ts";
import { strength, transaction } from "../wire-parts.ts";
import type { HeldLock } from "./lock-table.ts";
import type { HandoverCommand, TabletResult } from "./tablet-command.ts";
import type { TicketCounter } from "./ticket-counters.ts";

/** What a leader knows of one key. */
export interface ParkedKey {
  readonly locks: readonly HeldLock[];
  readonly counter: TicketCounter | undefined;
}

/** After the rows of merges (`merge-records.ts`). */
const PREFIX = Uint8Array.of(4);
const ROWS: KeyRange = { from: PREFIX, to: Uint8Array.of(5) };

/** The key of a parked row. undefined: the row is of another kind. */
export const parkedKeyOf = (name: Uint8Array): Uint8Array | undefined =>
  name[0] === PREFIX[0] ? name.subarray(1) : undefined;

const parkedKey = c.struct<ParkedKey>({
  locks: c.list(
    c.struct({
      transaction,
      rank: new c.Codec(c.u8.write, (input) => rankOf(strength.read(input))),
      grant: c.u53,
      epoch: c.varint,
    }),
  ),
  counter: c.optional(c.struct({ version: c.timestamp, next: c.varint, draws: c.varint })),
});

export const encodeParked = (parked: ParkedKey): Uint8Array => parkedKey.encode(parked);

export function* parkedKeys(state: TabletState): Iterable<readonly [key: Uint8Array, parked: ParkedKey]> {
  for (const [name, bytes] of state.rows("record", ROWS)) yield [name.subarray(1), parkedKey.decode(bytes)];
}

/** `term` is the term of the log entry. */
export function applyHandover(state: TabletState, command: HandoverCommand, term: Term): TabletResult {
  if (command.term !== term) return { type: "stale-term" }; // participant/same-term
  if (command.type === "unpark")
    for (const [name] of [...state.rows("record", ROWS)]) state.setRow("record", name, undefined);
  else
    for (const [key, bytes] of command.rows)
      if (containsKey(state.range, key)) state.setRow("record", concatBytes([PREFIX, key]), bytes);
  return { type: "done" };
}
