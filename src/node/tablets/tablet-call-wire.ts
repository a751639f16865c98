/**
 * The wire format of the calls between nodes about their tablets, and of the responses. They serve operators
 * (`admin-service.ts`), merges (`merge-driver.ts`) and garbage collection (`gc-controller.ts`).
 * Source  what `keyspace-admin.ts` offers, and the steps of a merge (`txn/tablet/merge-steps.ts`).
 */

import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import type { GroupId } from "../../base/ids.ts";
import { readGroupId, readNodeId } from "../../base/wire-ids.ts";
import { decodeRange, encodeRange } from "../../keyspace/key-range.ts";
import { putLeftMerge, putRightMerge, readLeftMerge, readRightMerge } from "../../txn/tablet/merge-records.ts";
import { decodeCommand, encodeCommand } from "../../txn/tablet/tablet-command-codec.ts";
import type { MergeReport, TabletQuery } from "../../txn/tablet/tablet-machine.ts";
import type { FreeCommand } from "../../txn/tablet/tablet-server.ts";
import type { TransactionSummary } from "../../txn/tablet/transaction-list.ts";
import { decodeDecision, encodeDecision } from "../../txn/tablet/transaction-records.ts";
import type { Decision, TransactionId } from "../../txn/tablet-protocol.ts";
import { decodeTransactionId, encodeTransactionId } from "../../txn/transaction-id.ts";
import { putKeys, readFlag, readKeys, readTag, readTimestamp } from "../../txn/wire-parts.ts";
import type { TabletLeaderInfo } from "./keyspace-admin.ts";

export type TabletCall =
  /** The content of a sealed tablet. Any replica can serve this call. */
  | (Extract<TabletQuery, { readonly type: "content" }> & { readonly tablet: GroupId })
  /** For the oracle's node. One byte, 1: it accepts the tablet's leadership (`LeaderPlacement.admit`). */
  | { readonly type: "admit"; readonly tablet: GroupId; readonly work: number }
  /** For a replica. One byte, 1: it may be given the leadership; 0: its node is shutting down. */
  | { readonly type: "may-lead"; readonly tablet: GroupId }
  // Only the leader serves the other calls.
  | { readonly type: "propose"; readonly tablet: GroupId; readonly command: FreeCommand }
  /** The progress of a merge. */
  | { readonly type: "merge"; readonly tablet: GroupId }
  | { readonly type: "info"; readonly tablet: GroupId }
  /** As `info`, after a round of messages has proved the leadership. Needs the feature `safe-defaults`. */
  | { readonly type: "proved-info"; readonly tablet: GroupId }
  /** Before a planned merge. One byte, 1: the tablet has no locks, and briefly grants none. */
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

/** The first byte of each response. */
export const SERVED = 0;
export const NOT_SERVED = 1;

const VERSION = 1;
const callTags = [
  "info",
  "transactions",
  "settle",
  "middle",
  "merge",
  "content",
  "propose",
  "close-locks",
  "admit",
  "may-lead",
  "proved-info",
] as const;
const states = ["waiting", "prepared", "staging", "committed", "aborted", "flushed", "sealed"] as const;
const roles = ["voter", "learner"] as const;

/** Lists the tablets that a node leads and that have waiting or prepared transactions. No other call has its tag. */
export const BUSY_TABLETS_CALL: Uint8Array = Uint8Array.of(VERSION, 255, 1);

export function encodeTabletIds(tablets: readonly GroupId[]): Uint8Array {
  const out = new ByteWriter(64).varint(tablets.length);
  for (const tablet of tablets) out.varint(tablet);
  return out.finish();
}

export function decodeTabletIds(bytes: Uint8Array): readonly GroupId[] {
  const input = new ByteReader(bytes);
  const tablets: GroupId[] = [];
  for (let left = input.varint(); left > 0; left--) tablets.push(readGroupId(input));
  return tablets;
}

export function encodeTabletCall(call: TabletCall): Uint8Array {
  const out = new ByteWriter(64).u8(VERSION).u8(callTags.indexOf(call.type)).varint(call.tablet);
  switch (call.type) {
    case "info":
    case "proved-info":
    case "close-locks":
    case "may-lead":
    case "middle":
    case "merge":
      break;
    case "content":
      out.u53(call.merge).varint(call.offset).varint(call.bytesMax);
      break;
    case "propose":
      out.raw(encodeCommand(call.command));
      break;
    case "admit":
      out.varint(call.work);
      break;
    case "transactions":
      out.varint(call.limit);
      break;
    case "settle":
      encodeTransactionId(out, call.transaction);
      putKeys(out.bytes(call.anchor), call.keys);
      break;
  }
  return out.finish();
}

/** Throws `BytesError`, as all functions below. */
export function decodeTabletCall(bytes: Uint8Array): TabletCall {
  const input = new ByteReader(bytes.slice()); // the call outlives the message
  if (input.u8() !== VERSION) throw new BytesError("a call of another version");
  const type = callTags[input.u8()];
  const tablet = readGroupId(input);
  if (type === undefined) throw new BytesError("an unknown call");
  switch (type) {
    case "info":
    case "proved-info":
    case "close-locks":
    case "may-lead":
    case "middle":
    case "merge":
      return { type, tablet };
    case "content":
      return { type, tablet, merge: readTimestamp(input), offset: input.varint(), bytesMax: input.varint() };
    case "propose": {
      const command = decodeCommand(input.raw(input.remaining));
      if ("term" in command) {
        throw new BytesError("a command that only a leader may propose");
      }
      return { type, tablet, command };
    }
    case "admit":
      return { type, tablet, work: input.varint() };
    case "transactions":
      return { type, tablet, limit: input.varint() };
    case "settle":
      return { type, tablet, transaction: decodeTransactionId(input), anchor: input.bytes(), keys: readKeys(input) };
  }
}

export function encodeTabletLeaderInfo(view: TabletLeaderInfo): Uint8Array {
  const out = new ByteWriter(64).varint(view.node).varint(view.members.length);
  for (const { id, role } of view.members) out.varint(id).u8(roles.indexOf(role));
  out.u53(view.sizeBytes).varint(view.requestsPerSecond);
  return out.varint(view.locks).varint(view.waiting).varint(view.intents).finish();
}

export function decodeTabletLeaderInfo(bytes: Uint8Array): TabletLeaderInfo {
  const input = new ByteReader(bytes);
  const node = readNodeId(input);
  const members: TabletLeaderInfo["members"][number][] = [];
  for (let left = input.varint(); left > 0; left--) {
    const id = readNodeId(input);
    members.push({ id, role: roles[input.u8()] ?? "learner" });
  }
  const sizeBytes = input.u53();
  const requestsPerSecond = input.varint();
  const [locks, waiting, intents] = [input.varint(), input.varint(), input.varint()];
  return { node, members, sizeBytes, requestsPerSecond, locks, waiting, intents };
}

export function encodeSummaries(summaries: readonly TransactionSummary[]): Uint8Array {
  const out = new ByteWriter(256).varint(summaries.length);
  for (const { transaction, state, anchor, keys, waitsFor } of summaries) {
    encodeTransactionId(out, transaction);
    out.u8(states.indexOf(state)).u8(anchor === undefined ? 0 : 1);
    if (anchor !== undefined) out.bytes(anchor);
    putKeys(out, keys);
    out.varint(waitsFor.length);
    for (const edge of waitsFor) {
      encodeTransactionId(out, edge.transaction);
      out.bytes(edge.key);
    }
  }
  return out.finish();
}

export function decodeSummaries(bytes: Uint8Array): readonly TransactionSummary[] {
  const input = new ByteReader(bytes.slice());
  const summaries: TransactionSummary[] = [];
  for (let left = input.varint(); left > 0; left--) {
    const transaction = decodeTransactionId(input);
    const state = readTag(input, states);
    const anchor = readFlag(input) ? input.bytes() : undefined;
    const keys = readKeys(input);
    const waitsFor: TransactionSummary["waitsFor"][number][] = [];
    for (let edges = input.varint(); edges > 0; edges--) {
      waitsFor.push({ transaction: decodeTransactionId(input), key: input.bytes() });
    }
    summaries.push({ transaction, state, anchor, keys, waitsFor });
  }
  return summaries;
}

export function encodeSettled(decision: Decision | undefined): Uint8Array {
  const out = new ByteWriter(16).u8(decision === undefined ? 0 : 1);
  if (decision !== undefined) encodeDecision(out, decision);
  return out.finish();
}

export function decodeSettled(bytes: Uint8Array): Decision | undefined {
  const input = new ByteReader(bytes);
  return input.u8() === 0 ? undefined : decodeDecision(input);
}

export function encodeMergeReport({ range, epoch, horizon, left, right, contentBytes }: MergeReport): Uint8Array {
  const out = new ByteWriter(128);
  encodeRange(out, range);
  out.varint(epoch).u53(horizon).varint(contentBytes);
  putRightMerge(out, right);
  if (left !== undefined) putLeftMerge(out, left);
  return out.finish();
}

export function decodeMergeReport(bytes: Uint8Array): MergeReport {
  const input = new ByteReader(bytes);
  const range = decodeRange(input);
  const epoch = input.varint();
  const horizon = readTimestamp(input);
  const contentBytes = input.varint();
  const right = readRightMerge(input);
  const left = input.remaining === 0 ? undefined : readLeftMerge(input);
  return { type: "merge", range, epoch, horizon, left, right, contentBytes };
}
