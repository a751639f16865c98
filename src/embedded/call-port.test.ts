/** Calls over a real message port, both ends in this thread. */
import { MessageChannel } from "node:worker_threads";
import { afterEach, describe, expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { CallClient, type CallHandlers, CallServer, type ServedCall } from "./call-port.ts";

const names = ["echo", "hold", "refuse"] as const;
type Name = (typeof names)[number];

const ends: (() => void)[] = [];
afterEach(() => {
  for (const end of ends.splice(0)) end();
});

function connect(handlers: Partial<CallHandlers<Name>>): CallClient<Name> {
  const { port1, port2 } = new MessageChannel();
  ends.push(() => port1.close());
  new CallServer(port2, names, handlers);
  return new CallClient(port1, names);
}

const bytes = (...values: readonly number[]): Uint8Array => Uint8Array.from(values);
const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe("CallClient.call()", () => {
  test("call-port/settles-once: resolves with the response to its own call, whatever the order of the responses", async () => {
    const held: ServedCall[] = [];
    const port = connect({ echo: (body, call) => call.respond(body), hold: (_, call) => void held.push(call) });
    const slow = port.call("hold", bytes(1));
    expect(await port.call("echo", bytes(2, 3))).toEqual(bytes(2, 3));
    held[0]?.respond(bytes());
    expect(await slow).toEqual(bytes());
  });

  test("call-port/settles-once: fails with the other side's error", async () => {
    const error = new AlthingError("DISK_FULL", "Cannot write", { details: { free: 1 } });
    const port = connect({ refuse: (_, call) => call.fail(error) });
    const failure: unknown = await port.call("refuse", bytes()).catch((reason: unknown) => reason);
    expect(failure).toBeInstanceOf(AlthingError);
    expect(failure).toMatchObject({ code: "DISK_FULL", message: "Cannot write", details: { free: 1 }, retry: "safe" });
  });

  test("call-port/settles-once: close() fails open calls with one reason and later ones with another", async () => {
    const port = connect({ hold: () => undefined });
    const open = port.call("hold", bytes());
    port.close(new Error("unknown"), new Error("closed"));
    await expect(open).rejects.toThrow("unknown");
    await expect(port.call("hold", bytes())).rejects.toThrow("closed");
  });

  test("call-port/in-order: calls begin in their order, also when they need several batches", async () => {
    const seen: number[] = [];
    const port = connect({
      echo: (body, call) => {
        seen.push(new DataView(body.buffer, body.byteOffset).getUint32(0));
        call.respond(bytes());
      },
    });
    const count = 3_000; // of 200 bytes: more than two batches
    const numbered = (i: number): Uint8Array => {
      const body = new Uint8Array(200);
      new DataView(body.buffer).setUint32(0, i);
      return body;
    };
    await Promise.all(Array.from({ length: count }, (_, i) => port.call("echo", numbered(i))));
    expect(seen).toEqual(Array.from({ length: count }, (_, i) => i));
  });

  test("passes options on, and an abort while the call is open", async () => {
    const held: ServedCall[] = [];
    const port = connect({ hold: (_, call) => void held.push(call) });
    const abort = new AbortController();
    port.call("hold", bytes()).catch(() => undefined);
    port.call("hold", bytes(), { timeoutMs: 1.5, urgent: true, signal: abort.signal }).catch(() => undefined);
    port.call("hold", bytes(), { signal: AbortSignal.abort() }).catch(() => undefined);
    while (held.length < 3) await nextTurn();
    const [plain, open, aborted] = held.map((call) => call.options);
    expect(plain).toBeUndefined();
    expect(open).toMatchObject({ timeoutMs: 1.5, urgent: true });
    expect(open?.signal?.aborted).toBe(false);
    expect(aborted?.signal?.aborted).toBe(true);
    abort.abort();
    while (open?.signal?.aborted !== true) await nextTurn();
  });
});

describe("CallServer", () => {
  test("call-port/yields: lets other work in between many calls that arrive together", async () => {
    let turns = 0;
    let isDone = false;
    const count = (): void => {
      turns++;
      if (!isDone) setImmediate(count);
    };
    const port = connect({
      echo: (_, call) => {
        for (const endMs = performance.now() + 0.1; performance.now() < endMs;);
        call.respond(bytes());
      },
    });
    setImmediate(count);
    await Promise.all(Array.from({ length: 1_000 }, () => port.call("echo", bytes())));
    isDone = true;
    expect(turns).toBeGreaterThan(10); // 100 ms of work in slices of 4 ms
  });

  test("call-port/bounded-retention: what was received keeps at most twice its own size in memory", async () => {
    const port = connect({ echo: (body, call) => call.respond(body) });
    const responses = await Promise.all(
      Array.from({ length: 100 }, (_, i) => port.call("echo", new Uint8Array(i === 0 ? 50_000 : 100))),
    );
    for (const response of responses) expect(response.buffer.byteLength).toBeLessThanOrEqual(2 * response.length);
  });
});
