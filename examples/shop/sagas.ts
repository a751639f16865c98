// The shop's three workflows. Each survives the crash of the process or the node that executes it.
import type { Files, Sql } from "althing";
import { type FileEvent, SagaAbort, saga } from "althing/saga";
import { eq } from "drizzle-orm";
import { db, invoices, orders, products } from "./schema.ts";

type Order = typeof orders.$inferSelect;

const PAYMENT_TIMEOUT_MS = 30 * 60_000;

/** Reserves the goods, waits for the payment and writes the invoice. A failure undoes the earlier steps. */
export const orderSaga = (files: Files) =>
  saga("order", async (ctx, { id, item, quantity }: Omit<Order, "state">) => {
    const setState = (tx: Sql, state: Order["state"]) => db(tx).update(orders).set({ state }).where(eq(orders.id, id));
    ctx.setAttributes({ item });

    await ctx.sql("accept", (tx) => setState(tx, "unpaid"), { compensate: (tx) => setState(tx, "cancelled") });
    // The constraint `in_stock` aborts the run if too few are left.
    await ctx.sql("reserve", (tx) => tx`update products set stock = stock - ${quantity} where item = ${item}`, {
      compensate: (tx) => tx`update products set stock = stock + ${quantity} where item = ${item}`,
    });

    const payment = await ctx.signal("paid", { timeoutMs: PAYMENT_TIMEOUT_MS });
    if (payment === undefined) throw new SagaAbort("the order was not paid in time");

    // The file, the two rows and the record of this step are one commit.
    return await ctx.sql("invoice", async (tx) => {
      const [product] = await db(tx).select().from(products).where(eq(products.item, item));
      if (product === undefined) throw new SagaAbort(`${item} is no longer sold`);
      const invoice = { id, cents: product.cents * quantity, path: `shop/invoices/${id}.txt` };
      await files.write(invoice.path, `Invoice ${id}: ${quantity} x ${item}, ${invoice.cents / 100} EUR\n`, { tx });
      await db(tx).insert(invoices).values(invoice);
      await setState(tx, "paid");
      return invoice;
    });
  });

/** Adds a delivery to the stock. Each uploaded CSV file starts exactly one run, whichever client has stored it. */
export const restock = saga(
  "restock",
  { on: { bucket: "shop", prefix: "deliveries/", suffix: ".csv", events: ["created"] } },
  async (ctx, file: FileEvent) => {
    await ctx.sql(
      "add",
      (tx) => tx`
        with delivery as (
          select item, sum(quantity) as quantity
          from read_csv(${`s3://${file.path}`}, glob => false) as line(item text, quantity int)
          group by item
        )
        update products set stock = stock + delivery.quantity from delivery where products.item = delivery.item`,
    );
  },
);

/** Sums up the revenue of each item in a MapReduce job on the nodes, and returns the folder of the report. */
export const report = saga("report", async (ctx) => {
  const { output } = await ctx.job("revenue", new URL("./revenue-job.ts", import.meta.url), {
    input: "query:select item, cents from invoices join orders using (id)",
    output: `shop/reports/${new Date(ctx.now()).toISOString()}`,
    partitions: 1,
  });
  return output;
});
