/**
 * Rewrites and new indexes beside writers (design/sql.md#online-schema-changes), while tablets split at the table's
 * storages. Each writer has rows of its own, and a model of them.
 *
 * What must hold: a writer finds exactly the rows of its model, by a scan and by an index. No statement fails for a duplicate, because there never is one. In the
 * end each index has one entry for each row, and no change log or orphaned chunk is left.
 */

import { assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { containsKey } from "../../../src/keyspace/key-range.ts";
import { CatalogStore, storageIdsOf } from "../../../src/sql/catalog/catalog-store.ts";
import type { Table } from "../../../src/sql/catalog/relation.ts";
import type { SqlSession } from "../../../src/sql/contract/sql-session.ts";
import { auditChunks } from "../../../src/sql/session/testing/chunk-audit.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import { entryKey, storagePrefix, tableRange } from "../../../src/sql/storage/row-keys.ts";
import { SqlTransaction } from "../../../src/sql/storage/sql-transaction.ts";
import type { Client, Load } from "./keyspace-loads.ts";
import type { KeyspaceNode } from "./keyspace-scenario.ts";
import { inSession, rowsOf } from "./sql-load.ts";

/** Ids and codes of the writer w are from w × 100 on. */
const OWN = 100;
const IDS = 6;
const SPLITS_MAX = 4;

const TABLES = `create table if not exists turns (writer int primary key, turn int);
  create table if not exists stock (id int primary key, code int unique, n int, note text);
  create index if not exists by_n on stock ((n + 1))`;

const definitions = [
  "alter table stock alter code type numeric using code + 0",
  "alter table stock alter code type int using code + 0",
  "alter table stock alter id type numeric using id + 0",
  "alter table stock alter id type int using id + 0",
  "alter table stock drop if exists twice, add twice int generated always as (n * 2) stored",
  "alter table stock drop if exists tag, add tag serial unique",
  "alter table stock drop constraint if exists stock_pkey",
  "alter table stock drop constraint if exists stock_pkey, add primary key (id)",
  "alter table stock drop constraint if exists late, add constraint late unique (id, code) deferrable",
  "create unique index if not exists by_code on stock ((code + 1)) include (n)",
  "drop index if exists by_code",
];

/** From none to several chunks, if those have a few bytes. */
const noteOf = (n: number): string => `é${n}`.repeat(n % 5);

/** By id. */
type Rows = Map<number, { readonly code: number; readonly n: number }>;

export function rewriteLoad(): Load & { readonly tally: { definitions: number } } {
  /** A transaction writes the number of its model, so the next one finds out whether it has committed. */
  const models: Rows[] = [new Map()];
  const writers = new Set<number>();
  const tally = { definitions: 0 };
  let isMade = false;
  let splits = 0;

  const write = async (client: Client, session: SqlSession): Promise<void> => {
    const { random, number } = client;
    writers.add(number);
    const level = random.pick(["read committed", "read committed", "repeatable read", "serializable"]);
    await rowsOf(session, `begin isolation level ${level}`);
    const rows = new Map(await checked(session, number, models));
    for (let left = random.between(1, 3); left > 0; left--) await rowsOf(session, change(client, rows));
    if (random.chance(0.2)) await rowsOf(session, `savepoint s; ${change(client, new Map(rows))}; rollback to s`);
    await rowsOf(session, `update turns set turn = ${models.push(rows) - 1} where writer = ${number}`);
    await rowsOf(session, random.chance(0.9) ? "commit" : "rollback");
  };

  return {
    tally,
    step: async (client) => {
      if (!isMade) {
        const { end } = await inSession(client, (session) => rowsOf(session, TABLES));
        isMade ||= end === "committed";
        return end;
      }
      if (client.number === 2 && splits < SPLITS_MAX && client.random.chance(0.2)) {
        const place = client.random.below(8);
        if (await atNode(client, (node) => split(node, place))) splits++;
      }
      if (client.number > 1 && client.random.chance(0.97))
        return (await inSession(client, (session) => write(client, session))).end;
      const { end } = await inSession(client, (session) => rowsOf(session, client.random.pick(definitions)));
      if (end === "committed") tally.definitions++;
      return end;
    },
    last: async (client) => {
      if (!isMade) return true;
      const { end } = await inSession(client, async (session) => {
        for (const writer of writers) await checked(session, writer, models);
      });
      return end === "committed" && (await atNode(client, isTidy));
    },
    check: () => undefined,
  };
}

/** The model of a writer, which is compared with its rows. After this no earlier transaction of the writer can commit. */
async function checked(session: SqlSession, writer: number, models: readonly Rows[]): Promise<Rows> {
  const fence = `insert into turns values (${writer}, 0) on conflict (writer) do update set turn = turns.turn returning turn`;
  const model = models[Number((await rowsOf(session, fence))[0]?.[0])];
  assert(model !== undefined, "a turn has its model");
  const wanted = [...model].sort(([a], [b]) => a - b).map(([id, { code, n }]) => [id, code, n, noteOf(n)]);
  for (const by of ["id + 0", "code"]) {
    const own = `${by} >= ${writer * OWN} and ${by} < ${(writer + 1) * OWN}`;
    const found = await rowsOf(session, `select id::int, code::int, n, note from stock where ${own} order by 1`);
    assert(
      JSON.stringify(found) === JSON.stringify(wanted),
      "catch-up/exact-snapshot: the rows are those of the model",
      {
        by,
        found,
        wanted,
      },
    );
  }
  return model;
}

/** Changes the model, and returns SQL that does the same. Codes go from row to row all the time. */
function change({ random, number }: Client, rows: Rows): string {
  const all = Array.from({ length: IDS }, (_, i) => number * OWN + i);
  const [id, other, n] = [random.pick(all), random.pick(all), random.below(1_000)];
  const [row, otherRow] = [rows.get(id), rows.get(other)];
  if (row === undefined) {
    const code = random.pick(all.filter((one) => ![...rows.values()].some((it) => it.code === one)));
    rows.set(id, { code, n });
    return `insert into stock (id, code, n, note) values (${id}, ${code}, ${n}, '${noteOf(n)}')`;
  }
  const way = random.below(4);
  if (way === 0) {
    rows.delete(id);
    return `delete from stock where id = ${id}`;
  }
  if (way === 1 || id === other) {
    rows.set(id, { ...row, n });
    const assigned = `n = ${n}, note = '${noteOf(n)}'`;
    return random.chance(0.5)
      ? `update stock set ${assigned} where id = ${id}`
      : `insert into stock (id, code) values (-${id}, ${row.code}) on conflict (code) do update set ${assigned}`;
  }
  if (otherRow === undefined) {
    rows.set(other, row).delete(id);
    return `update stock set id = ${other} where id = ${id}`;
  }
  rows.set(id, { ...row, code: otherRow.code }).set(other, { ...otherRow, code: row.code });
  const set = (at: number, code: number | null): string => `update stock set code = ${code} where id = ${at}`;
  return [set(id, null), set(other, row.code), set(id, otherRow.code)].join("; ");
}

/** False also if the node has not responded. */
async function atNode(client: Client, work: (node: KeyspaceNode) => Promise<boolean>): Promise<boolean> {
  // The nodes of this scenario have a keyspace.
  const call = await client.call(client.anyNode(), (node) => work(node as KeyspaceNode));
  if (call.type === "error" && !(call.error instanceof AlthingError || call.error instanceof SqlError))
    throw call.error;
  return call.type === "response" && call.value;
}

async function tableAt({ keyspace }: KeyspaceNode): Promise<Table> {
  const store = new CatalogStore(keyspace.service);
  const table = (await store.current((await store.databases())[0]?.oid ?? 0)).relation("stock", ["public"]);
  assert(table?.kind === "table", "the table was made");
  return table;
}

/** In a storage that the table has, or in one of the next. */
async function split(node: KeyspaceNode, place: number): Promise<boolean> {
  const { admin } = node.keyspace;
  const { rows, changeLog = rows.storage } = await tableAt(node);
  const key = entryKey(storagePrefix(changeLog + place), Uint8Array.of(0, 0, 0, 2));
  const holder = (await admin.tablets()).find(({ range }) => containsKey(range, key));
  if (holder !== undefined) await admin.split(holder.tablet, key);
  return holder !== undefined;
}

async function isTidy(node: KeyspaceNode): Promise<boolean> {
  const table = await tableAt(node);
  if ((table.changeLog ?? table.oldLogs) !== undefined) return false; // online-ddl/log-withdrawn
  const transaction = new SqlTransaction(node.keyspace.service, { level: "read-committed", lockTimeoutMs: 0 });
  const reads = transaction.statement();
  const counts: number[] = [];
  try {
    for (const storage of storageIdsOf(table)) {
      let count = 0;
      for await (const page of reads.scan(tableRange(storage))) count += page.length;
      counts.push(count);
    }
    await auditChunks(reads, table.rows.storage);
  } finally {
    transaction.rollBack();
  }
  assert(new Set(counts).size === 1, "index/one-entry-per-row: each index has one entry for each row", { counts });
  return true;
}
