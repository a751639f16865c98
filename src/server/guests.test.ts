// @slow
import pg from "pg";
import { expect, onTestFinished, test, vi } from "vitest";
import { type StartOptions, start } from "../althing.ts";
import { LocalPeers } from "../host/network/local-peers.ts";

/** The outcome of a request without credentials in each protocol. */
async function outcomes(options: Partial<StartOptions>) {
  await using node = await start({ memory: true, ...options } as StartOptions);
  const sql = async (url: string) => {
    const client = new pg.Client(url);
    return await client.connect().then(
      () => client.end().then(() => "admitted"),
      (error: pg.DatabaseError) => error.code,
    );
  };
  const status = async (path: string, init?: RequestInit) =>
    (await fetch(`http://${node.address}${path}`, init)).status;
  return {
    sql: await sql(`postgres://althing:guess@${node.address}/althing`),
    connectionString: await sql(node.connectionString),
    etcd: await status("/v3/kv/range", { method: "POST", body: '{"key":"YQ=="}' }),
    s3: await status("/bucket", { method: "PUT" }),
    metrics: await status("/metrics"),
  };
}

const admitted = { sql: "admitted", connectionString: "admitted", etcd: 200, s3: 200, metrics: 200 };

test("guests/owner-only: another operating system user needs the connection string, unless guestAccess is set", async () => {
  expect(await outcomes({})).toEqual(admitted);
  const spy = vi.spyOn(LocalPeers.prototype, "isSameUser").mockResolvedValue(false);
  onTestFinished(() => spy.mockRestore());
  expect(await outcomes({})).toEqual({ sql: "28P01", connectionString: "admitted", etcd: 400, s3: 403, metrics: 401 });
  expect(await outcomes({ guestAccess: "data" })).toEqual(admitted);
});
