import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { updatePages } from "./run-stream.ts";

test("a stream tolerates transient errors for unavailableMs, and then fails with the last one", async () => {
  const clock = new ManualClock();
  const error = new AlthingError("GROUP_NO_LEADER", "Cannot read: this node was removed from the cluster");
  const fail = (): Promise<never> => Promise.reject(error);
  const source = { journal: { updates: fail, views: fail }, clock, unavailableMs: 10_000 };
  let failure: unknown;
  const follow = async (): Promise<void> => {
    for await (const page of updatePages(source, "run", undefined, new AbortController().signal))
      expect(page).toEqual([]);
  };
  follow().catch((caught: unknown) => {
    failure = caught;
  });
  await clock.advance(9_000);
  expect(failure).toBeUndefined();
  await clock.advance(2_000);
  expect(failure).toBe(error);
});
