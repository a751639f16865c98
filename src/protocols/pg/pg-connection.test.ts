/**
 * Clients that break the protocol, leave in the middle, or never read. Ordinary use is in
 * `test/e2e/sql/sql-clients.test.ts`.
 */
// @slow
import pg from "pg";
import { describe, expect, test, vi } from "vitest";
import { type MemoryAccess, memoryAccess } from "../../access/testing/memory-access.ts";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { StatementCalls } from "../../sql/session/statement-calls.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { PgLoad } from "./pg-load.ts";
import { MessageWriter } from "./server-messages.ts";
import {
  bind,
  cancelRequest,
  describePortal,
  describeStatement,
  encryptionRequest,
  execute,
  flush,
  message,
  parse,
  query,
  startup,
  sync,
  TestPort,
} from "./testing/raw-client.ts";

const table = "create table t (id int primary key)";
const badNumber = 'ERROR 22P02 invalid input syntax for type integer: "x"';

const endings = ["Sync", "Flush"] as const;

describe.each(endings)("an error that the session does not see (pg-wire/error-fails-txn), before %s", (ending) => {
  test("fails the transaction, so COMMIT does not keep its first half", async () => {
    await using port = new TestPort();
    const client = await port.login();
    await client.run(table);
    await client.run("begin");
    await client.run("insert into t values (1)");
    expect(await client.fail(ending, parse("insert into t values ($1)"), bind(["x"]), execute())).toEqual([
      "1",
      badNumber,
      "Z E",
    ]);
    expect(await client.run("commit")).toEqual(["ROLLBACK", "Z I"]);
    expect(await client.run("select * from t")).toEqual(["T", "SELECT 0", "Z I"]);
  });

  test("takes back what came since the last Sync", async () => {
    await using port = new TestPort();
    const client = await port.login();
    await client.run(table);
    const insert = parse("insert into t values ($1)", "i");
    const calls = [bind(["1"], { statement: "i" }), execute(), bind(["x"], { statement: "i" }), execute()];
    expect(await client.fail(ending, insert, ...calls)).toEqual(["1", "2", "INSERT 0 1", badNumber, "Z I"]);
    expect(await client.run("select * from t")).toEqual(["T", "SELECT 0", "Z I"]);
  });
});

test("an error reaches a client that has sent Flush and no Sync (pg-wire/skip-until-sync)", async () => {
  await using port = new TestPort();
  const client = await port.login();
  client.send(parse("select misspelt where 1 = $1"), describeStatement(), flush);
  expect(await client.next()).toBe('ERROR 42703 column "misspelt" does not exist');
  client.send(sync);
  expect(await client.ready()).toEqual(["Z I"]);
});

test("COPY TO sends one row per message, and many messages per write", async () => {
  await using port = new TestPort();
  const client = await port.login();
  const writes = vi.spyOn(MessageWriter.prototype, "take");
  const text = "copy (select g, e'é\\n' as 名 from generate_series(1, 3000) g) to stdout (format csv, header)";
  const rows = Array.from({ length: 3_000 }, (_, i) => `d ${i + 1},"é\n"\n`);
  expect(await client.run(text)).toEqual(["H", "d g,名\n", ...rows, "c", "COPY 3000", "Z I"]);
  expect(writes).toHaveBeenCalledTimes(1);
  writes.mockRestore();
});

describe("a prepared query whose messages are all here", () => {
  test("gets the response that it gets message by message", async () => {
    await using port = new TestPort();
    const direct = vi.spyOn(StatementCalls.prototype, "call");
    const [client, other] = [await port.login(), await port.login()];
    await client.run("create table t (id int primary key, name text, share numeric(6, 2))");
    await client.run("insert into t values (1, 'one', 1.5), (2, null, 0), (3, 'three', 7)");
    client.send(
      parse("select * from t where id = $1", "row"),
      parse("select name || '!', id + 1 from t where id in ($1, $2) and id < 3", "some"),
      parse("select 1 / share from t where id = $1", "fails"),
      parse("select name from t where id = $1 for update", "locks"),
      parse("delete from t where id = $1 returning name", "deletes"),
      sync,
    );
    await client.ready();
    const both = async (...[values, options]: Parameters<typeof bind>): Promise<readonly string[]> => {
      const call = [bind(values, options), describePortal(), execute()];
      client.send(...call.flatMap((one) => [one, flush]), sync);
      const slow = await client.ready();
      client.send(...call, sync);
      expect(await client.ready()).toEqual(slow);
      client.send(bind(values, options), execute(), sync);
      expect(await client.ready()).toEqual(slow.filter((text) => text !== "T"));
      return slow;
    };
    const answers = (): number =>
      direct.mock.results.filter(({ type, value }) => type === "return" && value !== undefined).length;
    expect(await both(["1"], { statement: "row" })).toEqual(["2", "T", "D 1|one|1.50", "SELECT 1", "Z I"]);
    expect(
      await both([Buffer.from([0, 0, 0, 3])], { statement: "row", formats: [1], results: [0, 1, 0] }),
    ).toHaveLength(5);
    expect(await both(["4"], { statement: "row" })).toEqual(["2", "T", "SELECT 0", "Z I"]);
    expect(await both(["5"], { statement: "row" })).toEqual(["2", "T", "SELECT 0", "Z I"]);
    expect(await both(["1", "2"], { statement: "some" })).toHaveLength(6);
    expect(answers()).toBeGreaterThan(8);
    expect(await both([null], { statement: "row" })).toEqual(["2", "T", "SELECT 0", "Z I"]);
    expect(await both(["2"], { statement: "fails" })).toContain("ERROR 22012 division by zero");
    expect(await both(["x"], { statement: "row" })).toContain(badNumber);
    expect(await both([], { statement: "row" })).toHaveLength(2);
    expect(await both(["1"], { statement: "none" })).toHaveLength(2);
    expect(await both(["1"], { statement: "row", results: [7] })).toHaveLength(2);
    expect(await both(["1"], { statement: "locks" })).toContain("SELECT 1");
    await client.run("begin; update t set name = 'mine' where id = 1");
    expect(await both(["1"], { statement: "row" })).toContain("D 1|mine|1.50");
    await client.run("rollback");
    const before = answers();
    expect(await both(["1"], { statement: "row" })).toContain("D 1|one|1.50");
    expect(answers()).toBe(before + 2);

    // A new catalog, and what another client has just written.
    await other.run("update t set name = 'new' where id = 1");
    expect(await both(["1"], { statement: "row" })).toContain("D 1|new|1.50");
    await other.run("alter table t drop column share");
    const changed = ["ERROR 0A000 cached plan must not change result type", "Z I"];
    client.send(bind(["1"], { statement: "row" }), describePortal(), execute(), sync);
    expect(await client.ready()).toEqual(changed); // of Bind, as in PostgreSQL
    client.send(bind(["1"], { statement: "row" }), flush, execute(), sync);
    expect(await client.ready()).toEqual(["2", ...changed]);
    client.send(bind(["3"], { statement: "deletes" }), execute(), sync);
    expect(await client.ready()).toEqual(["2", "D three", "DELETE 1", "Z I"]);
    direct.mockRestore();
  });

  test("and those of others behind them have their turn", async () => {
    await using port = new TestPort();
    const client = await port.login();
    await client.run("create table t (id int primary key)");
    await client.run("insert into t values (1)");
    client.send(parse("select id from t where id = $1", "row"), sync);
    await client.ready();
    const call = [bind(["1"], { statement: "row" }), execute(), sync];
    client.send(...Array.from({ length: 300 }, () => call).flat(), bind(["x"], { statement: "row" }), ...call);
    for (let i = 0; i < 300; i++) expect(await client.ready()).toEqual(["2", "D 1", "SELECT 1", "Z I"]);
    expect(await client.ready()).toEqual([badNumber, "Z I"]); // everything up to the next Sync is ignored (pg-wire/skip-until-sync)
    expect(await client.run("select 1")).toEqual(["T", "D 1", "SELECT 1", "Z I"]);
  });

  test("gets long rows as it takes them (pg-stream/output-backpressure), and an error for a value that cannot be written", async () => {
    await using port = new TestPort();
    const client = await port.login();
    await client.run("create table t (id int primary key, name text)");
    await client.run("insert into t select g, repeat('x', 50000) from generate_series(1, 20) g");
    client.send(parse("select name from t where id = any($1)", "some"), sync);
    await client.ready();
    const call = [bind([`{${Array.from({ length: 20 }, (_, i) => i + 1).join()}}`], { statement: "some" }), execute()];
    client.send(...call, sync);
    expect(await client.ready()).toHaveLength(23);

    const direct = vi.spyOn(StatementCalls.prototype, "call");
    const sent = vi.spyOn(MessageWriter.prototype, "take");
    client.send(...call, sync);
    expect(await client.ready()).toHaveLength(23);
    expect(direct.mock.results).toMatchObject([{ value: { end: { tag: "SELECT 20" } } }]);
    expect(Math.max(...sent.mock.results.map(({ value }) => (value as Buffer).length))).toBeLessThan(200_000);

    const tooLong = new SqlError("54000", "too long");
    const writing = vi.spyOn(MessageWriter.prototype, "dataRow").mockImplementationOnce(() => {
      throw tooLong;
    });
    client.send(...call, sync);
    expect(await client.ready()).toEqual(["2", "ERROR 54000 too long", "Z I"]);
    expect(direct).toHaveBeenCalledTimes(2);
    expect(await client.run("select 1")).toEqual(["T", "D 1", "SELECT 1", "Z I"]);
    for (const spy of [direct, sent, writing]) spy.mockRestore();
  });
});

describe("messages that make no sense", () => {
  test.each(endings)("fail alone if their end is known (pg-wire/skip-until-sync), before %s", async (ending) => {
    await using port = new TestPort();
    const client = await port.login();
    const sent = async (...messages: readonly Uint8Array[]) => {
      if (messages.at(-1) === sync) return (await client.fail(ending, ...messages.slice(0, -1))).at(-2);
      client.send(...messages);
      return (await client.ready()).at(-2);
    };
    expect(await sent(message("Q", Buffer.from([0xc3, 0x28, 0])))).toBe(
      'ERROR 22021 invalid byte sequence for encoding "UTF8": 0xc3 0x28',
    );
    expect(await sent(message("Q", Buffer.from("no end")))).toBe("ERROR 08P01 invalid string in message");
    expect(await sent(message("F", Buffer.alloc(20)))).toMatch("ERROR 0A000");
    expect(await sent(message("D", Buffer.from("x\0")), query("select 1"), sync)).toMatch("ERROR 08P01");
    const text = parse("select $1::text, $2::int");
    expect(await sent(text, bind(["a\0b", "1"]), sync)).toBe(
      'ERROR 22021 invalid byte sequence for encoding "UTF8": 0x00',
    );
    expect(await sent(text, bind(["a", Buffer.alloc(5)], { formats: [0, 1] }), sync)).toBe(
      "ERROR 22P03 incorrect binary data format in bind parameter 2",
    );
    expect(await sent(text, bind(["a", "1"], { formats: [0, 1, 1] }), sync)).toMatch("ERROR 08P01 bind message has 3");
    expect(await sent(text, bind(["a", "1"], { results: [2] }), sync)).toBe("ERROR 22023 unsupported format code: 2");
    expect(await sent(text, bind(["a"]), sync)).toMatch("ERROR 08P01 bind message supplies 1 parameters");
    expect(await client.run("select 1")).toEqual(["T", "D 1", "SELECT 1", "Z I"]);
    expect(port.events).toEqual([]);
  });

  test("end the connection if not, after the responses to those before them", async () => {
    await using port = new TestPort();
    const one = ["T", "D 1", "SELECT 1", "Z I"];
    for (const [bytes, text] of [
      [message("y"), "invalid frontend message type 121"],
      [Buffer.from([0x51, 0xff, 0xff, 0xff, 0xff]), "invalid message length: 4294967295"],
      [Buffer.from([0x51, 0, 0, 0, 3]), "invalid message length: 3"],
      [Buffer.from([0x53, 0, 1, 0, 0]), "invalid message length: 65536"],
    ] as const) {
      const client = await port.login();
      client.send(query("select 1"), bytes);
      expect(await client.ready()).toEqual(one);
      expect(await client.ready()).toEqual([`FATAL 08P01 ${text}`, "closed"]);
    }
  });

  test.each(endings)("are named as PostgreSQL names them, before %s", async (ending) => {
    await using port = new TestPort();
    const client = await port.login();
    for (const [type, bytes, error] of [
      ["bool", [], "08P01 no data left in message"],
      ["jsonb", [], "08P01 insufficient data left in message"],
      ["numeric", [0, 1, 0, 0, 0, 0, 0, 0], "08P01 insufficient data left in message"],
      ["numeric", [0, 0, 0, 0, 9, 9, 0, 0], '22P03 invalid sign in external "numeric" value'],
    ] as const) {
      const call = [parse(`select $1::${type}`), bind([Uint8Array.from(bytes)], { formats: [1] }), execute()];
      expect(await client.fail(ending, ...call)).toEqual(["1", `ERROR ${error}`, "Z I"]);
    }
    expect(await client.fail(ending, execute("p"))).toEqual(['ERROR 34000 portal "p" does not exist', "Z I"]);
  });

  test("33,000 parameters are described", async () => {
    await using port = new TestPort();
    const client = await port.login();
    client.send(parse("select $33000", "", new Array<number>(33_000).fill(23)), describeStatement(), sync);
    expect(await client.ready()).toEqual(["1", "t", "T", "Z I"]);
  });

  test("more parameters or columns than the protocol can count are errors", async () => {
    await using port = new TestPort();
    const client = await port.login();
    client.send(parse("select $65536::int", "", new Array<number>(65_535).fill(23)), bind(), sync);
    expect((await client.ready())[1]).toMatch(/^ERROR 08P01 bind message supplies 0 parameters, .* requires 65536/);
    expect(await client.run(`select ${"1,".repeat(1_664)}1`)).toContain(
      "ERROR 54011 target lists can have at most 1664 entries",
    );
  });

  test("of any kind leave the node alive, and nothing locked", async () => {
    await using port = new TestPort();
    const owner = await port.login();
    await owner.run(table);
    const prng = new Prng(7);
    const insert = parse("insert into t values ($1) returning id", "i");
    const good = [
      query("begin"),
      query("copy t from stdin"),
      query("copy t to stdout"),
      query("select * from t for update; select 1"),
      query("savepoint a"),
      insert,
      bind(["5"], { statement: "i", results: [1] }),
      bind([Buffer.from([0, 0, 0, 9])], { statement: "i", portal: "p", formats: [1] }),
      describeStatement("i"),
      execute(),
      execute("p", 1),
      message("d", Buffer.from("7\n8\n")),
      message("c"),
      message("f", "no"),
      message("H"),
      message("X"),
      sync,
      sync,
    ];
    for (let run = 0; run < 150; run++) {
      const client = await port.login();
      const bytes = Buffer.concat(Array.from({ length: 12 }, () => good[prng.below(good.length)] ?? sync));
      for (let i = prng.below(3); i > 0; i--) bytes[prng.below(bytes.length)] = prng.below(256);
      const cut = prng.below(bytes.length);
      client.send(bytes.subarray(0, cut));
      await new Promise((resolve) => setImmediate(resolve));
      client.send(bytes.subarray(cut));
      if (prng.below(2) === 0) client.socket.destroy();
      else {
        client.socket.end();
        await client.closed;
      }
    }
    expect(port.events).toEqual([]);
    expect(await owner.run("begin; lock table t; delete from t; commit")).toContain("COMMIT");
    await expect.poll(() => port.memory.cluster.link.busy).toBe(0);
  });
});

describe("a client that leaves", () => {
  test.each([
    ["with an open transaction", "select 1"],
    ["in COPY", "copy u from stdin"],
    ["while it waits for a lock", "insert into t values (2)"],
    ["while it waits for an advisory lock", "select pg_advisory_lock(7)"],
    ["while it does not read its rows", "select g, repeat('x', 1000) from generate_series(1, 100000) g"],
  ])("%s frees its locks", async (_, text) => {
    await using port = new TestPort();
    const [other, client] = [await port.login(), await port.login()];
    await other.run(`${table}; create table u (id int)`);
    await other.run("begin; insert into t values (2); select pg_advisory_lock(7)");
    await client.run("begin; insert into t values (1)");
    client.socket.pause();
    client.send(query(text));
    await new Promise((resolve) => setTimeout(resolve, 50));
    client.socket.destroy();
    expect(await other.run("insert into t values (1)")).toEqual(["INSERT 0 1", "Z T"]);
    await other.run("commit; select pg_advisory_unlock(7)");
    const third = await port.login();
    expect(await third.run("select pg_try_advisory_lock(7)")).toContain("D t");
  });

  test("with more than a megabyte of messages behind its statement frees its locks (pg-stream/detect-disconnect)", async () => {
    await using port = new TestPort();
    const [other, client] = [await port.login(), await port.login()];
    await other.run(table);
    await other.run("begin");
    await client.run("begin; insert into t values (1)");
    client.send(query("select pg_sleep(1000000)"));
    for (let i = 0; i < 40; i++) client.send(query(`select '${"x".repeat(100_000)}'`));
    await new Promise((resolve) => setTimeout(resolve, 100));
    client.socket.destroy();
    expect(await other.run("insert into t values (1)")).toEqual(["INSERT 0 1", "Z T"]);
  });

  test("in the middle of several statements leaves nothing of them", async () => {
    await using port = new TestPort();
    const [other, client] = [await port.login(), await port.login()];
    await other.run(table);
    client.socket.pause();
    const many = "select g, repeat('x', 1000) from generate_series(1, 100000) g";
    client.send(query(`insert into t values (1); ${many}; insert into t values (2)`));
    await new Promise((resolve) => setTimeout(resolve, 50));
    client.socket.destroy();
    expect(await other.run("insert into t values (1)")).toEqual(["INSERT 0 1", "Z I"]);
    expect(await other.run("select * from t")).toEqual(["T", "D 1", "SELECT 1", "Z I"]);
  });
});

describe("a client that is silent", () => {
  test.each([
    ["idle", "begin; insert into t values (1)"],
    ["running", "begin; insert into t values (1); select pg_sleep(60)"],
    ["implicit", "select pg_sleep(60)"],
  ])("loses a transaction that is %s after transaction_timeout", async (kind, text) => {
    await using port = new TestPort();
    const [other, client] = [await port.login(), await port.login()];
    await other.run(table);
    await client.run("set transaction_timeout = 300");
    await client.run("begin; set local transaction_timeout = 0; select pg_sleep(0.35); commit");
    const first = await client.run(text);
    const last = kind === "idle" ? await client.ready() : first;
    expect(last.slice(-2)).toEqual(["FATAL 25P04 terminating connection due to transaction timeout", "closed"]);
    expect(await other.run("insert into t values (1)")).toEqual(["INSERT 0 1", "Z I"]);
  });

  test("in a transaction loses it after idle_in_transaction_session_timeout", async () => {
    await using port = new TestPort();
    const [other, client] = [await port.login(), await port.login()];
    await other.run(table);
    await client.run("set idle_in_transaction_session_timeout = 50");
    await client.run("begin; insert into t values (1)");
    expect(await other.run("insert into t values (1)")).toEqual(["INSERT 0 1", "Z I"]);
    const text = "FATAL 25P03 terminating connection due to idle-in-transaction timeout";
    expect(await client.ready()).toEqual([text, "closed"]);
  });

  test("without one is closed after idle_session_timeout", async () => {
    await using port = new TestPort();
    const client = await port.login();
    await client.run("set idle_session_timeout = 50");
    expect(await client.ready()).toEqual(["FATAL 57P05 terminating connection due to idle-session timeout", "closed"]);
  });
});

test("messages that are all there yield to the event loop", async () => {
  const load = new PgLoad();
  let isOver = false;
  setImmediate(() => {
    isOver = true;
  });
  while (!isOver) await load.yieldIfDue();
});

test("lines of COPY without a byte yield to the event loop", async () => {
  await using port = new TestPort();
  const client = await port.login();
  await client.run(table);
  const turns = vi.spyOn(PgLoad.prototype, "yieldIfDue");
  const empty = message("d");
  const lines = Array.from({ length: 100_000 }, () => empty);
  client.send(query("copy t from stdin"), ...lines, message("d", Buffer.from("1\n")), message("c"));
  expect(await client.ready()).toEqual(["G", "COPY 1", "Z I"]);
  expect(turns.mock.calls.length).toBeGreaterThanOrEqual(50);
  turns.mockRestore();
});

test("notifications come between transactions", async () => {
  await using port = new TestPort();
  const [a, b] = [await port.login(), await port.login()];
  await a.run("listen news");
  await a.run("begin");
  await b.run("notify news, 'one'");
  expect(await a.run("select 1")).toEqual(["T", "D 1", "SELECT 1", "Z T"]);
  expect(await a.run("commit")).toEqual(["COMMIT", "A", "Z I"]);
  await b.run("notify news, 'two'");
  expect(await a.next()).toBe("A");
});

describe("the start of a connection", () => {
  test("may come byte by byte, after questions about encryption", async () => {
    await using port = new TestPort();
    const client = await port.connect();
    for (const request of [encryptionRequest, encryptionRequest]) {
      client.send(request);
      expect(await client.byte()).toBe("N");
    }
    for (const byte of startup()) {
      client.send(Uint8Array.of(byte));
      await new Promise((resolve) => setImmediate(resolve));
    }
    expect((await client.ready()).at(-1)).toBe("Z I");
  });

  test.each([
    ["a wrong length", Buffer.from([0, 1, 0, 0, 0, 3, 0, 0]), "08P01"],
    ["protocol 2", startup({ user: "a" }, 0x20000), "0A000"],
    ["no user", startup({}), "28000"],
    ["no such database", startup({ user: "a", database: "b" }), "3D000"],
    ["no such setting", startup({ user: "althing", nothing: "1" }), "42704"],
    ["endless questions", Buffer.concat([encryptionRequest, encryptionRequest, encryptionRequest]), "N08P01"],
  ])("is rejected with %s", async (_, bytes, sqlState) => {
    await using port = new TestPort();
    const client = await port.connect();
    client.send(bytes);
    if (sqlState.startsWith("N")) for (const no of "NN") expect(await client.byte()).toBe(no);
    expect((await client.ready()).at(-2)).toMatch(`FATAL ${sqlState.slice(-5)}`);
  });

  /** A node that admits no guests, and learns of the user althing only when it catches up. */
  const behind = (): MemoryAccess => {
    const node = memoryAccess({ guestAccess: "none" });
    vi.spyOn(node.users, "refresh").mockImplementationOnce(() =>
      node.users.create({ name: "althing", isAdmin: true, permissions: [], password: "secret" }),
    );
    return node;
  };

  test("takes the password of the first user, although this node knows of no users yet", async () => {
    await using port = new TestPort({ authenticator: behind().authenticator });
    const client = new pg.Client({ ...(await port.address()), user: "althing", password: "secret" });
    await client.connect();
    await client.end();
  });

  test("is rejected with 57P03 while the node cannot catch up", async () => {
    const { users, authenticator } = memoryAccess({ guestAccess: "none" });
    vi.spyOn(users, "refresh").mockRejectedValue(new AlthingError("GROUP_NO_LEADER", "Cannot read: no majority"));
    await using port = new TestPort({ authenticator });
    const client = new pg.Client({ ...(await port.address()), user: "althing" });
    await expect(client.connect()).rejects.toMatchObject({ code: "57P03", message: "Cannot read: no majority" });
  });

  test("needs the right password of an existing user, and a well-formed exchange", async () => {
    await using port = new TestPort({ authenticator: behind().authenticator });
    const login = async (user: string, password: string) => {
      const client = new pg.Client({ ...(await port.address()), user, password, database: "althing" });
      await client.connect();
      const { rows } = await client.query<{ readonly u: string }>("select current_user as u");
      await client.end();
      return rows;
    };
    expect(await login("althing", "secret")).toEqual([{ u: "althing" }]);
    await expect(login("althing", "Secret")).rejects.toMatchObject({ code: "28P01" });
    await expect(login("nobody", "secret")).rejects.toMatchObject({ code: "28P01" });
    const sasl = (text: string) =>
      message("p", "SCRAM-SHA-256", Buffer.from([0, 0, 0, text.length]), Buffer.from(text));
    for (const [bytes, sqlState] of [
      [query("select 1"), "08P01"],
      [message("p", "MD5"), "08P01"],
      [message("p"), "08P01"],
      [sasl("n,,n=,r="), "08P01"],
      [sasl("p=tls-unique,,n=,r=abc"), "08P01"],
      [Buffer.concat([sasl("n,,n=,r=abc"), message("p", Buffer.from("c=biws,r=abc,p=AAAA"))]), "08P01"],
      [Buffer.from([0x70, 0x7f, 0, 0, 0]), "08P01"],
    ] as const) {
      const client = await port.connect();
      client.send(startup(), bytes);
      expect((await client.ready()).at(-2)).toMatch(`FATAL ${sqlState}`);
    }
  });
});

test("a cancel request ends the statement that runs, and nothing else", async () => {
  await using port = new TestPort();
  const [a, b] = [await port.login(), await port.login()];
  await a.run(table);
  await a.run("begin; insert into t values (1)");
  const cancel = async (key: readonly [number, number]) => {
    const client = await port.connect();
    client.send(cancelRequest(...key));
    await client.closed;
  };
  await cancel(b.key);
  let answer: readonly string[] | undefined;
  void b.run("insert into t values (1)").then((found) => {
    answer = found;
  });
  for (let i = 0; i < 5; i++) await cancel([b.key[0], b.key[1] + 1]);
  expect(answer).toBeUndefined();
  while (answer === undefined) await cancel(b.key);
  expect(answer).toEqual(["ERROR 57014 canceling statement due to user request", "Z I"]);
  expect(await b.run("select 2")).toContain("D 2");
});

test("a node that closes notifies its clients, whatever they do", async () => {
  await using port = new TestPort();
  const clients = [];
  for (const text of ["select 1", "begin; insert into t values (1)", "insert into t values (1)", "copy t from stdin"]) {
    const client = await port.login();
    if (clients.length === 0) await client.run(table);
    client.send(query(text));
    clients.push(client);
  }
  await new Promise((resolve) => setTimeout(resolve, 20));
  await port.pg.close();
  for (const client of clients) {
    let last: string | undefined;
    for (let next = await client.next(); next !== undefined; next = await client.next()) last = next;
    expect(last).toBe("FATAL 57P01 terminating connection due to administrator command");
  }
});

test("catalog queries list unusual views, and have no limit on their rows", async () => {
  await using port = new TestPort();
  const client = await port.login();
  for (const text of [
    "create table a (n int)",
    "create view no_columns as select",
    "create view first as select 1 as n",
    "create view second as select 2 as n",
    "create or replace view first as select n from second",
    "set search_path = ''",
    "create view public.no_path as select n from public.a",
    "reset search_path",
  ]) {
    expect(await client.run(text)).toContain("Z I");
  }
  const views = "select relname from pg_class where relkind = 'v' and relnamespace = 'public'::regnamespace order by 1";
  const names = ["D first", "D no_columns", "D no_path", "D second"];
  expect(await client.run(views)).toEqual(["T", ...names, "SELECT 4", "Z I"]);
  expect(await client.run("select count(*) from pg_class, generate_series(1, 10) where relname = 'a'")).toContain(
    "D 10",
  );
  expect(await client.run("select count(*) from pg_am, generate_series(1, 100001) where amtype = 't'")).toContain(
    "D 100001",
  );
});

test("clients that never log in take no session from others, and only they give way to new connections", async () => {
  await using port = new TestPort();
  const taken = vi.spyOn(port.pg, "take");
  const silent = await port.connect();
  silent.send(encryptionRequest);
  expect(await silent.byte()).toBe("N");
  const member = await port.login();
  expect(taken.mock.calls.map(([socket]) => port.pg.closeIfIdle(socket))).toEqual([true, false]);
  expect(await silent.ready()).toEqual(["closed"]);
  expect(await member.run(table)).toEqual(["CREATE TABLE", "Z I"]);
});

test("drain/work-completes: a login in progress is not closed as idle", async () => {
  await using port = new TestPort();
  const taken = vi.spyOn(port.pg, "take");
  const slow = await port.connect();
  slow.send(encryptionRequest);
  expect(await slow.byte()).toBe("N");
  port.pg.drain();
  expect(taken.mock.calls.map(([socket]) => port.pg.closeIfIdle(socket))).toEqual([false]);
});

test.each([
  ["add note text default 'new'", " returning *", ["T", "D 7|new"], "D 7"],
  ["alter id type text", " returning *", ["T", "D 007"], "D 007"],
  ["alter id type text", "", ["n"], "D 007"],
])(
  "an unnamed statement in a transaction sees the DDL for which it has waited: %s%s",
  async (ddl, end, rows, stored) => {
    await using port = new TestPort();
    const [migration, client] = [await port.login(), await port.login()];
    await migration.run(table);
    await migration.run(`begin; alter table t ${ddl}`);
    await client.run("begin");
    client.send(parse(`insert into t (id) values ($1)${end}`), bind(["007"]), describePortal(), execute(), sync);
    const waiting = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'";
    await expect.poll(() => migration.run(`select pg_stat_clear_snapshot(); ${waiting}`)).toContain("D 1");
    await migration.run("commit");
    expect(await client.ready()).toEqual(["1", "2", ...rows, "INSERT 0 1", "Z T"]);
    expect(await client.run("select id from t")).toContain(stored);
  },
);
