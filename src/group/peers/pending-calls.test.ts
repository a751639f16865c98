/** Calls between nodes: how they end, and which errors are passed on. */
import { describe, expect, test } from "vitest";
import { AssertionError } from "../../base/assert.ts";
import { BytesError, fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import type { PeerFrame } from "./frames.ts";
import { PendingCalls } from "./pending-calls.ts";

const TWO = nodeId(2);
const options = { control: false, deadlineMs: 100, signal: undefined };

/** Two ends that pass frames to each other; after `cut`, sending fails. */
function pair(): { one: PendingCalls; two: PendingCalls; sent: PeerFrame[]; cut(): void } {
  const sent: PeerFrame[] = [];
  let isCut = false;
  const send = (_: NodeId, frame: PeerFrame): boolean => {
    if (!isCut) sent.push(frame);
    return !isCut;
  };
  const cut = (): void => {
    isCut = true;
  };
  return { one: new PendingCalls(send, () => 1), two: new PendingCalls(send, () => 1), sent, cut };
}

function answerOf(frame: PeerFrame | undefined): Extract<PeerFrame, { type: "reply" }> {
  if (frame?.type !== "reply") throw new Error("not an answer");
  return frame;
}

async function code(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => "ok",
    (error: unknown) => (error instanceof AlthingError ? error.code : String(error)),
  );
}

describe("PendingCalls", () => {
  test("a call gets its own reply, in whatever order replies come", async () => {
    const { one, two, sent } = pair();
    const first = one.call(TWO, utf8("a"), options);
    const second = one.call(TWO, utf8("b"), options);
    const [a, b] = sent.flatMap((f) => (f.type === "call" ? [f.id] : []));
    two.reply(nodeId(1), b ?? 0, Promise.resolve(utf8("B")));
    two.reply(nodeId(1), a ?? 0, Promise.resolve(utf8("A")));
    await settle();
    for (const frame of sent.slice(2)) one.onReply(answerOf(frame));
    one.onReply(answerOf(sent[2])); // a reply that comes twice
    expect([fromUtf8(await first), fromUtf8(await second)]).toEqual(["A", "B"]);
  });

  test("a call is served although a connection with the caller breaks meanwhile (node-calls/reply-to-same-process)", async () => {
    const { one, two, sent } = pair();
    const asked = one.call(TWO, utf8("?"), options);
    two.reply(nodeId(1), 1, Promise.resolve(utf8("!")));
    two.connectionLost(nodeId(1));
    await settle();
    one.onReply(answerOf(sent[1]));
    expect(fromUtf8(await asked)).toBe("!");
  });

  test.each([
    [new AlthingError("DISK_FULL", "Cannot: full"), "DISK_FULL"],
    [new AlthingError("DATA_CORRUPT", "Cannot: broken"), "OUTCOME_UNKNOWN"],
    [new BytesError("short"), "REQUEST_INVALID"],
    [new Error("surprise"), "OUTCOME_UNKNOWN"],
  ])("an error travels as a code that means something elsewhere: %s", async (error, expected) => {
    const { one, two, sent } = pair();
    const asked = one.call(TWO, utf8("?"), options);
    two.reply(nodeId(1), 1, Promise.reject(error));
    await settle();
    one.onReply(answerOf(sent[1]));
    expect(await code(asked)).toBe(expected);
  });

  test("a bug in the handler is reported to the caller and stops the node of the handler", async () => {
    const { two, sent } = pair();
    const unhandled: unknown[] = [];
    const listener = (error: unknown): void => void unhandled.push(error);
    const before = process.listeners("unhandledRejection");
    process.removeAllListeners("unhandledRejection");
    process.on("unhandledRejection", listener);
    try {
      two.reply(nodeId(1), 1, Promise.reject(new AssertionError("a bug")));
      await settle();
      await settle();
    } finally {
      process.off("unhandledRejection", listener);
      for (const one of before) process.on("unhandledRejection", one);
    }
    expect(answerOf(sent[0]).ok).toBe(false);
    expect(unhandled).toEqual([expect.any(AssertionError)]);
  });

  test("no connection, a broken one, a deadline, an abort and a close each have their own error code", async () => {
    const { one, cut } = pair();
    const abort = new AbortController();
    const lost = code(one.call(TWO, utf8("?"), options));
    one.connectionLost(nodeId(3));
    one.connectionLost(TWO);
    const late = code(one.call(TWO, utf8("?"), options));
    const aborted = code(one.call(TWO, utf8("?"), { ...options, deadlineMs: 500, signal: abort.signal }));
    one.expire(99);
    abort.abort();
    one.expire(100);
    const closed = code(one.call(TWO, utf8("?"), options));
    one.close();
    cut();
    const unreachable = code(one.call(TWO, utf8("?"), options));
    expect(await Promise.all([lost, late, aborted, closed, unreachable])).toEqual([
      "OUTCOME_UNKNOWN",
      "TIMEOUT",
      "ABORTED",
      "CLOSED",
      "UNREACHABLE",
    ]);
  });
});
