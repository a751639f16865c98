/** Imports from PostgreSQL into three real processes: the commands of `docs/guide/migrating.md`, and crashes. */
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { CLI } from "../../../src/cli/testing/run-cli.ts";
import { postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { ImportRig, programOf, query } from "./import-rig.ts";

vi.setConfig({ testTimeout: 180_000, hookTimeout: 120_000 });

const run = promisify(execFile);
const page = readFileSync(join(root, "docs/guide/migrating.md"), "utf8");
const commands = [...page.matchAll(/^```sh\n(.*?)^```/gms)].map(([, code = ""]) => code);

whenInstalled(postgresBinDirectory !== undefined, "migration (PostgreSQL 17)", () => {
  let rig: ImportRig;
  beforeAll(async () => {
    rig = await ImportRig.start(3);
  });
  afterAll(() => rig.close());

  test("a database with roles, functions, triggers and policies runs on three nodes", async () => {
    const fixture = join(import.meta.dirname, "migrated-shop.sql");
    await run(programOf("psql"), ["-X", "-v", "ON_ERROR_STOP=1", "-d", rig.server.url, "-f", fixture]);
    const [, second = "", third = ""] = rig.cluster.endpoints;
    const variables = { OLD: rig.source("shop"), ALTHING_ENDPOINTS: second };
    const env = { ...process.env, ...variables, PATH: `${postgresBinDirectory}:${process.env["PATH"]}` };
    const shell = async (code = ""): Promise<string> =>
      (await run("bash", ["-ec", code.replace("npx althing", `"${process.execPath}" "${CLI}"`)], { env })).stdout;
    const [check, start, cutover] = commands;
    expect(await shell(check)).toBe("shop can be imported and followed.\n");
    await shell(start);
    await rig.reach("shop", ({ state }) => state === "following");
    await rig.there("shop", "insert into orders (tenant, total) values (3, 1)");
    expect(await shell(cutover)).toContain("602 rows in 4 tables with equal checksums, and 2 sequences");

    const app = (endpoint: string, password = "pässword"): string =>
      `postgres://app:${encodeURIComponent(password)}@${endpoint}/shop`;
    const order = "insert into orders (total) values (10); call pay(202); select count(*), revenue() from orders";
    expect(await query(app(second), order)).toBe("101|10.00");
    expect(await query(app(third), "set app.tenant = 2; select count(*) from open_orders")).toBe("100");
    expect(await query(app(third), "show statement_timeout")).toBe("30s");
    expect(await query(app(third), "table audit.log")).toMatch(/^42501/);
    expect(await query(app(third, "wrong"), "select")).toMatch(/^28P01/);
    expect(await rig.here("shop", "select id, what from audit.log where who = 'app' order by id")).toBe(
      "202|INSERT\n203|UPDATE",
    );
    const privileges = "select datdba::regrole, has_database_privilege('public', oid, 'connect') from pg_database";
    expect(await rig.here("shop", `${privileges} where datname = 'shop'`)).toBe("shop_owner|f");
  });

  test("under load, each change is applied once although both sides crash", async () => {
    const url = rig.source("bank");
    await rig.create("bank", "create table wide as select i, md5(i::text) from generate_series(1, 150000) i");
    await run(programOf("pgbench"), ["-i", "--foreign-keys", url]);
    // A change that is applied twice leaves a second row in the history.
    await rig.there("bank", "alter table pgbench_history replica identity full; alter table wide add primary key (i)");
    const load = () => spawn(programOf("pgbench"), ["-n", "-R", "50", "-T", "170", url], { stdio: "ignore" });
    const crashLeader = async (): Promise<void> => {
      const { process: leader } = await rig.cluster.ready();
      await leader.kill();
      leader.start();
    };
    const advance = async (): Promise<void> => {
      const { lsn } = await rig.reach("bank", ({ state, lag }) => state === "following" && lag !== null);
      await rig.reach("bank", (view) => view.lsn !== lsn && view.lag !== null);
    };
    let writer = load();
    try {
      expect(await rig.import("bank", "--follow", "--detach", "--jobs", "1")).toMatchObject({ code: 0 });
      const { progress } = await rig.reach("bank", (view) => view.progress.tables > 0);
      await crashLeader();
      expect(progress.tables).toBeLessThan(5);
      await advance();
      await crashLeader();
      await advance();
      await rig.server.kill();
      await rig.reach("bank", ({ error }) => error !== null);
      await rig.server.start();
      writer.kill();
      writer = load();
      await advance();
    } finally {
      if (writer.kill()) await once(writer, "exit");
    }
    expect(await rig.cli("cutover", "bank")).toMatchObject({ code: 0 });
    const totals = "select count(*), sum(delta), (select sum(abalance) from pgbench_accounts) from pgbench_history";
    expect(await rig.here("bank", totals)).toBe(await rig.there("bank", totals));
    expect(await rig.leftovers("bank")).toBe("");
  });
});
