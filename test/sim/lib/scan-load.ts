/**
 * Scans that read ahead (`sql/storage/scan-prefetcher.ts`), over a table that is split again and again while money moves between its rows.
 *
 * What must hold: a scan returns each row once, in order, and all rows are of one moment. So their sum is always the same.
 */
import { assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { containsKey } from "../../../src/keyspace/key-range.ts";
import { CatalogStore } from "../../../src/sql/catalog/catalog-store.ts";
import { rowKey } from "../../../src/sql/catalog/table-entries.ts";
import type { SqlSession } from "../../../src/sql/contract/sql-session.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import type { Client, Load } from "./keyspace-loads.ts";
import type { KeyspaceNode } from "./keyspace-scenario.ts";
import { inSession, rowsOf } from "./sql-load.ts";

const ROWS = 24;
const SPLITS_MAX = 4;

export function scanLoad(): Load {
  let isMade = false;
  let splits = 0;

  const work = async ({ random }: Client, session: SqlSession): Promise<void> => {
    if (!isMade) {
      await rowsOf(
        session,
        `create table if not exists purses (id int primary key, n int);
         insert into purses select i, 0 from generate_series(1, ${ROWS}) i on conflict do nothing`,
      );
      isMade = true;
    } else if (random.chance(0.5)) {
      const from = random.between(1, ROWS / 2);
      const to = random.between(ROWS / 2 + 1, ROWS);
      const step = random.between(1, 9);
      const moved = `case id when ${from} then -${step} else ${step} end`;
      await rowsOf(session, `update purses set n = n + ${moved} where id in (${from}, ${to})`);
    } else
      await scan(session, random.pick(["read committed", "repeatable read"]), random.chance(0.5), random.chance(0.4));
  };

  return {
    step: async (client) => {
      if (isMade && splits < SPLITS_MAX && client.random.chance(0.5)) {
        const id = client.random.between(3, ROWS);
        // The nodes of this scenario have a keyspace.
        const call = await client.call(client.anyNode(), (node) => split(node as KeyspaceNode, id));
        if (call.type === "response") splits++;
        else if (call.type === "error")
          assert(
            call.error instanceof AlthingError || call.error instanceof SqlError,
            "a split fails with a code",
            call,
          );
      }
      return (await inSession(client, (session) => work(client, session))).end;
    },
    last: async (client) =>
      !isMade || (await inSession(client, (session) => scan(session, "read committed", false))).end === "committed",
    check: () => undefined,
  };
}

/** `isBatched`: reads the table as many ranges in one request (`txn/gateway/range-batch.ts`). */
async function scan(session: SqlSession, level: string, isAggregate: boolean, isBatched = false): Promise<void> {
  await rowsOf(session, `begin isolation level ${level}`);
  const columns = isAggregate ? "count(*), sum(n)" : "id, n";
  const from = isBatched
    ? `generate_series(0, ${ROWS - 1}, 3) i, lateral (select * from purses where id > i and id <= i + 3) p`
    : "purses where n + id is not null";
  const rows = await rowsOf(session, `select ${columns} from ${from}`).catch((error: unknown) => {
    if (error instanceof SqlError && error.fields.detail?.includes("heap of its thread") === true) return undefined;
    throw error;
  });
  if (rows === undefined) return; // the simulator has ended the query's thread
  const ids = rows.map(([id]) => Number(id));
  const wanted = isAggregate ? [ROWS] : Array.from({ length: ROWS }, (_, i) => i + 1);
  assert(ids.join() === wanted.join(), "scan-ahead/exact-position: a scan returns each row once", { ids });
  const sum = rows.reduce((all, [, n]) => all + Number(n), 0);
  assert(sum === 0, "sql-txn/statement-snapshot: all rows of a scan come from one snapshot", { sum });
}

async function split({ keyspace: { service, admin } }: KeyspaceNode, id: number): Promise<void> {
  const store = new CatalogStore(service);
  const [database] = await store.databases();
  const catalog = await store.current(database?.oid ?? 0);
  const table = catalog.relation("purses", ["public"]);
  assert(table?.kind === "table", "the table was made");
  const key = rowKey(table.rows, [id], catalog.types);
  const holder = (await admin.tablets()).find(({ range }) => containsKey(range, key));
  if (holder !== undefined) await admin.split(holder.tablet, key);
}
