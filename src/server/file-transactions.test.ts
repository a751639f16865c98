/** Rows and files in one transaction, through the PostgreSQL protocol and the client library. */
// @slow
import { createHash, randomBytes } from "node:crypto";
import { PassThrough, Readable } from "node:stream";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { connect } from "../client.ts";
import { collected } from "../database/testing/memory-database.ts";
import type { FileTransaction } from "../fs/files/sql-writes.ts";
import { StagedFiles } from "../fs/files/staged-files.ts";
import { SecuredNode } from "./testing/secured-node.ts";

const WAIT = { timeout: 30_000 };
let node: SecuredNode;
let client: Awaited<ReturnType<typeof connect>>;

beforeAll(async () => {
  node = await SecuredNode.open();
  client = await connect(node.endpoint, { token: (await node.addUser("ada", "admin")).token });
  await client.files.createBucket("invoices");
  await client.sql`create table invoices (id int primary key, etag text)`;
});
afterAll(async () => {
  await client.close();
  await node.close();
});

const blobs = async (): Promise<number | undefined> => (await node.server.node.files?.state())?.blobs;
const stateOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "ok",
    ({ code }: { code: string }) => code,
  );

test("sql-files/with-commit: a file of several parts appears with its row, and a rollback frees its blobs", async () => {
  const { sql, files } = client;
  const data = randomBytes(2_500_000);
  const store = (id: number, andThen: () => unknown): Promise<void> =>
    sql.transaction(async (tx) => {
      const options = { tx, contentType: "application/pdf", metadata: { by: "zoë" } };
      const { etag } = await files.write(`invoices/größe/${id}.pdf`, data, options);
      await tx`insert into invoices values (${id}, ${etag})`;
      expect([await files.exists(`invoices/größe/${id}.pdf`), await blobs()]).toEqual([false, 3]);
      await andThen();
    });
  await expect(store(1, () => Promise.reject(new Error("no")))).rejects.toThrow("no");
  await vi.waitFor(async () => expect(await blobs()).toBe(0), WAIT);
  await store(2, () => undefined);
  const { etag, ...info } = await files.stat("invoices/größe/2.pdf");
  expect(await sql`select * from invoices`).toEqual([{ id: 2, etag }]);
  expect(info).toMatchObject({ size: data.length, contentType: "application/pdf", metadata: { by: "zoë" } });
  expect(data.equals(await files.bytes("invoices/größe/2.pdf"))).toBe(true);
  await sql.transaction(
    async (tx) => {
      await tx`delete from invoices`;
      await files.remove("invoices/größe/2.pdf", { tx });
    },
    { isolation: "serializable" },
  );
  expect(await collected(files.list("invoices", { delimiter: "/" }))).toEqual([]);
  await vi.waitFor(async () => expect(await blobs()).toBe(0), WAIT);
  const gone = await node.connectSql("ada");
  await gone.query("begin");
  await files.write("invoices/lost", data, { tx: gone });
  await gone.end();
  await vi.waitFor(async () => expect(await blobs()).toBe(0), WAIT);
});

test("sql-writes/begins-at-once: a stream that ends after the ROLLBACK changes nothing", async () => {
  await client.files.write("invoices/late", "old");
  onTestFinished(async () => {
    await client.files.remove("invoices/late");
  });
  const [tx, source] = [await node.connectSql("ada"), new PassThrough()];
  await tx.query("begin");
  const written = client.files.write("invoices/late", source, { tx });
  await expect(Promise.all([written, tx.query("select 1 / 0")])).rejects.toMatchObject({ code: "22012" });
  await tx.query("rollback");
  source.end("new");
  expect([await stateOf(written), await client.files.text("invoices/late")]).toEqual(["55000", "old"]);
});

test("sql-writes/begins-at-once: a buffer is sent before a ROLLBACK that follows the call", async () => {
  const tx = await node.connectSql("ada");
  await tx.query("begin");
  await Promise.all([client.files.write("invoices/early", "new", { tx }), tx.query("rollback")]);
  expect(await client.files.exists("invoices/early")).toBe(false);
});

test("sql-writes/begins-at-once: a row does not commit while its file waits for the source", async () => {
  const source = new PassThrough();
  let written: Promise<unknown> | undefined;
  const committed = client.sql.transaction(async (tx) => {
    await tx`insert into invoices values (3)`;
    written = stateOf(client.files.write("invoices/3", source, { tx }));
  });
  expect(await stateOf(committed)).toBe("55000");
  source.end("new");
  expect([await written, await client.sql`select from invoices`]).toEqual(["25P01", []]);
});

test("a source that fails prevents the commit, unless the file is written again or a savepoint undoes it", async () => {
  const { sql, files } = client;
  const path = "invoices/failed";
  const fail = (tx: typeof sql): Promise<unknown> => {
    const source = new PassThrough();
    const written = files.write(path, source, { tx });
    source.destroy(Object.assign(new Error("lost"), { code: "EIO" })); // before the first statement returns
    return written;
  };
  expect(await stateOf(sql.transaction(async (tx) => expect(await stateOf(fail(tx))).toBe("EIO")))).toBe("55000");
  await sql.transaction(async (tx) => {
    expect(await stateOf(tx.transaction(fail))).toBe("EIO");
    expect(await stateOf(files.write(path, 1 as never, { tx }))).toBe("REQUEST_INVALID");
    expect(await stateOf(files.write(path, new PassThrough(), { tx, signal: AbortSignal.abort() }))).toBe("ABORTED");
  });
  expect(await files.exists(path)).toBe(false);
  await sql.transaction((tx) => fail(tx).catch(() => files.write(path, "again", { tx })));
  expect(await files.text(path)).toBe("again");
  await files.remove(path);
});

test.each(["", "small"])("a stream of %j is stored inline, with its MD5 and its conditions", async (text) => {
  const { sql, files } = client;
  const path = "invoices/streamed";
  const write = (options: object) =>
    sql.transaction((tx) => files.write(path, Readable.from([text]), { tx, contentType: "a/b", ...options }));
  const { etag } = await write({ createNew: true });
  expect([etag, await blobs()]).toEqual([createHash("md5").update(text).digest("hex"), 0]);
  expect(await files.stat(path)).toMatchObject({ etag, size: text.length, contentType: "a/b" });
  for (const options of [{ createNew: true }, { ifMatch: "other" }])
    expect(await stateOf(write(options))).toBe("23514");
  await write({ ifMatch: etag });
  await files.remove(path);
});

test("sql-writes/last-call-wins: concurrent writes of a path do not mix their parts", async () => {
  const { sql, files } = client;
  const path = "invoices/mixed";
  const [first, second] = [Buffer.alloc(2_500_000, "a"), Buffer.alloc(2_500_000, "b")];
  async function* failing(): AsyncGenerator<Uint8Array> {
    yield second.subarray(0, 1_500_000);
    await Promise.reject(new Error("lost"));
  }
  const writeBoth = (other: Parameters<typeof files.write>[1]) =>
    sql.transaction((tx) => Promise.all([first, other].map((data) => stateOf(files.write(path, data, { tx })))));
  expect([await stateOf(writeBoth(failing())), await files.exists(path)]).toEqual(["55000", false]);
  expect(await writeBoth(second)).toEqual(["REQUEST_INVALID", "ok"]);
  expect(second.equals(await files.bytes(path))).toBe(true);
  // Other objects of the same transaction.
  for (const through of ["with", "pg", "transaction"] as const) {
    await files.remove(path);
    const states = await sql.transaction((tx) => {
      const earlier = stateOf(files.write(path, Buffer.alloc(8_000_000, "a"), { tx }));
      const write = (other: FileTransaction) => stateOf(files.write(path, second, { tx: other }));
      const later = through === "transaction" ? tx.transaction(write) : write(through === "pg" ? tx.pg() : tx.with({}));
      return Promise.all([earlier, later]);
    });
    expect([states, second.equals(await files.bytes(path))], through).toEqual([["REQUEST_INVALID", "ok"], true]);
  }
  await files.remove(path);
  await vi.waitFor(async () => expect(await blobs()).toBe(0), WAIT);
});

test("sql-prepared/self-contained: PREPARE TRANSACTION rolls back files and saga calls", async () => {
  const session = await node.connectSql("ada");
  for (const call of ["put_file('invoices/prepared', 'x')", "start('echo')"])
    expect(await stateOf(session.query(`begin; select althing.${call}; prepare transaction 'x'`)), call).toBe("0A000");
  expect((await session.query("table pg_prepared_xacts")).rows).toEqual([]);
  await session.end();
  await vi.waitFor(async () => expect(await blobs()).toBe(0), WAIT);
});

test("savepoints, triggers and exception blocks", async () => {
  await client.sql.exec(`
    create table notes (name text primary key, body text);
    create function store() returns trigger language plpgsql as $$ begin
      if tg_op = 'DELETE' then perform althing.delete_file('invoices/' || old.name); return old; end if;
      perform althing.put_file('invoices/' || new.name, convert_to(new.body, 'UTF8'));
      begin perform althing.put_file('invoices/caught', 'x'); raise 'no'; exception when others then null; end;
      return new;
    end $$;
    create trigger store after insert or update or delete on notes for each row execute function store()`);
  await client.sql.exec(`
    begin isolation level repeatable read;
    insert into notes values ('a', 'één'), ('b', 'two');
    savepoint s; update notes set body = 'undone'; rollback to s;
    delete from notes where name = 'b';
    commit`);
  expect((await collected(client.files.list("invoices"))).map(({ path }) => path)).toEqual(["invoices/a"]);
  expect(await client.files.text("invoices/a")).toBe("één");
});

test("a statement that is retried adds its part once", async () => {
  const [first, second] = [await node.connectSql("ada"), await node.connectSql("ada")];
  await first.query("create table counter (n int); insert into counter values (0)");
  await first.query("begin; update counter set n = 1");
  await second.query("begin; select althing.put_file('invoices/parts', 'a', more => true)");
  const retried = second.query("update counter set n = n + length(althing.put_file_part('invoices/parts', 'b', true))");
  const waiting = "select from pg_stat_activity where wait_event_type = 'Lock'";
  await vi.waitFor(async () => expect(await client.sql.query(waiting)).toHaveLength(1), WAIT);
  await first.query("commit");
  await retried;
  await second.query("select althing.put_file_part('invoices/parts', 'c'); commit");
  expect(await client.files.text("invoices/parts")).toBe("abc");
});

test.each([
  ["select althing.put_file('invoices/x', 'a', more => true)", "55000"], // sql-files/complete
  ["select althing.put_file_part('invoices/x', 'a')", "55000"],
  ["select althing.put_file('invoices/x', 'a', if_match => 'other')", "58P01"],
  ["select althing.put_file('invoices/taken', 'a', create_new => true)", "23514"],
  [
    "select althing.put_file('invoices/taken', 'a', create_new => true), althing.delete_file('invoices/taken')",
    "55000",
  ],
  ["select althing.put_file('invoices/taken', 'a', if_match => 'x'), althing.put_file('invoices/taken', 'b')", "55000"],
  ["select althing.put_file('invoices/taken', 'a', create_new => true) from generate_series(1, 2)", "23514"],
  ["select althing.put_file('missing/x', 'a')", "58P01"],
  ["select althing.delete_file('invoices')", "22023"],
  ["select althing.put_file('invoices/' || repeat('é', 600), 'a')", "54000"],
  ["select althing.put_file('invoices/x', null)", "22004"],
  ["select althing.put_file('invoices/x', 'a', e'a\\nb')", "22023"],
  [`select althing.put_file('invoices/x', 'a', metadata => '{"a": 1}')`, "22023"],
  ["select althing.put_file('invoices/x' || n, 'a') from generate_series(0, 1000) n", "54000"],
  ["set transaction read only; select althing.put_file('invoices/x', 'a')", "25006"],
])("%s fails with %s, and changes nothing", async (statement, state) => {
  await client.files.write("invoices/taken", "old");
  const script = `${statement}; insert into invoices values (9)`;
  expect(await stateOf(client.sql.exec(script))).toBe(state);
  expect([await client.files.exists("invoices/x"), await client.sql`select from invoices`]).toEqual([false, []]);
});

test("sql-files/both-users: permissions and bucket policies apply", async () => {
  await node.addUser("bob", "all database:althing", "write bucket:invoices/bob/");
  const deny = { Effect: "Deny", Principal: "*", Action: "s3:PutObject", Resource: "arn:aws:s3:::invoices/bob/no/*" };
  const documents = { policy: JSON.stringify({ Version: "2012-10-17", Statement: [deny] }) };
  await node.server.node.files?.objects.changeBucket("invoices", (settings) => ({ ...settings, documents }));
  const [bob, ada] = [await node.connectSql("bob"), await node.connectSql("ada")];
  onTestFinished(() => bob.end());
  await ada.query("set role bob");
  for (const session of [bob, ada]) {
    const calls = [
      "put_file('invoices/bob/a', 'a')",
      "put_file('invoices/a', 'a')",
      "put_file('invoices/bob/no/a', 'a')",
      "put_file('invoices/bob/a', 'a', if_match => 'guess')",
    ];
    const states = [];
    for (const call of [...calls, "delete_file('invoices/bob/a')"])
      states.push(await stateOf(session.query(`select althing.${call}`)));
    expect(states).toEqual(["ok", "42501", "42501", "42501", "42501"]);
  }
});

test("sql-files/permitted-at-commit: if_match of a file in parts still needs the read permission", async () => {
  const dora = await node.addUser(
    "dora",
    "all database:althing",
    "write bucket:invoices/dora/",
    "read bucket:invoices",
  );
  const { etag } = await client.files.write("invoices/dora/a", "old");
  const session = await node.connectSql(dora);
  await session.query(`begin; select althing.put_file('invoices/dora/a', 'a', if_match => '${etag}', more => true);
    select althing.put_file_part('invoices/dora/a', 'b')`);
  await node.revoke(dora, "read bucket:invoices");
  expect(await stateOf(session.query("commit"))).toBe("42501");
});

test("sql-files/permitted-at-commit: a tag that is set while the commit begins protects its file", async () => {
  const eve = await node.addUser("eve", "all database:althing", "delete bucket:tagged");
  const objects = node.server.node.files?.objects ?? expect.unreachable();
  const Condition = { StringEquals: { "s3:ExistingObjectTag/keep": "yes" } };
  const deny = {
    Effect: "Deny",
    Principal: "*",
    Action: "s3:DeleteObject",
    Resource: "arn:aws:s3:::tagged/*",
    Condition,
  };
  const documents = { policy: JSON.stringify({ Version: "2012-10-17", Statement: [deny] }) };
  await client.files.createBucket("tagged");
  await objects.changeBucket("tagged", (settings) => ({ ...settings, documents }));
  await client.files.write("tagged/a", "kept");
  const publish = vi.spyOn(StagedFiles.prototype, "publish");
  publish.mockImplementationOnce(async function (this: StagedFiles, ...request) {
    await objects.setAttributes({ bucket: "tagged", key: "a" }, { tags: { keep: "yes" } });
    await this.publish(...request);
  });
  onTestFinished(() => publish.mockRestore());
  const session = await node.connectSql(eve);
  expect(await stateOf(session.query("select althing.delete_file('tagged/a')"))).toBe("42501");
  expect([publish.mock.calls.length, await client.files.text("tagged/a")]).toEqual([2, "kept"]);
});

test("sql-files/permitted-at-commit: a revocation stops the changes of an open transaction", async () => {
  const grant = "write,delete bucket:invoices/cleo/";
  const cleo = await node.addUser("cleo", "all database:althing", grant);
  await client.files.write("invoices/cleo/old", "old");
  const [writer, remover, asRole] = [
    await node.connectSql(cleo),
    await node.connectSql(cleo),
    await node.connectSql("ada"),
  ];
  await writer.query("begin; select althing.put_file('invoices/cleo/new', 'new')");
  await remover.query("begin; select althing.delete_file('invoices/cleo/old')");
  await asRole.query("begin; set role cleo; select althing.put_file('invoices/cleo/role', 'new'); reset role");
  await node.revoke(cleo, grant);
  for (const session of [writer, remover, asRole]) expect(await stateOf(session.query("commit"))).toBe("42501");
  expect(await collected(client.files.list("invoices/cleo/"))).toMatchObject([{ path: "invoices/cleo/old" }]);
});
