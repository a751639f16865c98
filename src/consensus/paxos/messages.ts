/**
 * The messages of Multi-Paxos and their encoding. Values are sent as they are in the WAL, with the same body and
 * checksum.
 * Source  Lamport 2001, section 2.2 (`prepare`, `promise`, `accept`, `accepted`); Ongaro 2014, sections 6.4 (`round`: a
 *         confirmation that began after the read arrived), 9.6 (pre-vote) and 3.10 (`timeout-now`).
 *
 * Every message has a two-byte prefix that no other engine uses. So a member that runs another engine is rejected.
 */
import * as c from "../../base/codec.ts";
import { type LogIndex, logIndex } from "../../base/ids.ts";
import { decodeConfiguration } from "../contract/configuration.ts";
import { logStart, type LogStart } from "../contract/core.ts";
import type { Ballot } from "./ballot.ts";
import { readTag, type SlotValue, type ValueDigest, ValueTag } from "./value.ts";

/** Asks whether the receiver would promise a ballot. The response is not binding. */
export interface PreVoteRequest {
  readonly type: "pre-vote";
  readonly attempt: number;
  readonly era: number;
  readonly chosen: LogIndex;
  /** The sender has no slots and no promise (paxos/blank-acceptor). */
  readonly isBlank: boolean;
}

export interface PreVoteResponse {
  readonly type: "pre-vote-response";
  readonly attempt: number;
  readonly granted: boolean;
  readonly promised: Ballot;
  readonly chosen: LogIndex;
}

export interface PaxosPrepare {
  readonly type: "prepare";
  readonly ballot: Ballot;
  /** The proposer knows that every slot up to here is chosen. */
  readonly chosen: LogIndex;
  readonly isBlank: boolean;
  /** The old leader asked the sender to campaign, so receivers need not wait until that leader times out. */
  readonly transfer: boolean;
  /** The receiver has promised already. The message only says that the proposer is still alive. */
  readonly keepAlive: boolean;
}

/** An acceptor's accepted value in one slot. `value` is omitted if it is large. */
export interface Report {
  readonly index: LogIndex;
  readonly ballot: Ballot;
  readonly digest: ValueDigest;
  readonly value: SlotValue | undefined;
}

export interface PaxosPromise {
  readonly type: "promise";
  readonly ballot: Ballot;
  readonly chosen: LogIndex;
  /** Slots up to here are chosen and trimmed: they are no longer in the log. */
  readonly start: LogIndex;
  readonly part: number;
  readonly parts: number;
  readonly reports: readonly Report[];
}

export interface PaxosRejection {
  readonly type: "rejection";
  /** The ballot that was rejected. */
  readonly ballot: Ballot;
  readonly promised: Ballot;
  readonly chosen: LogIndex;
  readonly why: RejectionCause;
}

const rejectionCauses = ["promised", "behind"] as const;
export type RejectionCause = (typeof rejectionCauses)[number];

/** Proposes values for consecutive slots, beginning with `first`. */
export interface PaxosAccept {
  readonly type: "accept";
  readonly ballot: Ballot;
  readonly chosen: LogIndex;
  readonly first: LogIndex;
  readonly values: readonly SlotValue[];
}

export interface PaxosAccepted {
  readonly type: "accepted";
  readonly ballot: Ballot;
  readonly chosen: LogIndex;
  /** Pairs of first and last slot, in any order. */
  readonly ranges: readonly (readonly [LogIndex, LogIndex])[];
}

export interface Heartbeat {
  readonly type: "heartbeat";
  readonly ballot: Ballot;
  readonly round: number;
  readonly chosen: LogIndex;
}

export interface HeartbeatResponse {
  readonly type: "heartbeat-response";
  readonly ballot: Ballot;
  readonly round: number;
  readonly chosen: LogIndex;
  /** The response confirms nothing, because the sender may have lost a promise (paxos/damaged-is-mute). */
  readonly isMute: boolean;
}

/** Requests the chosen values after `after`. `held`: digests of the values that the sender has there, in slot order. */
export interface FetchChosen {
  readonly type: "fetch-chosen";
  readonly after: LogIndex;
  readonly held: readonly { readonly index: LogIndex; readonly digest: ValueDigest }[];
}

export type ChosenValue =
  | { readonly type: "value"; readonly value: SlotValue }
  /** The receiver has this value already. */
  | { readonly type: "held"; readonly digest: ValueDigest };

/** Chosen values of the slots after `after`. None, with `after` below `start`: the sender has trimmed them. */
export interface ChosenValues {
  readonly type: "chosen-values";
  readonly after: LogIndex;
  readonly start: LogIndex;
  readonly chosen: LogIndex;
  readonly values: readonly ChosenValue[];
}

/** Phase 1: requests values that a promise contained only as digests. */
export interface FetchAccepted {
  readonly type: "fetch-accepted";
  readonly ballot: Ballot;
  readonly slots: readonly LogIndex[];
}

export interface AcceptedValues {
  readonly type: "accepted-values";
  readonly ballot: Ballot;
  readonly values: readonly { readonly index: LogIndex; readonly value: SlotValue }[];
}

export interface TimeoutNow {
  readonly type: "timeout-now";
  readonly ballot: Ballot;
}

/** To an acceptor: other members have the state up to `start`, so its log may begin there (paxos/acceptor-trim). */
export interface MoveStart {
  readonly type: "move-start";
  readonly ballot: Ballot;
  readonly start: LogStart;
}

/** To an acceptor whose missing slots are trimmed at the sender: says where the sender's log begins. */
export interface OfferStart {
  readonly type: "offer-start";
  /** The data directory of the sender. */
  readonly directory: number;
  /**
   * The sender is an acceptor too, so paxos/acceptor-trim allows any acceptor this start. Otherwise it only shows how
   * far the sender's own state reaches.
   */
  readonly fromAcceptor: boolean;
  readonly start: LogStart;
}

export type PaxosMessage =
  | PreVoteRequest
  | PreVoteResponse
  | PaxosPrepare
  | PaxosPromise
  | PaxosRejection
  | PaxosAccept
  | PaxosAccepted
  | Heartbeat
  | HeartbeatResponse
  | FetchChosen
  | ChosenValues
  | FetchAccepted
  | AcceptedValues
  | TimeoutNow
  | MoveStart
  | OfferStart;

const ENGINE = 0x70;
const VERSION = 1;
const HEAD_BYTES = 64;
const VALUE_BYTES = 24;

const { term: ballot, logIndex: index, logIndex: chosen } = c;
const digest = c.struct<ValueDigest>({
  tag: c.u8.map<ValueTag>(Number, readTag),
  origin: ballot,
  bodyCrc: c.u32,
  length: c.varint,
});

/** Not a `struct`, because every entry passes through it. */
const value = new c.Codec<SlotValue>(
  (out, { tag, origin, bodyCrc, body }) => out.u8(tag).varint(origin).u32(bodyCrc).bytes(body),
  (input) => {
    const read = { tag: readTag(input.u8()), origin: ballot.read(input), bodyCrc: input.u32(), body: input.bytes() };
    if (read.tag === ValueTag.stop) decodeConfiguration(read.body); // reject it before it reaches a log
    return read;
  },
);

/** Of the value only the body follows, because the digest has the rest. */
const report = new c.Codec<Report>(
  (out, given) => {
    digest.write(out.varint(given.index).varint(given.ballot), given.digest);
    c.optional(c.rest).write(out, given.value?.body);
  },
  (input) => {
    const head = { index: index.read(input), ballot: ballot.read(input), digest: digest.read(input) };
    const { length, ...rest } = head.digest;
    return { ...head, value: c.flag.read(input) ? { ...rest, body: input.raw(length) } : undefined };
  },
);

/** The first slot, and the number of further ones. */
const slotRange = c
  .pair(index, c.varint)
  .check(([first, more]) => Number.isSafeInteger(first + more), "a slot beyond 2^53")
  .map<readonly [LogIndex, LogIndex]>(
    ([first, last]) => [first, last - first],
    ([first, more]) => [first, logIndex(first + more)],
  );

const variants: c.Variants<PaxosMessage> = {
  "pre-vote": { attempt: c.varint, era: c.varint, chosen, isBlank: c.flag },
  "pre-vote-response": { attempt: c.varint, granted: c.flag, promised: ballot, chosen },
  prepare: { ballot, chosen, ...c.flags("isBlank", "transfer", "keepAlive") },
  promise: { ballot, chosen, start: index, part: c.varint, parts: c.varint, reports: c.list(report) },
  rejection: { ballot, promised: ballot, chosen, why: c.oneOf(rejectionCauses) },
  accept: { ballot, chosen, first: index.check((first) => first > 0, "slots begin with 1"), values: c.list(value) },
  accepted: { ballot, chosen, ranges: c.list(slotRange) },
  heartbeat: { ballot, round: c.varint, chosen },
  "heartbeat-response": { ballot, round: c.varint, chosen, isMute: c.flag },
  "fetch-chosen": { after: index, held: c.list(c.struct({ index, digest })) },
  "chosen-values": {
    after: index,
    start: index,
    chosen,
    values: c.list(c.union({ held: { digest }, value: { value } })),
  },
  "fetch-accepted": { ballot, slots: c.list(index) },
  "accepted-values": { ballot, values: c.list(c.struct({ index, value })) },
  "timeout-now": { ballot },
  "move-start": { ballot, start: logStart },
  "offer-start": { directory: c.u53, fromAcceptor: c.flag, start: logStart },
};
const paxosMessage = c
  .prefixed("engine", ENGINE, c.versioned(VERSION, c.union<PaxosMessage>(variants, 1)))
  .check((message) => message.type !== "promise" || message.part < message.parts, "a part beyond the parts");

export function encodePaxosMessage(message: PaxosMessage): Uint8Array {
  let size = HEAD_BYTES;
  if (message.type === "accept") for (const { body } of message.values) size += body.length + VALUE_BYTES;
  return paxosMessage.encodeSized(message, size);
}

/** Throws `BytesError` unless the bytes are as `encodePaxosMessage` writes them. Bodies are views of `frame`. */
export const decodePaxosMessage = (frame: Uint8Array): PaxosMessage => paxosMessage.decode(frame);
