/**
 * DDL concurrently with DML under catalog leases (design/sql.md#catalog-leases), while tablets split inside the catalog
 * and the tables.
 *
 * One client stores a rising generation number with DDL: in a column default, in a view, or in a table that it
 * truncates. Another one creates and drops indexes, and locks a table. The other clients write and read, and wait in
 * the middle of their transactions.
 *
 * What must hold:
 * - A statement shows at least the generation that was acknowledged before it began, even if it never commits.
 * - A transaction that has locked rows of a table does not commit after DDL on that table was acknowledged. The
 *   exception is SERIALIZABLE without writes, which commits at its snapshot: it has seen one generation of each kind.
 * - An index has one entry for each row. A writer with a stale catalog would leave it incomplete.
 * - No row appears in a table while a transaction that commits has it locked in SHARE mode.
 */
import { assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { containsKey } from "../../../src/keyspace/key-range.ts";
import { defaultLink } from "../../../src/sim/network/topology.ts";
import { CatalogStore } from "../../../src/sql/catalog/catalog-store.ts";
import { LeaseRows } from "../../../src/sql/catalog/lease-rows.ts";
import type { SqlSession } from "../../../src/sql/contract/sql-session.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import { entryKey, storagePrefix, tableRange } from "../../../src/sql/storage/row-keys.ts";
import { SqlTransaction } from "../../../src/sql/storage/sql-transaction.ts";
import type { Client, End, Load } from "./keyspace-loads.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, shapeOf } from "./keyspace-scenario.ts";
import { splitAndGather, steadyNetwork, story } from "./read-stories.ts";
import { inSession, rowsOf } from "./sql-load.ts";

const TABLES = `create table if not exists items (id int primary key, n int, g int default 0);
  create table if not exists events (n int);
  create table if not exists marks (id int primary key, g int);
  insert into items (id, n) select id, 0 from generate_series(1, 8) id on conflict do nothing;
  insert into marks values (1, 0) on conflict do nothing`;
const FIRST_VIEW = "create or replace view shown as select id, 0 as g from items";
const SPLITS_MAX = 6;

const carriers = ["default", "view", "table"] as const;
type Carrier = (typeof carriers)[number];

const storeGeneration: Readonly<Record<Carrier, (g: number) => string>> = {
  default: (g) => `alter table items alter g set default ${g}`,
  view: (g) => `create or replace view shown as select id, ${g} as g from items`,
  table: (g) => `begin; truncate marks; insert into marks values (1, ${g}); commit`,
};

const showGeneration: Readonly<Record<Carrier, readonly ((id: number) => string)[]>> = {
  default: [
    (id) => `update items set g = default where id = ${id} returning g`,
    (id) => `update items set g = default where id = ${id}; select g from items where id = ${id}`,
    (id) => `update items set g = default where id = ${id}; select g from items where id + 0 = ${id}`,
  ],
  view: [(id) => `select g from shown where id = ${id}`, () => "select g from shown limit 1"],
  table: [
    () => "select g from marks where id = 1",
    () => "select g from marks where id = 1 for key share",
    () => "select g from marks where id = 1 for share",
  ],
};

const indexChanges = [
  "create index if not exists events_n on events (n)",
  "create index if not exists items_n on items (n)",
  "create index concurrently if not exists items_n on items (n)",
  "begin; drop index if exists events_n; create index events_n on events (n); commit",
  "begin; drop index if exists items_n; create index items_n on items (n); commit",
  "drop index if exists events_n, items_n",
  "truncate events",
];

export interface CatalogTally {
  definitions: number;
  generationsShown: number;
  indexChecks: number;
}

/** Each pause is long enough for the others to elect leaders and to expire the node's lease. */
const pausesInTurn = [0, 1, 2].map(
  (i) => ({ type: "pause", atMs: 2_000 + 2_700 * i, node: 3 - i, forMs: 2_200 }) as const,
);

/** Leases of 0.3 to 1.2 s, so that pauses and partitions outlast them. */
export function catalogRun(seed: number, load: Load = catalogLoad()): KeyspaceRunOptions {
  const { tuning, ...shape } = shapeOf(seed);
  const pauses = ["pause", "pause", "short-pause", "partition", "reset-partition", "crash", "clock-jump"] as const;
  return {
    ...shape,
    ...(seed % 4 === 0 ? {} : { faults: seed % 4 === 1 ? pausesInTurn : pauses }),
    tuning: { ...tuning, controller: {} },
    catalogLeases: { leaseMs: 300 * (1 + (seed % 4)), checksMin: 1, pauseMs: seed % 2 === 0 ? 0 : 20 },
    leaseMs: seed % 3 === 2 ? 120 : 0,
    operations: ["merge", "merge", "move", "gather"],
    // On the slowest links a run would contain hardly any DDL.
    ...(seed % 4 === 0 ? {} : { network: { link: defaultLink } }),
    durationMs: 10_000,
    commitsMin: 30,
    loads: [load],
    clients: 6,
  };
}

/** `isCalm`: tablets split only at the start, and no transaction has a reason to fail. */
export function catalogLoad(isCalm = false): Load & { readonly tally: CatalogTally } {
  const tally: CatalogTally = { definitions: 0, generationsShown: 0, indexChecks: 0 };
  const acknowledged: Record<Carrier, number> = { default: 0, view: 0, table: 0 };
  let [generation, splits, isMade] = [0, 0, false];

  const define = async (client: Client): Promise<End> => {
    const { random } = client;
    await client.sleep(random.below(client.number === 1 ? 150 : 1_000)); // so that the nodes have leases again
    const carrier = client.number === 1 ? random.pick([...carriers, "default"] as const) : undefined;
    if (carrier === undefined && random.chance(0.25)) return await lockAndCount(client);
    const g = ++generation;
    const text = carrier === undefined ? random.pick(indexChanges) : storeGeneration[carrier](g);
    if (/drop|truncate events/.test(text) && (await checkIndexes(client))) tally.indexChecks++;
    // A statement with an unknown outcome has its timestamp already, so it cannot replace a later generation.
    const { end } = await inSession(client, (session) => rowsOf(session, text));
    if (end === "committed") tally.definitions++;
    if (end === "committed" && carrier !== undefined) acknowledged[carrier] = g;
    return end;
  };

  const work = async (client: Client, session: SqlSession): Promise<void> => {
    const { random } = client;
    const level = isCalm || random.chance(0.6) ? "read committed" : random.pick(["repeatable read", "serializable"]);
    const id = random.between(1, 8); // one row, so that the writers do not deadlock
    const began = { ...acknowledged };
    /** The generations of the tables that the transaction has locked. */
    const locked = new Map<Carrier, number>();
    const seen = new Map<Carrier, Set<number>>();
    let hasWritten = false;
    await rowsOf(session, `begin isolation level ${level}`);
    for (let left = random.between(1, 4); left > 0; left--) {
      const n = random.below(1_000);
      if (random.chance(0.35)) {
        const event = `insert into events values (${n})`;
        const writes = [event, event, `update items set n = ${n} where id = ${id}`];
        await rowsOf(session, random.pick(writes));
        hasWritten = true;
      } else {
        const carrier = random.pick(carriers);
        const least = (level === "read committed" ? acknowledged : began)[carrier];
        const text = random.pick(showGeneration[carrier])(id);
        const shown = (await rowsOf(session, text))[0]?.[0];
        const isCurrent = typeof shown === "number" && shown >= least;
        assert(isCurrent, "catalog-lease/covers-timestamp: acknowledged DDL is seen", { text, level, shown, least });
        if (/update|share/.test(text)) locked.set(carrier, shown);
        seen.set(carrier, (seen.get(carrier) ?? new Set<number>()).add(shown));
        hasWritten ||= text.startsWith("update");
        tally.generationsShown++;
      }
      if (random.chance(0.5)) await client.sleep(random.below(100));
    }
    const passed = [...locked].filter(([carrier, shown]) => acknowledged[carrier] > shown);
    await rowsOf(session, "commit");
    if (level === "serializable" && !hasWritten) {
      const changed = [...seen].filter(([, shown]) => shown.size > 1).map(([carrier]) => carrier);
      assert(changed.length === 0, "isolation/one-timestamp: a snapshot has one schema", { changed });
      return;
    }
    assert(passed.length === 0, "catalog/table-lock: DDL waits for a writer, or the writer fails", { level, passed });
  };

  return {
    tally,
    step: async (client) => {
      if (isMade) {
        if (client.number === 3 && splits < SPLITS_MAX && (await split(client))) splits++;
        const end =
          client.number <= 2 ? await define(client) : (await inSession(client, (one) => work(client, one))).end;
        assert(!isCalm || end === "committed", "isolation/no-retry: DDL fails no transaction", {
          client: client.number,
        });
        return end;
      }
      if (client.number !== 1) return await client.sleep(200).then(() => "aborted");
      const { end } = await inSession(client, (session) => rowsOf(session, `${TABLES}; ${FIRST_VIEW}`));
      while (isCalm && splits < SPLITS_MAX) if (await split(client)) splits++;
      if (isCalm) await client.sleep(1_500); // for the elections of the new tablets
      isMade = end === "committed";
      return end;
    },
    last: async (client) => !isMade || (await checkIndexes(client)),
    check: () => undefined,
  };
}

/** A node is paused with an open writer, while another node builds an index. The writer then tries to commit. */
export async function pausedWriter(): Promise<void> {
  const [leader, paused] = [1, 3];
  const pause = { type: "pause", atMs: 4_000, node: paused, forMs: 2_000 } as const;
  const catalogLeases = { leaseMs: 900, checksMin: 1, pauseMs: 0 };
  await story({ network: steadyNetwork, faults: [pause], catalogLeases }, async (client, until) => {
    await splitAndGather(client, [], leader);
    await inSession(client, (session) => rowsOf(session, TABLES), { node: leader });
    await until(pause.atMs - 200);
    const write = async (session: SqlSession): Promise<void> => {
      await rowsOf(session, "select from events");
      await client.sleep(100); // the node acquires its lease
      await rowsOf(session, "begin; insert into events values (1)");
      await until(pause.atMs + pause.forMs);
      await rowsOf(session, "commit");
    };
    const writer = inSession(client, write, { node: paused });
    await until(pause.atMs + 10);
    const { end } = await inSession(client, (session) => rowsOf(session, "create index on events (n)"), {
      node: leader,
    });
    assert(end === "committed", "the index is built", { end });
    await until(pause.atMs + catalogLeases.leaseMs + 400); // catalog-lease/bounded-wait, and a few commits
    const outcome = await writer;
    assert(await checkIndexes(client), "the index is checked");
    assert(outcome.end === "aborted", "commit/within-lease: the writer fails", outcome);
  });
}

async function lockAndCount(client: Client): Promise<End> {
  const { end, value: counts } = await inSession(client, async (session) => {
    const [before] = await rowsOf(session, "begin; lock table events in share mode; select count(*)::int from events");
    await client.sleep(client.random.below(300));
    const [after] = await rowsOf(session, "select count(*)::int from events");
    await rowsOf(session, "commit");
    return [before?.[0], after?.[0]];
  });
  assert(counts?.[0] === counts?.[1], "catalog-lease/gate: SHARE mode blocks writers", { counts });
  return end;
}

/** Compares the number of rows with that of the entries of each complete index, at one snapshot. */
function checkIndexes(client: Client): Promise<boolean> {
  return atNode(client, async ({ service }, store, database) => {
    const transaction = new SqlTransaction(service, { level: "read-committed", lockTimeoutMs: 0 });
    const reads = transaction.statement();
    const count = async (storage: number): Promise<number> => {
      let entries = 0;
      for await (const page of reads.scan(tableRange(storage))) entries += page.length;
      return entries;
    };
    try {
      for (const table of (await store.load(database, reads)).tables()) {
        for (const { name, state, storage } of table.indexes) {
          if (state !== "public" || storage === table.rows.storage) continue;
          const [rows, entries] = [await count(table.rows.storage), await count(storage)];
          assert(rows === entries, "catalog/table-lock: an index has one entry for each row", { name, rows, entries });
        }
      }
    } finally {
      transaction.rollBack();
    }
  });
}

/** Separates the header from the leases, the gate from their rows, or a table's key from its rows. */
function split(client: Client): Promise<boolean> {
  const place = client.random.below(6);
  return atNode(client, async ({ service, admin }, store, database) => {
    const { gate, announcement } = new LeaseRows(service, database);
    const tables = (await store.current(database)).tables().map(({ rows }) => storagePrefix(rows.storage));
    const keys = [gate, announcement, ...tables.map((prefix) => entryKey(prefix, Uint8Array.of(0))), ...tables];
    const key = keys[place] ?? gate;
    const holder = (await admin.tablets()).find(({ range }) => containsKey(range, key));
    if (holder !== undefined) await admin.split(holder.tablet, key);
  });
}

/** False if the work has failed, or the node has not responded. */
async function atNode(
  client: Client,
  work: (keyspace: KeyspaceNode["keyspace"], store: CatalogStore, database: number) => Promise<void>,
): Promise<boolean> {
  const call = await client.call(client.anyNode(), async (node) => {
    const { keyspace } = node as KeyspaceNode; // the nodes of this scenario have a keyspace
    const store = new CatalogStore(keyspace.service);
    await work(keyspace, store, (await store.databases())[0]?.oid ?? 0);
  });
  if (call.type === "error" && !(call.error instanceof AlthingError || call.error instanceof SqlError))
    throw call.error;
  return call.type === "response";
}
