/** Working with rows, plans and files in the console, in Chromium, over TLS, on one node that admits no guests. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type pg from "pg";
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { type Account, PASSWORD, SecuredNode } from "../../../src/server/testing/secured-node.ts";
import { chromiumPath, openBrowser } from "../lib/browser.ts";
import { ClusterCertificates } from "../lib/cluster-certificates.ts";
import { faintTexts, openPage, type WatchedPage } from "../lib/watched-page.ts";

const ODD = '"Läden"."a ""b"""';
const ROWS = `sql/rows?schema=${encodeURIComponent("Läden")}&table=${encodeURIComponent('a "b"')}`;
/** By column: its type, and a value as SQL prints it. */
const values: Readonly<Record<string, readonly [string, string]>> = {
  id: ["bigint primary key", "9223372036854775807"],
  select: ["numeric", "123456789012345678901234567890.10"],
  'x"; --': ["text", " it's \\N,\n<b>🐦 "],
  empty: ["text", ""],
  doc: ["json", '{"n": 9007199254740993,  "n": 1.0}'],
  tags: ["text[]", '{"a,b",NULL,"NULL",""}'],
  bytes: ["bytea", "\\x00ff27"],
  ratio: ["float8", "0.30000000000000004"],
};
const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

whenInstalled(chromiumPath !== undefined, "the console needs chromium", () =>
  describe("working in the console", () => {
    let node: SecuredNode;
    let browser: Browser;
    let admin: Account;
    let sql: pg.Client;
    let open: WatchedPage;
    let page: Page;

    const go = (place: string): Promise<unknown> => page.goto(`https://${node.server.address}/_althing/#/${place}`);
    const button = (name: string): Locator => page.getByRole("button", { name, exact: true });
    const editor = (): Locator => page.getByRole("textbox", { name: "SQL editor" });
    const field = (name: string): Locator => page.getByRole("dialog").getByRole("textbox", { name });
    const rowsOf = async (text: string): Promise<unknown[][]> =>
      (await sql.query({ text, rowMode: "array", types: { getTypeParser: () => String } })).rows;
    const type = async (text: string): Promise<void> => {
      await editor().press("Control+a");
      await page.keyboard.insertText(text);
    };
    const run = async (text: string): Promise<void> => {
      await type(text);
      await editor().press("Control+Enter");
    };
    const downloaded = async (control: Locator): Promise<string> => {
      const [download] = await Promise.all([page.waitForEvent("download"), control.press("Enter")]);
      return await readFile(await download.path(), "utf8");
    };
    const choose = (name: string, text: string): Promise<void> =>
      page.getByLabel("CSV file").setInputFiles({ name, mimeType: "text/csv", buffer: Buffer.from(text) });
    const isLegible = async (): Promise<void> => expect(await faintTexts(page)).toEqual([]);

    beforeAll(async () => {
      const certs = new ClusterCertificates().node(1);
      const tls = { publicCertFile: join(certs, "tls.crt"), publicKeyFile: join(certs, "tls.key") };
      [node, browser] = await Promise.all([SecuredNode.open(tls), openBrowser()]);
      admin = await node.addUser("ada", "admin");
      await node.addUser("rita", "connect,read database:althing", "list,read bucket:docs");
      await node.administer("files/create-bucket", { bucket: "docs" });
      sql = await node.connectSql(admin);
      const columns = Object.entries(values).map(([name, [definition]]) => `${quoted(name)} ${definition}`);
      await sql.query(`create extension pg_stat_statements; create schema "Läden";
        create table ${ODD} (${columns.join(", ")}, note text default 'none');
        create table orders (id int primary key, status text, total numeric(8, 2));
        insert into orders select n, (array['new', 'paid', '=1+1'])[1 + n % 3], n from generate_series(1, 1200) n`);
      open = await openPage(browser, [node.server.address], { ignoreHTTPSErrors: true });
      page = open.page;
      await go(`sql?token=${admin.token}`);
    }, 120_000);

    afterEach(() => expect(open.complaints).toEqual([]));

    afterAll(async () => {
      await browser?.close();
      await node?.close();
    });

    test("the editor shows each result, what was rolled back, and keeps its text and its run on other pages", async () => {
      await go(`sql?text=${encodeURIComponent("select generate_series(1, 1500); select 'second'")}`);
      await editor().getByText("second").waitFor();
      await editor().press("Control+Enter");
      await page.getByText("Showing the first 1000 rows of 1500").waitFor();
      await page.getByRole("cell", { name: "second" }).waitFor();
      expect(await button("Export CSV").first().getAttribute("title")).toContain("run one SELECT alone");
      await run("create table t (n int); insert into t values (1), (2); select 1 / 0");
      await page.getByText("Everything was rolled back").waitFor();
      expect(await page.getByText("rolled back", { exact: true }).count()).toBe(2);
      await isLegible();

      await run("begin; create table t (n int); commit; insert into t values (1); select pg_sleep(300)");
      await type("select 'not run'");
      await page.getByRole("link", { name: "Jobs" }).click();
      await page.getByRole("heading", { name: "Jobs" }).waitFor();
      await page.goBack();
      await expect.poll(() => editor().innerText()).toBe("select 'not run'");
      const sleeping = "select count(*) from pg_stat_activity where state = 'active' and application_name = 'console'";
      expect(await rowsOf(sleeping)).toEqual([["1"]]);
      await button("Cancel").click();
      await page.getByText("Everything after the last commit was rolled back.").waitFor();
      expect(await rowsOf("table t")).toEqual([]);
    });

    test("console/sql-outcome-known: a lost response is not reported as a failure", async () => {
      await page.route("**/console/sql", (route) => route.fetch().then(() => route.abort()), { times: 1 });
      await run("insert into t values (1)");
      await page.getByText("The outcome is unknown.").waitFor();
      expect(await rowsOf("table t")).toEqual([["1"]]);
    });

    test("a double click or a held key runs the text once", async () => {
      const isIdle = (): Promise<void> => button("Run").and(page.locator(":not([aria-disabled])")).waitFor();
      await type("insert into t values (2)");
      await button("Run").click();
      await page.getByText("INSERT 0 1").waitFor();
      await isIdle();
      for (const half of ["down", "up"] as const) await page.mouse[half]({ clickCount: 2 });
      await isIdle();
      await type("insert into t values (3) returning 'third'");
      for (const key of ["Control", "Enter"]) await page.keyboard.down(key);
      await page.getByRole("cell", { name: "third" }).waitFor();
      await page.keyboard.down("Enter");
      await page.keyboard.up("Control");
      await button("Run").focus();
      await page.keyboard.down("Enter");
      await page.keyboard.up("Enter");
      await isIdle();
      expect(await rowsOf("table t order by n")).toEqual([["1"], ["2"], ["3"]]);
    });

    test("the editor's text returns to its database after another page", async () => {
      await page.getByLabel("Database").selectOption("postgres");
      await type("select current_database()");
      for (const name of ["SQL", "Jobs", "SQL"]) {
        await page.getByRole("link", { name, exact: true }).click();
        await page.getByRole("heading", { name, exact: true }).waitFor();
      }
      await editor().press("Control+Enter");
      await page.getByRole("cell", { name: "postgres" }).waitFor();
      await page.getByLabel("Database").selectOption("althing");
      await page.getByRole("link", { name: "orders" }).waitFor();
    });

    test("a result is exported whole, and its formulas stay text", async () => {
      await run("select id, status from orders order by id");
      await page.getByText("Showing the first 1000 rows").waitFor();
      const lines = (await downloaded(button("Export CSV"))).split("\r\n");
      expect([lines.length, ...lines.slice(0, 3)]).toEqual([1_202, "\ufeffid,status", "1,paid", `2,"'=1+1"`]);
      const objects = JSON.parse(await downloaded(button("Export JSON"))) as unknown[];
      expect([objects.length, objects[1]]).toEqual([1_200, { id: 2, status: "=1+1" }]);
    });

    test("a plan is a tree with times and rows, and measuring a change does not keep it", async () => {
      await type("delete from orders where status = 'new' -- all of them");
      await button("Explain analyze").click();
      const scan = page.getByRole("row", { name: /Scan .*orders/ });
      expect(await scan.innerText()).toMatch(/Rows Removed by Filter: 800\D+[\d.]+ m?s\s+[\d.]+ m?s\s+400\s/);
      await page.getByText("its changes were rolled back").waitFor();
      expect(await rowsOf("select count(*) from orders")).toEqual([["1200"]]);
      await isLegible();
      await button("Inputs of Delete on orders").press("Enter");
      await scan.waitFor({ state: "detached" });

      await sql.query("select pg_stat_statements_reset()");
      await sql.query("select total from orders where id = 7 and now() > now() - interval '1 day'");
      await sql.query("select status from orders group by 1");
      await page.getByRole("link", { name: "Top statements" }).click();
      await page.getByRole("row", { name: "select status" }).getByRole("button", { name: "Plan" }).press("Enter");
      await page.getByText("Cannot plan the statement").waitFor();
      expect(await page.getByText("This is today's plan").count()).toBe(0);
      await page.getByRole("row", { name: "select total" }).getByRole("button", { name: "Plan" }).press("Enter");
      await page.getByRole("rowheader", { name: "Index Scan using orders_pkey" }).waitFor();
    });

    test("rows are filtered and deleted with the keyboard, and Back keeps the filter", async () => {
      await go("sql/rows?schema=public&table=orders");
      await page.getByLabel("Column", { exact: true }).focus();
      for (const key of ["ArrowDown", "ArrowDown", "Tab", "ArrowDown", "ArrowDown", "Tab", "4", "Enter"])
        await page.keyboard.press(key);
      await page.getByText("Rows 1–3").waitFor();
      await page.getByRole("link", { name: "Columns" }).press("Enter");
      await page.goBack();
      await button("Remove the filter total < 4").waitFor();
      await page.getByText("Rows 1–3").waitFor();
      await sql.query("update orders set status = 'sent' where id = 2");
      for (const message of ["The row was not deleted: it was changed", "Rows 1–2"]) {
        await button("Delete the row with id 2").and(page.locator(":not([aria-disabled])")).press("Enter");
        await page.getByRole("dialog").waitFor();
        for (const key of ["Tab", "Enter"]) await page.keyboard.press(key);
        await page.getByText(message).waitFor();
        if (message !== "Rows 1–2") await page.getByRole("cell", { name: "sent" }).waitFor();
      }
      expect(await downloaded(button("Export CSV"))).toBe("\ufeffid,status,total\r\n1,paid,1.00\r\n3,new,3.00\r\n");
    });

    test("a filter that fails does not claim that no rows match", async () => {
      await page.getByRole("textbox", { name: "Value" }).fill("many");
      await page.keyboard.press("Enter");
      await page.getByText("invalid input syntax").waitFor();
      await page.getByText("Not loaded").waitFor();
      await page.goBack();
      await page.getByText("Rows 1–2").waitFor();
    });

    test("values stay exact when they are added, edited, exported and imported", async () => {
      const texts = Object.values(values).map(([, text]) => text);
      await go(ROWS);
      await page.getByText("No rows").waitFor();
      await button("Add row").press("Enter");
      for (const [name, [, text]] of Object.entries(values)) await field(name).fill(text);
      await page.getByLabel("Kind of empty").selectOption("value");
      await page.goBack();
      await page.getByText("Rows 1–2").waitFor();
      await page.goForward();
      await expect.poll(() => field("id").inputValue()).toBe(texts[0]);
      await isLegible();
      await page.keyboard.press("Control+Enter");
      await page.getByText("Rows 1–1").waitFor();
      expect(await rowsOf(`table ${ODD}`)).toEqual([[...texts, "none"]]);

      await page.getByRole("button", { name: "Edit the row" }).press("Enter");
      await page.getByLabel("Kind of note").selectOption("null");
      await sql.query(`update ${ODD} set note = 'theirs'`);
      await button("Save").dblclick({ delay: 50 });
      await page.getByText("Changed meanwhile to theirs").waitFor();
      expect(await rowsOf(`select note from ${ODD}`)).toEqual([["theirs"]]);
      await button("Save").click();
      await page.getByText("Saved the row.").waitFor();
      expect(await rowsOf(`table ${ODD}`)).toEqual([[...texts, null]]);

      const csv = await downloaded(button("Export CSV"));
      await sql.query(`delete from ${ODD}`);
      await button("Import").press("Enter");
      await choose("odd.csv", csv);
      await page.getByText("1 row will be added to the existing table").waitFor();
      await button("Import").dblclick();
      await page.getByText("Imported 1 row").waitFor();
      expect(await rowsOf(`table ${ODD}`)).toEqual([[...texts, null]]);
    });

    test("an ambiguous file names the option that decides, and a preview precedes the new table", async () => {
      await page.getByLabel("Into").selectOption("");
      await choose("Sales 2026.csv", "day;total\n03/04/2026;1.250,50\n05/06/2026;7,00\n");
      await page.getByRole("alert").getByText("Date format: %d/%m/%Y").waitFor();
      await page.getByLabel("Date format").fill("%d/%m/%Y");
      await page.getByRole("row", { name: "2026-04-03 1250.50" }).waitFor();
      expect(await rowsOf("select to_regclass('sales_2026')")).toEqual([[null]]);
      await isLegible();
      await button("Import").press("Enter");
      await page.getByRole("status").getByRole("link", { name: "sales_2026" }).press("Enter");
      await page.getByRole("region", { name: "Table" }).getByRole("cell", { name: "2026-06-05" }).waitFor();
    });

    test("console/preview-runs-nothing: text, images and Parquet are shown", async () => {
      const script = '<script>alert(1)</script><image href="https://127.0.0.1:1/x" onerror="alert(1)"/>';
      const files = {
        "page.html": script,
        "logo.svg": `<svg xmlns="http://www.w3.org/2000/svg" width="40" height="30">${script}</svg>`,
        program: "\0\u0001",
      };
      for (const [name, body] of Object.entries(files))
        expect((await node.fetch(admin, `files/docs/${name}`, { method: "PUT", body })).status).toBe(200);
      await sql.query(
        `copy (select 9007199254740993 as big, array[status] as list from orders) to 's3://docs/o.parquet'`,
      );
      await go("files/docs/");
      const dialog = page.getByRole("dialog");
      const preview = async (name: string, check: () => Promise<unknown>): Promise<void> => {
        await page.getByRole("link", { name }).press("Enter");
        await check();
        await page.keyboard.press("Escape");
        await expect.poll(() => page.url()).toMatch(/docs\/$/);
      };
      await preview("page.html", async () => {
        expect(await dialog.locator("pre").innerText()).toBe(script);
        expect(await downloaded(dialog.getByRole("link", { name: "Download" }))).toBe(script);
      });
      await preview("logo.svg", () =>
        expect.poll(async () => (await dialog.getByRole("img").boundingBox())?.width).toBe(40),
      );
      await preview("program", () => dialog.getByText("not text, an image or Parquet").waitFor());
      await preview("o.parquet", async () => {
        await dialog.getByText("The first 100 of 1199 rows").waitFor();
        expect(await dialog.getByRole("cell").first().innerText()).toBe("9007199254740993");
      });
      await page.keyboard.press("/");
      await page.keyboard.type("p");
      await expect.poll(() => page.getByRole("rowheader").allInnerTexts()).toEqual(["page.html", "program"]);
    });

    test("the next user sees no text or history, and is told why controls are disabled", async () => {
      await go("sql");
      await run("create user zed password 'sesame'");
      await page.getByText(/CREATE ROLE|SQLSTATE/).waitFor();
      expect(await page.getByLabel("Query history").innerText()).toContain("create user zed password <password>");
      await type("select 'unsaved'");
      await Promise.all([page.waitForEvent("load"), page.getByRole("button", { name: "Log out" }).click()]);
      await page.getByLabel("User", { exact: true }).fill("rita");
      await page.getByLabel("Password or token").fill(PASSWORD);
      await page.keyboard.press("Enter");
      await editor().getByText("select * from …").waitFor();
      expect(await page.getByLabel("Query history").count()).toBe(0);
      (open.complaints as string[]).splice(0, Infinity, ...open.complaints.filter((one) => !one.includes("of 401")));

      const reasonOf = (name: string) => expect.poll(() => button(name).getAttribute("title"));
      await page.getByRole("link", { name: "orders" }).click();
      await reasonOf("Add row").toBe("You lack the privilege INSERT on orders.");
      await reasonOf("Edit the row with id 1").toBe("You lack the privilege UPDATE on orders.");
      await reasonOf("Delete the row with id 1").toBe("You lack the privilege DELETE on orders.");
      await go("files/docs/");
      await reasonOf("Upload").toContain("lacks the permission write");
      await reasonOf("Delete program").toContain("lacks the permission delete");
    });
  }),
);
