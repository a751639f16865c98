/** examples/shop as its tutorial installs it: copied out of the packed tarball, embedded and on three nodes. */
import { cp, readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { startCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { InstalledProject } from "../lib/installed-project.ts";
import { pageBlocks } from "../lib/page-blocks.ts";
import { codeBlocks } from "../lib/page-code.ts";
import { runTool } from "../lib/s3/tools.ts";

let project: InstalledProject;

beforeAll(async () => {
  project = await InstalledProject.create(["drizzle-orm", "valibot"]);
  await cp(join(project.directory, "node_modules/althing/examples/shop"), project.directory, { recursive: true });
});
afterAll(() => project.close());

/** Starts the application. `call` sends it a request such as "GET /products". */
async function openShop(env: Readonly<Record<string, string>>, command: readonly string[] = ["app.ts"]) {
  const [script = "", ...args] = command;
  const [port] = await freePorts(1);
  const app = startCli(args, { script, cwd: project.directory, env: { ...env, PORT: String(port) } });
  onTestFinished(async () => {
    app.child.kill("SIGKILL");
    await app.done;
  });
  await app.waitFor("The shop is open");

  const call = async (request: string, body?: string): Promise<{ status: number; body: unknown }> => {
    const [method = "", path = ""] = request.split(" ");
    const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, body: body ?? null });
    const isJson = response.headers.get("content-type") === "application/json";
    return { status: response.status, body: await (isJson ? response.json() : response.text()) };
  };
  return {
    app,
    port,
    call,
    order: async (id: string, item: string, quantity: number) =>
      (await call("POST /orders", JSON.stringify({ id, item, quantity }))).status,
    shows: (path: string, expected: object) =>
      expect.poll(async () => (await call(`GET ${path}`)).body, { interval: 50 }).toMatchObject(expected),
  };
}
type Shop = Awaited<ReturnType<typeof openShop>>;

const stock = (chairs: number, tables: number) => [{ stock: chairs }, { stock: tables }];

/** The steps of the tutorial. `fail` causes a failure while two orders wait for their payment. */
async function followTutorial(first: Shop, fail: () => Promise<Shop>): Promise<void> {
  expect(await first.order("1", "chair", 2)).toBe(200);
  expect(await first.order("1", "chair", 2), "a repeated request").toBe(409);
  expect(await first.order("2", "table", 1)).toBe(200);
  await first.shows("/products", stock(3, 0));

  const shop = await fail();
  await expect.poll(() => shop.call("POST /orders/1/pay")).toMatchObject({ status: 200 }); // 503 on a dead connection
  await shop.shows("/orders/1", { state: "paid", run: "completed" });
  expect((await shop.call("GET /invoices/1")).body).toBe("Invoice 1: 2 x chair, 198 EUR\n");

  expect((await shop.call("POST /orders/2/cancel")).body).toEqual({ ok: true });
  await shop.shows("/orders/2", { state: "cancelled", run: "aborted" });
  expect(await shop.order("3", "table", 2)).toBe(200);
  await shop.shows("/orders/3", { state: "cancelled", error: expect.stringContaining("in_stock") });
  await shop.shows("/products", stock(3, 1));

  expect(await shop.order("4", "sofa", 1), "an unknown item").toBe(409);
  expect((await shop.call("POST /orders/4/pay")).body, "it has no run").toEqual({ ok: false });
  expect((await shop.call("POST /orders", "{}")).status).toBe(400);
  expect((await shop.call("GET /invoices/2")).status).toBe(404);

  const delivery = "item,quantity\nchair,10\ntable,4\n";
  expect((await shop.call("PUT /deliveries/monday", delivery)).status).toBe(200);
  expect((await shop.call("PUT /deliveries/monday", delivery)).status).toBe(409);
  await shop.shows("/products", stock(13, 5));

  expect((await shop.call("POST /reports")).body).toBe("chair\t19800\n");
  shop.app.child.kill("SIGTERM");
  expect(await shop.app.done).toMatchObject({ code: 0, stderr: "" });
}

test("the shop runs on an embedded node, and its orders survive kill -9", async () => {
  const env = { ALTHING_LISTEN: "127.0.0.1:0" };
  const shop = await openShop(env);
  await followTutorial(shop, async () => {
    shop.app.child.kill("SIGKILL");
    await shop.app.done;
    return await openShop(env);
  });
});

/** Runs commands of the tutorial in the shop's directory, and returns their output. */
const shell = (script: string): Promise<string> =>
  runTool("bash", ["--norc", "-euo", "pipefail", "-c", script], {
    cwd: project.directory,
    env: { npm_config_offline: "true" },
  });

test("the tutorial's preview runs a migration and an order in a branch, and leaves the shop unchanged", async () => {
  await shell(
    "rm -rf shop-data; mkdir -p node_modules/.bin; ln -s ../althing/bin/althing.js node_modules/.bin/althing",
  );
  const shop = await openShop({ ALTHING_LISTEN: "127.0.0.1:0" });
  expect([await shop.order("paid", "chair", 1), await shop.order("unpaid", "table", 1)]).toEqual([200, 200]);
  await shop.call("POST /orders/paid/pay");
  await shop.shows("/orders/paid", { run: "completed" });
  await shop.shows("/products", stock(4, 0));
  const queries = ["* from products", "* from orders", "* from invoices", "id, status from althing.runs"];
  const stateOf = (): Promise<string> =>
    shell(
      `npx althing sql -q -c "${queries.map((one) => `select ${one} order by 1`).join(";")}"; npx althing fs ls -q -r shop`,
    );
  const before = await stateOf();
  expect(before).toMatch(/order-unpaid.*running[^]*invoices\/paid\.txt/);

  const page = await readFile(join(root, "docs/guide/shop.md"), "utf8");
  const section = /^## Preview a change\n(.*?)^## /ms.exec(page)?.[1] ?? "";
  const [setUp = "", testOrder = ""] = pageBlocks(section).map(({ script }) => script);
  const [commands = "", start = ""] = setUp.split("PORT=3001 node ");
  await shell(commands);
  const preview = await openShop({}, start.trim().split(" "));
  await shell(testOrder.replaceAll("localhost:3001", `127.0.0.1:${preview.port}`));
  await preview.shows("/orders/test", { state: "paid", run: "completed", note: "gift" });
  expect(section).toContain((await preview.call("GET /invoices/test")).body);
  expect((await preview.call("GET /invoices/paid")).body).toBe("Invoice paid: 1 x chair, 99 EUR\n");
  await preview.shows("/orders/unpaid", { state: "unpaid", run: "paused" });
  expect((await preview.call("PUT /deliveries/monday", "item,quantity\ntable,4\n")).status).toBe(200);
  await preview.shows("/products", stock(3, 4));
  expect(await stateOf()).toBe(before);

  preview.app.child.kill("SIGTERM");
  expect(await preview.app.done).toMatchObject({ code: 0, stderr: "" });
  await shell(/`(npx althing branch delete .*?)`/.exec(section)?.[1] ?? "false");
  expect(await stateOf()).toBe(before);
  await shop.call("POST /orders/unpaid/pay");
  await shop.shows("/orders/unpaid", { state: "paid", run: "completed" });
});

if (process.env["ALTHING_LONG"] === "1") {
  test("the shop runs on three nodes, and loses the first", async () => {
    await using cluster = await Cluster.start(althingSpec({ preferBuilt: true }), { ports: await freePorts(6) });
    const shop = await openShop({ ALTHING_ENDPOINTS: cluster.endpoints.join() });
    await followTutorial(shop, async () => {
      await cluster.node(1).process.kill();
      return shop;
    });
  });
}

test("the tutorial quotes the example's code", async () => {
  const unindented = (code: string): string => code.replace(/^ +/gm, "");
  const directory = join(root, "examples/shop");
  const files = await Promise.all((await readdir(directory)).map((name) => readFile(join(directory, name), "utf8")));
  const blocks = codeBlocks("docs/guide/shop.md");
  expect(blocks).not.toEqual([]);
  for (const block of blocks) expect(unindented(files.join(""))).toContain(unindented(block));
});
