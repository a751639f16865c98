/**
 * What a release writes into its fixtures, and how a later build verifies it. A fixture records the names of its
 * contents. So once a release has used an entry, do not change what it writes: add another one.
 *
 * A check must hold at any later date, so nothing here expires.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as s3 from "@aws-sdk/client-s3";
import pg from "pg";
import { hasCode } from "../../../src/base/errors.ts";
import { connect } from "../../../src/client.ts";
import { openEngine, saga, type TableEvent } from "../../../src/saga.ts";
import { until } from "../lib/until.ts";
import type { FixtureNode, FixtureRecord } from "./fixture.ts";

type Values = FixtureRecord["values"];

export interface Content {
  /** Written after the last checkpoint and the full backup, so it is in the log and in the increment. */
  readonly isLate?: true;
  write(node: FixtureNode, values: Values): Promise<void>;
  verify(node: FixtureNode, values: Values, from: "data" | "backup"): Promise<void>;
}

const LIMIT_MS = 120_000;
const PASSWORD = "only-for-tests-þ";
/** A fixture stores it, so it is below the range from which the system assigns free ports. */
const WEBHOOK_PORT = 22_990;
/** Too large to be stored in a row. */
const LONG_TEXT = Array.from({ length: 20_000 }, (_, i) => `Þórsmörk 東京 ${i % 100}\n`).join("");

/**
 * Runs a script of one transaction in a session of its own, and again if an election has aborted it. Returns the rows
 * of its last query, as psql -At prints them.
 */
export const sql = (node: FixtureNode, text: string, login = "althing"): Promise<string> =>
  until("an attempt without 40001", LIMIT_MS, () =>
    attempt(node, text, login).catch((error: unknown) => {
      if (error instanceof pg.DatabaseError && error.code === "40001") return undefined;
      throw error;
    }),
  );

async function attempt({ endpoint }: FixtureNode, text: string, login: string): Promise<string> {
  const client = new pg.Client({
    connectionString: `postgres://${login}@${endpoint}/althing`,
    types: { getTypeParser: () => String },
  });
  await client.connect();
  try {
    const results = [await client.query<string[]>({ text, rowMode: "array" })].flat();
    return (results.findLast(({ rows }) => rows.length > 0)?.rows ?? []).map((row) => row.join("|")).join("\n");
  } finally {
    await client.end();
  }
}

/** The first login to a branch opens it, which can take longer than a client waits on a busy machine. */
async function whenReachable<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    if (!hasCode(error, "UNREACHABLE")) throw error;
    return await run();
  }
}

const s3Of = (node: FixtureNode, values: Values): s3.S3Client =>
  node.s3(values["keyId"] ?? "", values["keySecret"] ?? "");

/** `executed` receives the steps that run. */
const orderSaga = (executed: string[]) =>
  saga("order", async (ctx, item: string) => {
    const reserved = await ctx.step("reserve", () => (executed.push("reserve"), { item, at: new Date(0) }), {
      compensate: () => void executed.push("release"),
    });
    ctx.setState("unpaid");
    const payer = await ctx.signal("paid");
    await ctx.step("ship", () => void executed.push("ship"));
    return { reserved, payer };
  });

const welcomeSaga = (welcomed: unknown[]) =>
  saga("welcome", { on: { table: "guests", events: ["insert"] } }, async (ctx, event: TableEvent<{ name: string }>) => {
    await ctx.step("mail", () => void welcomed.push(event.new?.name));
  });

const tallySaga = (seen: unknown[]) =>
  saga(
    "tally",
    { on: { table: "votes", events: ["insert", "update"], key: { column: "district" }, debounceMs: 1_000 } },
    (ctx, event: TableEvent<{ count: number }>) => ctx.step("count", () => void seen.push(event.new?.count)),
  );

export const contents: Readonly<Record<string, Content>> = {
  "users, roles and credentials": {
    async write({ cli }, values) {
      await cli("role create clerks");
      await cli("role grant clerks all database:althing");
      await cli("user create anna --password", `${PASSWORD}\n`);
      await cli("user grant anna role clerks");
      await cli("user create root --admin");
      const key = JSON.parse(await cli("key create root --json")) as { id: string; secret: string }; // see cli.md
      const { token } = JSON.parse(await cli("token create anna --json")) as { token: string }; // see cli.md
      Object.assign(values, { keyId: key.id, keySecret: key.secret, token });
    },
    async verify(node, values, from) {
      assert.equal(await sql(node, "select current_user", `anna:${encodeURIComponent(PASSWORD)}`), "anna");
      await assert.rejects(sql(node, "select 1", "anna:wrong"), { code: "28P01" });
      await s3Of(node, values).send(new s3.ListBucketsCommand());
      await assert.rejects(s3Of(node, { ...values, keySecret: "wrong" }).send(new s3.ListBucketsCommand()));
      if (from === "backup") return; // a token is valid only in its cluster
      await using client = await connect(node.endpoint, { token: values["token"] ?? "" });
      assert.deepEqual([...(await client.sql`select current_user as name`)], [{ name: "anna" }]);
    },
  },

  "a cluster setting": {
    write: async ({ cli }) => {
      await cli("setting set backup.busy_percent 50");
    },
    verify: async ({ cli }) => assert.equal(await cli("setting get backup.busy_percent"), "50\n"),
  },

  "SQL types": {
    async write(node) {
      await sql(
        node,
        `create type mood as enum ('sad', 'glad');
        create domain cents as bigint check (value >= 0);
        create table typed (id int primary key, b bool, f float8, n numeric(30, 4), c cents, m mood, t text, y bytea,
          u uuid, d date, z timestamptz, i interval, j jsonb, a int[], r int4range, e inet, v tsvector, absent text);
        insert into typed values (-1, true, 1.5e300, 12345678901234567890.1234, 9007199254740993, 'glad', 'Zoë 😀',
          '\\x00ff', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '0044-03-15 BC', '2026-03-01 09:30:00.123456+00',
          '1 mon 2 days 03:04:05', '{"é": [1, null]}', '{{1,2},{3,NULL}}', '[1,5)', '10.0.0.1/8', 'cat:1 sat:2', null);
        alter table typed drop column f, add column added text default 'later'`,
      );
    },
    async verify(node) {
      assert.equal(
        await sql(node, "set timezone = 'UTC'; select * from typed"),
        "-1|t|12345678901234567890.1234|9007199254740993|glad|Zoë 😀|\\x00ff|a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11|" +
          '0044-03-15 BC|2026-03-01 09:30:00.123456+00|1 mon 2 days 03:04:05|{"é": [1, null]}|{{1,2},{3,NULL}}|[1,5)|' +
          "10.0.0.1/8|'cat':1 'sat':2||later",
      );
      await assert.rejects(sql(node, "update typed set c = -1"), { code: "23514" });
    },
  },

  "SQL indexes on vectors and ranges": {
    async write(node) {
      await sql(
        node,
        `create extension vector; create table places (id int primary key, at halfvec(2), during int4range);
        insert into places select g, array[g % 50, g / 50], int4range(g, g + 2) from generate_series(0, 2499) g;
        create index on places using hnsw (at halfvec_l2_ops); create index on places using gist (during);
        insert into places values (-1, '[20.25,20.25]', '[7,8)')`,
      );
    },
    async verify(node) {
      assert.equal(await sql(node, "select id from places order by at <-> '[20.2,20.2]' limit 2"), "-1\n1020");
      assert.equal(await sql(node, "select id from places where during @> 7 order by id"), "-1\n6\n7");
    },
  },

  "SQL indexes, constraints, routines, triggers, views, partitions and policies": {
    async write(node) {
      await sql(
        node,
        `create table people (id int generated always as identity primary key, name text not null, tags jsonb);
        create unique index people_name on people (lower(name));
        create index people_tags on people using gin (tags);
        create table visits (person int references people on delete cascade, day date) partition by range (day);
        create table visits_2026 partition of visits for values from ('2026-01-01') to ('2027-01-01');
        create function greet(name text) returns text language sql immutable return 'Grüß ' || name;
        create function visit() returns trigger language plpgsql as $$
          begin insert into visits values (new.id, '2026-03-01'); return new; end $$;
        create trigger visit after insert on people for each row execute function visit();
        insert into people (name, tags) values ('anna', '{"vip": true}'), ('Émile', '{}');
        create view greetings as select greet(name) from people order by id;
        create materialized view counted as select count(*) from people;
        grant select on people to anna;
        alter table people enable row level security;
        create policy own on people using (name = current_user);
        analyze people`,
      );
    },
    async verify(node) {
      assert.equal(await sql(node, "table greetings"), "Grüß anna\nGrüß Émile");
      await sql(node, "alter table people rename name to n; alter function greet rename to hello");
      assert.match(await sql(node, "select pg_get_viewdef('greetings')"), /hello\(n\) AS greet/);
      assert.equal(await sql(node, "table greetings"), "Grüß anna\nGrüß Émile");
      await sql(node, "alter table people rename n to name; alter function hello rename to greet");
      const byIndex = (condition: string): Promise<string> =>
        sql(node, `set enable_seqscan = off; select id from people where ${condition}`);
      assert.deepEqual([await byIndex("lower(name) = 'anna'"), await byIndex(`tags @> '{"vip": true}'`)], ["1", "1"]);
      await assert.rejects(sql(node, "insert into people (name) values ('ANNA')"), { code: "23505" });
      assert.equal(await sql(node, "insert into people (name) values ('oli') returning id > 2"), "t");
      assert.match(await sql(node, "select relacl from pg_class where relname = 'people'"), /\banna=r\//);
      await sql(node, "create role oli; grant select on people to oli");
      assert.equal(await sql(node, "set role oli; select name from people"), "oli");
      const counts = "select count(*), (table counted) from visits_2026";
      assert.equal(await sql(node, counts), "3|2");
      assert.equal(await sql(node, `delete from people where id = 2; ${counts}`), "2|2");
    },
  },

  segments: {
    async write(node) {
      await sql(node, "create table large (id int primary key, name text)");
      await sql(node, "insert into large select i, 'né ' || i % 7 from generate_series(1, 3000) i");
      await sql(node, "update large set name = 'changed' where id = 7; delete from large where id = 8");
    },
    async verify(node) {
      const summary = "select count(*), sum(id), count(*) filter (where name = 'né ' || id % 7) from large";
      assert.equal(await sql(node, summary), `2999|${(3000 * 3001) / 2 - 8}|2998`);
    },
  },

  "prepared transactions": {
    async write(node) {
      await sql(node, "create table held (id int primary key)");
      await sql(node, "begin; insert into held values (0); prepare transaction 'small-é'");
      await sql(node, "begin; insert into held select generate_series(1, 2500); prepare transaction 'large'");
    },
    async verify(node, _, from) {
      const prepared = await sql(node, "select gid from pg_prepared_xacts order by gid");
      assert.equal(prepared, from === "data" ? "large\nsmall-é" : ""); // a backup has none
      assert.equal(await sql(node, "select count(*) from held"), "0");
      if (from === "backup") return;
      for (const gid of prepared.split("\n")) await sql(node, `commit prepared '${gid}'`);
      assert.equal(await sql(node, "select count(*) from held"), "2501");
    },
  },

  "the keyspace": {
    write: ({ client }) => client.db.put(["größe", 7, true], { list: [1, "é", null] }),
    verify: async ({ client }) => assert.deepEqual(await client.db.get(["größe", 7, true]), { list: [1, "é", null] }),
  },

  "etcd keys, their history and a lease": {
    async write({ client, cli }, values) {
      values["revision"] = String(await client.kv.put("größe", "first"));
      await client.kv.put("größe", "😀");
      await cli("kv lease grant 3600 --id 2a"); // its time restarts with the node
      await cli("kv put leased yes --lease 2a");
    },
    async verify({ client, cli }, values) {
      assert.equal(await client.kv.get("größe"), "😀");
      assert.match(await cli(`kv get größe --rev ${values["revision"]}`), /first/);
      assert.equal(await client.kv.get("leased"), "yes");
      await cli("kv lease revoke 2a");
      assert.equal(await client.kv.get("leased"), undefined);
    },
  },

  "files, a snapshot and an inode with a hole": {
    async write({ client: { files } }) {
      await files.createBucket("files");
      await files.write("files/ä/short.txt", "before");
      await files.snapshot("files/ä/", "monday");
      await files.write("files/ä/short.txt", "after");
      await files.write("files/ä/long.txt", LONG_TEXT);
      const handle = await files.open("files/sparse", "w", 0o640);
      await handle.pwrite("head", 0);
      await handle.pwrite("tail", 1_000_000);
      await handle.close();
    },
    async verify({ client: { files } }) {
      assert.equal(await files.text("files/ä/short.txt"), "after");
      assert.equal(await files.text("files/ä/.snapshot/monday/short.txt"), "before");
      assert.ok((await files.text("files/ä/long.txt")) === LONG_TEXT);
      assert.ok((await files.text("files/sparse")) === `${"head".padEnd(1_000_000, "\0")}tail`);
      const handle = await files.open("files/sparse");
      assert.equal(((await handle.stat()).mode ?? 0) & 0o777, 0o640);
      await handle.close();
    },
  },

  "S3 versions, tags, encryption and an incomplete upload": {
    async write(node, values) {
      const [client, Bucket] = [s3Of(node, values), "objects"];
      await client.send(new s3.CreateBucketCommand({ Bucket }));
      await client.send(new s3.PutBucketVersioningCommand({ Bucket, VersioningConfiguration: { Status: "Enabled" } }));
      const object = { Bucket, Key: "é", Metadata: { color: "red" }, Tagging: "a=b" };
      const { VersionId } = await client.send(new s3.PutObjectCommand({ ...object, Body: "old" }));
      const Body = LONG_TEXT.slice(0, 5000);
      await client.send(new s3.PutObjectCommand({ Bucket, Key: "é", Body, ServerSideEncryption: "AES256" }));
      const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand({ Bucket, Key: "parts" }));
      const part = { Bucket, Key: "parts", UploadId, PartNumber: 1, Body: "part 1" };
      const { ETag } = await client.send(new s3.UploadPartCommand(part));
      Object.assign(values, { VersionId, UploadId, ETag });
    },
    async verify(node, values) {
      const [client, Bucket] = [s3Of(node, values), "objects"];
      const { VersionId, UploadId, ETag } = values;
      const old = await client.send(new s3.GetObjectCommand({ Bucket, Key: "é", VersionId }));
      assert.deepEqual([await old.Body?.transformToString(), old.Metadata, old.TagCount], ["old", { color: "red" }, 1]);
      const current = await client.send(new s3.GetObjectCommand({ Bucket, Key: "é" }));
      assert.equal(current.ServerSideEncryption, "AES256");
      assert.equal(await current.Body?.transformToString(), LONG_TEXT.slice(0, 5000));
      const MultipartUpload = { Parts: [{ PartNumber: 1, ETag }] };
      await client.send(new s3.CompleteMultipartUploadCommand({ Bucket, Key: "parts", UploadId, MultipartUpload }));
      assert.equal(await node.client.files.text("objects/parts"), "part 1");
    },
  },

  "a waiting saga and a schedule": {
    async write({ client, cli }) {
      const order = orderSaga([]);
      await using engine = await openEngine(client, { sagas: [order] });
      const run = await engine.start(order, "stóll", { id: "order-17" });
      await until("the state of the run", LIMIT_MS, () => run.state());
      await cli("saga schedule create yearly @yearly order --paused");
    },
    async verify({ client }) {
      const executed: string[] = [];
      await using engine = await openEngine(client, { sagas: [orderSaga(executed)] });
      const run = engine.run("order-17");
      await run.signal("paid", "Zoë");
      assert.deepEqual(await run.result(), { reserved: { item: "stóll", at: new Date(0) }, payer: "Zoë" });
      assert.deepEqual(executed, ["ship"]);
      assert.partialDeepStrictEqual(await engine.schedules.get("yearly"), { saga: "order", paused: true });
    },
  },

  "a subscription and a replication slot, with an event that no worker has handled": {
    async write(node) {
      await sql(node, "create table guests (name text primary key); create publication guests for table guests");
      await sql(node, "select pg_create_logical_replication_slot('guests', 'pgoutput')");
      await (await openEngine(node.client, { sagas: [welcomeSaga([])] })).close();
      await sql(node, "insert into guests values ('Ása')");
    },
    async verify(node, _values, from) {
      const welcomed: unknown[] = [];
      await using _ = await openEngine(node.client, { sagas: [welcomeSaga(welcomed)] });
      assert.equal(await until("the event", LIMIT_MS, () => welcomed[0]), "Ása");
      if (from === "backup") return; // a restore invalidates slots
      assert.equal(
        await sql(node, "select slot_name, pubname from pg_replication_slots, pg_publication order by 1, 2 limit 1"),
        "guests|guests",
      );
    },
  },

  "keys in the order of a locale": {
    async write(node) {
      await sql(
        node,
        `create collation any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
        create table words (word text collate "en_US" primary key, mail text collate any_case unique);
        insert into words values ('Zoe', 'Zoe@x'), ('Émile', 'Émile@x'), ('adam', 'adam@x')`,
      );
    },
    async verify(node) {
      assert.equal(await sql(node, "select word from words where word > 'B' order by word"), "Émile\nZoe");
      assert.equal(await sql(node, "select word from words where mail = 'éMILE@X'"), "Émile");
    },
  },

  "an event trigger": {
    async write(node) {
      await sql(
        node,
        `create function no_rules() returns event_trigger language plpgsql as $$ begin raise 'no rules'; end $$;
        create event trigger no_rules on ddl_command_start when tag in ('DROP RULE') execute function no_rules()`,
      );
    },
    async verify(node) {
      assert.equal(
        await sql(node, "select evtevent, evtfoid::regproc from pg_event_trigger"),
        "ddl_command_start|no_rules",
      );
    },
  },

  "an heir and an operator": {
    async write(node) {
      await sql(
        node,
        `create table lines (n int); create table verses () inherits (lines); insert into verses values (1);
        create operator === (leftarg = int, rightarg = int, function = int4eq)`,
      );
    },
    async verify(node) {
      assert.equal(await sql(node, "select tableoid::regclass from lines where n === 1"), "verses");
    },
  },

  "newer SQL types, syntax, privileges and hashed keys": {
    async write(node) {
      await sql(
        node,
        `create extension ltree; create table newer (path ltree primary key, x xid8, i interval, p jsonpath, long text);
        create index on newer using hash (long); create index newer_depth on newer (nlevel(path));
        alter index newer_depth alter 1 set statistics 7;
        insert into newer values ('a.b', pg_current_xact_id(), '-infinity', '$.a.integer()', repeat('þ', 9000));
        update newer set path = 'a.b.c'; update newer set p = p;
        create view queried as select json_value('{"a": "7"}', p returning int) as a from newer;
        create role keepers; create role keeper; grant maintain on newer to keepers;
        grant keepers to keeper with inherit true, set false`,
      );
      await sql(node, "create database swedish template template0 locale_provider icu icu_locale 'sv'");
    },
    async verify(node) {
      const byHash = "set enable_seqscan = off; select path, i, p from newer where long = repeat('þ', 9000)";
      assert.equal(await sql(node, byHash), 'a.b.c|-infinity|$."a".integer()');
      assert.equal(await sql(node, "select a, x < pg_current_xact_id() from queried, newer"), "7|t");
      const target = "select attstattarget from pg_attribute where attrelid = 'newer_depth'::regclass";
      assert.equal(await sql(node, target), "7");
      const privileges = "has_table_privilege('keeper', 'newer', 'maintain'), pg_has_role('keeper', 'keepers', 'set')";
      assert.equal(await sql(node, `select ${privileges}`), "t|f");
      await using swedish = await connect(node.endpoint, { sql: { database: "swedish" } });
      assert.deepEqual([...(await swedish.sql`select 'ä' > 'z' and 'a' < 'Z' as sorted`)], [{ sorted: true }]);
    },
  },

  "the version of an updated row": {
    async write(node, values) {
      await sql(node, "create table versioned as select 1 as n");
      await sql(node, "update versioned set n = n");
      values["xmin"] = await sql(node, "select xmin from versioned");
    },
    async verify(node, values) {
      assert.equal(await sql(node, "select xmin from versioned"), values["xmin"]);
    },
  },

  "a policy that names a deleted user, whose name is used again": {
    async write(node, values) {
      await node.client.files.createBucket("former");
      await node.client.files.write("former/a", "for bo");
      const AWS = ["bo", "cy"];
      for (const user of AWS) await node.cli(`user create ${user}`);
      const read = { Effect: "Allow", Principal: { AWS }, Action: "s3:GetObject", Resource: "arn:aws:s3:::former/a" };
      const Policy = JSON.stringify({ Version: "2012-10-17", Statement: [read] });
      await s3Of(node, values).send(new s3.PutBucketPolicyCommand({ Bucket: "former", Policy }));
      await node.cli("user delete bo");
      await node.cli("user create bo");
    },
    async verify(node) {
      const readAs = async (user: string): Promise<unknown> => {
        const key = JSON.parse(await node.cli(`key create ${user} --json`)) as { id: string; secret: string }; // cli.md
        return await node.s3(key.id, key.secret).send(new s3.GetObjectCommand({ Bucket: "former", Key: "a" }));
      };
      await readAs("cy");
      await assert.rejects(readAs("bo"), { name: "AccessDenied" });
    },
  },

  "a webhook with a token": {
    async write(node, values) {
      const directory = mkdtempSync(join(tmpdir(), "althing-webhook-"));
      const file = join(directory, "token");
      writeFileSync(file, "only-for-tests", { mode: 0o600 });
      await node.cli(`events webhook set hook http://127.0.0.1:${WEBHOOK_PORT}/ --bearer-file ${file}`);
      rmSync(directory, { recursive: true });
      await node.client.files.createBucket("hooked");
      const QueueConfigurations: s3.QueueConfiguration[] = [
        { QueueArn: "arn:althing:sqs::hook:webhook", Events: ["s3:ObjectCreated:*"] },
      ];
      const notification = { Bucket: "hooked", NotificationConfiguration: { QueueConfigurations } };
      await s3Of(node, values).send(new s3.PutBucketNotificationConfigurationCommand(notification));
    },
    async verify(node, _, from) {
      if (from === "backup") return; // the token is encrypted with the old cluster's secret
      let authorization: string | undefined;
      await using server = createServer((request, response) => {
        authorization = request.headers.authorization ?? "";
        response.end();
      });
      await once(server.listen(WEBHOOK_PORT, "127.0.0.1"), "listening");
      await node.client.files.write("hooked/a", "");
      assert.equal(await until("the webhook's call", LIMIT_MS, () => authorization), "Bearer only-for-tests");
    },
  },

  "debounced events with a key": {
    async write(node) {
      await sql(node, "create table votes (id int primary key, district text, count int)");
      await (await openEngine(node.client, { sagas: [tallySaga([])] })).close();
      await sql(node, "insert into votes values (1, 'Suðurland', 1); update votes set count = 2");
    },
    async verify(node) {
      const seen: unknown[] = [];
      await using _ = await openEngine(node.client, { sagas: [tallySaga(seen)] });
      assert.equal(await until("the event", LIMIT_MS, () => seen[0]), 2);
    },
  },

  "a disabled SQL subscription, with the progress of its import": {
    async write(node) {
      await sql(node, "create table prices (cents int primary key); insert into prices values (1)");
      await sql(node, "create publication prices for table prices");
      await sql(node, "create database follower");
      await using follower = await connect(node.endpoint, { sql: { database: "follower" } });
      const hasRow = async (cents: number): Promise<unknown> =>
        (await follower.sql`select from prices where cents = ${cents}`)[0];
      await follower.sql.exec("create table prices (cents int primary key)");
      await follower.sql.exec(
        `create subscription prices connection 'postgres://althing@${node.endpoint}/althing' publication prices`,
      );
      await until("the copy", LIMIT_MS, () => hasRow(1));
      await sql(node, "insert into prices values (2)");
      await until("the change", LIMIT_MS, () => hasRow(2));
      await follower.sql.exec("alter subscription prices disable");
    },
    async verify(node, _, from) {
      await using follower = await connect(node.endpoint, { sql: { database: "follower" } });
      const subscriptions = [...(await follower.sql`select subname, subenabled from pg_subscription`)];
      assert.deepEqual(subscriptions, from === "data" ? [{ subname: "prices", subenabled: false }] : []);
      if (from === "backup") return;
      await sql(node, "insert into prices values (3)");
      await follower.sql.exec(`alter subscription prices connection 'postgres://althing@${node.endpoint}/althing'`);
      await follower.sql.exec("alter subscription prices enable");
      await until("the change", LIMIT_MS, async () => (await follower.sql`table prices`)[2]);
      await follower.sql.exec("drop subscription prices");
    },
  },

  "branches that share segments and files": {
    async write(node) {
      await sql(node, "create table forked as select generate_series(1, 1500) as n");
      await node.client.files.write("files/forked.txt", LONG_TEXT.slice(0, 20_000));
      const child = await node.client.branches.create("child");
      await whenReachable(() => child.sql.exec("delete from forked where n > 1000"));
      await child.db.put("branch", "child");
      const grandchild = await child.branches.create("grandchild");
      await whenReachable(() => grandchild.sql.exec("insert into forked values (0)"));
      await node.cli("user grant anna connect branch:child");
      await sql(node, "delete from forked where n > 10");
      await node.client.files.remove("files/forked.txt");
    },
    async verify(node, _, from) {
      const { branches, db } = node.client;
      assert.deepEqual([await sql(node, "select count(*) from forked"), await db.get("branch")], ["10", undefined]);
      if (from === "backup") return; // it has only main
      const anna = `anna~child:${encodeURIComponent(PASSWORD)}`;
      assert.equal(await sql(node, "select count(*) from forked", anna), "1000");
      const grandchild = await branches.open("grandchild");
      assert.equal((await whenReachable(() => grandchild.sql.query("table forked"))).length, 1001);
      assert.equal(await grandchild.db.get("branch"), "child");
      assert.ok((await grandchild.files.text("files/forked.txt")) === LONG_TEXT.slice(0, 20_000));
    },
  },

  "writes in the log and in the increment": {
    isLate: true,
    async write(node) {
      await sql(node, "create table late as select 'síðast' as word");
      await node.client.kv.put("late", "síðast");
      await node.client.files.write("files/late.txt", LONG_TEXT.slice(0, 200_000));
    },
    async verify(node) {
      assert.deepEqual([await sql(node, "table late"), await node.client.kv.get("late")], ["síðast", "síðast"]);
      assert.ok((await node.client.files.text("files/late.txt")) === LONG_TEXT.slice(0, 200_000));
    },
  },
};
