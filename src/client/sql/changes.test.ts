/** Failures before the first page of a change feed, and idle slots. With a node: `embedded/changes.test.ts`. */
import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { MemoryServer } from "../../sql/session/testing/memory-server.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { openChangeFeed } from "./changes.ts";
import { EMPTY_RESPONSE, type SqlService } from "./sql-service.ts";

const unreachable = new AlthingError("UNREACHABLE", "Cannot connect");
const lost = new SqlError("08006", "the connection was lost");
const busy = new SqlError("55006", "the slot is active");
const missing = new SqlError("42704", "the slot does not exist");
const PAGE = JSON.stringify({ items: [{ type: "commit", position: "0/1", timeMs: 0 }], next: "0/1" });

/** The first item of a feed, or its error. The first calls of `open` and the first reads fail with these errors. */
async function firstItem(opens: (Error | undefined)[], reads: Error[]): Promise<unknown> {
  const unless = <T>(error: Error | undefined, result: T): Promise<T> =>
    error === undefined ? Promise.resolve(result) : Promise.reject(error);
  const service: SqlService = {
    open: () => unless(opens.shift(), 1),
    close: () => Promise.resolve(),
    run: ({ text }) =>
      unless(text.includes("read_changes") ? reads.shift() : undefined, { ...EMPTY_RESPONSE, rows: [[PAGE]] }),
  };
  const context = { service, ports: { clock: new NodeClock(), random: new NodeRandom() }, defaults: {} };
  try {
    for await (const change of openChangeFeed(context, { slot: "s", publications: ["p"] })) return change;
  } catch (error) {
    return error;
  }
  return undefined;
}

test("sql-changes/seamless-reconnect: the first read is retried, also while its lost session has the slot", async () => {
  expect(await firstItem([undefined, unreachable], [lost, busy])).toMatchObject({ type: "commit", position: "0/1" });
});

test("a wrong address, a second consumer and a missing slot are reported without a retry", async () => {
  expect(await firstItem([unreachable], [])).toBe(unreachable);
  expect(await firstItem([], [busy])).toBe(busy);
  expect(await firstItem([], [missing])).toBe(missing);
});

test("sql-changes/seamless-reconnect: an explicit acknowledgment is retried", async () => {
  const failures = [lost];
  const service: SqlService = {
    open: () => Promise.resolve(1),
    close: () => Promise.resolve(),
    run: ({ text }) => {
      const error = text.includes("acknowledge") ? failures.shift() : undefined;
      return error === undefined ? Promise.resolve({ ...EMPTY_RESPONSE, rows: [[PAGE]] }) : Promise.reject(error);
    },
  };
  const context = { service, ports: { clock: new NodeClock(), random: new NodeRandom() }, defaults: {} };
  const feed = openChangeFeed(context, { slot: "s", publications: ["p"], autoAcknowledge: false });
  const iterator = feed[Symbol.asyncIterator]();
  await iterator.next();
  await feed.acknowledge("0/1");
  await iterator.return?.();
  expect(failures).toEqual([]);
});

test("sql-changes/idle-slot: without automatic acknowledgment, only other publications are released", async () => {
  const server = new MemoryServer();
  const [writer, reader, other] = [await server.connect(), await server.connect(), await server.connect()];
  await writer.run(`create table quiet (id int primary key); create publication quiet for table quiet;
    create table busy (id serial primary key); create publication busy for table busy`);
  await writer.run("select pg_create_logical_replication_slot('s', 'pgoutput')");
  const service: SqlService = {
    open: () => Promise.resolve(1),
    close: () => Promise.resolve(),
    run: async ({ text, parameters = [], session }) => {
      const sql = text.replaceAll(/\$(\d)/g, (_, n: string) => `'${parameters[Number(n) - 1]}'`);
      const rows = await (session === undefined ? other : reader).start(sql);
      return { ...EMPTY_RESPONSE, rows: rows.map((row) => [row]) };
    },
  };
  const context = { service, ports: { clock: server.cluster.link.clock, random: new NodeRandom() }, defaults: {} };
  const open = (after?: string) =>
    openChangeFeed(context, { slot: "s", publications: ["quiet"], after, autoAcknowledge: false });
  const releasesBusy = async (): Promise<boolean> => {
    await writer.run("insert into busy default values");
    const [lsn] = await writer.run("select pg_current_wal_lsn()");
    await server.cluster.pass(30_000);
    return (await writer.run(`select confirmed_flush_lsn >= '${lsn}' from pg_replication_slots`))[0] === "t";
  };

  const first = open()[Symbol.asyncIterator]();
  const inserted = first.next();
  expect(await releasesBusy(), "before any commit").toBe(true);
  await writer.run("insert into quiet values (1)");
  await server.until(inserted);
  const { position } = (await server.until(first.next())).value as { position: string };
  void first.next();
  expect(await releasesBusy(), "after a commit that is not acknowledged").toBe(false);
  await server.until(first.return?.());

  const feed = open(position);
  const second = feed[Symbol.asyncIterator]();
  void second.next();
  expect(await releasesBusy(), "after a commit that is only skipped").toBe(false);
  await server.until(feed.acknowledge(position));
  expect(await releasesBusy(), "after its acknowledgment").toBe(true);
  await server.until(second.return?.());
});
