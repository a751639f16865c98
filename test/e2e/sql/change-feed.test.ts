/**
 * Three subscribers follow tables on three real nodes, while the node that serves them is killed: PostgreSQL 17 with
 * CREATE SUBSCRIPTION, npm's `pg-logical-replication`, and `sql.changes()`.
 */
import { connect as connectTcp } from "node:net";
import pg from "pg";
import { LogicalReplicationService, type Pgoutput, PgoutputPlugin } from "pg-logical-replication";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type Client, connect } from "../../../src/client.ts";
import { PostgresServer, postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { sleep } from "../lib/until.ts";

/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 120_000;
const WAIT = { timeout: LIMIT_MS, interval: 100 };
const SCHEMA = `create type mood as enum ('gut', 'böse');
  create table orders (id int primary key, "größe" text, mood mood, tags int[], at timestamptz, data jsonb, raw bytea,
    twice int generated always as (2 * id) stored);
  create table lines (id int primary key, "order" int references orders)`;
const insert = (from: number, to: number): string =>
  `insert into orders select g, 'ü' || g, 'böse', array[g, null], now(), '{"a": 1}', '\\x00ff'
   from generate_series(${from}, ${to}) g on conflict do nothing`;
const DIGEST = `select (select count(*) || ' ' || md5(string_agg(o::text, ',' order by id)) from orders o) as orders,
  (select count(*)::int from lines) as lines`;

type Sizes = Map<unknown, unknown>;

whenInstalled(postgresBinDirectory !== undefined, "Debian's postgresql", () => {
  let cluster: Cluster;
  let althing: Client;
  let postgres: PostgresServer;
  let subscriber: pg.Client;
  const urlOf = (node: number): string => `postgres://althing@${cluster.node(node).endpoint}/althing`;
  /** Every statement of the test can be repeated. */
  const exec = (text: string): Promise<void> => vi.waitFor(() => althing.sql.exec(text), WAIT);

  beforeAll(async () => {
    cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    [postgres, althing] = await Promise.all([PostgresServer.start(), connect(cluster.endpoints.toReversed())]);
    subscriber = new pg.Client({ connectionString: postgres.url, options: "-c TimeZone=UTC" });
    await subscriber.connect();
    await subscriber.query("alter system set wal_retrieve_retry_interval = 200");
    await subscriber.query(`select pg_reload_conf(); ${SCHEMA}`);
    await exec(`${SCHEMA}; create publication shop for table orders, lines`);
  }, 2 * LIMIT_MS);

  afterAll(async () => {
    await Promise.all([subscriber.end(), althing.close()]);
    await Promise.all([postgres.close(), cluster.close()]);
  });

  /** Reconnects to the next node after a failure, as an application would. */
  function followWithPackage(sizes: Sizes): () => Promise<void> {
    let service: LogicalReplicationService | undefined;
    const state = { isOver: false };
    const following = (async (): Promise<void> => {
      for (let node = 0; !state.isOver; node++) {
        service = new LogicalReplicationService({ connectionString: urlOf(1 + (node % 3)) });
        service.on("error", () => undefined);
        service.on("data", (_: string, message: Pgoutput.Message) => {
          if (message.tag === "truncate") sizes.clear();
          if (!("relation" in message) || message.relation.name !== "orders") return;
          if ("key" in message && message.key !== null) sizes.delete(message.key["id"]);
          if ("new" in message) sizes.set(message.new["id"], message.new["größe"]);
        });
        const plugin = new PgoutputPlugin({ protoVersion: 1, publicationNames: ["shop"] });
        await service.subscribe(plugin, "npm").catch(() => undefined);
        await service.stop();
        await sleep(200);
      }
    })();
    return async () => {
      state.isOver = true;
      await service?.stop();
      await following;
    };
  }

  async function followWithIterator(sizes: Sizes, signal: AbortSignal): Promise<void> {
    const client = await connect(cluster.endpoints);
    try {
      const feed = client.sql.changes<{ id: number; größe: string }>({ slot: "own", publications: ["shop"], signal });
      for await (const change of feed) {
        if (change.type === "commit" || change.table !== "orders") continue;
        if (change.type === "truncate") sizes.clear();
        // sql-changes/seamless-reconnect
        if ("old" in change) expect(sizes.delete(change.old.id)).toBe(true);
        if ("new" in change) expect(sizes.has(change.new.id)).toBe(false);
        if ("new" in change) sizes.set(change.new.id, change.new.größe);
      }
    } finally {
      await client.close();
    }
  }

  test("subscribers equal the tables after a copy, DDL and a node failure", { timeout: 4 * LIMIT_MS }, async () => {
    for (const slot of ["npm", "own"])
      await althing.sql`select pg_create_logical_replication_slot(${slot}, 'pgoutput')`;
    const [viaPackage, viaIterator]: Sizes[] = [new Map(), new Map()];
    const stop = new AbortController();
    const stopPackage = followWithPackage(viaPackage ?? new Map());
    const iterating = followWithIterator(viaIterator ?? new Map(), stop.signal).catch((error: unknown) => error);
    const expectEqual = (): Promise<void> =>
      vi.waitFor(async () => {
        expect((await subscriber.query(DIGEST)).rows).toEqual([...(await althing.sql.query(DIGEST))]);
        const rows = await althing.sql`select id, "größe" from orders`;
        const sizes = new Map(rows.map((row) => [row["id"], row["größe"]]));
        expect([viaPackage, viaIterator]).toEqual([sizes, sizes]);
      }, WAIT);
    await exec(insert(1, 300));
    const hosts = `host=127.0.0.1,127.0.0.1 port=${[1, 2].map((id) => cluster.node(id).plan.clientPort).join()}`;
    await subscriber.query(
      `create subscription sub connection '${hosts} user=althing dbname=althing' publication shop`,
    );
    const copying = "select from pg_subscription_rel where srsubstate <> 'r'";
    for (let id = 301; (await subscriber.query(copying)).rowCount !== 0; id++) {
      await exec(`${insert(id, id)}; insert into lines values (${id}, ${id}) on conflict do nothing`);
      await sleep(100);
    }
    await expectEqual();

    await exec(`truncate orders, lines; ${insert(1, 1_500)}`);
    await cluster.node(1).process.kill();
    await subscriber.query("alter table orders add column note text");
    await exec("alter table orders add column if not exists note text");
    await exec(`update orders set "größe" = null, note = 'neu' where id % 2 = 0; delete from orders where id % 3 = 0`);
    await exec("update orders set id = 9000 where id = 1");
    await expectEqual();

    const [{ now } = {}] = await althing.sql`select pg_current_wal_lsn() as now`;
    const behind = "select slot_name from pg_replication_slots where confirmed_flush_lsn < $1";
    await exec("delete from orders where id = 2");
    await vi.waitFor(async () => expect([...(await althing.sql.query(behind, [String(now)]))]).toEqual([]), WAIT);
    await subscriber.query("drop subscription sub");
    stop.abort();
    expect(await iterating).toMatchObject({ code: "ABORTED" });
    await stopPackage();
    expect(await althing.sql`select from pg_replication_slots`).toHaveLength(2);
  });

  test("pg-replication/backpressure: a subscriber that stops reading is disconnected", {
    timeout: LIMIT_MS,
  }, async () => {
    const socket = connectTcp(cluster.node(3).plan.clientPort, "127.0.0.1");
    socket.on("error", () => undefined).pause();
    const frame = (type: string, body: Buffer): Buffer => {
      const length = Buffer.alloc(4);
      length.writeUInt32BE(body.length + 4);
      return Buffer.concat([Buffer.from(type), length, body]);
    };
    const login = ["user", "althing", "replication", "database", "wal_sender_timeout", "1000", "", ""].join("\0");
    socket.write(frame("", Buffer.from(`\0\x03\0\0${login}`)));
    const start = "START_REPLICATION SLOT stalled LOGICAL 0/0 (proto_version '1', publication_names 'shop')";
    socket.write(frame("Q", Buffer.from("CREATE_REPLICATION_SLOT stalled TEMPORARY LOGICAL pgoutput\0")));
    const slots = "select from pg_replication_slots where slot_name = 'stalled'";
    await vi.waitFor(async () => expect(await althing.sql.query(slots)).toHaveLength(1), WAIT);
    await exec(`update orders set "größe" = repeat('x', 5000)`);
    socket.write(frame("Q", Buffer.from(`${start}\0`)));
    await vi.waitFor(async () => expect(await althing.sql.query(slots)).toHaveLength(0), WAIT);
    socket.destroy();
  });
});
