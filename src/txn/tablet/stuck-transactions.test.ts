/** The scan for old intents. With a tablet around it: `state-entry.test.ts`. */
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import type { TransactionId } from "../tablet-protocol.ts";
import { transactionId } from "../transaction-id.ts";
import { StuckTransactions } from "./stuck-transactions.ts";
import type { IntentReport, TabletMachine } from "./tablet-machine.ts";

const AT = timestamp(2_000);

/** A tablet with one intent of each transaction. */
function rig(count: number) {
  const intents = Array.from({ length: count }, (_, i): IntentReport => {
    const key = utf8(`k${String(i).padStart(4, "0")}`);
    const transaction = transactionId({ start: timestamp(1_000 + i), process: 1, counter: i });
    return { key, transaction, attempt: 1, at: AT, anchor: key };
  });
  const query: TabletMachine["query"] = (asked) => {
    if (asked.type !== "intents") throw new Error("the scan asks for intents");
    const range = { from: asked.from, to: undefined };
    return { type: "intents", intents: intents.filter(({ key }) => containsKey(range, key)).slice(0, asked.limit) };
  };
  const suspected = new Set<TransactionId>();
  const stuck = new StuckTransactions({
    machine: { query, state: new NaiveTablet() },
    suspect: ({ transaction }) => void suspected.add(transaction),
  });
  return { intents, suspected, stuck };
}

/** Lets the scan do its steps whenever they are due. */
function pass(stuck: StuckTransactions, untilMs: number): void {
  for (let dueMs = stuck.dueMs; dueMs !== undefined && dueMs <= untilMs; dueMs = stuck.dueMs) stuck.sweep(dueMs);
}

test.each([1, 255, 256, 257, 512, 700])("finds all of %i abandoned transactions, in steps", (count) => {
  const { intents, suspected, stuck } = rig(count);
  stuck.begin(0);
  pass(stuck, 9_000);
  expect(suspected.size).toBe(0); // their gateways may be alive
  pass(stuck, 20_000);
  expect(suspected.size).toBe(count);
  intents.length = 0;
  pass(stuck, 25_000);
  expect(stuck.dueMs).toBeUndefined();
});

test("reads a key once for a request that is queued behind many others", () => {
  const { intents } = rig(1_000);
  const [key, state] = [utf8("k"), new NaiveTablet()];
  const unexpected = (): never => expect.unreachable();
  let reads = 0;
  state.row = () => {
    reads++;
  };
  const stuck = new StuckTransactions({ machine: { query: unexpected, state }, suspect: unexpected });
  const blockers = intents.map(({ transaction }) => ({ transaction, key, anchor: undefined }));
  stuck.blocked(1, [...blockers, ...blockers.slice(0, 1).map((one) => ({ ...one, key: utf8("other") }))], 0);
  stuck.suspectBlockers(1_000);
  expect(reads).toBe(2);
});
