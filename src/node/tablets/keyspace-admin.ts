/**
 * The keyspace operations behind the commands `tablet`, `tx` and `ring`. `admin-service.ts` implements them.
 * Source  what operators ask of other systems: which node has this range, which transaction blocks this one.
 */

import type { GroupId, NodeId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { BranchId, TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import type { NodeRecord } from "../placement/node-records.ts";

export interface TabletInfo extends Omit<TabletDescriptor, "hasStickyEnd" | "bootstrap"> {
  /** The leader's report. Undefined: no leader could be reached. */
  readonly leading: TabletLeaderInfo | undefined;
}

export interface TabletPage {
  readonly offset: number;
  readonly limit: number;
}

export interface TabletLeaderInfo {
  readonly node: NodeId;
  /** The current members of the group. */
  readonly members: readonly { readonly id: NodeId; readonly role: "voter" | "learner" }[];
  readonly sizeBytes: number;
  /** In the last second. */
  readonly requestsPerSecond: number;
  readonly locks: number;
  readonly waiting: number;
  /** Writes that are prepared and not yet decided in this tablet. */
  readonly intents: number;
}

export interface NodeInfo extends Omit<NodeRecord, "fenced"> {
  readonly node: NodeId;
  readonly name: string;
  /** The number of tablets whose descriptors list the node. */
  readonly tablets: number;
}

/** A transaction that has prepared or has a provisional run in some tablet, or waits for a lock. */
export interface TransactionInfo {
  readonly transaction: TransactionId;
  readonly began: Timestamp;
  /** Absent in main. */
  readonly branch?: BranchId;
  /** The node of its gateway. */
  readonly gateway: NodeId;
  /** `flushed`: a large transaction is open, and has rows at tablets. `sealed`: it is committing. */
  readonly state:
    | "open"
    | "waiting"
    | "flushed"
    | "sealed"
    | "prepared"
    | "staging"
    | "committed"
    | "aborted"
    | "forgotten";
  /** The first key that it writes, whose tablet has its record. Undefined until it has prepared or flushed. */
  readonly anchor: Uint8Array | undefined;
  /** Some of the keys on which it has an intent, or the first key of each of its runs. */
  readonly keys: readonly Uint8Array[];
  readonly waitsFor: readonly { readonly transaction: TransactionId; readonly key: Uint8Array }[];
}

export interface TransactionSurvey {
  readonly transactions: readonly TransactionInfo[];
  readonly silentNodes: readonly NodeId[];
}

export interface DrainOptions {
  /** Drain the node even if the data then has fewer copies, or is in fewer zones. Undo it even during a removal. */
  readonly force?: boolean;
}

export interface KeyspaceAdmin {
  /** Those of main, in key order. Empty before the keyspace was created. */
  tablets(): Promise<readonly TabletInfo[]>;
  /** One page of tablets, so that a view of many tablets does not query all their leaders. */
  tabletPage(page: TabletPage): Promise<{ readonly tablets: readonly TabletInfo[]; readonly total: number }>;
  nodes(): readonly NodeInfo[];
  /**
   * Splits a tablet; `at` becomes the first key of the new one. Undefined: at the key that halves it. Resolves when the
   * split is complete. Fails with NOT_FOUND (no such tablet), REQUEST_INVALID (the key is outside or is the tablet's
   * first key, or the tablet has fewer than two keys), CONFLICT (another change of it is in progress), TIMEOUT.
   */
  split(tablet: GroupId, at: Uint8Array | undefined): Promise<{ readonly right: GroupId }>;
  /** Merges a tablet with its right neighbour. Fails as `split` does, and with CONFLICT if it is cancelled. */
  merge(tablet: GroupId): Promise<void>;
  /** Pins the tablet to these nodes; an empty list unpins it. Resolves when it is declared. */
  move(tablet: GroupId, to: readonly NodeId[]): Promise<void>;
  /**
   * Moves all tablets and blobs away from a node, or allows it to hold some again. Resolves when it is declared. Fails
   * with CONFLICT if the other nodes cannot hold as many copies in as many zones, unless it is forced.
   */
  drain(node: NodeId, drained: boolean, options?: DrainOptions): Promise<void>;
  place(node: NodeId, place: { readonly zone?: string; readonly weight?: number }): Promise<void>;

  /** Transactions that block others or wait: flushed, sealed, prepared, staging or waiting. The oldest first. */
  transactions(options?: { readonly limit?: number }): Promise<readonly TransactionInfo[]>;
  /** As `transactions`, with the nodes that have not responded: waits in the tablets that they lead are missing. */
  surveyTransactions(options?: { readonly limit?: number }): Promise<TransactionSurvey>;
  /**
   * Returns the tablets' view of one transaction, or undefined if it has ended or never existed. Fails with NOT_FOUND
   * if only a node that does not respond could know it.
   */
  transaction(id: TransactionId): Promise<TransactionInfo | undefined>;
  /**
   * Resolves a transaction of an unresponsive gateway before its timeout. Fails with CONFLICT if the gateway is alive.
   */
  resolve(id: TransactionId): Promise<"committed" | "aborted" | "forgotten">;
}
