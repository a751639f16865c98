import { describe, expect, it } from "vitest";
import { awaited } from "./maybe-promise.ts";
import { type Producer, ProducerCursor } from "./producer.ts";

function* letters(second: Promise<string> | string, events: string[]): Producer<readonly string[]> {
  try {
    yield ["a"];
    yield [yield* awaited(second)];
    yield ["c"];
  } finally {
    events.push(yield* awaited(typeof second === "string" ? "closed" : Promise.resolve("closed")));
  }
}

describe("ProducerCursor", () => {
  it("creates no promise unless the producer waits", () => {
    const events: string[] = [];
    const cursor = new ProducerCursor(letters("b", events));
    expect([cursor.next(), cursor.next(), cursor.close(), cursor.next()]).toEqual([["a"], ["b"], undefined, undefined]);
    expect(events).toEqual(["closed"]);
  });

  it("runs calls in order, and closes only after a pending call", async () => {
    const events: string[] = [];
    const { promise, resolve } = Promise.withResolvers<string>();
    const cursor = new ProducerCursor(letters(promise, events));
    const calls = [cursor.next(), cursor.next(), cursor.next(), cursor.close()].map((call) => Promise.resolve(call));
    await Promise.resolve();
    expect(events).toEqual([]);
    resolve("b");
    expect(await Promise.all(calls)).toEqual([["a"], ["b"], ["c"], undefined]);
    expect(events).toEqual(["closed"]);
  });

  it("throws a rejection into the producer", async () => {
    const events: string[] = [];
    const failing = Promise.reject(new Error("lost"));
    const iterate = async (): Promise<void> => {
      for await (const batch of new ProducerCursor(letters(failing, events))) events.push(...batch);
    };
    await expect(iterate()).rejects.toThrow("lost");
    expect(events).toEqual(["a", "closed"]);
  });
});
