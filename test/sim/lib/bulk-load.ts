/**
 * Large SQL statements on a small table: with tiny batch sizes each one sorts its writes and ingests them as segments.
 * Each transaction raises the generation `n` of all rows, by an update, by a reload or with a rewrite of the table.
 *
 * What must hold: all rows and index entries always have one generation. It counts every commit that was acknowledged,
 * and no transaction that has failed. In the end all dropped storages are cleared.
 */
import { assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { StorageCleaner } from "../../../src/sql/catalog/dropped-storages.ts";
import type { SqlSession } from "../../../src/sql/contract/sql-session.ts";
import { hasState, SqlError } from "../../../src/sql/sql-error.ts";
import { type BatchSizes, defaultBatchSizes } from "../../../src/sql/storage/batch-sizes.ts";
import type { Client, End, Load } from "./keyspace-loads.ts";
import type { KeyspaceNode } from "./keyspace-scenario.ts";
import { inSession, rowsOf } from "./sql-load.ts";

const ROWS = 8;

/** Every statement is large, and with `segmentBytes` 1 each of its segments has one row. */
export function bulkSizes(segmentBytes: number): BatchSizes {
  return { ...defaultBatchSizes, largeKeys: 1, segmentBytes, sortBytes: 300, sortFanIn: 2, firstPageRows: 3 };
}

const load = (generation: number): string =>
  `insert into bulk select i, ${generation}, ${generation * 100} - i, repeat('ü', 100) from generate_series(1, ${ROWS}) i`;

const BULK_UPDATE = "update bulk set n = n + 1, k = k + 100";

/** The generation of the table. It is read by a scan and through the index, in one snapshot. */
async function generationOf(session: SqlSession): Promise<number> {
  const [row = []] = await rowsOf(
    session,
    `select count(*)::int, min(n), max(n), sum(k + id - 100 * n)::int,
       (select count(*)::int from (select k from bulk where k > -100 order by k) ordered),
       (select min(k) from bulk where k > -100) from bulk`,
  );
  const generation = Number(row[1]);
  const expected = [ROWS, generation, generation, 0, ROWS, 100 * generation - ROWS];
  assert(row.map(Number).join() === expected.join(), "a large transaction is seen whole or not at all", { row });
  return generation;
}

/** Each raises the generation by one. */
const changes: readonly ((session: SqlSession) => Promise<unknown>)[] = [
  (session) => rowsOf(session, BULK_UPDATE),
  (session) => rowsOf(session, `savepoint s; ${BULK_UPDATE}; delete from bulk; rollback to s; ${BULK_UPDATE}`),
  async (session) => {
    await rowsOf(session, `${BULK_UPDATE}; savepoint s`);
    await rowsOf(session, `update bulk set n = 0, k = case id when ${ROWS} then 1000001 else 1000000 + id end`).then(
      () => assert(false, "a duplicate in the last row is found"),
      (error: unknown) => (hasState(error, "23505") ? undefined : Promise.reject(error)),
    );
    await rowsOf(session, "rollback to s");
  },
  ...["truncate bulk", "delete from bulk"].map((remove) => async (session: SqlSession) => {
    // Above READ COMMITTED, the update fails if the snapshot is older than the lock.
    await rowsOf(session, `lock table bulk; ${BULK_UPDATE}`);
    await rowsOf(session, `${remove}; ${load(await generationOf(session))}`);
  }),
  (session) => rowsOf(session, `alter table bulk alter s type text using s || ''; ${BULK_UPDATE}`),
];

export interface BulkTally {
  committed: number;
  /** The transactions that have not failed for certain. */
  possible: number;
  clearedRanges: number;
}

export interface BulkLoad extends Load {
  readonly tally: BulkTally;
  create(client: Client): Promise<End>;
  read(client: Client): Promise<End>;
  /** Runs one of `changes` in a transaction. */
  change(client: Client, kind: number, options?: { readonly node?: number; readonly level?: string }): Promise<End>;
}

export function bulkLoad(): BulkLoad {
  const tally: BulkTally = { committed: 0, possible: 0, clearedRanges: 0 };
  let isMade = false;

  const create = async (client: Client): Promise<End> => {
    const table = "create table if not exists bulk (id int primary key, n int, k int unique, s text)";
    const { end } = await inSession(client, (session) =>
      rowsOf(session, `${table}; ${load(0)} on conflict do nothing`),
    );
    isMade ||= end === "committed";
    return end;
  };

  const change: BulkLoad["change"] = async (
    client,
    kind,
    { node = client.anyNode(), level = "read committed" } = {},
  ) => {
    tally.possible++;
    const work = async (session: SqlSession): Promise<void> => {
      await rowsOf(session, `begin isolation level ${level}`);
      await changes[kind]?.(session);
      await rowsOf(session, "commit");
    };
    const { end } = await inSession(client, work, { node });
    if (end === "committed") tally.committed++;
    if (end === "aborted") tally.possible--;
    return end;
  };

  const read = async (client: Client): Promise<End> => {
    const least = tally.committed;
    const { end, value = least } = await inSession(client, generationOf);
    assert(value >= least && value <= tally.possible, "the generation counts the commits", { value, least, tally });
    return end;
  };

  /** Runs the task that a node runs only every 20 s. Returns the number of storages that are still listed. */
  const clean = (client: Client): Promise<number | undefined> =>
    atNode(client, client.anyNode(), async ({ keyspace: { service }, clock }) => {
      const clearRange: typeof service.clearRange = async (range, marker) => {
        const isCleared = (await service.clearRange?.(range, marker)) === true;
        if (isCleared) tally.clearedRanges++;
        return isCleared;
      };
      const cleaner = new StorageCleaner({ ...service, clearRange }, clock);
      await cleaner.cleanAll();
      return cleaner.backlog;
    });

  return {
    tally,
    create,
    read,
    change,
    step: async (client) => {
      const { random, number } = client;
      if (!isMade) return number === 1 ? await create(client) : "aborted";
      if (number <= 2) {
        const level = random.pick(["read committed", "read committed", "repeatable read", "serializable"]);
        return await change(client, random.below(changes.length), { level });
      }
      if (random.chance(0.2)) await clean(client);
      return await read(client);
    },
    last: async (client) => !isMade || ((await read(client)) === "committed" && (await clean(client)) === 0),
    check: () => undefined,
  };
}

async function atNode<T>(client: Client, node: number, work: (at: KeyspaceNode) => Promise<T>): Promise<T | undefined> {
  // The nodes of this scenario have a keyspace.
  const call = await client.call(node, (at) => work(at as KeyspaceNode));
  if (call.type === "error" && !(call.error instanceof AlthingError || call.error instanceof SqlError))
    throw call.error;
  return call.type === "response" ? call.value : undefined;
}
