import { expect, onTestFinished, test, vi } from "vitest";
import type { SagaEvent } from "../../saga/engine/engine-options.ts";
import { standbyHeartbeat } from "./standby-heartbeat.ts";

test("a heartbeat thread that has failed is replaced at a later heartbeat", async () => {
  const events: SagaEvent[] = [];
  // Each thread fails when it loads its connector.
  const standby = standbyHeartbeat({ postgres: "not a URL" }, (event) => events.push(event), 0);
  onTestFinished(() => standby.close());
  await vi.waitFor(() => expect(events).toHaveLength(1), 20_000);
  standby.cover("worker", 1_000);
  await vi.waitFor(() => expect(events).toHaveLength(2), 20_000);
  expect(events).toMatchObject([{ type: "heartbeat-thread-failed" }, { type: "heartbeat-thread-failed" }]);
}, 60_000);
