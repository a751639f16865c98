/**
 * The bytes of messages between nodes do not change. Each line of `messages.txt` has a codec, the bytes of a message in
 * hexadecimal, and what they mean. Add lines, and never edit one: nodes of earlier releases send these bytes.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { decodePaxosMessage, encodePaxosMessage } from "../../src/consensus/paxos/messages.ts";
import { decodeRaftMessage, encodeRaftMessage } from "../../src/consensus/raft/messages.ts";
import { decodeCall, encodeCall } from "../../src/database/remote/call-wire.ts";
import { decodePeerFrame, encodePeerFrame } from "../../src/group/peers/frames.ts";
import { invitationFrame } from "../../src/group/peers/invitation-frames.ts";
import { blobRequest } from "../../src/node/files/blob-wire.ts";
import { decodeTabletCall, encodeTabletCall } from "../../src/node/tablets/tablet-call-wire.ts";
import { tabletCommand } from "../../src/txn/tablet/tablet-command-codec.ts";
import { deadlockMessage, tabletRequest, tabletResponse } from "../../src/txn/tablet-wire.ts";

interface AnyCodec {
  decode(bytes: Uint8Array): unknown;
  /** Absent if a decoded message has another type than one to encode. */
  encode?(message: never): Uint8Array;
}

const codecs: Readonly<Record<string, AnyCodec>> = {
  tabletRequest,
  tabletResponse,
  deadlockMessage,
  blobRequest,
  invitationFrame,
  tabletCommand: { decode: (bytes) => tabletCommand.decode(bytes) },
  call: { decode: decodeCall, encode: encodeCall },
  paxos: { decode: decodePaxosMessage, encode: encodePaxosMessage },
  raft: { decode: decodeRaftMessage, encode: encodeRaftMessage },
  tabletCall: { decode: decodeTabletCall, encode: encodeTabletCall },
  frame: {
    decode: decodePeerFrame,
    encode: ({ group, frame }: NonNullable<ReturnType<typeof decodePeerFrame>>) => encodePeerFrame(group, frame),
  },
};

const lines = readFileSync(new URL("messages.txt", import.meta.url), "utf8")
  .trim()
  .split("\n");
const withHex = (_: string, value: unknown): unknown => (value instanceof Uint8Array ? value.toHex() : value);

test.each(Object.entries(codecs))("%s reads and writes the recorded bytes", (name, codec) => {
  const recorded = lines.map((line) => line.split(" ")).filter(([first]) => first === name);
  expect(recorded.length).toBeGreaterThan(0);
  for (const [, hex = "", meaning = ""] of recorded) {
    const message = codec.decode(Uint8Array.from(Buffer.from(hex, "hex")));
    expect(JSON.parse(JSON.stringify(message, withHex))).toEqual(JSON.parse(meaning));
    if (codec.encode !== undefined) expect(codec.encode(message as never).toHex()).toBe(hex);
  }
});
