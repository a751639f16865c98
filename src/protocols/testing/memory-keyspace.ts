/**
 * A keyspace for tests of the JSON API and of commands: real transactions over tablets in memory, and a fake
 * administration that returns what the test has set and records the requested changes.
 */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { groupId, type NodeId, nodeId } from "../../base/ids.ts";
import { timestamp } from "../../base/timestamp.ts";
import { encodeKey, type Key } from "../../database/database-key.ts";
import type {
  KeyspaceAdmin,
  NodeInfo,
  TabletInfo,
  TabletPage,
  TransactionInfo,
} from "../../node/tablets/keyspace-admin.ts";
import { Gateway } from "../../txn/gateway/gateway.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import { MemoryLink } from "../../txn/testing/memory-link.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import type { KeyspaceSource } from "../api/api.ts";

const PROCESS = 1;
const TICK_MS = 2;
/** The number of a gateway process on node 1, as in `node/tablets/gateway-process.ts`. */
const NODE_1 = 2 ** 24 + 7;

export interface MemoryKeyspace extends KeyspaceSource {
  readonly admin: FakeAdmin;
  readonly link: MemoryLink;
  readonly gateway: Gateway;
  close(): Promise<void>;
}

/** Its clock follows real time. */
export function memoryKeyspace(): MemoryKeyspace {
  const link = new MemoryLink(["m"]);
  const gateway = new Gateway({ process: PROCESS, link, timestamps: link, clock: link.clock });
  link.listen(PROCESS, (message) => gateway.receive(message));
  let before = performance.now();
  let passing = Promise.resolve();
  const timer = setInterval(() => {
    const now = performance.now();
    const ms = now - before;
    before = now;
    passing = passing.then(() => link.clock.advance(ms));
  }, TICK_MS);
  return {
    admin: new FakeAdmin(),
    service: gateway,
    link,
    gateway,
    close: async () => {
      await gateway.close();
      clearInterval(timer);
      await passing;
    },
  };
}

export const storedKey = (key: Key): Uint8Array => encodeKey("test", key, 1_024);

/** Ids of transactions that are easy to tell apart. Their gateway is on node 1. */
export const transactionNumber = (counter: number): TransactionId =>
  transactionId({
    start: timestamp(1_800_000_000_000_000 + counter),
    process: NODE_1,
    counter,
  });

export function tabletView(
  id: number,
  from: Key | undefined,
  to: Key | undefined,
  more: Partial<TabletInfo> = {},
): TabletInfo {
  return {
    tablet: groupId(id),
    range: {
      from: from === undefined ? EMPTY_BYTES : storedKey(from),
      to: to === undefined ? undefined : storedKey(to),
    },
    epoch: 1,
    replicas: [1, 2, 3].map(nodeId),
    pinned: false,
    change: undefined,
    leading: undefined,
    ...more,
  };
}

export class FakeAdmin implements KeyspaceAdmin {
  /** The requested changes, in order. */
  readonly changes: (readonly unknown[])[] = [];
  tabletViews: readonly TabletInfo[] = [];
  nodeViews: readonly NodeInfo[] = [];
  transactionViews: readonly TransactionInfo[] = [];
  /** The error of the next call. */
  failure: Error | undefined;

  async tabletPage({
    offset,
    limit,
  }: TabletPage): Promise<{ readonly tablets: readonly TabletInfo[]; readonly total: number }> {
    const all = await this.tablets();
    return { tablets: all.slice(offset, offset + limit), total: all.length };
  }

  tablets(): Promise<readonly TabletInfo[]> {
    return this.#respond(this.tabletViews);
  }

  nodes(): readonly NodeInfo[] {
    return this.nodeViews;
  }

  async split(tablet: number, at: Uint8Array | undefined): ReturnType<KeyspaceAdmin["split"]> {
    return await this.#change({ right: groupId(99) }, "split", tablet, at);
  }

  merge(tablet: number): Promise<void> {
    return this.#change(undefined, "merge", tablet);
  }

  move(tablet: number, to: readonly NodeId[]): Promise<void> {
    return this.#change(undefined, "move", tablet, to);
  }

  drain(node: NodeId, drained: boolean, options?: { readonly force?: boolean }): Promise<void> {
    return this.#change(undefined, options?.force === true ? "forced drain" : "drain", node, drained);
  }

  place(node: NodeId, place: { readonly zone?: string; readonly weight?: number }): Promise<void> {
    return this.#change(undefined, "place", node, place);
  }

  transactions({
    limit = Number.POSITIVE_INFINITY,
  }: {
    readonly limit?: number;
  } = {}): Promise<readonly TransactionInfo[]> {
    return this.#respond(this.transactionViews.slice(0, limit));
  }

  async surveyTransactions(options?: { readonly limit?: number }): ReturnType<KeyspaceAdmin["surveyTransactions"]> {
    return { transactions: await this.transactions(options), silentNodes: [] };
  }

  transaction(id: TransactionId): Promise<TransactionInfo | undefined> {
    return this.#respond(this.transactionViews.find(({ transaction }) => transaction === id));
  }

  async resolve(id: TransactionId): ReturnType<KeyspaceAdmin["resolve"]> {
    if ((await this.transaction(id)) === undefined)
      throw new AlthingError("NOT_FOUND", `Cannot resolve ${id}: no node knows it`);
    return await this.#change("aborted" as const, "resolve", id);
  }

  #change<T>(result: T, ...change: readonly unknown[]): Promise<T> {
    this.changes.push(change);
    return this.#respond(result);
  }

  #respond<T>(result: T): Promise<T> {
    const { failure } = this;
    this.failure = undefined;
    return failure === undefined ? Promise.resolve(result) : Promise.reject(failure);
  }
}
