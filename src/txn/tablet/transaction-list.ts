/**
 * Lists the transactions that have prepared or flushed in a tablet, or wait for its locks, for diagnostics.
 * Source  the wait-for graph of Holt 1972, as a list.
 */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import { keyOfName } from "../key-name.ts";
import { anchorOf, isSealed, ownerOf, runOf } from "../runs/run-records.ts";
import type { TransactionId } from "../tablet-protocol.ts";
import { compareAges } from "../transaction-id.ts";
import type { WaitEdge } from "./lock-table.ts";
import type { TabletMachine } from "./tablet-machine.ts";

export interface TransactionSummary {
  readonly transaction: TransactionId;
  /** The state of its record, if the record is in this tablet. Otherwise `prepared`, or the state of its run. */
  readonly state: "waiting" | "flushed" | "sealed" | "prepared" | "staging" | "committed" | "aborted";
  /** undefined until it has prepared or flushed. */
  readonly anchor: Uint8Array | undefined;
  /** Some of the keys on which it has an intent in this tablet, or the start of its run. */
  readonly keys: readonly Uint8Array[];
  readonly waitsFor: readonly { readonly transaction: TransactionId; readonly key: Uint8Array }[];
}

export interface TabletTransactions {
  /** Up to `LISTED_INTENTS_MAX`. */
  readonly intents: number;
  /** Oldest first. */
  readonly transactions: readonly TransactionSummary[];
}

const LISTED_INTENTS_MAX = 1_000;
const LISTED_KEYS_MAX = 16;

type Machine = Pick<TabletMachine, "query" | "state">;

export function listTransactions(machine: Machine, edges: readonly WaitEdge[]): TabletTransactions {
  const found = new Map<TransactionId, { anchor: Uint8Array | undefined; keys: Uint8Array[] }>();
  const report = machine.query({ type: "intents", from: EMPTY_BYTES, limit: LISTED_INTENTS_MAX });
  const intents = report.type === "intents" ? report.intents : [];
  for (const { transaction, anchor, key } of intents) {
    const known = found.get(transaction);
    if (known === undefined) found.set(transaction, { anchor, keys: [key] });
    else if (known.keys.length < LISTED_KEYS_MAX) known.keys.push(key);
  }
  for (const run of machine.state.runs) found.set(ownerOf(run), { anchor: anchorOf(run), keys: [run.span.from] });
  const waits = new Map<TransactionId, TransactionSummary["waitsFor"]>();
  for (const { transaction, holders, name } of edges) {
    const key = keyOfName(name);
    const more = holders.map((holder) => ({ transaction: holder, key }));
    waits.set(transaction, [...(waits.get(transaction) ?? []), ...more]);
    if (!found.has(transaction)) found.set(transaction, { anchor: undefined, keys: [] });
  }
  const transactions = [...found].map(([transaction, { anchor, keys }]): TransactionSummary => {
    const state = anchor === undefined ? "waiting" : stateAt(machine, transaction, anchor);
    return { transaction, state, anchor, keys, waitsFor: waits.get(transaction) ?? [] };
  });
  return {
    intents: intents.length,
    transactions: transactions.sort((a, b) => compareAges(a.transaction, b.transaction)),
  };
}

function stateAt(machine: Machine, transaction: TransactionId, anchor: Uint8Array): TransactionSummary["state"] {
  const run = runOf(machine.state, transaction);
  const undecided = run === undefined ? "prepared" : isSealed(run) ? "sealed" : "flushed";
  if (!containsKey(machine.state.range, anchor)) return undecided;
  const report = machine.query({ type: "record", transaction });
  const state = report.type === "record" ? report.state.type : "none";
  return state === "none" ? undecided : state;
}
