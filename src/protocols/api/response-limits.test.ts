/** Responses over HTTP have a size limit. The limits of etcd are tested in `coordination/coordination.test.ts`. */
// @slow
import { describe, expect, it, vi } from "vitest";
import { connect } from "../../client.ts";
import { byteValues } from "../../database/value-codec.ts";
import { StoredFiles } from "../../fs/files/stored-files.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { openTestServer } from "../../server/testing/test-server.ts";
import { callApi } from "../testing/json-client.ts";
import { memoryEtcd } from "../testing/memory-etcd.ts";
import { memoryKeyspace } from "../testing/memory-keyspace.ts";
import { S3Rig } from "../testing/s3-rig.ts";

it("althing/client and the JSON API reject large reads, and end a scan at the limit", async () => {
  const keyspace = memoryKeyspace();
  const server = await openTestServer({
    coordination: memoryEtcd(),
    keyspace,
  });
  const client = await connect(server.address);
  const db = client.db.withValues(byteValues);
  const run = (statements: readonly object[]) =>
    callApi(server.address, "POST", "transactions/run", JSON.stringify({ statements }));
  for (let i = 10; i < 40; i++) await db.put(`größe${i}`, new Uint8Array(1_000_000).fill(0x61));

  await expect(db.getMany(new Array<string>(3_000).fill("größe10"))).rejects.toMatchObject({
    code: "REQUEST_TOO_LARGE",
  });
  expect(await run(new Array<object>(3_000).fill({ type: "get", key: { text: "größe10" } }))).toMatchObject({
    status: 413,
  });
  const { json } = await run([{ type: "scan", prefix: { text: "g" }, limit: 1_000 }]);
  const [scan] = (json as { results: { rows: unknown[]; more: boolean }[] }).results;
  expect([scan?.rows.length, scan?.more]).toEqual([17, true]);
  await client.close();
  await server.close({ graceMs: 0 });
  await keyspace.close();
});

describe("a listing asks the store for at most one page, whatever limit the client names", () => {
  it.each([
    ["list", "?max-keys=2000000000"],
    ["list", "?list-type=2&max-keys=2000000000"],
    ["listVersions", "?versions&max-keys=2000000000"],
    ["listUploads", "?uploads&max-uploads=2000000000"],
  ] as const)("%s %s", async (method, query) => {
    const rig = await S3Rig.open({ hasUsers: false });
    const { address } = rig.server;
    await fetch(`http://${address}/photos`, { method: "PUT" });
    const asked = vi.spyOn(rig.store, method);
    const { status } = await fetch(`http://${address}/photos${query}`);
    expect([status, asked.mock.calls.map(([{ limit }]) => limit)]).toEqual([200, [1_000]]);
    await rig.close();
  });

  it("of the file API", async () => {
    const rig = await S3Rig.open({ hasUsers: false });
    const files = new StoredFiles(rig.store, nodeKernels);
    await files.call("create-bucket", { bucket: "photos" });
    const asked = vi.spyOn(rig.store, "list");
    await files.call("list", { path: "photos/", limit: 2_000_000_000 });
    expect(asked.mock.calls.map(([{ limit }]) => limit)).toEqual([1_000]);
    await rig.close();
  });
});
