/** The rows of files, tables and sagas on a real node, and all the ways in which programs reach its database. */
// @slow
import { afterAll, beforeAll, expect, test } from "vitest";
import { type EmbeddedNode, start } from "../althing.ts";
import { fromUtf8 } from "../base/bytes.ts";
import { runInProcess } from "../cli/testing/run-in-process.ts";
import { type Client, connect } from "../client.ts";
import { internalDatabase } from "../database/database.ts";
import { collected } from "../database/testing/memory-database.ts";
import { jsonValues } from "../database/value-codec.ts";
import { KeyspaceStorage } from "../jobs/keyspace-storage.ts";
import { openEngine, saga } from "../saga.ts";
import type { AccessKey } from "./request-signer.ts";

let node: EmbeddedNode;
let client: Client;
let url: string;

const sneak = saga("sneak", (ctx, _: null) =>
  ctx.tx("look", async (tx) => (await collected(tx.scan({ prefix: ["althing saga"] }))).length),
);

async function post(path: string, body: unknown): Promise<unknown> {
  const headers = { "content-type": "application/json" };
  const answer = await fetch(`${url}/_althing/v1/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
  return await answer.json();
}

async function linesOf(path: string, accessKey?: AccessKey): Promise<string> {
  const storage = new KeyspaceStorage([url], { accessKey });
  try {
    let text = "";
    for (const part of await storage.list(path)) for await (const page of storage.read(part, 0)) text += fromUtf8(page);
    return text;
  } finally {
    storage.close();
  }
}

beforeAll(async () => {
  node = await start({ memory: true, guestAccess: "all" });
  url = `http://${node.address}`;
  client = await connect(url);
  await node.files.createBucket("photos");
  await node.files.write("photos/small", "secret");
  await node.sql`create table prices as select 7 as cents`;
});
afterAll(async () => {
  await client.close();
  await node.close();
});

test("own-rows/hidden: programs, the HTTP API, jobs and the command line see only their own rows, and delete only these", async () => {
  await using engine = await openEngine(client, { sagas: [sneak] });
  const run = await engine.start(sneak, null, { id: "first" });
  expect(await run.result(), "the transaction of a step is that of a program").toBe(0);
  const keys = [["a"], ["b"], ["z"]];
  for (const key of keys) await client.db.put(key, 1);

  for (const db of [node.db, client.db]) {
    expect((await collected(db.scan())).map(([key]) => key)).toEqual(keys);
    expect(await collected(db.scan({ limit: 3, pageRows: 3 }))).toHaveLength(3);
  }
  const rows = keys.map((tuple) => ({ key: { tuple } }));
  const scans = [{}, { reverse: true }, { limit: 1, after: { tuple: ["b"] } }, { prefix: { tuple: ["fs"] } }];
  expect(await post("transactions/run", { statements: scans.map((one) => ({ type: "scan", ...one })) })).toMatchObject({
    results: [{ rows, more: false }, { rows: rows.toReversed() }, { rows: rows.slice(2) }, { rows: [], more: false }],
  });
  const statements = [{ type: "delete", key: { tuple: ["fs", "b", "photos"] } }];
  expect(await post("transactions/run", { statements })).toMatchObject({ error: { code: "REQUEST_INVALID" } });
  expect(await linesOf("[]")).toBe(keys.map((key) => `${JSON.stringify({ key, value: 1 })}\n`).join(""));
  const storage = new KeyspaceStorage([url]);
  await expect(storage.exists('["fs","n"]')).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  storage.close();

  expect(await runInProcess(["db", "delete", "--prefix", "[]", "--endpoints", url])).toMatchObject({ code: 0 });
  expect(await collected(node.db.scan())).toEqual([]);
  expect(await node.files.text("photos/small")).toBe("secret");
  expect(await run.status()).toMatchObject({ status: "completed" });
});

test("own-rows/node-rejects: the access of sagas and jobs does not include files", async () => {
  const own = internalDatabase(client.db).withValues(jsonValues, "reserved");
  const key = ["fs", "b", "photos"];
  for (const call of [() => own.get(key), () => own.delete(key), () => collected(own.scan())]) {
    await expect(call()).rejects.toMatchObject({ code: "ACCESS_DENIED" });
  }
});

test("a user without permissions cannot read tables without SQL", async () => {
  const keyOf = async (name: string, admin: boolean): Promise<AccessKey> => {
    await post("users", { name, admin });
    return (await post(`users/${name}/access-keys`, {})) as AccessKey;
  };
  const [anna, ben] = [await keyOf("anna", true), await keyOf("ben", false)];
  expect(await linesOf("table:prices", anna)).toBe('{"cents":7}\n');
  await expect(linesOf("table:prices", ben)).rejects.toMatchObject({ code: "ACCESS_DENIED" });
});
