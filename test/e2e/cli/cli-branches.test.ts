/** What a branch shares with its parent, through the command line, psql, pg_dump and the AWS SDK. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import * as aws from "@aws-sdk/client-s3";
import { afterEach, beforeEach, expect, test } from "vitest";
import { type Branch, type Client, start } from "../../../src/althing.ts";
import { Scope } from "../../../src/base/scope.ts";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { runTool, tool } from "../lib/s3/tools.ts";

const LARGE = "é".repeat(100_000);

let scope: Scope;
let folder: string;
let main: Client;

async function althing(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, { env: { ALTHING_ENDPOINTS: main?.endpoints.join() ?? "" } });
  expect(code, stderr).toBe(0);
  return stdout;
}

beforeEach(async () => {
  scope = new Scope();
  folder = await mkdtemp(join(tmpdir(), "althing-cli-branches-"));
  scope.defer(() => rm(folder, { recursive: true }));
  const masterKeyFile = join(folder, "master.keys");
  await althing("encryption", "add-key", masterKeyFile);
  main = scope.own(await start({ dir: join(folder, "data"), guestAccess: "all", masterKeyFile }));
  await main.sql.exec(
    "create table items (id serial primary key, name text); insert into items (name) values ('main')",
  );
  await main.files.createBucket("docs");
  await main.files.write("docs/large", LARGE);
});
afterEach(() => scope.close());

describeWithNeeds("branch diff", [tool("psql", "postgresql-client"), tool("pg_dump", "postgresql-client")], () => {
  test("prints a script after which pg_dump finds no difference", async () => {
    expect(await althing("branch", "diff", "main", "main")).toBe("-- no differences\n");
    const branch = await main.branches.create("pr");
    await branch.sql.exec(`alter table items rename name to title; create type size as enum ('s', 'm');
      create table orders (id int generated always as identity primary key, item int references items, size size default 's');
      create view sold as select title from items join orders on item = items.id;
      create table "line\nbreak" (a int); insert into "line\nbreak" values (1); update items set title = 'pr'`);
    const odd = `a=b 'c' "d"`;
    await branch.sql.exec(`create database "a=b 'c' ""d"""`);
    const urlOf = async (one: Branch, database = "althing"): Promise<string> =>
      (await one.credentials()).connectionString.replace(/althing$/, encodeURIComponent(database));
    await runTool("psql", [await urlOf(branch, odd), "-Xc", "create table t (a int)"]);
    await branch.files.remove("docs/large");
    const script = await althing("branch", "diff", "main", "pr");
    expect(script.split("\n").filter((line) => line.startsWith("-- "))).toEqual([
      '-- table althing.public."line\\nbreak": 1 inserted, 0 updated, 0 deleted',
      "-- table althing.public.items: 0 inserted, 1 updated, 0 deleted",
      "-- bucket docs: 0 added, 0 changed, 1 removed",
    ]);
    const rehearsal = await main.branches.create("rehearsal");
    await writeFile(join(folder, "diff.sql"), script);
    await runTool("psql", [await urlOf(rehearsal), "-X", "-v", "ON_ERROR_STOP=1", "-f", join(folder, "diff.sql")]);
    const dump = async (url: string): Promise<string> =>
      (await runTool("pg_dump", ["--schema-only", url])).replaceAll(/^\\(un)?restrict .*$/gm, "");
    for (const database of ["althing", odd])
      expect(await dump(await urlOf(rehearsal, database))).toBe(await dump(await urlOf(branch, database)));
    expect(await rehearsal.sql`select title from items`).toEqual([{ title: "main" }]);
    const unknown = await runCli(["branch", "diff", "main", "none"], {
      env: { ALTHING_ENDPOINTS: main.endpoints.join() },
    });
    expect(unknown).toMatchObject({ stdout: "", stderr: expect.stringContaining("none") });
  });
});

async function s3Of(branch: Branch): Promise<aws.S3Client> {
  const { endpoint, accessKey } = await branch.credentials();
  const credentials = { accessKeyId: accessKey.id, secretAccessKey: accessKey.secret };
  const s3 = new aws.S3Client({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
  scope.defer(() => s3.destroy());
  return s3;
}

test("an upload, the trash and encrypted files outlive their end in the parent", async () => {
  const parent = await main.branches.create("parent");
  const s3 = await s3Of(parent);
  const [Bucket, Body] = ["docs", LARGE];
  await s3.send(new aws.PutObjectCommand({ Bucket, Key: "secret", Body, ServerSideEncryption: "AES256" }));
  const { UploadId } = await s3.send(new aws.CreateMultipartUploadCommand({ Bucket, Key: "upload" }));
  const upload = { Bucket, Key: "upload", UploadId };
  const { ETag } = await s3.send(new aws.UploadPartCommand({ ...upload, PartNumber: 1, Body }));
  await parent.files.setTrashDays("docs", 1);
  await parent.files.remove("docs/large");
  const child = await parent.branches.create("child");
  await s3.send(new aws.AbortMultipartUploadCommand(upload));
  await parent.files.emptyTrash("docs");
  await parent.delete();
  await main.files.remove("docs/large");
  await althing("encryption", "add-key", join(folder, "master.keys"));
  await althing("encryption", "rotate");
  await sleep(1_500); // a release deletes blobs after a second
  const MultipartUpload = { Parts: [{ PartNumber: 1, ETag }] };
  await (await s3Of(child)).send(new aws.CompleteMultipartUploadCommand({ ...upload, MultipartUpload }));
  await child.files.restore("docs/large");
  for (const name of ["secret", "upload", "large"]) expect(await child.files.text(`docs/${name}`), name).toBe(LARGE);
  expect(await main.files.exists("docs/upload")).toBe(false);
});

test("a restored backup and a recovered node have main, and no branch", async () => {
  const branch = await main.branches.create("pr");
  await branch.sql`update items set name = 'pr'`;
  await branch.files.write("docs/own", LARGE);
  await branch.files.remove("docs/large");
  await althing("backup", "create", join(folder, "backup"));
  await main.close();
  await althing(
    "restore",
    "cluster",
    join(folder, "backup"),
    "--dir",
    join(folder, "restored"),
    "--nodes",
    "1",
    "--cluster",
    "althing",
  );
  expect(await althing("recover", join(folder, "data"), "--dir", join(folder, "recovered"))).toContain("All branches");
  for (const dir of ["restored/node-1", "recovered"]) {
    await using node = await start({ dir: join(folder, dir) });
    expect(await node.branches.list()).toEqual([]);
    expect(await node.sql`select name from items`).toEqual([{ name: "main" }]);
    expect(await Array.fromAsync(node.files.list("docs"), ({ path }) => node.files.text(path))).toEqual([LARGE]);
    expect(await (await node.branches.create("pr")).sql`select name from items`).toEqual([{ name: "main" }]);
  }
});
