/** Events wait for a slow application, up to a limit. */
import { describe, expect, test } from "vitest";
import { ByteReader } from "../base/bytes.ts";
import type { ObservedEvent } from "../ports/observer.ts";
import { decodeData } from "./error-wire.ts";
import { EventQueue } from "./event-calls.ts";

function take(queue: EventQueue): Promise<readonly ObservedEvent[]> {
  return new Promise((resolve, reject) => {
    const respond = (body: Uint8Array): void => {
      const events: ObservedEvent[] = [];
      for (const input = new ByteReader(body); input.remaining > 0;) events.push(decodeData(input.bytes()));
      resolve(events);
    };
    queue.take({ options: undefined, respond, fail: reject });
  });
}

describe("EventQueue", () => {
  test("event-calls/ordered-or-skipped: delivers the events of an event-loop iteration together, in their order", async () => {
    const queue = new EventQueue();
    const taken = take(queue);
    queue.observe({ type: "a" });
    queue.observe({ type: "b", term: 3 });
    expect(await taken).toEqual([{ type: "a" }, { type: "b", term: 3 }]);
    queue.observe({ type: "c" });
    expect(await take(queue)).toEqual([{ type: "c" }]);
  });

  test("event-calls/ordered-or-skipped: leaves events out over its limit, and says how many", async () => {
    const queue = new EventQueue();
    const text = "x".repeat(1024 * 1024);
    for (let i = 0; i < 10; i++) queue.observe({ type: "large", i, text });
    const events = await take(queue);
    expect(events.map(({ type }) => type)).toEqual(["large", "large", "large", "large", "events-skipped"]);
    expect(events.at(-1)).toMatchObject({ level: "warn", count: 6 });
  });

  test("close() responds immediately, and with nothing after the last event", async () => {
    const queue = new EventQueue();
    queue.observe({ type: "last" });
    queue.close();
    expect(await take(queue)).toEqual([{ type: "last" }]);
    expect(await take(queue)).toEqual([]);
  });
});
