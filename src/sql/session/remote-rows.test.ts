/** Prepared reads by key that need another node, and the snapshots of follower reads. */
import { setImmediate } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import { NodeWatchdog } from "../../host/node-watchdog.ts";
import type { StaleSnapshots } from "../../txn/transaction-service.ts";
import { MemoryServer } from "./testing/memory-server.ts";

const TABLE = "create table t (id int primary key, n int); insert into t values (1, 5)";

describe("a point query on a node that does not lead", () => {
  async function setUp(setting = "select") {
    const server = new MemoryServer();
    const client = await server.connect();
    await client.run(TABLE);
    await client.run(setting);
    await client.prepare("p", "select n / $1 from t where id = 1", [1]);
    const { link } = server.cluster;
    link.readsNow = false;
    return { server, session: client.session, link, read: (divisor = 1) => client.call("p", [divisor]) };
  }

  test("needs one request, and leaves its errors and a tablet's failure to the general executor", async () => {
    const { server, link, read } = await setUp();
    let requests = 0;
    link.onSend = () => {
      requests++;
    };
    expect([await server.until(read()), requests]).toEqual(["5", 1]);
    expect(await server.until(read(0))).toBe("22012 division by zero");
    requests = 0;
    link.onSend = () => (requests++ === 0 ? "lost" : undefined);
    expect(await server.until(read())).toBe("5");
  });

  test("point/one-snapshot: returns no row of a table that another node has replaced", async () => {
    const { server, link, read } = await setUp();
    expect(await server.until(read())).toBe("5");
    link.readsNow = true;
    const other = await server.connect(server.newServer(2));
    await other.run("alter table t rename to old; create table t (id int primary key, n int)");
    await other.run("insert into t values (1, 7)");
    link.readsNow = false;
    expect(await server.until(read())).toBe("7");
  });

  test("fails with the oracle's error", async () => {
    const { server, link, read } = await setUp();
    link.oracleError = new AlthingError("GROUP_NO_LEADER", "Cannot get a timestamp: no leader responded in time");
    expect(await server.until(read())).toMatch(/^57P03/);
  });

  test("ends at a cancel request, and the next read is not affected", async () => {
    const { server, session, read } = await setUp();
    const cancelled = read();
    server.server.cancel(session.processId, session.cancelKey);
    expect(await cancelled).toMatch(/^57014/);
    expect(await server.until(read())).toBe("5");
  });

  test("ends at statement_timeout", async () => {
    const { server, link, read } = await setUp("set statement_timeout = 100");
    link.onSend = () => "lost";
    expect(await server.until(read())).toMatch(/^57014/);
  });
});

describe("althing.max_staleness", () => {
  /** The node's snapshot is from just after the table was filled. Another session has since set `n` to 6. */
  async function setUp() {
    const server = new MemoryServer();
    const gateway = server.cluster.newGateway();
    let snapshot: Timestamp = TIMESTAMP_ZERO;
    const staleSnapshots: StaleSnapshots = {
      within: (_maxAgeMs, notBefore) => (snapshot > notBefore ? snapshot : notBefore),
      newest: () => gateway.newestTimestamp,
    };
    const node = server.newServer(2, { transactions: Object.assign(gateway, { staleSnapshots }) });
    const [writer, reader] = [await server.connect(node), await server.connect(node)];
    await writer.run(TABLE);
    snapshot = gateway.newestTimestamp;
    await writer.run("update t set n = 6");
    await reader.run("set althing.max_staleness = '1s'");
    const read = async (): Promise<string | undefined> => (await reader.run("select n from t"))[0];
    return { writer, reader, read };
  }

  test("applies to single queries and READ ONLY transactions", async () => {
    const { reader, read } = await setUp();
    expect(await read()).toBe("5");
    expect(await reader.run("begin read only; select n from t where id = 1; commit")).toEqual(["BEGIN", "5", "COMMIT"]);
  });

  test.each([
    "select n from t for update",
    "with u as (update t set n = n returning n) select n from u",
    "begin; select n from t",
    "begin isolation level repeatable read read only; select n from t",
    "set althing.max_staleness = 0; select n from t",
  ])("does not apply to %s, and no later query is older (follower-reads/session-order)", async (text) => {
    const { reader, read } = await setUp();
    expect((await reader.run(text)).at(-1)).toBe("6");
    await reader.run("rollback; set althing.max_staleness = '1s'");
    expect(await read()).toBe("6");
  });

  test("does not hide a schema change that the node knows", async () => {
    const { writer, reader } = await setUp();
    await writer.run("alter table t add column m int default 9");
    expect(await reader.run("select n, m from t")).toEqual(["6|9"]);
  });

  test("reads at the session's commit, and not at a later one (follower-reads/session-order)", async () => {
    const { writer, reader, read } = await setUp();
    await reader.run("update t set n = 7");
    await writer.run("update t set n = 8");
    expect(await read()).toBe("7");
  });

  test("is rejected above a minute", async () => {
    const { reader } = await setUp();
    expect(await reader.run("set althing.max_staleness = '2min'")).toEqual([expect.stringMatching(/^22023/)]);
    expect(await reader.run("set althing.max_stalenes = '1s'")).toEqual([expect.stringMatching(/^42602/)]);
  });
});

test("a point query that outlasts its time slice and then fails leaves no unhandled rejection", async () => {
  const steps = { watchdog: new NodeWatchdog({}), stepMsMax: () => 60_000 };
  const client = await new MemoryServer([], { steps, pause: () => setImmediate() }).connect();
  await client.run("create table t (id int primary key, v text); insert into t values (1, 'a'), (2, 'b')");
  const rows = "select id, v, random() as r from t where id in (1, 2)";
  for (let i = 0; i < 3; i++) {
    const outcome = await client.start(`select id from (${rows}) s where length(repeat(v, 5000000)) / (2 - id) < r`);
    expect(outcome).toEqual([expect.stringMatching(/^22012/)]);
  }
  await setImmediate(); // Vitest fails on an unhandled rejection
});
