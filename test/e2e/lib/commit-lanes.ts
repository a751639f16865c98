/**
 * The lanes of `mixed-load.ts` whose commits span systems.
 *
 * What must hold: a committed order gets exactly one SQL step, one event and one change in the feed. The two databases
 * of a distributed transaction have the same count, which includes every acknowledged transaction.
 */
import type { Change, Client } from "../../../src/client.ts";
import { saga, type TableEvent } from "../../../src/saga.ts";
import { althingResource, openTransactionManager, TransactionHeuristic } from "../../../src/two-phase-commit.ts";
import { check, type Lane, LIMIT_MS, WAIT } from "./lane.ts";
import { until } from "./until.ts";

const ORDERS_KEPT = 200;

interface Order {
  readonly id: number;
  readonly steps: number;
  readonly events: number;
}

export const orderSagas = [
  saga("order", async (ctx, id: number) => {
    await ctx.sql("count", (sql) => sql`update orders set steps = steps + 1 where id = ${id}`);
  }),
  saga("ordered", { on: { table: "orders", events: ["insert"] } }, async (ctx, event: TableEvent<Order>) => {
    await ctx.sql("count", (sql) => sql`update orders set events = events + 1 where id = ${event.new?.id}`);
  }),
] as const;

/** Call it before an engine opens with `orderSagas`. */
export async function createOrders({ sql }: Client): Promise<void> {
  await sql.exec("create table orders (id int primary key, steps int default 0, events int default 0)");
  await sql.exec("create publication new_orders for table orders with (publish = 'insert')");
  await sql.exec("select pg_create_logical_replication_slot('mixed', 'pgoutput')");
}

export function orderLane({ sql }: Client): Lane {
  const [acknowledged, fed] = [new Set<number>(), new Set<number>()];
  let feed: AsyncIterator<Change<Order>> | undefined;
  let after: string | undefined;

  const readTransaction = async (): Promise<void> => {
    const changes =
      feed ?? sql.changes<Order>({ slot: "mixed", publications: ["new_orders"], after })[Symbol.asyncIterator]();
    feed = undefined; // an iterator ends with its error
    for (const ids: number[] = []; ;) {
      const next = await changes.next();
      if (next.done === true) throw new Error("the change feed has ended");
      if (next.value.type === "insert") ids.push(next.value.new.id);
      if (next.value.type !== "commit") continue;
      for (const id of ids) {
        check(!fed.has(id), `the change feed has repeated order ${id}`);
        fed.add(id);
      }
      [feed, after] = [changes, next.value.position];
      return;
    }
  };
  const verify = async (): Promise<void> => {
    const processed = async (): Promise<readonly Order[] | undefined> => {
      const rows = await sql.query<Order>("select id, steps, events from orders", [], WAIT);
      for (const row of rows) check(row.steps <= 1 && row.events <= 1, `work was repeated: ${JSON.stringify(row)}`);
      return rows.every(({ steps, events }) => steps === 1 && events === 1) ? rows : undefined;
    };
    const ids = new Set(
      (await until("the step and the event of each order", LIMIT_MS, processed, 200)).map(({ id }) => id),
    );
    for (const id of acknowledged) check(ids.has(id), `order ${id} is lost`);
    for (const id of ids) while (!fed.has(id)) await readTransaction();
  };
  const step = async (n: number): Promise<void> => {
    await sql.transaction(async (tx) => {
      await tx`insert into orders (id) values (${n})`;
      await tx`select althing.start('order', to_jsonb(${n}::int), ${`order-${n}`})`;
    }, WAIT);
    acknowledged.add(n);
    await verify();
    for (const id of acknowledged) if (id < n - ORDERS_KEPT) acknowledged.delete(id);
    await sql.query("delete from orders where id < $1 and steps = 1 and events = 1", [n - ORDERS_KEPT], WAIT);
  };
  return { name: "orders", pauseMs: 300, step, verify };
}

/** The clients are connected to different databases. The decision log is in the same cluster. */
export async function twoPhaseLane(first: Client, second: Client): Promise<Lane & AsyncDisposable> {
  for (const { sql } of [first, second]) await sql.exec("create table tally (n int); insert into tally values (0)");
  const resources = { first: althingResource(first.sql), second: althingResource(second.sql) };
  const tm = await openTransactionManager({ log: first, resources, retentionMs: 5 * 60_000 });
  let acknowledged = 0;
  const step = async (): Promise<void> => {
    const running = tm.run(async (tx) => {
      const increment = "update tally set n = n + 1 returning n";
      const [a] = await (await tx.use("first")).query<{ n: number }>(increment);
      const [b] = await (await tx.use("second")).query<{ n: number }>(increment);
      return [a?.n ?? 0, b?.n ?? 0] as const;
    });
    const {
      value: [a, b],
    } = await running.catch((error: unknown) => {
      check(!(error instanceof TransactionHeuristic), String(error));
      throw error;
    });
    check(a === b && a > acknowledged, `the databases count ${a} and ${b}, after ${acknowledged} was acknowledged`);
    acknowledged = a;
  };
  return { name: "two-phase", pauseMs: 300, step, [Symbol.asyncDispose]: () => tm.close() };
}
