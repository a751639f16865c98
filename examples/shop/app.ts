// A shop with an HTTP API, whose rows, files and workflows commit together. The tutorial is docs/guide/shop.md.
// Run it:  npx node examples/shop/app.ts
// With ALTHING_URL or ALTHING_ENDPOINTS it uses that cluster or branch, and otherwise an embedded node.
import { createServer, type IncomingMessage } from "node:http";
import { json } from "node:stream/consumers";
import { AlthingError, open, start } from "althing";
import { openEngine } from "althing/saga";
import { DrizzleQueryError, eq } from "drizzle-orm";
import * as v from "valibot";
import { orderSaga, report, restock } from "./sagas.ts";
import { createTables, db, invoices, orders, products } from "./schema.ts";

const { ALTHING_URL, ALTHING_ENDPOINTS, ALTHING_LISTEN = "127.0.0.1:7400", PORT = "3000" } = process.env;
const url = ALTHING_URL ?? ALTHING_ENDPOINTS;
const althing =
  url !== undefined ? await open(url) : await start({ dir: "shop-data", listen: ALTHING_LISTEN, jobSlots: 1 });
const { sql, files } = althing;

await sql.exec(createTables);
await files.createBucket("shop").catch((error: unknown) => {
  if (!(error instanceof AlthingError && error.code === "ALREADY_EXISTS")) throw error;
});
const engine = await openEngine(althing, {
  sagas: [orderSaga(files), restock, report],
  schedules: [{ id: "nightly", cron: "0 3 * * *", saga: report, input: undefined, overlap: "skip" }],
});

const NewOrder = v.object({ id: v.pipe(v.string(), v.regex(/^[\w-]{1,64}$/)), item: v.string(), quantity: v.number() });

/** Each route returns the body of its response, or undefined for 404. */
const routes: Record<string, (id: string, request: IncomingMessage) => Promise<unknown>> = {
  "GET /products": () => sql.transaction((tx) => db(tx).select().from(products).orderBy(products.item)),

  "POST /orders": async (_, request) => {
    const order = v.parse(NewOrder, await json(request));
    // The row and the run are one commit. The client chooses the id, so a repeated request cannot order twice.
    return await sql.transaction(async (tx) => {
      await db(tx).insert(orders).values(order);
      await tx`select althing.start('order', ${order}, ${`order-${order.id}`})`;
      return order;
    });
  },

  "GET /orders/:id": async (id) => {
    const [order] = await sql`
      select o.*, r.status as run, r.error ->> 'message' as error
      from orders o left join althing.runs r on r.id = 'order-' || o.id
      where o.id = ${id}`;
    return order;
  },

  "POST /orders/:id/pay": async (id) => (await sql`select althing.signal(${`order-${id}`}, 'paid') as ok`)[0],

  "POST /orders/:id/cancel": async (id) => (await sql`select althing.cancel(${`order-${id}`}) as ok`)[0],

  "GET /invoices/:id": async (id) => {
    const [invoice] = await sql.transaction((tx) => db(tx).select().from(invoices).where(eq(invoices.id, id)));
    return invoice && (await files.text(invoice.path));
  },

  "PUT /deliveries/:id": async (id, request) => {
    const path = `shop/deliveries/${id}.csv`;
    await files.write(path, request, { createNew: true });
    return { path };
  },

  "POST /reports": async () => {
    const run = await engine.start(report, undefined);
    return await files.text(`${await run.result()}/part-00000`);
  },
};

function statusOf(error: unknown): number {
  if (error instanceof v.ValiError || error instanceof SyntaxError) return 400;
  if (!(error instanceof AlthingError)) return 500;
  if (error.code.startsWith("22")) return 400; // SQLSTATE: invalid data
  if (error.code.startsWith("23") || error.code === "CHECK_FAILED") return 409; // a constraint, or `createNew`
  return error.retry === "never" ? 500 : 503;
}

async function respond(request: IncomingMessage): Promise<[status: number, body: unknown]> {
  const [, collection, id = "", action = ""] = /^(\/\w+)(?:\/([\w-]+)(\/\w+)?)?$/.exec(request.url ?? "") ?? [];
  const route = routes[`${request.method} ${collection}${id === "" ? "" : "/:id"}${action}`];
  try {
    const body = await route?.(id, request);
    return body === undefined ? [404, { error: "not found" }] : [200, body];
  } catch (thrown) {
    const error = thrown instanceof DrizzleQueryError ? thrown.cause : thrown;
    return [statusOf(error), { error: String(error) }];
  }
}

const server = createServer((request, response) => {
  void respond(request).then(([status, body]) => {
    const isText = typeof body === "string";
    response.writeHead(status, { "content-type": isText ? "text/plain; charset=utf-8" : "application/json" });
    response.end(isText ? body : `${JSON.stringify(body)}\n`);
  });
});
server.listen(Number(PORT), "127.0.0.1", () => console.log(`The shop is open at http://127.0.0.1:${PORT}`));

await new Promise((resolve) => {
  process.once("SIGINT", resolve).once("SIGTERM", resolve);
});
server.close();
await engine.close();
await althing.close();
