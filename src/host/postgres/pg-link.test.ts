import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { runInNewContext } from "node:vm";
import { defaults, types } from "pg";
import { describe, expect, it, onTestFinished } from "vitest";
import { PgLink } from "./pg-link.ts";
import { classifyError } from "./postgres-error.ts";
import { postgresBinDirectory, sharedPostgres } from "./testing/postgres-server.ts";
import { whenInstalled } from "./testing/when-installed.ts";

const one = { name: "one", text: "select 1 as one" };

whenInstalled(postgresBinDirectory !== undefined, "PgLink (PostgreSQL 17)", () => {
  describe("PgLink", () => {
    it("closes although the server has fallen silent", async () => {
      const url = new URL((await sharedPostgres()).url);
      const [host, port] = [url.hostname, Number(url.port)];
      const proxy = createServer({ allowHalfOpen: true }, (client) => {
        const server = connect(port, host);
        client.pipe(server).pipe(client, { end: false });
        for (const socket of [client, server]) socket.on("error", () => undefined).unref();
      }).listen(0, "127.0.0.1");
      onTestFinished(() => void proxy.close());
      await once(proxy, "listening");
      url.host = `127.0.0.1:${(proxy.address() as AddressInfo).port}`; // a TCP address
      const link = await PgLink.open(url.href);
      await new Promise((resolve) => link.listen("test", resolve));
      await expect(link.close()).resolves.toBeUndefined();
    });

    it("pg-link/retry-until-timeout, pg-link/no-crash: continues when the server was restarted, and receives notifications again", async () => {
      const server = await sharedPostgres();
      const link = await PgLink.open(server.url);
      const heard: (string | undefined)[] = [];
      link.listen("test", (news) => void heard.push(news));
      await expect.poll(() => heard).toEqual([undefined]);
      const slow = link.query({ name: "slow", text: "select pg_sleep(0.3), 2 as two" }, []);
      await server.stop("QUIT"); // breaks connections in use and idle ones
      await server.start();
      expect(await slow).toMatchObject([{ two: 2 }]);
      expect(await link.query(one, [])).toEqual([{ one: 1 }]);
      await expect.poll(() => heard).toEqual([undefined, undefined]);
      await link.query({ name: "tell", text: "select pg_notify('test', 'news')" }, []);
      await expect.poll(() => heard.at(-1)).toBe("news");
      await link.close();
      await expect(link.query(one, [])).rejects.toMatchObject({ code: "CLOSED" });
    });

    it("does not repeat a statement with runsOnce whose connection breaks", async () => {
      const link = await PgLink.open((await sharedPostgres()).url);
      await link.script("create sequence attempts");
      const text = "select pg_terminate_backend(pg_backend_pid()) from nextval('attempts')";
      const failure = await link.query({ name: "once", text, runsOnce: true }, []).catch((error: unknown) => error);
      const rows = await link.query({ name: "attempts", text: "select last_value::int as n from attempts" }, []);
      await link.close();
      expect([failure, rows]).toMatchObject([{ code: "OUTCOME_UNKNOWN" }, [{ n: 1 }]]);
    });

    it("pg-link/unknown-stays-unknown: a statement commits, its connection breaks, and the retry is rejected", async () => {
      const { url } = await sharedPostgres();
      const admin = await PgLink.open(url);
      await admin.script("create role lost login; create table lost_rows (n int); grant insert on lost_rows to lost");
      const link = await PgLink.open(Object.assign(new URL(url), { username: "lost" }).href);
      await link.query(one, []);
      await admin.script("alter role lost nologin");
      const text = "begin; insert into lost_rows values (1); commit; select pg_terminate_backend(pg_backend_pid())";
      const failure = await link.script(text).catch((error: unknown) => error);
      expect(await admin.query({ name: "rows", text: "select n from lost_rows" }, [])).toEqual([{ n: 1 }]);
      await Promise.all([link.close(), admin.close()]);
      expect(failure).toMatchObject({ code: "OUTCOME_UNKNOWN", cause: { code: "ACCESS_DENIED" } });
    });

    it("does not use the parsers that the application has set for the process", async () => {
      for (const type of [types.builtins.BOOL, types.builtins.INT4, types.builtins.INT8, types.builtins.FLOAT8]) {
        const original = types.getTypeParser(type) as (text: string) => unknown;
        onTestFinished(() => types.setTypeParser(type, original));
        types.setTypeParser(type, () => "replaced");
      }
      defaults.binary = true;
      onTestFinished(() => void (defaults.binary = false));
      const link = await PgLink.open((await sharedPostgres()).url);
      const text = "select true a, false b, 1 c, 2::bigint d, 0.5::float8 e, 'é' f, null::int g";
      const rows = await link.query({ name: "types", text }, []);
      await link.close();
      expect(rows).toEqual([{ a: true, b: false, c: 1, d: "2", e: 0.5, f: "é", g: null }]);
    });

    it.each([
      ["off", "on"],
      ["remote_apply", "remote_apply"],
    ])("commits durably and reads exact times if the defaults are lossy (%s)", async (given, used) => {
      const options = encodeURIComponent(`-c synchronous_commit=${given} -c extra_float_digits=0`);
      const link = await PgLink.open(`${(await sharedPostgres()).url}?options=${options}`);
      const text = "select current_setting('synchronous_commit') as level, 1798761599999.0625::float8 as ms";
      const rows = await link.query({ name: "defaults", text }, []);
      await link.close();
      expect(rows).toEqual([{ level: used, ms: 1_798_761_599_999.0625 }]);
    });

    it("says what is wrong with the URL", async () => {
      const { url } = await sharedPostgres();
      await expect(PgLink.open("localhost/shop")).rejects.toMatchObject({ code: "CONFIG_INVALID" });
      const missing = await PgLink.open(url.replace(/postgres$/, "shop"));
      await expect(missing.query(one, [])).rejects.toMatchObject({ code: "NOT_FOUND" });
      await missing.close();
      const away = await PgLink.open("postgres://127.0.0.1:1/shop", { retryTimeoutMs: 0 });
      await expect(away.query(one, [])).rejects.toMatchObject({ code: "UNREACHABLE" });
      await away.close();
    });
  });
});

describe("verdictOn()", () => {
  const error = (code: string): Error => Object.assign(new Error("why"), { code });
  it("retries what was not executed, and reports unknown outcomes", () => {
    for (const code of ["57P03", "40P01", "25006"]) expect(classifyError(error(code), true)).toBe("retry");
    for (const code of ["57P01", "08006", "ECONNRESET", "EPIPE"]) expect(classifyError(error(code), true)).toBe("lost");
    expect(classifyError(error("ECONNREFUSED"), false)).toBe("retry");
    expect(classifyError(new Error("Connection terminated unexpectedly"), true)).toBe("lost");
  });
  it("gives up where another try would not help", () => {
    expect(classifyError(error("28P01"), false)).toMatchObject({ code: "ACCESS_DENIED" });
    expect(classifyError(error("53100"), true)).toMatchObject({ code: "DISK_FULL" });
    expect(classifyError(error("42601"), true)).toMatchObject({ code: "42601" });
  });
});

it("classifies a socket error from another realm", () => {
  const error: unknown = runInNewContext("Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET' })");
  expect([classifyError(error, true), classifyError(error, false)]).toEqual(["lost", "retry"]);
});
