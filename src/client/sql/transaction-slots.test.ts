import { expect, test } from "vitest";
import { TransactionSlots } from "./transaction-slots.ts";

test("transaction-slots/nested-proceed: nested transactions take turns, and the last one frees the slot", async () => {
  const slots = new TransactionSlots(1);
  const admitted: number[] = [];
  for (const [session = 0, ...enclosing] of [[1], [2], [11, 1], [12, 1], [111, 1, 11]])
    void Promise.resolve(slots.enter(session, enclosing)).then(() => admitted.push(session));
  const afterLeaving = async (session: number): Promise<readonly number[]> => {
    slots.leave(session);
    await Promise.resolve();
    return admitted.splice(0);
  };
  expect([await afterLeaving(0), slots.sharing]).toEqual([[1, 11, 111], 2]);
  expect(await afterLeaving(11)).toEqual([]);
  expect(await afterLeaving(111)).toEqual([12]);
  expect([await afterLeaving(1), slots.sharing]).toEqual([[], 0]);
  expect(await afterLeaving(12)).toEqual([2]);
});
