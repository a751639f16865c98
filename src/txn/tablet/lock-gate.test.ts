/** The gate around leadership transfers. With whole nodes: `test/sim/shutdown.test.ts`. */
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { transactionId } from "../transaction-id.ts";
import { LockGate } from "./lock-gate.ts";

test("lock-gate/closed-during-transfer: neither a deadline nor the end of another transfer opens the gate", async () => {
  const gate = new LockGate();
  const transaction = transactionId({ start: timestamp(1), process: 1, counter: 1 });
  gate.close(new Set(), 1_000);
  await gate.closeDuring(async () => {
    expect(gate.admits(transaction, 2_000)).toBe(false);
    await expect(gate.closeDuring(() => Promise.reject(new Error("timeout")))).rejects.toThrow("timeout");
    expect(gate.admits(transaction, 2_000)).toBe(false);
  });
  expect(gate.admits(transaction, 0)).toBe(true);
});

test.each([
  ["passes a gate that waits for a holder", 1, "lease", true],
  ["does not pass directly before the change", 0, "lease", false],
  ["differs from the table lock of a new writer", 1, "table", false],
])("lock-gate/leases-pass: a renewal %s", (_, holders, name, passes) => {
  const gate = new LockGate();
  const idOf = (counter: number) => transactionId({ start: timestamp(1), process: 1, counter });
  gate.close(new Set([idOf(1)].slice(0, holders)), 1_000, (each) => each === "lease");
  gate.exemptIfLease({ type: "lock", transaction: idOf(2), key: utf8(name), strength: "key-share", waitMs: 0 }, 0);
  expect(gate.admits(idOf(2), 0)).toBe(passes);
});
