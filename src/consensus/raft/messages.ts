/**
 * Raft's messages and their encoding. Entries are sent as they are in the WAL, with the same body and checksum.
 * Source  Ongaro & Ousterhout 2014, figure 2; Ongaro 2014, sections 3.10 (TimeoutNow), 6.4 (ReadIndex), 9.6 (pre-vote).
 *
 * `round` numbers the leader's heartbeat rounds within a term. A response echoes the number, so an old response never
 * confirms a new read (`linearizable-reads.ts`).
 */
import { type ByteReader, BytesError } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { type LogIndex, logIndex, type Term } from "../../base/ids.ts";
import { decodeConfiguration } from "../contract/configuration.ts";
import { type LogRecord, RecordKind } from "../contract/record.ts";

export interface AppendRequest {
  readonly type: "append";
  readonly term: Term;
  readonly round: number;
  readonly previousIndex: LogIndex;
  readonly previousTerm: Term;
  readonly commit: LogIndex;
  readonly entries: readonly LogRecord[];
}

export interface AppendResponse {
  readonly type: "append-response";
  readonly term: Term;
  readonly round: number;
  /** Accepted: up to this index the follower's log equals the leader's, and is durable. */
  readonly match: LogIndex;
  /** If rejected: `previousIndex` of the request; 0 if accepted. */
  readonly rejectedIndex: LogIndex;
  /** If rejected: the highest index at which the logs may match, and its term. */
  readonly hintIndex: LogIndex;
  readonly hintTerm: Term;
}

export interface Heartbeat {
  readonly type: "heartbeat";
  readonly term: Term;
  readonly round: number;
  /** Never above the index that the receiver is known to have. */
  readonly commit: LogIndex;
  /** Only from a resting leader: the time until its next heartbeat (rest/same-patience). */
  readonly nextInMs?: number | undefined;
}

export interface HeartbeatResponse {
  readonly type: "heartbeat-response";
  readonly term: Term;
  readonly round: number;
  /** The last index in the receiver's log, durable or not. It shows the leader that an append was lost. */
  readonly last: LogIndex;
}

export interface VoteRequest {
  readonly type: "vote";
  /** The term in which the sender wants to lead. With `pre` it has not begun that term yet. */
  readonly term: Term;
  readonly pre: boolean;
  /** The old leader sent the sender a TimeoutNow, so receivers need not wait until that leader times out. */
  readonly transfer: boolean;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  /** The data directory that the sender's configuration names for the receiver; 0: none (raft/blank-voter). */
  readonly boundTo: number;
}

export interface VoteResponse {
  readonly type: "vote-response";
  readonly term: Term;
  readonly pre: boolean;
  readonly granted: boolean;
  /** The term of the request. */
  readonly requestTerm: Term;
}

export interface TimeoutNow {
  readonly type: "timeout-now";
  readonly term: Term;
}

export type RaftMessage =
  AppendRequest | AppendResponse | Heartbeat | HeartbeatResponse | VoteRequest | VoteResponse | TimeoutNow;

/** On the wire, a heartbeat with `nextInMs` has its own tag. */
type RestingHeartbeat = Omit<Heartbeat, "type" | "nextInMs"> & { readonly type: "resting"; readonly nextInMs: number };

const ENTRY_OVERHEAD = 24;

/** Written by hand, because every entry passes through it. Indexes are consecutive, so they are not sent. */
const append = new c.Codec<AppendRequest>(
  (out, message) => {
    out.varint(message.term).varint(message.round).varint(message.previousIndex).varint(message.previousTerm);
    out.varint(message.commit).varint(message.entries.length);
    for (const e of message.entries) out.u8(e.kind).varint(e.term).u32(e.chain).u32(e.bodyCrc).bytes(e.body);
  },
  (input) => {
    const [term, round, previousIndex] = [c.term.read(input), input.varint(), c.logIndex.read(input)];
    const [previousTerm, commit, count] = [c.term.read(input), c.logIndex.read(input), c.readCount(input)];
    if (previousIndex + count > Number.MAX_SAFE_INTEGER) throw new BytesError("log index beyond 2^53");
    const entries: LogRecord[] = [];
    for (let i = 1; i <= count; i++) entries.push(readEntry(input, logIndex(previousIndex + i)));
    return { type: "append", term, round, previousIndex, previousTerm, commit, entries };
  },
);

const { term, logIndex: index } = c;
const variants: c.Variants<RaftMessage | RestingHeartbeat> = {
  append,
  "append-response": { term, round: c.varint, match: index, rejectedIndex: index, hintIndex: index, hintTerm: term },
  heartbeat: { term, round: c.varint, commit: index, ...c.unsent("nextInMs") },
  "heartbeat-response": { term, round: c.varint, last: index },
  vote: { term, ...c.flags("pre", "transfer"), lastIndex: index, lastTerm: term, boundTo: c.u53 },
  "vote-response": { term, ...c.flags("pre", "granted"), requestTerm: term },
  "timeout-now": { term },
  resting: { term, round: c.varint, commit: index, nextInMs: c.varint },
};
const raftMessage = c.union<RaftMessage | RestingHeartbeat>(variants, 1).map<RaftMessage>(
  (message) =>
    message.type === "heartbeat" && message.nextInMs !== undefined
      ? { ...message, type: "resting", nextInMs: message.nextInMs }
      : message,
  (message) => (message.type === "resting" ? { ...message, type: "heartbeat" } : message),
);

export function encodeRaftMessage(message: RaftMessage): Uint8Array {
  let size = 48;
  if (message.type === "append") for (const entry of message.entries) size += entry.body.length + ENTRY_OVERHEAD;
  return raftMessage.encodeSized(message, size);
}

/** Throws `BytesError` unless the bytes are as `encodeRaftMessage` writes them. Bodies are views of `frame`. */
export const decodeRaftMessage = (frame: Uint8Array): RaftMessage => raftMessage.decode(frame);

function readEntry(input: ByteReader, index: LogIndex): LogRecord {
  const kind = input.u8();
  if (kind < 1 || kind > 3) throw new BytesError(`not an entry: kind ${kind}`);
  const entryTerm = c.term.read(input);
  const chain = input.u32();
  const bodyCrc = input.u32();
  const body = input.bytes();
  if (kind === RecordKind.configuration && decodeConfiguration(body).quorums !== undefined) {
    // reject it before it reaches a log
    throw new BytesError("Raft supports only majorities");
  }
  // The range check above makes the cast true.
  return { kind: kind as RecordKind, index, term: entryTerm, chain, bodyCrc, body };
}
