/** Capture, publications and slots on in-memory tablets. Real subscribers are in `test/e2e/sql/change-feed.test.ts`. */
// @slow
import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import { CHANGE_ROWS } from "../../database/changes/log-rows.ts";
import { collected } from "../../database/testing/memory-database.ts";
import { byteValues } from "../../database/value-codec.ts";
import { MemoryPool } from "../budget/memory-pool.ts";
import type { FeedPage } from "../contract/feed-pages.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { decodeTableChanges, rowAsJson } from "../contract/table-changes.ts";
import {
  eagerLeases,
  eightTablets,
  MemoryServer,
  type TestSession,
  withBatchesOf,
} from "../session/testing/memory-server.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { changeLsn, commitLsn, committedBefore, endLsn } from "./lsn.ts";
import { FeedReplica } from "./testing/feed-replica.ts";

const createSlot = (name: string): string =>
  `select lsn from pg_create_logical_replication_slot('${name}', 'pgoutput')`;
const peek = (publications: string, verb = "peek"): string =>
  `select string_agg(chr(get_byte(data, 0)), '') from pg_logical_slot_${verb}_binary_changes('s', null, null,
   'proto_version', '1', 'publication_names', '${publications}')`;

async function setUp(schema: string, options: Partial<SqlServerOptions> = {}) {
  const server = new MemoryServer(eightTablets, { changePages: { rows: 3, bytes: 10_000 }, ...options });
  const [session, reader] = [await server.connect(), await server.connect()];
  const last = async (text: string, on: TestSession = session): Promise<string> => (await on.run(text)).at(-1) ?? "";
  const ok = async (text: string): Promise<string> => {
    const result = await last(text);
    expect(result, text).not.toMatch(/^[\dX][\dA-Z]{4} [a-zA-Z]/);
    return result;
  };
  await ok(schema);
  const { cluster } = server;
  const logs = new ChangeLogs(cluster.gateway, { clock: cluster.link.clock, random: testEnvironment().random });
  const storedRows = async (): Promise<number> => {
    await server.until(logs.maintain((error) => expect.fail(String(error))));
    return (await server.until(collected(cluster.db.withValues(byteValues).scan({ prefix: [CHANGE_ROWS] })))).length;
  };
  const replica = new FeedReplica();
  const expectEqual = async (table: string, columns: string, message = ""): Promise<void> => {
    while (replica.add(await last(replica.query("s", "p"), reader)));
    const copy = replica.rows(table).map((row) =>
      columns
        .split(", ")
        .map((name) => row[name] ?? "∅")
        .join("|"),
    );
    const own = (await ok(`select ${columns} from ${table}`)).split("\n").filter((line) => line !== "");
    expect(copy.sort(), message).toEqual(own.sort());
  };
  return { server, session, reader, last, ok, logs, storedRows, replica, expectEqual };
}

const SCHEMA = `create table t (id int primary key, "größe" text, n int default 0);
  create table child (id int primary key, t int references t on update cascade on delete cascade);
  create table plain (id int primary key, n int);
  create table parts (id int primary key, v text) partition by range (id);
  create table low partition of parts for values from (minvalue) to (100);
  create table high (v text, id int not null); alter table parts attach partition high default;
  create function bump() returns trigger language plpgsql as
    $$ begin update t set n = n + 1 where id = new.t; return new; end $$;
  create trigger bump after insert on child for each row execute function bump();
  create publication p for all tables with (publish_via_partition_root)`;

/** Each table, its columns, and the statements that may change it. */
const COMPARED = [
  ["t", "id, größe, n", /\b(t|child)\b/],
  ["child", "id, t", /\b(t|child)\b/],
  ["plain", "id, n", /plain/],
  ["parts", "id, v", /parts/],
] as const;

const STATEMENTS = [
  `insert into t select g, 'ü' || g from generate_series(1, 40) g`,
  `insert into child select g, g from generate_series(1, 9) g`,
  `update t set n = n + 1`,
  `update t set id = 1001 where id = 1`,
  `insert into plain select g, g from generate_series(1, 300) g`,
  `update plain set id = 41 - id where id in (20, 21)`,
  `update plain set id = id + 1`,
  `merge into plain using (values (0), (2)) s (id) on plain.id = s.id
     when not matched then insert values (2, -1) when matched then update set id = -2`,
  `delete from plain where id > 100`,
  `insert into t values (2, 'x'), (500, null) on conflict (id) do update set n = 50`,
  `merge into t using (values (3, 0), (4, 1), (600, 2)) s (id, op) on t.id = s.id
     when matched and op = 0 then delete when matched then update set n = 7 when not matched then insert values (s.id)`,
  `with gone as (delete from t where id = 500) insert into t values (501)`,
  `update t set "größe" = repeat('ß', 3000) where id = 5; update t set n = 99 where id = 5`,
  `merge into t using (values (5)) s (id) on t.id = s.id when matched then update set n = 98`,
  `insert into t values (5) on conflict (id) do update set n = 97`,
  `begin; savepoint a; delete from t; rollback to a; update t set n = -1 where id = 6; commit`,
  `begin; delete from t; rollback`,
  `insert into parts select g, 'v' from generate_series(90, 110) g`,
  `update parts set id = id + 5`,
  `alter table t add column later int; update t set later = 1 where id < 5`,
  `alter table t alter column n type bigint; delete from t where id % 2 = 0`,
  `create table top partition of parts for values from (1000) to (2000); insert into top values (1500, 'new')`,
  `truncate parts; insert into parts values (1, 'again')`,
  `insert into t values (7000); truncate t cascade; insert into t values (7000, 'last')`,
];

describe("the change feed", () => {
  it("one user cannot take all slots of a database", async () => {
    const server = new MemoryServer();
    const owner = await server.connect();
    await owner.run("create role ann login replication; create role bo login replication");
    const created = async (user: string): Promise<number> => {
      const session = await server.connect(server.server, "althing", user);
      for (let count = 0; ; count++) {
        const [result = ""] = await session.run(createSlot(`${user}${count}`));
        if (result.includes("/")) continue;
        expect(result).toBe("53400 all replication slots are in use");
        return count;
      }
    };
    expect([await created("ann"), await created("bo")]).toEqual([32, 4]);
  });

  it.each([
    ["small statements", eagerLeases],
    ["large statements and values", withBatchesOf(16, 1_000)],
  ])(
    "feed/every-write, feed/applicable-order, feed/statement-order, feed/whole-transactions: equals the tables, with %s",
    async (_, options) => {
      const { server, session, ok, expectEqual } = await setUp(SCHEMA, options);
      await ok(createSlot("s"));
      const copy = async (): Promise<void> => {
        for await (const result of session.session.query("copy t from stdin")) {
          if (result.type !== "copy-in") continue;
          await result.write(utf8(Array.from({ length: 40 }, (_, i) => `${2_000 + i}\té\t1\n`).join("")));
          await result.finish();
        }
      };
      await server.until(copy());
      for (const statement of STATEMENTS) {
        await ok(statement);
        for (const [table, columns, pattern] of COMPARED)
          if (pattern.test(statement)) await expectEqual(table, columns, statement);
      }
    },
  );

  it("publishes the halves of an update as updates", async () => {
    const { ok } = await setUp(`create table t (id int primary key); insert into t values (1), (2);
      create publication added for table t with (publish = 'insert');
      create publication kept for table t with (publish = 'insert, update')`);
    await ok(createSlot("s"));
    await ok("update t set id = id + 1; insert into t values (9); delete from t");
    expect([await ok(peek("added")), await ok(peek("kept"))]).toEqual(["BRIC", "BRDDIIIC"]);
  });

  it("feed/applicable-order: a subscriber with the same unique indexes can apply each statement", async () => {
    const { ok, replica, expectEqual } = await setUp(`create table list (id int primary key, pos int unique);
      create table cards (id int primary key, owner text, is_main bool);
      create unique index on cards (lower(owner)) where is_main; create publication p for all tables`);
    replica.uniqueKeys.set("list", (row) => row["pos"]);
    replica.uniqueKeys.set("cards", (row) => (row["is_main"] === "t" ? row["owner"]?.toLowerCase() : null));
    await ok(createSlot("s"));
    await ok("insert into list values (1, 1), (2, 2); update list set pos = pos + 10");
    expect(await ok(peek("p")), "independent updates stay updates").toContain("IIUU");
    for (const statement of [
      "update list set pos = 23 - pos",
      "update list set pos = 23 - pos, id = id * id",
      "merge into list using (values (0), (1)) s (id) on list.id = s.id when matched then update set pos = 5 when not matched then insert values (0, 11)",
      "truncate list; insert into list select g, g from generate_series(1, 270) g",
      "update list set pos = pos + 1",
    ]) {
      await ok(statement);
      await expectEqual("list", "id, pos", statement);
    }
    await ok("insert into cards values (1, 'Zoë', false), (2, 'zoë', true)");
    await ok("update cards set is_main = id = 1");
    await expectEqual("cards", "id, owner");
  });

  it.each([
    ["small statements", eagerLeases],
    ["large statements and values", withBatchesOf(4, 1_000)],
  ])("feed/every-write: has the rows that one statement changes twice or indirectly, with %s", async (_, options) => {
    const { ok, expectEqual } = await setUp(
      `create table up (id int primary key, other int unique);
      create table t (id int primary key, v text, a int references up on delete set null on update cascade,
        b int references up (other) on delete cascade on update cascade,
        c int references t on delete cascade on update cascade);
      create table shared (id int primary key references up (other) on update cascade on delete cascade, v text,
        a int references up on update cascade on delete set null);
      create function touch(int) returns int language sql as $$ update t set v = v || '+' where id = $1 returning 1 $$;
      create publication p for all tables`,
      options,
    );
    await ok(createSlot("s"));
    for (const statement of [
      `insert into up select g, g from generate_series(1, 12) g`,
      `insert into t select g, repeat('ä', 2000), g, g, g from generate_series(1, 12) g`,
      `insert into shared select g, repeat('ö', 2000), g from generate_series(1, 12) g`,
      `delete from up where id = 1`,
      `update up set id = -id, other = -other where id = 2`,
      `update up set id = id + 100, other = other + 100 where id > 2`,
      `update t set id = id + 50`,
      `with added as (insert into t values (7, 'new') returning id) select touch(id) from added`,
      `do $$ begin update t set v = 'kept' where id = 53; begin delete from up; raise 'x';
         exception when others then update t set v = 'handled' where id = 54; end; end $$`,
      `delete from up using t where up.id = t.a and t.id > 55`,
    ]) {
      await ok(statement);
      await expectEqual("t", "id, v, a, b, c", statement);
      await expectEqual("shared", "id, v, a", statement);
    }
    await ok("create table made as select g id from generate_series(1, 1) g");
    await expectEqual("made", "id");
  });

  it("feed/no-missed-writer, feed/consistent-point: a new slot and its snapshot include an open writer once", async () => {
    const { server, reader, ok, last, replica, expectEqual } = await setUp(SCHEMA);
    await ok("insert into t values (1); begin; insert into t values (2)");
    const creating = reader.start(createSlot("s"));
    await server.cluster.pass(100);
    await ok("commit");
    const [lsn] = await server.until(creating);
    await ok("insert into t values (3)");
    const ids = await last(
      `begin isolation level repeatable read; set transaction snapshot '${lsn}'; select id from t`,
    );
    await ok("commit");
    replica.load(
      "t",
      ["id"],
      ids.split("\n").map((id) => ({ id })),
    );
    await expectEqual("t", "id");
  });

  it("feed/no-missed-writer: adding a table waits for its writers", async () => {
    const { server, reader, ok } = await setUp("create table t (id int primary key); create publication p");
    await ok(createSlot("s"));
    await ok("begin; insert into t values (1)");
    let tags: readonly string[] | undefined;
    const adding = reader.start("alter publication p add table t").then((result) => (tags = result));
    await server.cluster.pass(500);
    expect(tags).toBeUndefined();
    await ok("commit");
    expect(await server.until(adding)).toEqual(["ALTER PUBLICATION"]);
  });

  it("feed/no-subscriber-no-cost: writes no entry without a slot, or for a table that is not published", async () => {
    const { ok, storedRows } = await setUp(
      "create table t (id int); create table u (id int); create publication p for table t",
    );
    await ok("insert into t values (1)");
    await ok(createSlot("s"));
    await ok("insert into u values (1)");
    expect(await storedRows()).toBe(2);
    await ok("insert into t values (1)");
    expect(await storedRows()).toBe(3);
    await ok("create database copy template althing");
    await ok("select pg_drop_replication_slot('s')");
    expect(await storedRows()).toBe(0);
  });

  it("publishes the deletions of a table without columns if its replica identity is full", async () => {
    const { ok, last } = await setUp("create table t (); create publication p for table t");
    await ok(createSlot("s"));
    await ok("insert into t default values");
    expect(await last("delete from t")).toMatch(/^55000 cannot delete from table "t"/);
    await ok("alter table t replica identity full");
    await ok("delete from t");
    expect(await ok(peek("p"))).toBe("BRICBRDC");
  });

  it("follows the actions, the column lists and the replica identity", async () => {
    const { ok, last, replica } =
      await setUp(`create table t (id int primary key, a int, secret int); create table bare (a int);
      create publication p for table t (id, a), bare with (publish = 'update, delete'); create publication q for table t`);
    await ok(createSlot("s"));
    expect(await last("insert into bare values (1); delete from bare")).toMatch(
      /^55000 cannot delete from table "bare"/,
    );
    await ok("alter table bare replica identity full; insert into bare values (1); delete from bare");
    await ok("insert into t values (1, 2, 3); update t set id = 4");
    const { items } = JSON.parse(await ok(replica.query("s", "p"))) as FeedPage;
    expect(items).toMatchObject([{ table: "bare", changes: [{ type: "delete", old: ["1"] }] }, { type: "commit" }]);
    expect(await ok(peek("p"))).toBe("BRDCBRUC");
    expect(await ok(peek("q", "get"))).toBe("BRIUC");
    expect(await ok(peek("q"))).toBe("∅");
    expect(await last(`delete from t; ${peek("nothing")}`)).toBe('42704 publication "nothing" does not exist');
    await ok("delete from t");
    expect(await last(peek("p, q"))).toMatch(/^0A000 cannot use different column lists/);
    expect(await ok("select pubname, tablename, attnames from pg_publication_tables order by 1, 2")).toBe(
      "p|bare|{a}\np|t|{id,a}\nq|t|{id,a,secret}",
    );
    expect(await last("alter table t drop column a")).toMatch(/^2BP01/);
    await ok(
      "alter table t drop column a cascade; drop table bare; alter publication q rename to r; drop publication r",
    );
    expect(await ok("select pubname, (select count(*) from pg_publication_rel) from pg_publication")).toBe("p|0");
  });

  it("feed/one-consumer: a slot has one reader, and a temporary one ends with its session", async () => {
    const { server, reader, ok, last, replica, storedRows } = await setUp(SCHEMA);
    await last("select pg_create_logical_replication_slot('s', 'pgoutput', true)", reader);
    for (const text of [replica.query("s", "p"), "select pg_drop_replication_slot('s')"])
      expect(await last(text)).toBe(`55006 replication slot "s" is active for PID ${reader.session.processId}`);
    await last("select pg_advisory_unlock_all()", reader);
    expect(await ok("select slot_name, temporary, active from pg_replication_slots")).toBe("s|t|t");
    await server.until(reader.session.close());
    expect(await ok("select count(*) from pg_replication_slots")).toBe("0");
    expect(await storedRows()).toBe(0);
  });

  it("feed/whole-transactions: no commit follows a part of a transaction that another consumer has acknowledged", async () => {
    const { reader, ok, last, replica } = await setUp(SCHEMA);
    await ok(createSlot("s"));
    await ok(`begin; ${[1, 2, 3, 4, 5].map((id) => `insert into t values (${id});`).join(" ")} commit`);
    replica.add(await ok(replica.query("s", "p")));
    expect(replica.after).toMatch(/ open$/);
    await ok("select althing_release_slot('s')"); // as after a lost connection
    expect(await last(peek("p", "get"), reader)).toBe("BRIIIIIC");
    expect(await last(replica.query("s", "p"))).toMatch(/^55000 replication slot "s" was advanced past a transaction/);
  });

  it("returns an empty page before a short statement_timeout", async () => {
    const { ok } = await setUp(SCHEMA);
    await ok(createSlot("s"));
    await ok("set statement_timeout = '2s'");
    expect(await ok("select althing_read_changes('s', '{p}', '0/0', true)")).toContain('"items":[]');
  });

  it("feed/same-slot: a consumer does not continue in a new slot with the same name", async () => {
    const { ok, last, replica } = await setUp(SCHEMA);
    await ok(createSlot("s"));
    replica.add(await ok(replica.query("s", "p")));
    await ok("select althing_release_slot('s')");
    await ok("insert into t values (1)");
    await ok("select pg_drop_replication_slot('s')");
    await ok(createSlot("s"));
    expect(await last(replica.query("s", "p"))).toMatch(/^42704 replication slot "s" was dropped/);
  });

  it("feed/consumed-once: a statement that has consumed changes is not retried without them", async () => {
    const { server, reader, ok } = await setUp(`create table t (id int); create publication p for table t;
      create table sink (id int primary key, seen text); insert into sink values (1, '')`);
    await ok(createSlot("s"));
    const afterConflict = async (verb: string): Promise<string | undefined> => {
      await ok("begin; update sink set seen = ''");
      const waiting = reader.start(`update sink set seen = (${peek("p", verb)}) returning seen`);
      await server.cluster.pass(500);
      await ok("commit");
      return (await server.until(waiting)).at(-1);
    };
    await ok("insert into t values (1)");
    expect(await afterConflict("peek")).toBe("BRIC");
    expect(await afterConflict("get")).toMatch(/^55000 cannot retry a statement that has consumed changes/);
    expect(await afterConflict("get"), "the slot is empty").toBe("∅");
  });

  it.each([
    ["advanced", "perform pg_replication_slot_advance('s', pg_current_wal_lsn())", /^55000 cannot retry/],
    ["dropped", "perform pg_drop_replication_slot(slot_name) from pg_replication_slots", /^55000 cannot retry/],
    // The UPDATE has locked its table by then, so the creation is rejected at once.
    ["tried to create", "perform pg_create_logical_replication_slot('other', 'pgoutput')", /^25001/],
  ])("feed/consumed-once: a statement that has %s a slot is not retried", async (_, effect, error) => {
    const { server, reader, ok } = await setUp(`create table t (id int); create publication p for table t;
      create table sink (id int primary key, n int); insert into sink values (1, 0);
      create function f() returns int language plpgsql as $$ begin ${effect}; return 1; end $$`);
    await ok(createSlot("s"));
    await ok("insert into t values (1)");
    await ok("begin; update sink set n = 2");
    const waiting = reader.start("update sink set n = (select f()) where id = 1");
    await server.cluster.pass(500);
    await ok("commit");
    expect((await server.until(waiting)).at(-1)).toMatch(error);
    expect(await ok("select n from sink")).toBe("2");
  });

  it("invalidates an abandoned slot, and its writers continue", async () => {
    const { ok, last, replica, storedRows } = await setUp(SCHEMA);
    await ok(`set max_slot_wal_keep_size = '2kB'; ${createSlot("s")}`);
    await ok("insert into t values (1, repeat('x', 3000))");
    expect(await storedRows()).toBe(2);
    await ok("insert into t values (2)");
    expect(await ok("select wal_status from pg_replication_slots")).toBe("lost");
    expect(await last(replica.query("s", "p"))).toBe('55000 can no longer get changes from replication slot "s"');
  });

  it("feed/replication-role, feed/row-security: needs REPLICATION, and BYPASSRLS for a table with policies", async () => {
    const { server, ok, last } = await setUp(
      `${SCHEMA}; create role ann login; grant create on database althing to ann`,
    );
    const ann = await server.connect(server.server, "althing", "ann");
    await ok(createSlot("s"));
    await ok("insert into t values (1)");
    const denied = [createSlot("own"), peek("p"), "select pg_drop_replication_slot('s')", "drop publication p"];
    denied.push(
      "select althing_acknowledge_changes('s', '0/0')",
      "select althing_read_changes('s', '{p}', '0/0', false)",
    );
    denied.push(
      "create publication q for table t",
      "create publication q for all tables",
      "alter publication p set (publish = '')",
    );
    for (const text of denied) expect(await last(text, ann), text).toMatch(/^42501/);
    await expect(server.until(ann.session.subscriptions.subscribe("t", "log"))).rejects.toMatchObject({
      code: "42501",
    });
    await ok("alter role ann replication");
    expect(await last(peek("p"), ann)).toBe("BRIC");
    await ok("alter table t enable row level security");
    expect(await last(peek("p"), ann)).toMatch(/^42501 .* row-level security/);
    await ok("alter role ann bypassrls");
    expect(await last(peek("p"), ann)).toBe("BRIC");
  });

  it("withholds the changes of a table with policies after their partition was detached", async () => {
    const { server, ok, last } = await setUp(`${SCHEMA}; alter table parts enable row level security`);
    for (const text of ["create role ann login replication", createSlot("s"), "insert into parts values (1)"])
      await ok(text);
    await ok("alter table parts detach partition low");
    const ann = await server.connect();
    await ann.run("set role ann");
    expect(await last(peek("p"), ann)).toMatch(/^42501 .* "parts", which has row-level security/);
  });

  it.each(["alter table parts detach partition low", "alter table parts disable row level security"])(
    "feed/written-under-policies: only an owner gets the earlier changes after %s",
    async (statement) => {
      const { server, ok, last } = await setUp(`${SCHEMA}; alter table parts enable row level security;
        drop publication p; create publication own for table parts; create role ann login replication`);
      for (const text of [createSlot("s"), "insert into parts values (1)"]) await ok(text);
      const ann = await server.connect(server.server, "althing", "ann");
      await ok("alter table parts owner to ann");
      expect(await last(peek("own"), ann)).toBe("BRIC");
      await ok(`alter table parts owner to current_user; ${statement}`);
      expect(await last(peek("own"), ann)).toMatch(/^42501 .* row-level security/);
      await ok("alter table low owner to ann");
      expect(await last(peek("own"), ann)).toBe("BRIC");
    },
  );

  it("uses the publication that had the name, if another one has it now", async () => {
    const { ok, last } = await setUp(`create table t (id int primary key, a int, b int);
      create publication p for table t (id, a); create publication next for table t`);
    for (const text of [createSlot("s"), "insert into t values (1, 1, 1)"]) await ok(text);
    await ok("drop publication p; alter publication next rename to p");
    expect(await last(peek("p"))).toBe("BRIC");
  });

  it("keeps a table logged while a publication lists it", async () => {
    const { ok, last } = await setUp(`create table t (id int primary key); create table u (id int primary key);
      create publication p for table t; create publication implied for tables in schema public`);
    expect(await last("alter table t set unlogged")).toMatch(/^55000 cannot change table "t" to unlogged because/);
    await ok("alter table t set logged; alter table u set unlogged");
    await ok("alter publication p drop table t; alter table t set unlogged");
  });

  it("gives a publication only to a role that may create one", async () => {
    const { ok, last } = await setUp("create publication p");
    await ok("create role bob; create role ann in role bob; alter publication p owner to ann; set role ann");
    expect(await last("alter publication p owner to bob")).toMatch(/^42501 permission denied for database/);
  });

  it("gives the subscriber of a table whole rows, also of its partitions", async () => {
    const { server, session, ok, logs } = await setUp(SCHEMA);
    const log = await server.until(server.cluster.db.transaction((tx) => logs.create(tx, { kind: "test", name: "t" })));
    expect(await server.until(session.session.subscriptions.subscribe("parts", log))).toMatchObject({ name: "parts" });
    await ok("insert into parts values (200, 'é'); delete from parts");
    await server.until(session.session.subscriptions.unsubscribe(log));
    await ok("insert into parts values (1)");
    const rows = (await server.until(logs.read(log))).entries.flatMap(({ bytes }) => {
      const { table, changes } = decodeTableChanges(bytes);
      return changes.map((it) => [it.type, rowAsJson(table, "old" in it ? it.old : "new" in it ? it.new : [])]);
    });
    expect(rows).toEqual(["insert", "delete"].map((type) => [type, { id: 200, v: "é" }]));
  });

  it("counts the copies for all subscribers as memory of the statement", async () => {
    const pool = new MemoryPool({ bytesMax: 8_000_000, statementBytesMax: 2_000_000 });
    const { ok, last } = await setUp("create table t (v text); create publication p for table t", { pool });
    const insert = "insert into t values (repeat(chr(1), 100000))";
    await ok(createSlot("s"));
    await ok(insert);
    for (const name of "abc") await ok(createSlot(name));
    expect(await last(insert)).toBe("53200 out of memory");
  });

  it("moves a subscriber to the table that has its name now", async () => {
    const { server, session, ok, logs } = await setUp("create table t (id int)");
    const log = await server.until(server.cluster.db.transaction((tx) => logs.create(tx, { kind: "test", name: "t" })));
    await server.until(session.session.subscriptions.subscribe("t", log));
    await ok("alter table t rename to old; create table t (id int)");
    await server.until(session.session.subscriptions.subscribe("t", log));
    await ok("insert into old values (1); insert into t values (2)");
    const { entries } = await server.until(logs.read(log));
    expect(entries.map(({ bytes }) => decodeTableChanges(bytes).table.name)).toEqual(["t"]);
  });

  it("feed/confirmed-after-commit: the LSN after a message confirms no unfinished or later transaction", () => {
    const at = 1_800_000_000_000_000;
    const lsns = [changeLsn(at, 0) + 1n, commitLsn(at), endLsn(at), endLsn(at) + 1n];
    expect(lsns.map(committedBefore)).toEqual([at - 1, at - 1, at, at]);
  });

  it.each([1, 3, 1_000])("feed/own-lsn: changes count up to their commit, in pages of %i entries", async (rows) => {
    const schema = `create table t (id int primary key); create table u (id int primary key);
      create publication p for table t; create publication q for table t, u`;
    const { ok, server } = await setUp(schema, { changePages: { rows, bytes: 100_000 } });
    await ok(createSlot("s"));
    const inserts = Array.from({ length: 12 }, (_, i) => `insert into t values (-${i}); insert into u values (${i})`);
    const scripts = [
      inserts.join("; "),
      "insert into t select generate_series(1, 600)",
      "truncate t, u; delete from t",
    ];
    for (const script of [...scripts, "insert into t values (1)"]) {
      await server.cluster.pass(5);
      await ok(script);
    }
    const messagesOf = async (publication: string): Promise<readonly string[]> => {
      const text = await ok(`select chr(get_byte(data, 0)) || (lsn - '0/0') from pg_logical_slot_peek_binary_changes(
        's', null, null, 'proto_version', '1', 'publication_names', '${publication}')`);
      return text.split("\n").filter((line) => /^[ITC]/.test(line));
    };
    const [some, all] = [await messagesOf("p"), await messagesOf("q")];
    const lsns = all.map((line) => BigInt(line.slice(1)));
    expect([some.length, all.length]).toEqual([12 + 600 + 2 + 4, 24 + 600 + 2 + 4]);
    expect(lsns.filter((lsn, i) => lsn <= (lsns[i - 1] ?? 0n))).toEqual([]);
    // The last change is just below the commit, which is 4 below the end.
    for (const [i, line] of all.entries()) if (line.startsWith("C")) expect(lsns[i]).toBe((lsns[i - 1] ?? 0n) + 5n);
    expect(some.filter((line) => !all.includes(line) && !line.startsWith("T"))).toEqual([]);
  });
});
