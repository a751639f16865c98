import { expect, test } from "vitest";
import { nodeId } from "../../base/ids.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import { clockOffsets } from "./clock-offset.ts";

test.each([
  [0, 400, 0],
  [3_000, 1, 2_999],
  [-3_000, 1, -2_999],
  [300, 400, 0],
])("a clock %i ms ahead, %i ms away, is reported as %i (clock-offset/lower-bound)", async (ahead, delay, expected) => {
  let nowMs = 1e12;
  const handlers: Parameters<NodeCalls["handle"]>[1][] = [];
  const calls: NodeCalls = {
    handle: (_, handler) => void handlers.push(handler),
    notify: () => undefined,
    call: async (to, _, request) => {
      nowMs += delay;
      const response = await handlers[0]?.(request, to);
      nowMs += delay;
      return response ?? request;
    },
  };
  clockOffsets(calls, { wallMs: () => nowMs });
  expect(await clockOffsets(calls, { wallMs: () => nowMs + ahead })(nodeId(1))).toBe(expected);
});
