import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { Failover } from "./failover.ts";

test.each([
  ["a", "b"],
  ["b", "a"],
])("Failover.run() reports a rejected certificate rather than a node that is down: %s, %s", async (...endpoints) => {
  const attempt = (endpoint: string): Promise<never> => {
    const why = endpoint === "a" ? "its certificate has expired" : "connection refused";
    return Promise.reject(new AlthingError("UNREACHABLE", why, { details: { endpoint, why } }));
  };
  const options = { idempotent: true, readOnly: true, retryForMs: 0 };
  await expect(new Failover(endpoints, new ManualClock()).run(options, attempt)).rejects.toThrow("has expired");
});

test("Failover.run() tries no further endpoint when a hung one has used up the time, and avoids that one", async () => {
  const failover = new Failover(["a", "b", "c"], new ManualClock());
  const attempt = (endpoint: string): Promise<never> => Promise.reject(new AlthingError("TIMEOUT", endpoint));
  const options = { idempotent: true, readOnly: false, retryForMs: 0, isExpired: () => true };
  await expect(failover.run(options, attempt)).rejects.toMatchObject({ code: "TIMEOUT", message: "a" });
  expect(failover.endpoint).toBe("b");
});
