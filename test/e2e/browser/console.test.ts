/**
 * The console in Chromium, on an `althing dev` cluster: every page and control checked against the API, names that
 * contain HTML, keyboard use, contrast, narrow screens, and node failures under an open page. The last tests kill
 * nodes, so their order matters.
 */
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { freePorts } from "../../../src/cli/dev/port-check.ts";
import { jsonLines, type RunningCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { type Client, connect, textValues } from "../../../src/client.ts";
import { internalDatabase } from "../../../src/database/database.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { key, pack } from "../../../src/mapreduce/cluster/job-rows.ts";
import { openEngine, SagaAbort, type SagaEngine, saga } from "../../../src/saga.ts";
import { openTransactionManager, TransactionHeuristic } from "../../../src/two-phase-commit.ts";
import { BARE_BROWSER, chromiumPath, openBrowser } from "../lib/browser.ts";
import { sleep, until } from "../lib/until.ts";
import { faintTexts, openPage, type PageGlobals, type WatchedPage } from "../lib/watched-page.ts";

const HTML = '<img src="x" onerror="alert(1)">';
/** CodeMirror's styles apply there only if the Content-Security-Policy does not block them. */
const EDITOR_ROOT = 'document.querySelector(".code").shadowRoot';
const wantsScreenshots = process.env["ALTHING_SCREENSHOTS"] === "1";

whenInstalled(chromiumPath !== undefined, "the console needs chromium", () =>
  describe("the console", () => {
    let folder = "";
    let cluster: RunningCli;
    let browser: Browser;
    let client: Client;
    let engine: SagaEngine;
    let open: WatchedPage | undefined;
    let ports: readonly number[] = [];
    let token = "";

    const hosts = (): readonly string[] => ports.map((port) => `127.0.0.1:${port}`);
    /** Retries, because a busy machine may briefly have no leader. */
    const api = async (path: string, body?: object): Promise<unknown> => {
      const init = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
      return await until(path, 30_000, async () => {
        const answer = await fetch(`http://${hosts()[0]}${path}`, init);
        return answer.ok ? await answer.json() : undefined;
      });
    };
    const at = async (place: string, options: Parameters<typeof openPage>[2] = {}): Promise<Page> => {
      open = await openPage(browser, hosts(), options);
      await open.page.goto(`http://${hosts()[0]}/_althing/#/${place}${place.includes("?") ? "&" : "?"}token=${token}`);
      return open.page;
    };

    beforeAll(async () => {
      folder = await mkdtemp(join(tmpdir(), "althing-console-"));
      const port = await freePorts(3);
      cluster = startCli(["dev", "--json", "--dir", folder, "--port", String(port)]);
      await cluster.waitFor('"event":"ready"');
      const ready = jsonLines(cluster.stdout())[0] as { readonly nodes: { port: number }[] };
      ports = ready.nodes.map((node) => node.port);
      token = (await readFile(join(folder, "admin.token"), "utf8")).trim();
      browser = await openBrowser();
      client = await connect(hosts().join(","), { token });
      const order = saga("order", async (ctx, item: string) => {
        await ctx.step("reserve", () => undefined, { compensate: () => undefined });
        const { ok } = await ctx.approve("manager", { question: `May we ship ${item}?` });
        if (!ok) throw new SagaAbort("the manager said no");
        return item;
      });
      const refund = saga("refund", async (ctx, _: { readonly at: Date }) => {
        const refuse = (): never => {
          throw new Error("the bank is closed");
        };
        await ctx.step("charge", () => undefined, { compensate: refuse });
        throw new SagaAbort("sold out");
      });
      engine = await openEngine(client, { sagas: [order, refund], onEvent: () => undefined });
      await engine.start(refund, { at: new Date(0) }, { id: "refund-1" });
      await engine.start(order, "desk", { id: "order-3" });
      await engine.start(order, HTML, { id: "order-1" });
      await engine.start(order, "chair", { id: "order-2" });
      await putJob(client);
    }, 300_000);

    /** Without a quorum a node responds to some polls with 503, which the browser logs. */
    let mayLackQuorum = false;

    afterEach(async () => {
      const complaints = (open?.complaints ?? []).filter((text) => !mayLackQuorum || !text.includes("status of 503"));
      await open?.close();
      open = undefined;
      expect(complaints).toEqual([]);
    });

    afterAll(async () => {
      await browser?.close();
      cluster?.child.kill("SIGKILL"); // its nodes end with it
      await engine?.close().catch(() => undefined); // perhaps no majority is left
      await client?.close();
      await cluster?.done;
      await rm(folder, { recursive: true, force: true, maxRetries: 20 }); // the nodes may still be closing
    });

    test("/ leads to the overview, which shows the nodes, their leader and their requests", async () => {
      open = await openPage(browser, hosts());
      await open.page.goto(`http://${hosts()[0]}/`);
      const { page } = open;
      await page.getByText("All 3 nodes are healthy").waitFor();
      // On a busy machine the leader changes.
      await until("the page shows the leader and its term", 30_000, async () => {
        const { status } = (await api("/_althing/v1/node")) as { status: { leader: string; raftTerm: number } };
        const role = page.getByRole("row", { name: `node-${status.leader}` }).getByText("leader");
        const term = page.getByText(`, term ${status.raftTerm}.`);
        return ((await role.count()) > 0 && (await term.count()) > 0) || undefined;
      });
      expect(await page.locator(".chart canvas").count()).toBe(3);
      await page.getByRole("link", { name: "node-2" }).click();
      await page.getByRole("heading", { name: "Nodes / node-2" }).waitFor();
      await page.getByText("node-2 started").waitFor();
      const { tasks } = (await (await fetch(`http://${hosts()[1]}/_althing/v1/tasks`)).json()) as {
        readonly tasks: readonly { readonly name: string }[];
      };
      expect(tasks.length).toBeGreaterThan(0);
      for (const { name } of tasks) await page.getByRole("rowheader", { name, exact: true }).waitFor();
      await page.getByRole("link", { name: "Laboratory" }).click(); // the policy of the port lets it run
      await page.getByRole("link", { name: "Althing laboratory" }).waitFor();
    });

    test("the first load is at most 150 KB, and a page of another origin can neither read nor write", async () => {
      const page = await at("overview");
      await page.locator(".chart canvas").first().waitFor();
      const loaded = `performance.getEntriesByType("resource").map(({ name }) => name).join()`;
      expect(await page.evaluate(loaded)).not.toContain("sql-editor");
      const sizes = `["navigation", "resource"].flatMap((type) => performance.getEntriesByType(type))
        .reduce((sum, { initiatorType, encodedBodySize }) => sum + (initiatorType === "fetch" ? 0 : encodedBodySize), 0)`;
      expect(await page.evaluate(sizes)).toSatisfy((bytes: number) => bytes > 10_000 && bytes <= 150_000);

      const foreign = await browser.newPage(); // the browser complains there, as it should
      await foreign.goto(`http://${hosts()[1]}/version`);
      const body = JSON.stringify({ key: btoa("foreign"), value: btoa("1") });
      const tries = `Promise.allSettled([
        fetch("http://${hosts()[0]}/_althing/v1/console/keys"),
        fetch("http://${hosts()[0]}/v3/kv/put", { method: "POST", mode: "no-cors", body: '${body}' }),
      ]).then(([read]) => read.status)`;
      expect(await foreign.evaluate(tries)).toBe("rejected");
      await foreign.close();
      expect(await api("/v3/kv/range", { key: btoa("foreign") })).not.toHaveProperty("kvs");
    });

    test("keys are written, changed and deleted in the tree, and HTML in names and values stays text", async () => {
      const page = await at("data/keys");
      await page.getByRole("button", { name: "New key" }).click();
      await page.getByLabel("Name", { exact: true }).fill(`menu/${HTML}`);
      await page.getByRole("textbox", { name: "Value" }).fill("<b>1</b>");
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByRole("link", { name: "menu/" }).click();
      const encoded = { key: Buffer.from(`menu/${HTML}`).toString("base64") };
      expect(await api("/v3/kv/range", encoded)).toMatchObject({
        kvs: [{ value: Buffer.from("<b>1</b>").toString("base64") }],
      });
      await page.getByRole("button", { name: HTML }).click();
      await expect.poll(() => page.getByRole("textbox", { name: "Value" }).inputValue()).toBe("<b>1</b>");
      await page.getByRole("textbox", { name: "Value" }).fill("2");
      await page.getByRole("button", { name: "Save" }).click();
      await expect
        .poll(async () => (await api("/v3/kv/range", encoded)) as object)
        .toMatchObject({ kvs: [{ value: "Mg==" }] });
      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByRole("button", { name: "Confirm: Delete" }).click();
      await page.getByText("No keys with this prefix.").waitFor();
    });

    test("saving a key keeps its lease and the bytes of its folder, and overwrites no unseen write", async () => {
      const key = btoa("\xff/a");
      const stored = async (): Promise<unknown> => await api("/v3/kv/range", { key });
      const page = await at("data/keys");
      const value = page.getByRole("textbox", { name: "Value" });
      const save = async (text: string): Promise<void> => {
        await value.fill(text);
        await Promise.all([page.waitForResponse(/v3\/kv\//), page.getByRole("button", { name: "Save" }).click()]);
      };
      const create = async (name: string): Promise<void> => {
        await page.getByRole("button", { name: "New key" }).click();
        await page.getByLabel("Name", { exact: true }).fill(`\\xff/${name}`);
        await save("new");
      };
      await api("/v3/lease/grant", { ID: "77", TTL: 600 });
      await api("/v3/kv/put", { key, value: btoa("0"), lease: "77" });
      await page.getByRole("link", { name: "\\xff/" }).click();
      await create("b");
      await page.getByRole("button", { name: "b", exact: true }).waitFor();
      await create("a");
      await page.getByText("it already exists").waitFor();
      await page.getByRole("button", { name: "a", exact: true }).click();
      await expect.poll(() => value.inputValue()).toBe("0");
      await save("1");
      await save("2");
      expect(await stored()).toMatchObject({ kvs: [{ value: btoa("2"), lease: "77" }] });
      await api("/v3/kv/put", { key, value: btoa("newer"), lease: "77" });
      await save("3");
      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByRole("button", { name: "Confirm: Delete" }).click();
      await page.getByText("Cannot delete the key: it was changed or deleted").waitFor();
      expect(await stored()).toMatchObject({ kvs: [{ value: btoa("newer") }] });
      await api("/v3/lease/revoke", { ID: "77" });
      await save("4");
      expect(await stored()).not.toHaveProperty("kvs");
      await api("/v3/kv/put", { key: btoa("\xff/b"), value: btoa("1\r\n2") });
      await page.getByRole("button", { name: "a", exact: true }).waitFor({ state: "detached" }); // the rows have moved
      await page.getByRole("button", { name: "b", exact: true }).click();
      await page.getByText("This value is read-only because it contains a carriage return").waitFor();
      expect(await page.getByRole("button", { name: "Save" }).isDisabled()).toBe(true);
      await api("/v3/kv/deleterange", { key: btoa("\xff/b") });
    });

    test("leases, locks and tablets match the API", async () => {
      const lease = (await api("/v3/lease/grant", { TTL: "600" })) as { readonly ID: string };
      await api("/v3/lock/lock", { name: Buffer.from("door").toString("base64"), lease: lease.ID });
      const page = await at("data/leases");
      const hex = BigInt(lease.ID).toString(16);
      await page.getByRole("row", { name: `door ${hex}` }).waitFor();
      await page.getByRole("button", { name: `Revoke ${hex}` }).click();
      await page.getByRole("button", { name: `Confirm: Revoke ${hex}` }).click();
      await page.getByText("No locks are held.").waitFor();
      await page.getByRole("link", { name: "Tablets" }).click();
      const { tablets } = (await api("/_althing/v1/tablets")) as { readonly tablets: { readonly tablet: number }[] };
      await page.getByRole("row", { name: String(tablets[0]?.tablet) }).waitFor();
      await expect.poll(() => page.locator(".ranges .leads").count()).toBe(tablets.length);
      await page.getByRole("link", { name: "Replication" }).click();
      await page.getByRole("heading", { name: "Replication factor 3" }).waitFor();
      await page.getByRole("row", { name: /node-1 .* live/ }).waitFor();
      await page.getByText("No scrub has run yet.").waitFor();
      const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
      const started = await fetch(`http://${hosts()[0]}/_althing/v1/scrub/run`, {
        method: "POST",
        headers,
        body: "{}",
      });
      expect(started.status).toBe(200);
      await page.getByRole("row", { name: /^(Running since|Finished) .* none$/ }).waitFor();
    });

    test("a blocked transaction is shown with the lock holder", async () => {
      const lock = { statements: [{ type: "get", key: { text: "till" }, lock: "update", waitMs: 100_000 }] };
      const begin = async (): Promise<string> => {
        const { handle } = (await api("/_althing/v1/transactions/begin", { idleMs: 60_000 })) as { handle: string };
        return `/_althing/v1/transactions/${handle}`;
      };
      const page = await at("data/transactions");
      await page.getByRole("heading", { name: "Blocked and unresolved transactions" }).waitFor();
      // Ten seconds after the start a tablet's leader hands over to the first replica, and its locks are lost.
      await until("the leaders that stay", 120_000, async () => {
        const { tablets } = (await api("/_althing/v1/tablets")) as {
          readonly tablets: { readonly replicas: number[]; readonly leader: { readonly node: number } | null }[];
        };
        return tablets.every((tablet) => tablet.leader?.node === tablet.replicas[0]) ? true : undefined;
      });
      const [holder, waiter] = [await begin(), await begin()];
      await api(`${holder}/run`, lock);
      const waiting = api(`${waiter}/run`, lock);
      const shown = await page.getByRole("row", { name: "on till" }).innerText();
      const { transactions } = (await api("/_althing/v1/transactions")) as {
        readonly transactions: { readonly waitsFor: { readonly transaction: string }[] }[];
      };
      expect(shown).toContain(`${transactions.flatMap(({ waitsFor }) => waitsFor)[0]?.transaction.slice(-12)} on till`);
      await api(`${holder}/rollback`, {});
      await waiting;
      await api(`${waiter}/rollback`, {});
    });

    test("a transaction in doubt is resolved, a heuristic outcome forgotten, and one of SQL is listed", async () => {
      const prepared = new Set<string>();
      const ended: string[] = [];
      const resource = (state: "committed" | "rolled-back") => ({
        prepare: () => undefined,
        commit: () => state,
        rollback: (xid: string) => {
          if (prepared.delete(xid)) ended.push(xid);
        },
        recover: () => (state === "committed" ? [...prepared] : []),
      });
      const resources = { bank: resource("committed"), broken: resource("rolled-back") };
      await using tm = await openTransactionManager({ log: client, resources, name: HTML, onEvent: () => undefined });
      let heuristic = "";
      await until("a heuristic outcome", 60_000, async () => {
        const running = tm.run(async (tx) => {
          heuristic = tx.id;
          await Promise.all([tx.use("bank"), tx.use("broken")]);
        });
        return await running.catch((error: unknown) => error instanceof TransactionHeuristic || undefined);
      });
      const orphan = `${heuristic.slice(0, 8)}-7fffffff00000000-0000000001`; // as after a restore
      prepared.add(`althing-${orphan}-00`);
      await tm.scan();
      const sql = new pg.Client(`postgres://althing@${hosts()[0]}/althing`);
      await sql.connect();
      await sql.query(`begin; prepare transaction '${HTML}'`);

      const page = await at("data/in-doubt");
      await page.getByRole("table", { name: "Prepared in SQL" }).getByRole("rowheader", { name: HTML }).waitFor();
      await sql.query(`rollback prepared '${HTML}'`);
      await sql.end();
      await page.getByRole("table", { name: "Managers of default" }).getByRole("rowheader", { name: HTML }).waitFor();
      await page.getByRole("button", { name: "Dry run default" }).click();
      await page.getByText("Prepared branches: 1 found, 0 finished.").waitFor();
      expect(await faintTexts(page)).toEqual([]);
      const confirm = async (label: string): Promise<void> => {
        await page.getByRole("button", { name: label }).click();
        await page.getByRole("button", { name: `Confirm: ${label}` }).click();
      };
      await page.getByRole("link", { name: orphan }).click();
      await page.getByLabel("Reason").fill("no other branch has committed");
      await confirm(`Abort ${orphan}`);
      await page.getByText(/decided abort at .*: no other branch has committed/).waitFor();
      await until("the rollback", 60_000, () => Promise.resolve(ended[0]));
      await page.getByRole("link", { name: "Transactions in doubt" }).click();
      await page.getByRole("link", { name: heuristic }).click();
      await page.getByRole("row", { name: "broken rolled-back" }).waitFor();
      await confirm(`Forget ${heuristic}`);
      await page.getByRole("link", { name: "Transactions in doubt" }).click();
      await page.getByText("No transaction is known to be in doubt.").waitFor();
    });

    test("keys are paginated, and the search field jumps to a key", async () => {
      for (const hundred of [1, 2, 3]) {
        const names = Array.from({ length: 100 }, (_, i) => `many/${100 * hundred + i}`);
        await api("/v3/kv/txn", { success: names.map((name) => ({ requestPut: { key: btoa(name) } })) });
      }
      const page = await at("data/keys/many/");
      const first = (): Promise<string> => page.getByRole("rowheader").first().innerText();
      await page.getByText("Page 1").waitFor();
      await page.getByRole("button", { name: "Next" }).press("Enter");
      await expect.poll(first).toBe("200");
      await page.getByRole("button", { name: "Previous" }).press("Enter");
      await expect.poll(first).toBe("100");
      await page.keyboard.press("/");
      await page.keyboard.type("35");
      await expect.poll(first).toBe("350");
    });

    test("files are uploaded and downloaded, and an uploaded HTML page cannot call the API", async () => {
      const page = await at("files");
      await page.getByLabel("Bucket name").fill("drop");
      await page.getByRole("button", { name: "Create" }).click();
      await page.getByRole("link", { name: "drop" }).click();
      const script = `<script>fetch("/_althing/v1/files/remove-bucket",{method:"POST",body:'{"bucket":"drop"}'})</script>`;
      const file = { name: "a & <b>.html", mimeType: "text/html", buffer: Buffer.from(script) };
      await page.getByLabel("Upload").setInputFiles(file);
      const link = page.getByRole("row", { name: file.name }).getByRole("link", { name: "Download" });
      const [download] = await Promise.all([page.waitForEvent("download"), link.click()]);
      expect(await readFile(await download.path(), "utf8")).toBe(script);
      const shown = await fetch(new URL((await link.getAttribute("href")) ?? "", page.url()));
      expect(shown.headers.get("content-security-policy")).toBe("sandbox");
      await page.getByRole("button", { name: "Versions" }).click();
      await page.getByRole("link", { name: "Unversioned" }).waitFor();
      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByRole("button", { name: "Confirm: Delete" }).click();
      await page.getByText("Drop files or folders here.").waitFor();
      expect(await api("/_althing/v1/files/list", { path: "drop/" })).toMatchObject({ files: [] });
    });

    test("a file that is dropped on a folder is uploaded", async () => {
      const page = await at("files/drop/");
      await page.getByText("Drop files or folders here.").waitFor();
      const path = join(folder, "dropped.txt");
      await writeFile(path, "by hand");
      const tools = await page.context().newCDPSession(page);
      const { x = 0, y = 0 } = (await page.getByText("Drop files or folders here.").boundingBox()) ?? {};
      for (const type of ["dragEnter", "dragOver", "drop"] as const) {
        const data = { items: [], files: [path], dragOperationsMask: 1 };
        await tools.send("Input.dispatchDragEvent", { type, x: x + 5, y: y + 5, data });
      }
      await page.getByRole("link", { name: "dropped.txt" }).waitFor();
      expect(await api("/_althing/v1/files/stat", { path: "drop/dropped.txt" })).toMatchObject({ size: 7 });

      await page
        .getByLabel("Upload", { exact: true })
        .setInputFiles({ name: "dropped.txt", mimeType: "", buffer: Buffer.from("new") });
      await page.getByText("not uploaded: the file exists").waitFor();
      expect(await api("/_althing/v1/files/stat", { path: "drop/dropped.txt" })).toMatchObject({ size: 7 });
      await page.getByRole("button", { name: "Replace 1 existing file" }).click();
      await page.getByRole("button", { name: "Confirm: Replace" }).click();
      await expect.poll(() => api("/_althing/v1/files/stat", { path: "drop/dropped.txt" })).toMatchObject({ size: 3 });
      expect(open?.complaints).toEqual([expect.stringMatching(/status of 4(09|12)/)]); // the rejected upload
      await open?.close();
      open = undefined;
    });

    test("the SQL editor runs statements, completes names and marks errors; a URL does not run its text", async () => {
      const page = await at(`sql?text=${encodeURIComponent("create table menu (id int primary key, dish text)")}`);
      const editor = page.getByRole("textbox", { name: "SQL editor" });
      const replaceText = async (text: string): Promise<void> => {
        await editor.press("Control+a");
        await page.keyboard.insertText(text);
      };
      await editor.getByText("create").waitFor();
      await page.getByText("No tables yet.").waitFor();
      expect(await page.evaluate(`getComputedStyle(${EDITOR_ROOT}.querySelector(".cm-scroller")).display`)).toBe(
        "flex",
      );
      await editor.press("Control+Enter");
      await page.getByText("CREATE TABLE", { exact: true }).waitFor();
      await page.getByRole("link", { name: "menu" }).waitFor();
      await replaceText(`insert into menu values (1, '${HTML}') returning *`);
      await page.getByRole("button", { name: "Run" }).click();
      await page.getByRole("cell", { name: HTML }).waitFor();
      // console/sql-stays-private
      expect(await page.evaluate("JSON.stringify([location.href, localStorage, sessionStorage])")).not.toContain(
        "menu",
      );

      await replaceText("select * from menu m where 1 ");
      await editor.pressSequentially("= 1 order by m.di"); // the digit is not a page shortcut here
      await page.getByRole("listbox").getByRole("option", { name: "dish" }).click();
      await expect.poll(() => editor.innerText()).toBe("select * from menu m where 1 = 1 order by m.dish");

      await replaceText("select 1;\nselect '🐦', price from menu; delete from menu");
      await page.getByRole("button", { name: "Run" }).click();
      await page.getByText('Line 2, column 13: column "price" does not exist (SQLSTATE 42703)').waitFor();
      expect(await page.locator(".cm-error").innerText()).toBe("price");
      expect(await faintTexts(page)).toEqual([]);

      await replaceText("select dish from menu; delete from menu");
      await editor.press("Home");
      await page.getByRole("button", { name: "Explain", exact: true }).click();
      await page.getByRole("table", { name: "Query plan" }).waitFor();
      expect(await api("/_althing/v1/console/sql", { text: "select id from menu" })).toMatchObject({
        results: [{ rows: [["1"]] }],
      });
    });

    test("the table browser pages and sorts rows, and lists columns and indexes, for quoted identifiers", async () => {
      const table = '"Läden"."a ""b""/c"';
      const text = `create schema "Läden"; create table ${table} (id int primary key, "Größe" int, "order" text);
        insert into ${table} select n, n % 3 from generate_series(1, 120) n; create index by_size on ${table} ("Größe");
        create sequence tickets; create view ticket as select nextval('tickets')`;
      expect(await api("/_althing/v1/console/sql", { text })).toMatchObject({ failure: null });
      const page = await at("sql");
      const firstId = (): Promise<string> => page.getByRole("cell").first().innerText();
      await page.getByRole("link", { name: 'a "b"/c' }).click();
      await page.getByText("Rows 1–50").waitFor();
      await page.getByRole("button", { name: "Next" }).click();
      await expect.poll(firstId).toBe("51");
      await page.getByRole("button", { name: "Next" }).click();
      await page.getByText("Rows 101–120").waitFor();
      expect(await page.getByRole("button", { name: "Next" }).isDisabled()).toBe(true);
      for (const id of ["3", "119", "1"]) {
        await page.getByRole("button", { name: "Größe" }).click(); // ascending, descending, primary key order
        await expect.poll(firstId).toBe(id);
      }
      await page.getByRole("link", { name: "Columns" }).click();
      await page.getByRole("row", { name: "Größe integer yes" }).waitFor();
      await page.getByRole("link", { name: "Indexes" }).click();
      await page.getByRole("row", { name: 'by_size "Größe" non-unique' }).waitFor();
      await page.getByRole("link", { name: "Open in editor" }).click();
      await page.getByRole("textbox", { name: "SQL editor" }).getByText("limit").waitFor();
      await page.getByRole("button", { name: "Run" }).click();
      await page.getByText("100 rows").waitFor();
      await page.getByRole("link", { name: "ticket" }).click();
      await page.getByText("SQLSTATE 25006").waitFor(); // browsing never writes
    });

    test("a job shows its counters and its log", async () => {
      const page = await at("jobs");
      await page.getByRole("link", { name: `count ${HTML}` }).click();
      await page.getByText("INPUT_RECORDS").waitFor();
      await page.getByText(`line ${HTML}`).waitFor();
      expect(await page.getByRole("link", { name: "a/b" }).getAttribute("href")).toBe("#/files/a/b/");
    });

    test("a running job shows its progress and its straggler, and can be cancelled", async () => {
      const page = await at("jobs/job2");
      await page.getByRole("cell", { name: "1/4" }).waitFor();
      await page.getByRole("row", { name: "map-2" }).getByText("straggler").waitFor();
      expect(await page.getByText("straggler").count()).toBe(1);
      await page.getByRole("button", { name: "Cancel" }).click();
      await page.getByRole("button", { name: "Confirm: Cancel" }).click();
      await expect
        .poll(() => internalDatabase(client.db).withValues(textValues, "reserved").get(key("cancel", "job2")))
        .toBe("");
    });

    test("one saga run is approved, and another is compensated", async () => {
      const page = await at("sagas");
      await page.getByRole("link", { name: "order-1" }).click();
      await page.getByText(`May we ship ${HTML}?`).waitFor();
      await page.getByRole("button", { name: "Approve" }).click();
      expect(await engine.run("order-1").result()).toBe(HTML);
      await page.getByText("completed").waitFor();
      await page.goto(`http://${hosts()[0]}/_althing/#/sagas/order-2`);
      await page.getByRole("button", { name: "Compensate" }).click();
      await page.getByRole("button", { name: "Confirm: Compensate" }).click();
      await page.getByText("done, compensated").waitFor();
      expect(await engine.run("order-2").status()).toMatchObject({ status: "aborted" });
    });

    test("the sessions page shows who blocks whom and the top statements, and terminates the blocker", async () => {
      const [holder, waiter] = [0, 1].map((i) => new pg.Client(`postgres://althing@${hosts()[i]}/postgres`)) as [
        pg.Client,
        pg.Client,
      ];
      for (const session of [holder, waiter]) await session.on("error", () => undefined).connect();
      await holder.query("create extension pg_stat_statements; create table seat (id text primary key)");
      await holder.query("begin");
      await holder.query(`insert into seat values ('${HTML}')`);
      const inserted = waiter.query("insert into seat values ($1)", [HTML]);
      const page = await at("sessions");
      await page.getByText(`for row (id)=(${HTML}) of table public.seat, held by`).waitFor();
      await page.getByRole("region", { name: "Top statements" }).getByText("insert into seat values ($1)").waitFor();
      expect(await faintTexts(page)).toEqual([]);
      const terminate = page.getByRole("row", { name: "blocks 1 session" }).getByRole("button", { name: "Terminate" });
      await terminate.click();
      await page.getByRole("button", { name: "Confirm: Terminate" }).click();
      expect((await inserted).rowCount).toBe(1);
      await waiter.query("drop table seat");
      await waiter.end();
    });

    test("the audit log lists the commands for saga runs, and is verified", async () => {
      const page = await at("audit");
      await page.getByLabel("Category").selectOption("admin");
      await page.getByRole("row", { name: "order-2" }).getByText("success").first().waitFor();
      await page.getByLabel("User", { exact: true }).fill("nobody");
      await page.keyboard.press("Enter");
      await page.getByText("No records.").waitFor();
      await page.getByRole("button", { name: "Verify" }).click();
      await page.getByText("All chains are intact").waitFor();
    });

    test("a run is paused, resumed and rejected; a failing compensation is retried and skipped", async () => {
      const page = await at("sagas/order-3");
      const statusOf = async (id: string): Promise<string> => (await engine.run(id).status()).status;
      await page.getByRole("button", { name: "Pause" }).click();
      await expect.poll(() => statusOf("order-3")).toBe("paused");
      await page.getByRole("button", { name: "Resume" }).click();
      await page.getByRole("button", { name: "Reject" }).click();
      await expect.poll(() => statusOf("order-3")).toBe("aborted");
      await page.goto(`http://${hosts()[0]}/_althing/#/sagas/refund-1`);
      await page.getByText("compensation failing").waitFor();
      await page.getByRole("region", { name: "Input" }).getByText('"at": "1970-01-01T00:00:00.000Z"').waitFor();
      const [retried] = await Promise.all([
        page.waitForResponse(/refund-1\/retry$/),
        page.getByRole("button", { name: "Retry now" }).click(),
      ]);
      expect(retried.status()).toBe(200);
      await page.getByRole("button", { name: "Skip" }).click();
      await page.getByRole("button", { name: "Confirm: Skip" }).click();
      await page.getByText("compensation skipped").waitFor();
      await expect.poll(() => statusOf("refund-1")).toBe("aborted");
      await page.getByRole("link", { name: "Sagas" }).last().click();
      await page.getByLabel("Status").selectOption("completed");
      await expect.poll(() => page.getByRole("rowheader").allInnerTexts()).toEqual(["order-1"]);
      await page.getByRole("link", { name: "order-1" }).click();
      await page.getByRole("region", { name: "Result" }).getByText("onerror").waitFor();
      await page.goBack();
      await expect.poll(() => page.getByLabel("Status").inputValue()).toBe("completed");
    });

    test("a subscription is listed, and removed", async () => {
      const post = async (path: string, body: object): Promise<void> => {
        const init = { method: "POST", headers: { authorization: `Bearer ${token}` }, body: JSON.stringify(body) };
        await until(
          path,
          30_000,
          async () => (await fetch(`http://${hosts()[0]}/_althing/v1/${path}`, init)).ok || undefined,
        );
      };
      await client.files.createBucket("watched");
      await post("events/subscribe", {
        namespace: "default",
        saga: "thumbnail",
        version: 1,
        source: { bucket: "watched", prefix: HTML },
      });
      const page = await at("sagas");
      const table = page.getByRole("region", { name: "Subscriptions" });
      await table.getByRole("rowheader", { name: "default/thumbnail" }).waitFor();
      const cells = await table.getByRole("cell").allInnerTexts();
      expect(cells.slice(0, 3)).toEqual([`files watched/${HTML}*`, "saga thumbnail", "active"]);
      await table.getByRole("button", { name: "Remove" }).click();
      await table.getByRole("button", { name: "Confirm: Remove" }).click();
      await table.waitFor({ state: "detached" });
      await client.files.removeBucket("watched"); // fails while it has a subscription
    });

    test("a schedule is created, changed, paused and deleted", async () => {
      const page = await at("sagas");
      await page.getByRole("link", { name: "Schedules" }).click();
      const fields = { "Schedule id": "yearly", Saga: "order", "Cron expression": "0 8 1 1 *", "Input (JSON)": HTML };
      for (const [name, value] of Object.entries(fields))
        await page.getByRole("textbox", { name, exact: true }).fill(value);
      await page.getByRole("button", { name: "Create schedule" }).click();
      await page.getByRole("button", { name: "Edit" }).click();
      await page.getByLabel("Overlap policy").selectOption("skip");
      await page.getByLabel("Input (JSON)").fill('{"account":9007199254740993}');
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByText("Cannot use the number 9007199254740993").waitFor();
      await page.getByLabel("Input (JSON)").fill('{"account":{"$type":"bigint","value":"7"}}');
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByText("is the stored form").waitFor();
      const concurrent = { cron: "0 9 1 1 *", timeZone: "Atlantic/Reykjavik" };
      await engine.schedules.update("yearly", concurrent);
      await page.getByLabel("Input (JSON)").fill(JSON.stringify(HTML));
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByRole("cell", { name: "skip" }).waitFor();
      await page.getByRole("button", { name: "Pause" }).click();
      await page.getByRole("button", { name: "Resume" }).waitFor();
      expect(await engine.schedules.get("yearly")).toMatchObject({
        ...concurrent,
        input: JSON.stringify(HTML),
        paused: true,
      });
      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByRole("button", { name: "Confirm: Delete" }).click();
      await page.getByText("No schedules yet.").waitFor();
    });

    test.each(["light", "dark"] as const)(
      "all pages have enough contrast in the %s theme and fit a narrow screen",
      async (colorScheme) => {
        const page = await at("overview", { colorScheme, viewport: { width: 400, height: 800 } });
        await page.getByText("All 3 nodes are healthy").waitFor();
        for (const [i, heading] of [
          "Nodes",
          "All keys",
          "Tables and views",
          "Buckets",
          "Jobs",
          "Saga runs",
        ].entries()) {
          await page.keyboard.press(String(i + 1));
          await page.getByRole("heading", { name: heading, exact: true }).waitFor();
          expect(await faintTexts(page), heading).toEqual([]);
          expect(
            await page.evaluate(() => (globalThis as unknown as PageGlobals).document.documentElement.scrollWidth),
            heading,
          ).toBeLessThanOrEqual(400);
        }
      },
    );

    test("a guest, and a user who logs in with a password, see only what is permitted", async () => {
      const page = await at("users");
      await page.getByRole("rowheader", { name: "dev" }).waitFor();
      expect(page.url()).not.toContain(token); // console/token-in-fragment
      const permissions = [{ actions: ["monitor"], resource: "cluster" }];
      const body = JSON.stringify({ name: "anna", password: "pässword", permissions });
      const init = { method: "POST", headers: { authorization: `Bearer ${token}` } };
      await fetch(`http://${hosts()[0]}/_althing/v1/users`, { ...init, body });
      await page.getByRole("link", { name: "Overview" }).click();
      await page.getByRole("button", { name: "Log out" }).click();
      await page.getByText("All 3 nodes are healthy").waitFor();
      const kill = page.getByRole("button", { name: "Kill node-1", disabled: true });
      expect(await kill.getAttribute("title")).toBe("A guest lacks the permission operate on the cluster.");
      await page.getByRole("link", { name: "Audit" }).click();
      await page.getByRole("status").getByRole("link", { name: "Log in" }).click();
      await page.getByLabel("User", { exact: true }).fill("anna");
      await page.getByLabel("Password or token").fill("pässword");
      await page.getByRole("button", { name: "Log in" }).click();
      await page.getByText("All 3 nodes are healthy").waitFor();
      expect([open?.complaints, await page.context().cookies()]).toEqual([[], []]); // console/token-in-header
      await page.getByRole("link", { name: "Users" }).click();
      await page.getByText("anna lacks the permission users").waitFor();
      await page.getByRole("button", { name: "Log out anna" }).waitFor();
      await fetch(`http://${hosts()[0]}/_althing/v1/users/anna/remove`, init);
      await page.getByRole("heading", { name: "Log in" }).waitFor();
      await open?.close(); // the browser has reported the status 401
      open = undefined;
    });

    test("an unknown route shows an error, and the console works without localStorage", async () => {
      const page = await at("nowhere/%E0%A4%A?x=%");
      await page.getByText("Page “nowhere” not found.").waitFor();
      await page.addInitScript(BARE_BROWSER);
      await page.goto(`http://${hosts()[0]}/_althing/#/overview`);
      await page.reload();
      await page.getByRole("button", { name: "Dark theme" }).click();
      await page.getByRole("button", { name: "Light theme" }).waitFor();
      await page.getByText("All 3 nodes are healthy").waitFor();
    });

    if (wantsScreenshots) {
      test("pictures for the documentation", async () => {
        await takeScreenshots(browser, hosts(), client, token);
      }, 180_000);
    }

    test("console/majority-facts: an isolated follower is unreachable, and the others keep their leader", async () => {
      mayLackQuorum = true; // the page's own node may be that follower
      const page = await at("overview");
      await page.getByText("All 3 nodes are healthy").waitFor();
      // Of two followers the first one, whose report the page receives first.
      const follower = page.getByRole("row", { name: "follower" }).first();
      const name = await follower.getByRole("rowheader").innerText();
      const events = page.getByRole("region", { name: "Events" }).getByRole("listitem");
      const outages = (): Promise<string[]> => events.getByText("is unreachable").allInnerTexts();
      const earlier = await outages(); // on a busy machine
      await page.getByRole("button", { name: `Isolate ${name}` }).click();
      await page.getByRole("row", { name: `${name} isolated none` }).waitFor();
      await events.getByText(`${name} is unreachable`).first().waitFor();
      await events.getByText(`${name} lost contact with the leader`).first().waitFor();
      await page.getByText(/^Leader: node-\d, term \d+\.$/).waitFor();
      await page.getByRole("button", { name: `Reconnect ${name}` }).click();
      await events.getByText(`${name} is reachable again`).first().waitFor();
      await events.getByText(`${name} recognized`).first().waitFor();
      expect((await outages()).filter((text) => !earlier.includes(text))).toEqual([expect.stringContaining(name)]);
    });

    test("the buttons pause, resume and restart a node", async () => {
      const page = await at("overview");
      const row = page.getByRole("row", { name: "node-2" });
      await page.getByRole("button", { name: "Pause node-2" }).click();
      await row.getByText("paused", { exact: true }).waitFor();
      await row.getByRole("cell", { name: "none", exact: true }).waitFor(); // it is no follower
      await page.getByRole("button", { name: "Resume node-2" }).click();
      await page.getByText("All 3 nodes are healthy").waitFor();
      // The list is bounded, so an earlier start may leave it.
      const starts = (): Promise<string[]> => page.getByText("node-2 started").allInnerTexts();
      const earlier = await starts();
      await page.getByRole("button", { name: "Restart node-2" }).click();
      await expect.poll(async () => (await starts()).filter((text) => !earlier.includes(text))).toHaveLength(1);
      await page.getByText("All 3 nodes are healthy").waitFor();
    });

    test("after the leader is killed the page shows the new one, and fails over if its own node is down", async () => {
      mayLackQuorum = true;
      const running = "begin; create table sent (n int); commit; select pg_sleep(300)";
      const page = await at(`sql?database=postgres&text=${encodeURIComponent(running)}`);
      const editor = page.getByRole("textbox", { name: "SQL editor" });
      await editor.getByText("pg_sleep").waitFor();
      await editor.press("Control+Enter");
      await page.getByText("Running…").waitFor();
      await editor.press("Control+a");
      await page.keyboard.insertText("create user ida password 'sesame'");
      await page.getByRole("button", { name: "Dark theme" }).click();
      const newKeyValue = async (): Promise<Locator> => {
        await page.getByRole("link", { name: "Data", exact: true }).click();
        await page.getByRole("button", { name: "New key" }).click();
        return page.getByRole("textbox", { name: "Value" });
      };
      await (await newKeyValue()).fill("a & b\n100%");
      await page.getByRole("link", { name: "Overview" }).click();
      await page.getByText("All 3 nodes are healthy").waitFor();
      const [, before = ""] = /Leader: (node-\d)/.exec(await page.locator(".health").innerText()) ?? [];
      await page.getByRole("button", { name: `Kill ${before}` }).click();
      await page.getByText(`${before} is unreachable`, { exact: false }).first().waitFor();
      await expect
        .poll(async () => {
          const rows = await page.getByRole("row").allInnerTexts();
          return rows.some((row) => /\bleader\b/.test(row) && !row.includes(before));
        })
        .toBe(true);
      if (before !== "node-1") {
        await page.getByRole("button", { name: "Kill node-1" }).click(); // the page's own
      }
      await expect.poll(() => new URL(page.url()).host).not.toBe(hosts()[0]);
      await page.getByText("node-1 was unreachable, so the console switched to").waitFor();
      expect(page.url()).not.toContain("ida");
      await page.getByRole("button", { name: "Light theme" }).waitFor();
      await page.getByRole("link", { name: "SQL" }).click();
      await expect.poll(() => editor.innerText()).toBe("create user ida password <password>");
      expect(await page.getByLabel("Database").inputValue()).toBe("postgres");
      await page.getByText("The outcome is unknown.").waitFor(); // console/sql-outcome-known
      expect(await page.getByLabel("Query history").innerText()).toContain(running);
      expect(await (await newKeyValue()).inputValue()).toBe("a & b\n100%");
    });

    test("a program on the port of a stopped node receives no token that a node accepts, and runs no code", async () => {
      const alive = await firstReachable(hosts());
      const tokenAt = async (host: string): Promise<string> => {
        const init = { method: "POST", headers: { authorization: `Bearer ${token}` } };
        const issued = await fetch(`http://${host}/_althing/v1/console/token`, init);
        return ((await issued.json()) as { readonly token: string }).token;
      };
      const statusOf = async (host: string, authorization: string): Promise<number> =>
        (await fetch(`http://${host}/_althing/v1/whoami`, { headers: { authorization } })).status;
      const { instance } = (await (await fetch(`http://${alive}/_althing/v1/node/instance`)).json()) as {
        readonly instance: string;
      };
      const received = new Set<string>();
      let polls = 0;
      const squatter = createServer(({ headers }, response) => {
        // The saga worker of these tests connects here too, but sends no Origin.
        if (headers.origin === undefined) return void response.destroy();
        if (headers.authorization !== undefined) received.add(headers.authorization);
        const cors = { "access-control-allow-origin": "*", "access-control-allow-headers": "authorization" };
        // It claims to be a running node, and then a new process of the stopped one.
        response.writeHead(200, cors).end(JSON.stringify({ instance: polls++ < 2 ? instance : "1-guess" }));
      });
      await once(squatter.listen(ports[0], "127.0.0.1"), "listening");
      const watched = await openPage(browser, hosts());
      try {
        const { page } = watched;
        await page.goto(`http://${alive}/_althing/#/?token=${await tokenAt(alive)}`);
        await expect.poll(() => received.size, { timeout: 30_000 }).toBeGreaterThan(0);
        for (const stolen of received) expect(await statusOf(alive, stolen)).toBe(401);
        await page.route("**/sql-editor-*.js", (route) =>
          route.fulfill({ contentType: "text/javascript", body: "alert(1)" }),
        );
        await page.getByRole("link", { name: "SQL" }).click();
        await page.getByText("the node did not send its code").waitFor();
        expect(watched.complaints).not.toContain("a dialog: 1");
      } finally {
        await watched.close();
        squatter.close().closeAllConnections();
      }
    });

    test("the page reports the loss of quorum", async () => {
      mayLackQuorum = true;
      const states = ports.map((_, i) => `Kill node-${i + 1}`);
      open = await openPage(browser, hosts());
      const { page } = open;
      const alive = await firstReachable(hosts());
      await page.goto(`http://${alive}/_althing/#/?token=${token}`);
      await page.getByRole("table").waitFor();
      for (const name of states) {
        const button = page.getByRole("button", { name });
        const isOwn = name.endsWith(String(1 + hosts().indexOf(alive)));
        if (!isOwn && (await button.count()) > 0) await button.click();
      }
      await page.getByText("1 of 3 voters are reachable").waitFor();
      await page.getByText("start the unreachable nodes").waitFor();
      await page.getByRole("link", { name: "Data" }).click(); // this node's own copy of the keys looks healthy
      await page.getByText(/^node-\d cannot find a leader\./).waitFor(); // one node is no majority
    });
  }),
);

async function firstReachable(hosts: readonly string[]): Promise<string> {
  for (const host of hosts) {
    const answer = await fetch(`http://${host}/_althing/v1/node`).catch(() => undefined);
    if (answer?.ok === true) return host;
  }
  throw new Error("No node is reachable");
}

/**
 * Writes the rows of a finished job and of a running one. Running real jobs would take longer than all other tests
 * here.
 */
async function putJob({ db }: Client): Promise<void> {
  const createdMs = Date.now() - 5_000;
  const stage = { name: "count", inputs: [], hasReduce: true, isSorted: false };
  const header = {
    id: "job1",
    name: `count ${HTML}`,
    createdMs,
    stages: [{ ...stage, suffix: "", outputs: {}, badRecordsMax: 0, sideFiles: {} }],
    inputs: [],
    output: { type: "cluster", path: "a/b" },
    rows: null,
    staging: "a/.althing-job-job1",
    programHash: "",
    params: {},
    partitions: null,
    ...{ memoryMb: 512, maxAttempts: 4, taskTimeoutMs: 120_000, priority: 1, compress: false },
  };
  const state = {
    status: "done",
    owner: "",
    epoch: 1,
    reason: null,
    counters: { INPUT_RECORDS: 7 },
    endedMs: createdMs + 900,
  };
  await internalDatabase(db)
    .withValues(textValues, "reserved")
    .transaction((tx) => {
      tx.put(key("job", "job1"), pack(header));
      tx.put(key("state", "job1"), pack(state));
      tx.put(key("ended", state.endedMs, "job1"), "");
      tx.put(key("line", "job1", "worker", 1), pack([[createdMs, `line ${HTML}`]]));
      tx.put(key("job", "job2"), pack({ ...header, id: "job2", name: "sort", staging: "a/.althing-job-job2" }));
      tx.put(key("state", "job2"), pack({ ...state, status: "running", endedMs: null }));
      const [map, reduce] = [1, 0].map((done) => ({ done, total: 4, fraction: done / 2 }));
      const sizes = { inputBytes: 9, bytes: 4, records: 2, executors: 3, needed: 3 };
      tx.put(key("summary", "job2"), pack({ stage: 0, map, reduce, ...sizes }));
      for (const [i, fraction] of [0.8, 0.9, 0.1].entries()) {
        tx.put(key("assignment", "job2", `worker-${i}`), pack({ task: `map-${i}`, attempt: "a", revision: 1 }));
        tx.put(
          key("progress", "job2", `worker-${i}`),
          pack([0, { type: "progress", attempt: "a", fraction, records: 1, bytes: 1 }]),
        );
      }
    });
}

const SAMPLE_TABLES = `create table customers (id int primary key, country char(2));
  create table orders (id int primary key, customer_id int references customers, status text, total numeric(10, 2));
  insert into customers select n, (array['IS', 'DE', 'JP', 'BR', 'US', 'KE'])[1 + n % 6] from generate_series(1, 60) n;
  insert into orders select n, 1 + n % 60, 'paid', n * 3779 % 40000 / 100.0 from generate_series(1, 400) n`;
const SAMPLE_QUERY = `-- Revenue by country
select c.country, count(*) as orders, sum(o.total) as revenue
from orders o join customers c on c.id = o.customer_id
where o.status <> 'new'
group by c.country order by revenue desc;`;

/** Writes the screenshots in `docs/images/` while clients run and the leader is killed and restarted. */
async function takeScreenshots(
  browser: Browser,
  hosts: readonly string[],
  { db }: Client,
  token: string,
): Promise<void> {
  const folder = join(import.meta.dirname, "../../../docs/images");
  await mkdir(folder, { recursive: true });
  const send = async (host: string | undefined, path: string, body: object): Promise<void> => {
    await fetch(`http://${host}${path}`, {
      method: "POST",
      headers: { authorization: token },
      body: JSON.stringify(body),
    }).catch(() => undefined);
  };
  let isOver = false;
  const work = async (host: string, n: number): Promise<void> => {
    if (isOver) return;
    await db.put(["visit", n % 100], n).catch(() => undefined);
    await send(host, "/v3/kv/put", { key: "Y29sb3Vy", value: "YmxhY2s=" });
    await sleep(10);
    await work(host, n + 1);
  };
  const clients = hosts.map((host, i) => work(host, i));
  await send(hosts[0], "/_althing/v1/console/sql", { text: SAMPLE_TABLES });
  await sleep(30_000);
  const node = (await (await fetch(`http://${hosts[0]}/_althing/v1/node`)).json()) as {
    readonly status: { readonly leader: string };
  };
  const leader = Number(node.status.leader);
  const other = hosts[leader === 1 ? 1 : 0];
  await send(other, "/_althing/v1/console/dev", { action: "kill", node: leader });
  await sleep(12_000);
  await send(other, "/_althing/v1/console/dev", { action: "start", node: leader });
  await sleep(25_000);
  const open = await openPage(browser, hosts, { viewport: { width: 1280, height: 740 }, colorScheme: "light" });
  await open.page.goto(`http://${other}/_althing/#/?token=${token}`);
  await open.page.getByRole("button", { name: "2 min" }).click();
  await open.page.getByText("All 3 nodes are healthy").waitFor();
  await open.page.getByRole("heading", { name: "Nodes", exact: true }).click(); // the pointer leaves the button
  await writeFile(join(folder, "console.png"), await open.page.screenshot());
  await open.page.goto(`http://${other}/_althing/#/sql?text=${encodeURIComponent(SAMPLE_QUERY)}`);
  await open.page.getByRole("textbox", { name: "SQL editor" }).getByText("Revenue by country").waitFor();
  await open.page.getByRole("button", { name: "Run" }).click();
  await open.page.getByText("6 rows").waitFor();
  await writeFile(join(folder, "console-sql.png"), await open.page.screenshot());
  await open.close();
  isOver = true;
  await Promise.all(clients);
}
