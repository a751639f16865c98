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
import { ByteReader } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { type GroupId, type LogIndex, type Term } from "../../base/ids.ts";
import { messageWriter } from "../../base/slab.ts";
import { logStart, type LogStart } from "../../consensus/contract/core.ts";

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

const { logIndex: index, term } = c;
const variants: c.Variants<PeerFrame> = {
  consensus: { frame: c.rest, ...c.unsent("hasEntries") },
  forward: { part: c.rest },
  "forward-rejected": { reason: c.u8 },
  read: { context: c.varint },
  "read-grant": { context: c.varint, index },
  call: { id: c.varint, control: c.flag, request: c.rest },
  reply: { id: c.varint, ok: c.flag, body: c.rest },
  "snapshot-offer": { snapshot: c.u53, term, start: logStart, meta: c.bytes },
  "snapshot-chunk": { snapshot: c.u53, offset: c.varint, crc: c.u32, last: c.flag, bytes: c.rest },
  "snapshot-progress": { snapshot: c.u53, offset: c.varint, state: c.oneOf(["receiving", "done", "rejected"]) },
  "not-member": { index, term },
  "member-query": {},
};
const kinds = c.variantTable<PeerFrame>(variants, 1);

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

export function encodePeerFrame(group: GroupId, frame: PeerFrame): Uint8Array {
  const { tag, codec } = kinds.of(frame);
  const out = messageWriter(sizeHint(frame)).u8(tag).varint(group);
  codec.write(out, frame);
  return out.finish();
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
    default:
      return 40;
  }
}

/** Throws `BytesError`. Undefined: a kind that a newer version may know. Bodies are views of `bytes`, not copies. */
export function decodePeerFrame(bytes: Uint8Array): { readonly group: GroupId; readonly frame: PeerFrame } | undefined {
  const input = new ByteReader(bytes);
  const codec = kinds.at(input.u8());
  const group = c.groupId.read(input);
  return codec && { group, frame: codec.read(input) };
}
