/** The floor of `tm.run`: what a two-phase commit with its guarantees has to send and to store, without a manager. */
import type pg from "pg";
import { LateBegin } from "../../src/client/resources/late-begin.ts";
import type { Database } from "../../src/database/database.ts";

export const WITNESS_TABLE = 'create table witnesses (xid text collate "C" primary key, state text not null)';
const BEGIN = ["begin", "set local lock_timeout = 5000", "set local idle_in_transaction_session_timeout = 31000"];
/** As in the manager. */
const LINGER_MS = 10;

let xids = 0;

/** Runs one statement in each database, with timeouts and a witness row. `decide` precedes the second phase. */
export async function witnessedCommit(
  pools: readonly pg.Pool[],
  statement: readonly [text: string, values: readonly unknown[]],
  decide?: (xid: string) => Promise<void>,
): Promise<void> {
  const xid = `floor-${xids++}`;
  const clients: pg.PoolClient[] = [];
  for (const pool of pools) {
    const client = await pool.connect();
    clients.push(client);
    const begin = LateBegin.of(client, BEGIN, () => undefined);
    if (begin === undefined) throw new Error("Cannot measure: the client cannot send BEGIN with a statement");
    await begin.query(statement);
  }
  const prepare = `insert into witnesses values ('${xid}', 'done'); prepare transaction '${xid}'`;
  await Promise.all(clients.map((client) => client.query(prepare)));
  await decide?.(xid);
  await Promise.all(clients.map((client) => client.query(`commit prepared '${xid}'`)));
  for (const client of clients) client.release();
}

/** Stores up to `size` decisions in one row. It has no fence, and records no ends. */
export function groupCommit(db: Pick<Database, "put">, size: number): (xid: string) => Promise<void> {
  let group: { xids: string[]; written: PromiseWithResolvers<void>; timer: NodeJS.Timeout } | undefined;
  const write = (): void => {
    if (group === undefined) return;
    const { xids: decided, written, timer } = group;
    group = undefined;
    clearTimeout(timer);
    db.put(["decisions", decided[0] ?? ""], decided).then(() => written.resolve(), written.reject);
  };
  return (xid) => {
    group ??= { xids: [], written: Promise.withResolvers(), timer: setTimeout(write, LINGER_MS) };
    const { promise } = group.written;
    if (group.xids.push(xid) >= size) write();
    return promise;
  };
}
