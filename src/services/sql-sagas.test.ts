import { expect, test } from "vitest";
import { rowValues } from "../saga/journals/journal-rows.ts";
import { lockExpecting } from "./sql-sagas.ts";

/** A leader that was deposed, or a commit in flight that fails, gives a value on trust that a proof does not. */
async function read(expected: string | undefined, trusted: string | undefined, proved: string | undefined) {
  let proofs = 0;
  const value = await lockExpecting(expected, "default", ["once", "run"], (_keys, onTrust) => {
    if (onTrust !== true) proofs++;
    const found = onTrust === true ? trusted : proved;
    return Promise.resolve([found === undefined ? undefined : rowValues.encode(found)]);
  });
  return { value, proofs };
}

test("sql-sagas/step-once: a step is skipped only for a record that is proved", async () => {
  expect(await read(undefined, "in flight", undefined)).toEqual({ value: undefined, proofs: 1 });
  expect(await read(undefined, "done", "done")).toEqual({ value: "done", proofs: 1 });
});

test("the expected value needs no proof, because the commit confirms it", async () => {
  expect(await read(undefined, undefined, "done")).toEqual({ value: undefined, proofs: 0 });
  expect(await read("live", "live", "ended")).toEqual({ value: "live", proofs: 0 });
});
