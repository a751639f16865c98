import { expect, it } from "vitest";
import { RunRecord } from "./run-record.ts";
import { SignalQueue } from "./signal-queue.ts";

it("SignalQueue.requestTick() checks each listener once, however many signals are held back", () => {
  const record = new RunRecord();
  const queue = new SignalQueue(() => true);
  for (let index = 0; index < 50; index++) {
    record.apply({ type: "signal", path: `map/${index}/stop` });
    queue.add({ id: String(index), name: "stop", data: undefined, sentMs: 0 });
  }
  for (const operation of record.open) queue.listen(operation, "stop");
  let checks = 0;
  queue.close(() => {
    checks++;
    return false;
  });
  expect(queue.requestTick()).toBe(false);
  expect(checks).toBe(50);
});
