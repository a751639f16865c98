/**
 * The messages of Multi-Paxos and their encoding. Values are sent as they are in the WAL, with the same body and
 * checksum.
 * Source  Lamport 2001, section 2.2 (`prepare`, `promise`, `accept`, `accepted`); Ongaro 2014, sections 6.4 (`round`: a
 *         confirmation that began after the read arrived), 9.6 (pre-vote) and 3.10 (`timeout-now`).
 *
 * Every message has a two-byte prefix that no other engine uses. So a member that runs another engine is rejected.
 */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { type LogIndex, logIndex, term } from "../../base/ids.ts";
import { decodeConfiguration, encodeConfiguration } from "../contract/configuration.ts";
import type { LogStart } from "../contract/core.ts";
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

const tags = {
  "pre-vote": 1,
  "pre-vote-response": 2,
  prepare: 3,
  promise: 4,
  rejection: 5,
  accept: 6,
  accepted: 7,
  heartbeat: 8,
  "heartbeat-response": 9,
  "fetch-chosen": 10,
  "chosen-values": 11,
  "fetch-accepted": 12,
  "accepted-values": 13,
  "timeout-now": 14,
  "move-start": 15,
  "offer-start": 16,
} as const satisfies Record<PaxosMessage["type"], number>;

/** The approximate size in bytes of a message with these values. */
const capacityFor = (values: readonly { readonly body: Uint8Array }[]): number => {
  let size = HEAD_BYTES;
  for (const { body } of values) size += body.length + VALUE_BYTES;
  return size;
};

export function encodePaxosMessage(message: PaxosMessage): Uint8Array {
  const capacity = message.type === "accept" ? capacityFor(message.values) : HEAD_BYTES;
  const out = new ByteWriter(capacity).u8(ENGINE).u8(VERSION).u8(tags[message.type]);
  switch (message.type) {
    case "pre-vote":
      return out
        .varint(message.attempt)
        .varint(message.era)
        .varint(message.chosen)
        .u8(message.isBlank ? 1 : 0)
        .finish();
    case "pre-vote-response":
      out.varint(message.attempt).u8(message.granted ? 1 : 0);
      return out.varint(message.promised).varint(message.chosen).finish();
    case "prepare":
      out.varint(message.ballot).varint(message.chosen);
      return out.u8((message.isBlank ? 1 : 0) | (message.transfer ? 2 : 0) | (message.keepAlive ? 4 : 0)).finish();
    case "promise":
      out
        .varint(message.ballot)
        .varint(message.chosen)
        .varint(message.start)
        .varint(message.part)
        .varint(message.parts);
      out.varint(message.reports.length);
      for (const { index, ballot, digest, value } of message.reports) {
        writeDigest(out.varint(index).varint(ballot), digest).u8(value === undefined ? 0 : 1);
        if (value !== undefined) out.raw(value.body);
      }
      return out.finish();
    case "rejection":
      out.varint(message.ballot).varint(message.promised).varint(message.chosen);
      return out.u8(rejectionCauses.indexOf(message.why)).finish();
    case "accept":
      out.varint(message.ballot).varint(message.chosen).varint(message.first).varint(message.values.length);
      for (const value of message.values) writeValue(out, value);
      return out.finish();
    case "accepted":
      out.varint(message.ballot).varint(message.chosen).varint(message.ranges.length);
      for (const [first, last] of message.ranges) out.varint(first).varint(last - first);
      return out.finish();
    case "heartbeat":
      return out.varint(message.ballot).varint(message.round).varint(message.chosen).finish();
    case "heartbeat-response":
      out.varint(message.ballot).varint(message.round).varint(message.chosen);
      return out.u8(message.isMute ? 1 : 0).finish();
    case "fetch-chosen":
      out.varint(message.after).varint(message.held.length);
      for (const { index, digest } of message.held) writeDigest(out.varint(index), digest);
      return out.finish();
    case "chosen-values":
      out.varint(message.after).varint(message.start).varint(message.chosen).varint(message.values.length);
      for (const chosen of message.values) {
        if (chosen.type === "value") writeValue(out.u8(1), chosen.value);
        else writeDigest(out.u8(0), chosen.digest);
      }
      return out.finish();
    case "fetch-accepted":
      out.varint(message.ballot).varint(message.slots.length);
      for (const index of message.slots) out.varint(index);
      return out.finish();
    case "accepted-values":
      out.varint(message.ballot).varint(message.values.length);
      for (const { index, value } of message.values) writeValue(out.varint(index), value);
      return out.finish();
    case "timeout-now":
      return out.varint(message.ballot).finish();
    case "move-start":
      return writeStart(out.varint(message.ballot), message.start).finish();
    case "offer-start":
      return writeStart(out.u53(message.directory).u8(message.fromAcceptor ? 1 : 0), message.start).finish();
  }
}

/** Throws `BytesError` unless the bytes are as `encodePaxosMessage` writes them. Bodies are views of `frame`. */
export function decodePaxosMessage(frame: Uint8Array): PaxosMessage {
  const input = new ByteReader(frame);
  if (input.u8() !== ENGINE) throw new BytesError("a message of another engine");
  const version = input.u8();
  if (version !== VERSION) throw new BytesError(`unknown version of Paxos ${version}`);
  const message = readMessage(input, input.u8());
  input.end();
  return message;
}

function readMessage(input: ByteReader, tag: number): PaxosMessage {
  switch (tag) {
    case tags["pre-vote"]:
      return {
        type: "pre-vote",
        attempt: input.varint(),
        era: input.varint(),
        chosen: readIndex(input),
        isBlank: readFlags(input, 1) === 1,
      };
    case tags["pre-vote-response"]:
      return {
        type: "pre-vote-response",
        attempt: input.varint(),
        granted: readFlags(input, 1) === 1,
        promised: readBallot(input),
        chosen: readIndex(input),
      };
    case tags.prepare: {
      const ballot = readBallot(input);
      const chosen = readIndex(input);
      const flags = readFlags(input, 7);
      const isBlank = (flags & 1) !== 0;
      return { type: "prepare", ballot, chosen, isBlank, transfer: (flags & 2) !== 0, keepAlive: (flags & 4) !== 0 };
    }
    case tags.promise: {
      const ballot = readBallot(input);
      const chosen = readIndex(input);
      const start = readIndex(input);
      const part = input.varint();
      const parts = input.varint();
      if (part >= parts) throw new BytesError("a part beyond the parts");
      return { type: "promise", ballot, chosen, start, part, parts, reports: readMany(input, readReport) };
    }
    case tags.rejection: {
      const ballot = readBallot(input);
      const promised = readBallot(input);
      const chosen = readIndex(input);
      const why = rejectionCauses[input.u8()];
      if (why === undefined) throw new BytesError("unknown rejection reason");
      return { type: "rejection", ballot, promised, chosen, why };
    }
    case tags.accept: {
      const ballot = readBallot(input);
      const chosen = readIndex(input);
      const first = readIndex(input);
      if (first === 0) throw new BytesError("slots begin with 1");
      return { type: "accept", ballot, chosen, first, values: readMany(input, readValue) };
    }
    case tags.accepted:
      return {
        type: "accepted",
        ballot: readBallot(input),
        chosen: readIndex(input),
        ranges: readMany(input, readRange),
      };
    case tags.heartbeat:
      return { type: "heartbeat", ballot: readBallot(input), round: input.varint(), chosen: readIndex(input) };
    case tags["heartbeat-response"]: {
      const ballot = readBallot(input);
      const round = input.varint();
      const chosen = readIndex(input);
      return { type: "heartbeat-response", ballot, round, chosen, isMute: readFlags(input, 1) === 1 };
    }
    case tags["fetch-chosen"]: {
      const after = readIndex(input);
      const held = readMany(input, (from) => ({ index: readIndex(from), digest: readDigest(from) }));
      return { type: "fetch-chosen", after, held };
    }
    case tags["chosen-values"]: {
      const after = readIndex(input);
      const start = readIndex(input);
      const chosen = readIndex(input);
      return { type: "chosen-values", after, start, chosen, values: readMany(input, readChosen) };
    }
    case tags["fetch-accepted"]:
      return { type: "fetch-accepted", ballot: readBallot(input), slots: readMany(input, readIndex) };
    case tags["accepted-values"]: {
      const ballot = readBallot(input);
      const values = readMany(input, (from) => ({ index: readIndex(from), value: readValue(from) }));
      return { type: "accepted-values", ballot, values };
    }
    case tags["timeout-now"]:
      return { type: "timeout-now", ballot: readBallot(input) };
    case tags["move-start"]:
      return { type: "move-start", ballot: readBallot(input), start: readStart(input) };
    case tags["offer-start"]: {
      const directory = input.u53();
      const fromAcceptor = readFlags(input, 1) === 1;
      return { type: "offer-start", directory, fromAcceptor: fromAcceptor, start: readStart(input) };
    }
    default:
      throw new BytesError(`unknown Paxos message ${tag}`);
  }
}

function readMany<Item>(input: ByteReader, read: (input: ByteReader) => Item): Item[] {
  const count = input.varint();
  if (count > input.remaining) throw new BytesError(`${count} items in ${input.remaining} bytes`);
  const items: Item[] = [];
  for (let i = 0; i < count; i++) items.push(read(input));
  return items;
}

function readReport(input: ByteReader): Report {
  const index = readIndex(input);
  const ballot = readBallot(input);
  const digest = readDigest(input);
  if (readFlags(input, 1) === 0) return { index, ballot, digest, value: undefined };
  const { tag, origin, bodyCrc, length } = digest;
  return { index, ballot, digest, value: { tag, origin, bodyCrc, body: input.raw(length) } };
}

function readChosen(input: ByteReader): ChosenValue {
  return readFlags(input, 1) === 1
    ? { type: "value", value: readValue(input) }
    : { type: "held", digest: readDigest(input) };
}

function readRange(input: ByteReader): readonly [LogIndex, LogIndex] {
  const first = readIndex(input);
  return [first, readSum(first, input.varint())];
}

function readSum(first: LogIndex, more: number): LogIndex {
  if (!Number.isSafeInteger(first + more)) throw new BytesError("a slot beyond 2^53");
  return logIndex(first + more);
}

const readIndex = (input: ByteReader): LogIndex => logIndex(input.varint());
const readBallot = (input: ByteReader): Ballot => term(input.varint());

function readFlags(input: ByteReader, max: number): number {
  const flags = input.u8();
  if (flags > max) throw new BytesError(`unknown flags ${flags}`);
  return flags;
}

function writeDigest(out: ByteWriter, digest: ValueDigest): ByteWriter {
  return out.u8(digest.tag).varint(digest.origin).u32(digest.bodyCrc).varint(digest.length);
}

function readDigest(input: ByteReader): ValueDigest {
  const tag = readTag(input.u8());
  return { tag, origin: readBallot(input), bodyCrc: input.u32(), length: input.varint() };
}

function writeStart(out: ByteWriter, { index, term: startTerm, chain, configuration }: LogStart): ByteWriter {
  return out.varint(index).varint(startTerm).u32(chain).bytes(encodeConfiguration(configuration));
}

function readStart(input: ByteReader): LogStart {
  const [index, startTerm, chain] = [readIndex(input), readBallot(input), input.u32()];
  return { index, term: startTerm, chain, configuration: decodeConfiguration(input.bytes()) };
}

function writeValue(out: ByteWriter, value: SlotValue): void {
  out.u8(value.tag).varint(value.origin).u32(value.bodyCrc).bytes(value.body);
}

function readValue(input: ByteReader): SlotValue {
  const tag = readTag(input.u8());
  const value = { tag, origin: readBallot(input), bodyCrc: input.u32(), body: input.bytes() };
  if (tag === ValueTag.stop) decodeConfiguration(value.body); // reject it before it reaches a log
  return value;
}
