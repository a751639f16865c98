/**
 * Codecs for the fields that several messages, log entries and rows about transactions have in common.
 * Source  RFC 4506, sections 4.10 and 4.13 (bytes and lists with their length in front).
 */
import * as c from "../base/codec.ts";
import { keyRange } from "../keyspace/key-range.ts";
import {
  type Decision,
  type LockStrength,
  lockStrengths,
  type PreparedState,
  type RecordState,
  type Rejection,
  type RequestOf,
  type TabletResponse,
  type TransactionId,
  type WatchedKey,
} from "./tablet-protocol.ts";
import { decodeTransactionId, encodeTransactionId } from "./transaction-id.ts";

export const transaction: c.Codec<TransactionId> = new c.Codec(encodeTransactionId, decodeTransactionId);
export const transactions: c.Codec<readonly TransactionId[]> = c.list(transaction);
export const keys: c.Codec<readonly Uint8Array[]> = c.list(c.bytes);
export const ranges: c.Codec<PreparedState["spans"]> = c.list(keyRange);
export const strength: c.Codec<LockStrength> = c.oneOf(lockStrengths);
/** Written by hand, because a call for each row would cost a fifth more. */
export const rows: c.Codec<readonly (readonly [Uint8Array, Uint8Array])[]> = new c.Codec(
  (out, all) => {
    out.varint(all.length);
    for (const row of all) out.bytes(row[0]).bytes(row[1]);
  },
  (input) => {
    const all: [Uint8Array, Uint8Array][] = [];
    for (let left = c.readCount(input); left > 0; left--) all.push([input.bytes(), input.bytes()]);
    return all;
  },
);
export const watchedKeys: c.Codec<readonly WatchedKey[]> = c.list(
  c.struct<WatchedKey>({ key: c.bytes, after: c.timestamp, ...c.unsent("to") }),
);

const committed = { attempt: c.varint, at: c.timestamp };
const staging = { ...committed, keys };
const prepared = { description: c.bytes, spans: ranges };

/** In messages. */
export const recordState: c.Codec<RecordState> = c.union({ none: {}, staging, committed, aborted: {}, prepared });
/** In rows and log entries, which have other tags. */
export const storedState: c.Codec<Exclude<RecordState, { readonly type: "none" }>> = c.union({
  aborted: {},
  committed,
  staging,
  prepared,
});

const isDecision = (state: RecordState): state is Decision => state.type === "committed" || state.type === "aborted";
export const decision: c.Codec<Decision> = recordState.check(isDecision, "not a decision");
export const storedDecision: c.Codec<Decision> = storedState.check(isDecision, "not a decision");

const rejection = c.union<Rejection>({
  changed: { key: c.bytes },
  intent: { key: c.bytes, holder: transaction },
  forbidden: {},
});

const span = { transaction, range: keyRange };

/** The requests whose log entries have the same fields. */
export const logged: FieldsByType<
  RequestOf<
    "forbid" | "clear-range" | "flush" | "discard" | "seal-run" | "resolve-run" | "prepare-run" | "mark-prepared"
  >
> = {
  forbid: { transaction, attempt: c.varint, at: c.timestamp, keys },
  "clear-range": { range: keyRange, horizon: c.timestamp },
  flush: {
    transaction,
    attempt: c.varint,
    anchor: c.bytes,
    firstSequence: c.varint,
    since: c.timestamp,
    reportsChanged: c.flag,
    addsData: c.flag,
    segment: c.bytes,
  },
  discard: {
    ...span,
    attempt: c.varint,
    discards: c.list(c.struct({ from: c.varint, to: c.varint, keepsLocks: c.flag })),
  },
  "seal-run": { ...span, attempt: c.varint },
  "resolve-run": { ...span, decision },
  "prepare-run": {
    ...span,
    attempt: c.varint,
    anchor: c.bytes,
    snapshot: c.timestamp,
    protects: ranges,
    reads: ranges,
  },
  "mark-prepared": { ...span, record: c.struct({ type: c.constant("prepared"), ...prepared }) },
};

/** The responses that are also results of log entries. */
export const results: FieldsByType<
  c.Variant<TabletResponse, "write-too-old" | "no" | "wrong-tablet" | "flushed" | "exists">
> = {
  "write-too-old": { after: c.timestamp },
  no: { rejection },
  "wrong-tablet": { range: keyRange, epoch: c.varint },
  flushed: { changed: keys, busy: c.optionalBytes },
  exists: { key: c.bytes },
};

type FieldsByType<T extends { readonly type: string }> = {
  readonly [One in T as One["type"]]: c.Fields<Omit<One, "type">>;
};
