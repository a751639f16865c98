/**
 * The wire format of the calls between nodes about their tablets, and of the responses. They serve operators
 * (`admin-service.ts`), merges (`merge-driver.ts`) and garbage collection (`gc-controller.ts`).
 * Source  what `keyspace-admin.ts` offers, and the steps of a merge (`txn/tablet/merge-steps.ts`).
 */

import { concatBytes, equalBytes } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import type { GroupId } from "../../base/ids.ts";
import { CallService } from "../../group/peers/node-calls.ts";
import { type CallFamily, defineCalls } from "../../group/peers/typed-call.ts";
import { keyRange } from "../../keyspace/key-range.ts";
import { leftMerge, rightMerge } from "../../txn/tablet/merge-records.ts";
import type { TabletResult } from "../../txn/tablet/tablet-command.ts";
import { decodeResult, encodeResult, tabletCommand } from "../../txn/tablet/tablet-command-codec.ts";
import type { MergeReport, TabletQuery } from "../../txn/tablet/tablet-machine.ts";
import type { FreeCommand } from "../../txn/tablet/tablet-server.ts";
import type { TransactionSummary } from "../../txn/tablet/transaction-list.ts";
import type { Decision, TransactionId } from "../../txn/tablet-protocol.ts";
import { keys, storedDecision, transaction } from "../../txn/wire-parts.ts";
import type { TabletLeaderInfo } from "./keyspace-admin.ts";

export type TabletCall =
  /** The content of a sealed tablet. Any replica can serve this call. */
  | (Extract<TabletQuery, { readonly type: "content" }> & { readonly tablet: GroupId })
  /** For the oracle's node. True: it accepts the tablet's leadership (`LeaderPlacement.admit`). */
  | { readonly type: "admit"; readonly tablet: GroupId; readonly work: number }
  /** For a replica. True: it may be given the leadership. False: its node is shutting down. */
  | { readonly type: "may-lead"; readonly tablet: GroupId }
  // Only the leader serves the other calls.
  | { readonly type: "propose"; readonly tablet: GroupId; readonly command: FreeCommand }
  /** The progress of a merge. */
  | { readonly type: "merge"; readonly tablet: GroupId }
  | { readonly type: "info"; readonly tablet: GroupId }
  /** As `info`, after a round of messages has proved the leadership. Needs the feature `safe-defaults`. */
  | { readonly type: "proved-info"; readonly tablet: GroupId }
  /** Before a planned merge. True: the tablet has no locks, and briefly grants none. */
  | { readonly type: "close-locks"; readonly tablet: GroupId }
  /** The key at which a split would halve the tablet. Empty: it has fewer than two keys. */
  | { readonly type: "middle"; readonly tablet: GroupId }
  | { readonly type: "transactions"; readonly tablet: GroupId; readonly limit: number }
  /** Determines the outcome of a transaction, or ends it. For the tablet with the transaction's record. */
  | {
      readonly type: "settle";
      readonly tablet: GroupId;
      readonly transaction: TransactionId;
      readonly anchor: Uint8Array;
      readonly keys: readonly Uint8Array[];
    };

/** Undefined: the caller has to try another replica. */
export interface TabletResponses
  extends Record<"admit" | "may-lead" | "close-locks", boolean | undefined>,
    Record<"content" | "middle", Uint8Array | undefined>,
    Record<"info" | "proved-info", TabletLeaderInfo | undefined> {
  readonly propose: TabletResult | undefined;
  readonly merge: MergeReport | undefined;
  readonly transactions: readonly TransactionSummary[] | undefined;
  /** Without a decision, the transaction is forgotten. */
  readonly settle: { readonly decision?: Decision | undefined } | undefined;
  readonly busy: readonly GroupId[];
}

/** The first byte of each response about one tablet. */
export const SERVED = 0;
export const NOT_SERVED = 1;

const VERSION = 1;

/** Lists the tablets that a node leads and that have waiting or prepared transactions. No other call has its tag. */
export const BUSY_TABLETS_CALL: Uint8Array = Uint8Array.of(VERSION, 255, 1);

const tablet = c.groupId;
const tabletCall = c.versioned(
  VERSION,
  c.union<TabletCall>({
    info: { tablet },
    transactions: { tablet, limit: c.varint },
    settle: { tablet, transaction, anchor: c.bytes, keys },
    middle: { tablet },
    merge: { tablet },
    content: { tablet, merge: c.timestamp, offset: c.varint, bytesMax: c.varint },
    propose: {
      tablet,
      command: tabletCommand.check(
        (command): command is FreeCommand => !("term" in command),
        "a command that only a leader may propose",
      ),
    },
    "close-locks": { tablet },
    admit: { tablet, work: c.varint },
    "may-lead": { tablet },
    "proved-info": { tablet },
  }),
);

export const encodeTabletCall = (call: TabletCall): Uint8Array => tabletCall.encode(call);
/** The result is a copy, as it outlives the message. Throws `BytesError`. */
export const decodeTabletCall = (bytes: Uint8Array): TabletCall => tabletCall.decode(bytes.slice());

// Responses

export const tabletIds: c.Codec<readonly GroupId[]> = c.list(tablet);

export const leaderInfo: c.Codec<TabletLeaderInfo> = c.struct({
  node: c.nodeId,
  members: c.list(c.struct({ id: c.nodeId, role: c.oneOf(["voter", "learner"]) })),
  sizeBytes: c.u53,
  requestsPerSecond: c.varint,
  locks: c.varint,
  waiting: c.varint,
  intents: c.varint,
});

export const summaries: c.Codec<readonly TransactionSummary[]> = c.list(
  c.struct<TransactionSummary>({
    transaction,
    state: c.oneOf(["waiting", "prepared", "staging", "committed", "aborted", "flushed", "sealed"]),
    anchor: c.optional(c.copiedBytes),
    keys: c.list(c.copiedBytes),
    waitsFor: c.list(c.struct({ transaction, key: c.copiedBytes })),
  }),
);

export const settled: c.Codec<Decision | undefined> = c.optional(storedDecision);

export const mergeReport: c.Codec<MergeReport> = c.struct({
  type: c.constant("merge"),
  range: keyRange,
  epoch: c.varint,
  horizon: c.timestamp,
  contentBytes: c.varint,
  right: rightMerge,
  left: c.trailing(leftMerge),
});

const served = <T>(body: c.MessageCodec<T>): c.MessageCodec<T | undefined> => ({
  encode: (value) =>
    value === undefined ? Uint8Array.of(NOT_SERVED) : concatBytes([Uint8Array.of(SERVED), body.encode(value)]),
  decode: (bytes) => (bytes[0] === SERVED ? body.decode(bytes.subarray(1)) : undefined),
});

export type TabletsCall = TabletCall | { readonly type: "busy" };

export const tabletCalls: CallFamily<TabletsCall, TabletResponses> = defineCalls<TabletsCall, TabletResponses>(
  CallService.tabletCalls,
  {
    encode: (call) => (call.type === "busy" ? BUSY_TABLETS_CALL : encodeTabletCall(call)),
    decode: (bytes) => (equalBytes(bytes, BUSY_TABLETS_CALL) ? { type: "busy" } : decodeTabletCall(bytes)),
  },
  {
    info: served(leaderInfo),
    transactions: served(summaries),
    settle: served(c.struct<{ readonly decision?: Decision | undefined }>({ decision: settled })),
    middle: served(c.rest),
    merge: served(mergeReport),
    content: served(c.rest),
    propose: served({ encode: encodeResult, decode: decodeResult }),
    "close-locks": served(c.flag),
    admit: served(c.flag),
    "may-lead": served(c.flag),
    "proved-info": served(leaderInfo),
    busy: tabletIds,
  },
);
