/** Backups to an S3 server that is not ours. Needs `weed`, from conda-forge's package `seaweedfs`. */
import { randomBytes } from "node:crypto";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { CreateBucketCommand, S3Client } from "@aws-sdk/client-s3";
import { expect, test } from "vitest";
import { seaweedVersion, startSeaweed } from "../../../bench/lib/seaweed.ts";
import { jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { connect } from "../../../src/client.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

const TARGET = "s3://backups/für alle";
const version = seaweedVersion();

whenInstalled(version !== undefined, "backups to SeaweedFS need `weed` on the PATH", () => {
  test("a table and a bucket are restored from an encrypted backup and its increment", async () => {
    await using folder = await mkdtempDisposable(path.join(os.tmpdir(), "althing-seaweedfs-"));
    const store = await startSeaweed(folder.path, version ?? "");
    await using _store = { [Symbol.asyncDispose]: () => store.close() };
    const endpoint = `http://${store.endpoints[0]}`;
    const credentials = { accessKeyId: store.key.id, secretAccessKey: store.key.secret };
    const s3 = new S3Client({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
    await s3.send(new CreateBucketCommand({ Bucket: "backups" })).finally(() => s3.destroy());

    await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(2) });
    await using client = await connect(cluster.endpoints);
    await writeFile(path.join(folder.path, "key"), randomBytes(32).toString("hex"), { mode: 0o600 });
    const env = {
      ALTHING_ENDPOINTS: cluster.endpoints.join(),
      AWS_ENDPOINT_URL: endpoint,
      AWS_ACCESS_KEY_ID: store.key.id,
      AWS_SECRET_ACCESS_KEY: store.key.secret,
      AWS_SESSION_TOKEN: "",
    };
    const althing = async (...args: readonly string[]): Promise<Readonly<Record<string, unknown>>> => {
      const all = [...args, "--encryption-key-file", "key", "--json"];
      const { code, stdout, stderr } = await runCli(all, { cwd: folder.path, env });
      expect(code, stderr).toBe(0);
      return jsonLines(stdout)[0] ?? {};
    };

    const film = randomBytes(9_000_000);
    await client.files.createBucket("films");
    await client.files.write("films/Þing 語", film);
    await client.sql.exec("create table t as select i id, md5(i::text) || 'é' note from generate_series(1, 10000) i");
    const full = await althing("backup", "create", TARGET, "--keep-history", "1h");
    await client.sql.exec("update t set note = 'geändert' where id % 3 = 0");
    const increment = await althing("backup", "create", TARGET, "--incremental");
    expect(await althing("backup", "verify", TARGET)).toMatchObject({ backups: [full["id"], increment["id"]] });

    await althing("restore", "table", TARGET, "t", "--new-name", "old");
    await althing("restore", "bucket", TARGET, "films", "--new-name", "old");
    const rows = await client.sql`select * from old order by id`;
    expect(rows).toHaveLength(10_000);
    expect(rows).toEqual(await client.sql`select * from t order by id`);
    expect(film.equals(await client.files.bytes("old/Þing 語"))).toBe(true);
  }, 600_000);
});
