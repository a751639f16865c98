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
import { codeBlocks } from "../lib/page-code.ts";

let project: InstalledProject;

beforeAll(async () => {
  project = await InstalledProject.create(["drizzle-orm", "valibot"]);
  await cp(join(project.directory, "node_modules/althing/examples/shop"), project.directory, { recursive: true });
});
afterAll(() => project.close());

/** Starts the application. `call` sends it a request such as "GET /products". */
async function openShop(env: Readonly<Record<string, string>>) {
  const [port] = await freePorts(1);
  const script = join(project.directory, "app.ts");
  const app = startCli([], { script, cwd: project.directory, env: { ...env, PORT: String(port) } });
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
