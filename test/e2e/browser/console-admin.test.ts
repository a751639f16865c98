/**
 * Branches, imports, users and keys in the console, on a node from `althing init`: over TLS, and without guests. The
 * tests share one page, and build on each other.
 */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import type { Browser, Locator, Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { freePorts } from "../../../src/cli/dev/port-check.ts";
import { type RunningCli, runCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { type Client, connect } from "../../../src/client.ts";
import { PostgresServer, postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { chromiumPath, openBrowser } from "../lib/browser.ts";
import { until } from "../lib/until.ts";
import { faintTexts, openPage, type WatchedPage } from "../lib/watched-page.ts";

const PASSWORD = "pässword";
const HTML = "<b>x</b>";
const WIDE = { width: 1280, height: 800 };
const PHONE = { width: 375, height: 720 };

whenInstalled(chromiumPath !== undefined, "the console needs chromium", () =>
  describe("the console over TLS", () => {
    let folder = "";
    let host = "";
    let node: RunningCli;
    let client: Client;
    let browser: Browser;
    let open: WatchedPage;
    let page: Page;
    /** The statuses of the failed requests that a test expects. The browser logs each one. */
    let expected: readonly number[] = [];
    let checked = 0;

    const go = (place: string): Promise<unknown> => page.goto(`https://${host}/_althing/#/${place}`);
    const button = (name: string): Locator => page.getByRole("button", { name, exact: true });
    const field = (name: string): Locator => page.getByRole("dialog").getByLabel(name, { exact: true });
    const isDenied = (name: string, reason: string): Promise<void> =>
      page.getByRole("button", { name, exact: true, disabled: true }).and(page.getByTitle(reason)).waitFor();
    const switcher = (): Locator => page.getByRole("combobox", { name: "Branch", exact: true });
    const press = async (...keys: readonly string[]): Promise<void> => {
      for (const key of keys) await page.keyboard.press(key);
    };
    const submit = async (action: string): Promise<void> => {
      await page.getByRole("dialog").getByRole("button", { name: action, exact: true }).click();
      await page.getByRole("dialog").waitFor({ state: "detached" });
    };
    const logIn = async (name: string): Promise<void> => {
      await page.getByLabel("User", { exact: true }).fill(name);
      await page.getByLabel("Password or token").fill(PASSWORD);
      await page.keyboard.press("Enter");
      await page.getByRole("button", { name: `Log out ${name}` }).waitFor();
    };
    /** The page has enough contrast, and fits a phone. */
    const isReadable = async (name: string): Promise<void> => {
      expect(await faintTexts(page)).toEqual([]);
      await page.setViewportSize(PHONE);
      expect(await page.evaluate("document.documentElement.scrollWidth"), name).toBeLessThanOrEqual(PHONE.width);
      await page.setViewportSize(WIDE);
    };

    beforeAll(async () => {
      folder = await mkdtemp(join(tmpdir(), "althing-console-tls-"));
      host = `127.0.0.1:${await freePorts(1)}`;
      await writeFile(join(folder, "password"), PASSWORD, { mode: 0o600 });
      expect(await runCli(["init", host, "--password-file", "password"], { cwd: folder })).toMatchObject({ code: 0 });
      const config = join(folder, "althing-cluster/node-1/node.json");
      node = startCli(["node", "--config", config, "--json", "--exit-with-parent"], { cwd: folder });
      [browser] = await Promise.all([openBrowser(), node.waitFor('"ready"')]);
      const profile = join(folder, "althing-cluster/profile.json");
      const options = { profile, sql: { password: PASSWORD } };
      client = await until("the administrator", 60_000, () => connect(undefined, options).catch(() => undefined));
      expect(await runCli(["auth", "enable", "--profile", profile])).toMatchObject({ code: 0 });
      await client.files.createBucket("docs");
      await client.files.write("docs/in/a.txt", "main");
      await client.sql.exec(
        "create table notes (id int primary key, body text); insert into notes values (1, 'of main')",
      );
      for (const key of ["/app/db/url", "/app/name", "/other/secret"]) await client.kv.put(key, "1");
      open = await openPage(browser, [host], { ignoreHTTPSErrors: true, viewport: WIDE });
      page = open.page;
    }, 120_000);

    afterEach(() => {
      const isExpected = (text: string): boolean => expected.some((status) => text.includes(`status of ${status}`));
      const complaints = open.complaints.slice(checked).filter((text) => !isExpected(text));
      [checked, expected] = [open.complaints.length, []];
      expect(complaints).toEqual([]);
    });

    afterAll(async () => {
      await browser?.close();
      await client?.close();
      node?.child.kill("SIGKILL");
      await node?.done;
      await rm(folder, { recursive: true, force: true });
    });

    test("a branch is created with the keyboard alone, and a rejected form keeps what was typed", async () => {
      expected = [400, 401];
      await go("data/branches");
      await logIn("admin");
      await button("New branch").press("Enter");
      await page.keyboard.type("pr-1");
      await press("Tab", "Tab", "Tab");
      await page.keyboard.type("soon\n");
      await page.getByRole("dialog").getByRole("alert").waitFor();
      await isReadable("new-branch");
      await field("Delete after").fill("7d");
      await page.keyboard.press("Enter");
      await page.getByRole("row", { name: /^pr-1 main as of .* admin [\d.]+ s \d{4}-.* [\d.]+ K?B/ }).waitFor();
      expect(await page.evaluate("document.activeElement.textContent")).toBe("New branch");
      await page.keyboard.press("b");
      await switcher().getByRole("option", { name: "pr-1" }).waitFor({ state: "attached" });
      await page.keyboard.press("ArrowDown");
      await page.getByText(/^A copy of main as of .*, until/).waitFor();
      await isReadable("branches");
    });

    test("console/branch-by-default: every page shows and changes the branch, or says that it cannot", async () => {
      const branch = await client.branches.open("pr-1");
      await branch.sql.exec(`update notes set body = 'of pr-1'; create table "${HTML}" (id int)`);
      await page.getByRole("link", { name: "SQL", exact: true }).click();
      await page.getByRole("link", { name: "notes" }).click();
      await page.getByText("of pr-1", { exact: true }).waitFor();
      await switcher().selectOption("main");
      await page.getByText("of main", { exact: true }).waitFor();
      await page.goBack();
      await page.getByText("of pr-1", { exact: true }).waitFor();

      await go("files/docs/?branch=pr-1");
      const file = { name: "b.txt", mimeType: "text/plain", buffer: Buffer.from("new") };
      await page.getByLabel("Upload", { exact: true }).setInputFiles(file);
      await expect.poll(() => branch.files.text("docs/b.txt").catch(() => "")).toBe("new");
      await expect(client.files.text("docs/b.txt")).rejects.toMatchObject({ code: "NOT_FOUND" });
      await branch.close();

      for (const [name, text] of Object.entries({
        Sagas: "No saga runs yet.",
        Jobs: "A branch has no jobs.",
        Sessions: "This page lists the sessions of main.",
        Overview: "This page is about the cluster",
        Users: "No roles yet.",
        Data: "A branch has no etcd keys or leases.",
      })) {
        await page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name }).click();
        await page.getByText(text).waitFor();
        expect(await switcher().inputValue(), name).toBe("pr-1");
      }
    });

    test("a branch is compared, reset and deleted, and neither a double click nor a repeated key confirms", async () => {
      await go("data/branches?branch=pr-1");
      await button("Compare pr-1").click();
      await page.getByRole("row", { name: /notes 0 1 0$/ }).waitFor();
      await page.getByRole("row", { name: "docs 1 0 0" }).waitFor();
      expect(await page.locator("pre").innerText()).toContain(`"${HTML}"`);
      await isReadable("diff");
      await page.goBack();

      const methods: string[] = [];
      page.on("request", (request) => methods.push(request.method()));
      await button("Delete pr-1").dblclick();
      await page.getByRole("dialog", { name: "Delete pr-1?" }).waitFor();
      await isReadable("confirm");
      await press("Enter", "Enter", "Enter"); // goes back, opens it, and goes back
      await page.getByRole("dialog").waitFor({ state: "detached" });
      expect(methods).not.toContain("POST");

      await button("Reset pr-1").press("Enter");
      await press("Tab", "Enter");
      await page.getByText("Reset pr-1 to main.").waitFor();
      await button("Compare pr-1").click();
      await page.getByText("There are no differences.").waitFor();
      await page.goBack();
      await button("Delete pr-1").click();
      await button("Confirm: Delete pr-1").click();
      await page.getByText("There are no branches.").waitFor();
      await expect.poll(() => switcher().inputValue()).toBe("main");
      expect(await client.branches.list()).toEqual([]);
    });

    test("a link to a branch that does not exist shows no data of main", async () => {
      expected = [404];
      await go("files?branch=pr-1");
      await page.getByRole("alert").getByText("pr-1").first().waitFor();
      expect(await page.getByRole("link", { name: "docs" }).count()).toBe(0);
      await go("files?branch=a%20b");
      await page.getByText("“a b” is not the name of a branch.").waitFor();
    });

    test("a key is found by its full name, and its unsaved value survives navigation", async () => {
      await go("data/keys");
      await page.getByText("3 keys in total").waitFor();
      await page.keyboard.type("//app/db/x");
      await page.getByText("No key begins with “/app/db/x”.").waitFor();
      await page.keyboard.press("Backspace");
      await page.keyboard.type("url\n");
      const value = page.getByRole("textbox", { name: "Value" });
      await expect.poll(() => value.inputValue()).toBe("1");
      await value.fill("longer");
      await page.getByRole("link", { name: "Sagas" }).click();
      await page.getByRole("heading", { name: "Saga runs" }).waitFor();
      await page.goBack();
      await expect.poll(() => value.inputValue()).toBe("longer");
      await button("Save").click();
      await page.getByText("Saved /app/db/url: 6 B.").waitFor();
      await page.getByRole("textbox", { name: "Value 6 B" }).waitFor();
      await isReadable("keys");
    });

    whenInstalled(postgresBinDirectory !== undefined, "the page of imports needs postgresql", () =>
      test("a subscription shows its progress and its lag, and the error that stops it", async () => {
        const server = await PostgresServer.start({ settings: { wal_level: "logical" } });
        const source = new pg.Client(server.url);
        try {
          await source.connect();
          const table = "create table feed (id int primary key)";
          await source.query(`${table}; insert into feed values (1), (2), (3); create publication p for table feed`);
          await client.sql.exec(table);
          await client.sql.exec(`create subscription s connection '${server.url}' publication p`);
          await go("data/imports");
          const name = /^althing, subscription s following 3 rows in 1 table copied [\d.]+ m?s, [\d.]+ K?B /;
          await page.getByRole("row", { name }).waitFor();
          await client.sql.exec("insert into feed values (4)");
          await source.query("insert into feed values (4)");
          await page.getByText(/^althing, subscription s: .*duplicate key/).waitFor();
          await isReadable("imports");
        } finally {
          await source.end();
          await server.close();
        }
      }),
    );

    test("a read-only user takes one choice, and a permission is chosen from a list", async () => {
      await go("users");
      for (const [name, role] of Object.entries({ reader: "read-only", writer: "read-write", app: "None" })) {
        await button("New user").click();
        await field("Name").fill(name);
        await field("Password").fill(PASSWORD);
        await field(role).check();
        if (name === "reader") await isReadable("new-user");
        await submit("Create user");
      }
      await button("Grant to app").click();
      await field("Access to").selectOption("etcd keys");
      await field("Name").fill("/app/*");
      await field("read").check();
      await submit("Grant");
      await button("Grant to app").click();
      await field("Name").fill("shop");
      await field("read").check();
      await isReadable("grant");
      await submit("Grant");
      await button("Revoke connect,read database:shop from app").click();
      await button("Confirm: Revoke connect,read database:shop from app").click();
      await button("Revoke connect,read database:shop from app").waitFor({ state: "detached" });
      await isReadable("users");
    });

    test("the ready-made roles read and write, and what they may not use is disabled with the reason", async () => {
      await client.branches.create("pr-2");
      await go("login");
      await logIn("reader");
      await page.getByText("The node is healthy").waitFor();
      await isReadable("overview");
      await go("sql/rows?schema=public&table=notes&branch=pr-2");
      await page.getByText("of main", { exact: true }).waitFor();
      await go("data/branches");
      await isDenied("Delete pr-2", "reader lacks the permission operate on the cluster.");
      await go("data/keys?key=/app/name");
      await isDenied("Delete /app/name", "reader lacks the permission write on etcd:/app/name.");
      await button("Save").focus();
      await page.keyboard.press("Enter");
      await page.locator(".announcement").getByText("reader lacks the permission write").waitFor();

      await go("login");
      await logIn("writer");
      await go("data/keys?key=/app/name");
      await page.getByRole("textbox", { name: "Value" }).fill("2");
      await button("Save").click();
      await page.getByText("Saved /app/name").waitFor();
    });

    test("a user with one prefix lands on it, and finds it from the top", async () => {
      expected = [401];
      await go("");
      await page.getByRole("button", { name: "Log out" }).click();
      await logIn("app");
      await page.getByRole("heading", { name: "All keys / (empty) / app" }).waitFor();
      await button("name").waitFor();
      await isDenied("New key", "app lacks the permission write on any key.");
      await isReadable("prefix");
      await page.getByRole("link", { name: "(empty)" }).click();
      await expect.poll(() => page.getByRole("rowheader").allInnerTexts()).toEqual(["app/"]);
      await page.getByRole("link", { name: "Tablets" }).click();
      await page.getByText("app lacks the permission monitor on the cluster.").waitFor();
      await page.getByRole("link", { name: "Branches" }).click();
      await page.getByText("There are no branches that you may use.").waitFor();
    });
  }),
);
