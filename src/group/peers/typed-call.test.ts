import { expect, test } from "vitest";
import { BytesError } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { CallService, type NodeCalls } from "./node-calls.ts";
import { defineCall } from "./typed-call.ts";

const lengthCall = defineCall(CallService.clock, c.text, c.varint);
const unreachable = new AlthingError("UNREACHABLE", "Cannot call node 2");

/** Node 1 has the handler, node 2 is down, and node 3 responds with no bytes. */
function network(): Pick<NodeCalls, "call"> {
  let served: Parameters<NodeCalls["handle"]>[1] | undefined;
  lengthCall.handle({ handle: (_, handler) => (served = handler) }, (text, from) => text.length + from);
  return {
    call: async (to, _, request) => {
      if (to === 2) throw unreachable;
      return to === 1 && served !== undefined ? await served(request, nodeId(10)) : new Uint8Array(0);
    },
  };
}

test("each() reports the response or the error of every node, in their order", async () => {
  expect(await lengthCall.each(network(), [nodeId(2), nodeId(1)], "abc")).toEqual([
    { node: 2, error: unreachable },
    { node: 1, response: 13 },
  ]);
});

test("each() does not take a malformed response for an unreachable node", async () => {
  await expect(lengthCall.each(network(), [nodeId(3)], "abc")).rejects.toThrow(BytesError);
});
