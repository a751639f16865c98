/** The bytes that a watch sends. */
import { expect, it } from "vitest";
import { concatBytes } from "../../base/bytes.ts";
import { Event, WatchResponse } from "../../coordination/messages.ts";
import type { WatchListener } from "../../coordination/watch/watch-stream.ts";
import { FRAME_HEADROOM } from "../../wire/grpc.ts";
import type { StreamCall } from "../grpc/method.ts";
import { watchMethod } from "./watch-method.ts";

/** Opens a watch and records its messages in the pieces in which they were sent. */
function open(): { readonly listener: WatchListener; readonly messages: (readonly Uint8Array[])[] } {
  const messages: (readonly Uint8Array[])[] = [];
  let listener: WatchListener | undefined;
  const method = watchMethod(
    {
      open: (given) => {
        listener = given;
        return {
          request: () => undefined,
          pause: () => undefined,
          resume: () => undefined,
          cancelDenied: () => undefined,
          close: () => undefined,
        };
      },
    },
    { may: () => true, denial: () => expect.unreachable(), catchUp: () => expect.unreachable() },
  );
  const call: StreamCall = {
    client: { address: "", token: undefined, certificate: undefined, isForwarded: false },
    timeoutMs: undefined,
    onCancel: () => undefined,
    send: () => true,
    sendFramed: (framed, more = []) => {
      messages.push([framed.subarray(FRAME_HEADROOM), ...more]);
      return true;
    },
    hasSpace: () => true,
    end: () => undefined,
    pause: () => undefined,
    resume: () => undefined,
  };
  if (method.type === "bidi") method.open(call);
  if (listener === undefined) throw new Error("Cannot watch: the method has not opened a stream");
  return { listener, messages };
}

it("watchMethod() encodes a large event once for all its watchers", () => {
  const event = (size: number) => Event.make({ kv: { key: Uint8Array.of(1), value: new Uint8Array(size).fill(7) } });
  const events = [event(10), event(100_000), event(20)];
  const watches = [1, 2].map((watchId) => {
    const watch = open();
    const response = WatchResponse.make({ watchId, header: { revision: 9 }, events: [] });
    watch.listener.onResponse({ ...response, events });
    expect(WatchResponse.decode(concatBytes(watch.messages[0] ?? []))).toEqual({ ...response, events });
    return watch;
  });
  const large = watches.map(({ messages }) => messages[0]?.find((piece) => piece.length >= 100_000));
  expect(large[0]).toBeDefined();
  expect(large[0]).toBe(large[1]);
});
