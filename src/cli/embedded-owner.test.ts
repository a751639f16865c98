// @slow
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { open } from "../althing.ts";
import { readOwnerFile, type Ticket, writeOwnerFile } from "../client/owner-file.ts";
import { resolveEndpoints } from "./endpoints.ts";
import { startCli } from "./testing/run-cli.ts";

test("a command finds the project's embedded node, and is its administrator over TLS", async () => {
  const project = mkdtempSync(join(tmpdir(), "althing-project-"));
  onTestFinished(() => rmSync(project, { recursive: true }));
  const [src, data, other] = [join(project, "src"), join(project, "data"), join(project, "other")];
  for (const directory of [src, other]) mkdirSync(directory);
  writeFileSync(join(project, "package.json"), "{}");
  await using app = await open(`file:${data}`);
  const created = await startCli(["user", "create", "anna"], { cwd: src, input: "" }).done;
  expect(created, created.stderr).toMatchObject({ code: 0 });
  const status = await startCli(["status"], { cwd: src, input: "" }).done;
  expect(status.stdout).toContain("leader");

  const { urls, source, credentials } = resolveEndpoints({}, {}, src);
  expect([urls, source]).toEqual([app.endpoints.map((url) => url.replace("http:", "https:")), "the embedded node"]);
  const client = { ca: String(credentials.ca), token: String(credentials.token) };
  await using remote = await open(urls.join(), { client });
  const pool = new pg.Pool(remote.pgConfig());
  onTestFinished(() => pool.end());
  expect((await pool.query("select 1 from pg_roles where rolname = 'anna'")).rowCount).toBe(1);

  const stranger = new pg.Client({ ...remote.pgConfig(), database: "missing" });
  await expect(stranger.connect()).rejects.toMatchObject({ code: "3D000" });

  expect(resolveEndpoints({}, { ALTHING_URL: "file:../data" }, src).urls).toEqual(urls);
  expect(resolveEndpoints({}, { ALTHING_URL: "a:1,b:2" }, src).urls).toEqual(["http://a:1", "http://b:2"]);
  expect(resolveEndpoints({}, { ALTHING_TOKEN: "mine" }, src).credentials.token).toBe("mine");
  expect(() => resolveEndpoints({}, { ALTHING_TOKEN: "" }, src)).toThrow("it is empty");
  expect(() => resolveEndpoints({ endpoints: "file:other" }, {}, project)).toThrow("no application of this user");
  expect(() => resolveEndpoints({}, { ALTHING_URL: "memory:" }, src)).toThrow("only inside its application");

  const ticket = readOwnerFile(data) as Ticket;
  writeOwnerFile(other, { ...ticket, pid: 2 ** 30 }); // it has died
  expect(resolveEndpoints({}, {}, src).urls).toEqual(urls);
  writeOwnerFile(other, ticket);
  expect(() => resolveEndpoints({}, {}, src)).toThrow("Cannot choose a node");
}, 60_000);
