/** The participant of `examples/participant.py` in TypeScript, and servers on loopback. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { DatabaseTransaction } from "../../../database/database-api.ts";
import { httpResource } from "../../../two-phase-commit.ts";
import { formatTxId, formatXid, type Xid } from "../../xid.ts";
import type { BranchCall, Operations } from "../branches.ts";
import type { HttpResourceOptions, ParticipantClient } from "../http-resource.ts";
import { BranchRejected } from "../protocol.ts";

export const SECRET = "sécret";

export type Stock = { readonly free: number; readonly sold: number };
type Order = BranchCall<{ readonly item: string; readonly count: number }>;

export interface StockRows<C> {
  get(db: C, item: string): Promise<Stock | undefined>;
  put(db: C, item: string, stock: Stock): unknown;
}

export const keyspaceRows: StockRows<DatabaseTransaction> = {
  get: (db, item) => db.get<Stock>(item),
  put: (db, item, stock) => db.put(item, stock),
};

export function stockOperations<C>(rows: StockRows<C>): Operations<C> {
  const read = async (db: C, item: string): Promise<Stock> => (await rows.get(db, item)) ?? { free: 10, sold: 0 };
  const add = async (db: C, { item, count }: Order["input"], free: number, sold: number): Promise<number> => {
    const before = await read(db, item);
    const after = { free: before.free + free * count, sold: before.sold + sold * count };
    await rows.put(db, item, after);
    if (after.free < 0) throw new BranchRejected("sold out", { free: before.free }); // after a write, to be rolled back
    return after.free;
  };
  return {
    count: { call: ({ input }: Order, db) => read(db, input.item) },
    reserve: {
      call: ({ input }: Order, db) => add(db, input, -1, 0),
      commit: ({ input }: Order, db) => add(db, input, 0, 1),
      rollback: ({ input }: Order, db) => add(db, input, 1, 0),
    },
  };
}

export async function listen(
  handler: (request: IncomingMessage, response: ServerResponse) => unknown,
): Promise<{ readonly url: string } & AsyncDisposable> {
  const server = createServer((request, response) => void handler(request, response)).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.asyncDispose]: async () => {
      server.close().closeAllConnections();
      await once(server, "close");
    },
  };
}

export const clientOf = (url: string, options: HttpResourceOptions = { secret: SECRET }): ParticipantClient =>
  httpResource(url, options) as ParticipantClient;

let sequence = 0;
export const newXid = (): Xid =>
  formatXid(formatTxId({ log: "3fa85f64", epoch: "00000007c1d2e3f4", sequence: ++sequence }), 1);

/** The options of calls that must not time out. */
export const unhurried: { readonly signal: AbortSignal; readonly timeoutMs: number } = {
  signal: new AbortController().signal,
  timeoutMs: 3_600_000,
};
