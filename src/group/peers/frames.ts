/**
 * The frames that nodes exchange. A frame is `kind, group, body`. A frame of an unknown kind is reported and ignored,
 * so that a newer version can add kinds. Kinds from 244 up belong to the connection: `removed-nodes.ts`, streams
 * (`streams/stream-frames.ts`), pieces and marks (`frame-multiplexer.ts`), `relay.ts` and heartbeats (`peers.ts`).
 *
 * Frames may overtake each other, except within a channel, which is a FIFO queue (`channelOf`):
 *
 *   channel of a group  frames                        what depends on their order
 *   entries             `consensus` with entries      An entry that overtakes another one is rejected, and both are
 *                                                     resent (duty 3 of `consensus/contract/core.ts`).
 *   forwards            `forward`                     The commands of a session have consecutive numbers. After a gap
 *                                                     the leader rejects them, and the follower resends them all.
 *   snapshots           `snapshot-offer`, `-chunk`    A chunk without its offer, or after a gap, is discarded.
 *   none                all others                    Nothing. Heartbeats, votes, acknowledgements and read responses
 *                                                     carry the term, round or context that they belong to. Calls and
 *                                                     replies carry ids, and a caller that needs an order waits for the
 *                                                     reply: calls were never ordered, because a node may have two
 *                                                     connections to another one.
 */
import { ByteReader, BytesError } from "../../base/bytes.ts";
import { type GroupId, groupId, type LogIndex, logIndex, type Term, term } from "../../base/ids.ts";
import { messageWriter } from "../../base/slab.ts";
import type { LogStart } from "../../consensus/contract/core.ts";
import { decodeStart, encodeStart } from "../replica.ts";

export type PeerFrame =
  /** A message of the consensus core. `hasEntries` only selects its channel, and is not sent. */
  | { readonly type: "consensus"; readonly frame: Uint8Array; readonly hasEntries?: boolean }
  /** A follower's commands for the leader's next entry (`batch.ts`). */
  | { readonly type: "forward"; readonly part: Uint8Array }
  /** The forwarded commands were rejected: none of them will be executed. */
  | { readonly type: "forward-rejected"; readonly reason: number }
  | { readonly type: "read"; readonly context: number }
  /** `index` 0: not granted; the follower has to retry. */
  | { readonly type: "read-grant"; readonly context: number; readonly index: LogIndex }
  | { readonly type: "call"; readonly id: number; readonly control: boolean; readonly request: Uint8Array }
  | { readonly type: "reply"; readonly id: number; readonly ok: boolean; readonly body: Uint8Array }
  | {
      readonly type: "snapshot-offer";
      readonly snapshot: number;
      readonly term: Term;
      readonly start: LogStart;
      readonly meta: Uint8Array;
    }
  | {
      readonly type: "snapshot-chunk";
      readonly snapshot: number;
      readonly offset: number;
      readonly crc: number;
      readonly last: boolean;
      readonly bytes: Uint8Array;
    }
  /** The receiver has everything below `offset`. `done`: it has installed the snapshot. */
  | {
      readonly type: "snapshot-progress";
      readonly snapshot: number;
      readonly offset: number;
      readonly state: "receiving" | "done" | "rejected";
    }
  /** As of this committed entry, the node that gets this frame is not a member. */
  | { readonly type: "not-member"; readonly index: LogIndex; readonly term: Term }
  /** "Am I still a member?" The response is `not-member`, or nothing. */
  | { readonly type: "member-query" };

const kinds = {
  consensus: 1,
  forward: 2,
  "forward-rejected": 3,
  read: 4,
  "read-grant": 5,
  call: 6,
  reply: 7,
  "snapshot-offer": 8,
  "snapshot-chunk": 9,
  "snapshot-progress": 10,
  "not-member": 11,
  "member-query": 12,
} as const satisfies Record<PeerFrame["type"], number>;

/** The kinds from here on belong to the connection, and to no group. */
const CONNECTION_KINDS = 244;

/** True for handshakes, streams, pieces, marks and heartbeats, which are lost only if the connection is. */
export function isConnectionFrame(bytes: Uint8Array): boolean {
  return (bytes[0] ?? 0) >= CONNECTION_KINDS;
}

/** The channels of one group. */
export const Channel = { entries: 0, forwards: 1, snapshots: 2 } as const;
export type Channel = (typeof Channel)[keyof typeof Channel];
const CHANNELS = 4;

export function channelId(group: GroupId, channel: Channel): number {
  return group * CHANNELS + channel;
}

/** The channel within which a frame stays ordered. Undefined: it may overtake all others. */
export function channelOf(group: GroupId, frame: PeerFrame): number | undefined {
  switch (frame.type) {
    case "consensus":
      return frame.hasEntries === true ? channelId(group, Channel.entries) : undefined;
    case "forward":
      return channelId(group, Channel.forwards);
    case "snapshot-offer":
    case "snapshot-chunk":
      return channelId(group, Channel.snapshots);
    case "forward-rejected":
    case "read":
    case "read-grant":
    case "call":
    case "reply":
    case "snapshot-progress":
    case "not-member":
    case "member-query":
      return undefined;
  }
}

const progressStates = ["receiving", "done", "rejected"] as const;

export function encodePeerFrame(group: GroupId, frame: PeerFrame): Uint8Array {
  const out = messageWriter(sizeHint(frame)).u8(kinds[frame.type]).varint(group);
  switch (frame.type) {
    case "consensus":
      return out.raw(frame.frame).finish();
    case "forward":
      return out.raw(frame.part).finish();
    case "forward-rejected":
      return out.u8(frame.reason).finish();
    case "read":
      return out.varint(frame.context).finish();
    case "read-grant":
      return out.varint(frame.context).varint(frame.index).finish();
    case "call":
      return out
        .varint(frame.id)
        .u8(frame.control ? 1 : 0)
        .raw(frame.request)
        .finish();
    case "reply":
      return out
        .varint(frame.id)
        .u8(frame.ok ? 1 : 0)
        .raw(frame.body)
        .finish();
    case "snapshot-offer":
      out.u53(frame.snapshot).varint(frame.term);
      encodeStart(out, frame.start);
      return out.bytes(frame.meta).finish();
    case "snapshot-chunk":
      out.u53(frame.snapshot).varint(frame.offset).u32(frame.crc);
      return out
        .u8(frame.last ? 1 : 0)
        .raw(frame.bytes)
        .finish();
    case "snapshot-progress":
      return out.u53(frame.snapshot).varint(frame.offset).u8(progressStates.indexOf(frame.state)).finish();
    case "not-member":
      return out.varint(frame.index).varint(frame.term).finish();
    case "member-query":
      return out.finish();
  }
}

function sizeHint(frame: PeerFrame): number {
  switch (frame.type) {
    case "consensus":
      return frame.frame.length + 12;
    case "forward":
      return frame.part.length + 12;
    case "call":
      return frame.request.length + 24;
    case "reply":
      return frame.body.length + 24;
    case "snapshot-chunk":
      return frame.bytes.length + 48;
    case "snapshot-offer":
      return frame.meta.length + 1024;
    case "forward-rejected":
    case "read":
    case "read-grant":
    case "snapshot-progress":
    case "not-member":
    case "member-query":
      return 40;
  }
}

/** Throws `BytesError`. Undefined: a kind that a newer version may know. Bodies are views of `bytes`, not copies. */
export function decodePeerFrame(bytes: Uint8Array): { readonly group: GroupId; readonly frame: PeerFrame } | undefined {
  const input = new ByteReader(bytes);
  const kind = input.u8();
  const number = input.varint();
  if (number === 0) throw new BytesError("a frame without a group");
  const group = groupId(number);
  const frame = decodeBody(kind, input);
  return frame === undefined ? undefined : { group, frame };
}

function decodeBody(kind: number, input: ByteReader): PeerFrame | undefined {
  const rest = (): Uint8Array => input.raw(input.remaining);
  switch (kind) {
    case kinds.consensus:
      return { type: "consensus", frame: rest() };
    case kinds.forward:
      return { type: "forward", part: rest() };
    case kinds["forward-rejected"]:
      return { type: "forward-rejected", reason: input.u8() };
    case kinds.read:
      return { type: "read", context: input.varint() };
    case kinds["read-grant"]:
      return { type: "read-grant", context: input.varint(), index: logIndex(input.varint()) };
    case kinds.call:
      return { type: "call", id: input.varint(), control: input.u8() === 1, request: rest() };
    case kinds.reply:
      return { type: "reply", id: input.varint(), ok: input.u8() === 1, body: rest() };
    case kinds["snapshot-offer"]: {
      const snapshot = input.u53();
      const offerTerm = term(input.varint());
      const start = decodeStart(input);
      return { type: "snapshot-offer", snapshot, term: offerTerm, start, meta: input.bytes() };
    }
    case kinds["snapshot-chunk"]: {
      const snapshot = input.u53();
      const offset = input.varint();
      const crc = input.u32();
      return { type: "snapshot-chunk", snapshot, offset, crc, last: input.u8() === 1, bytes: rest() };
    }
    case kinds["snapshot-progress"]: {
      const snapshot = input.u53();
      const offset = input.varint();
      const state = progressStates[input.u8()];
      if (state === undefined) throw new BytesError("unknown snapshot state");
      return { type: "snapshot-progress", snapshot, offset, state };
    }
    case kinds["not-member"]:
      return { type: "not-member", index: logIndex(input.varint()), term: term(input.varint()) };
    case kinds["member-query"]:
      return { type: "member-query" };
    default:
      return undefined;
  }
}
