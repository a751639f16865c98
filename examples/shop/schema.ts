// The shop's tables. A larger application would generate migrations with drizzle-kit instead of `createTables`.
import type { Sql } from "althing";
import { drizzle } from "drizzle-orm/node-postgres";
import { integer, pgTable, text } from "drizzle-orm/pg-core";
import type pg from "pg";

export const products = pgTable("products", {
  item: text().primaryKey(),
  cents: integer().notNull(),
  stock: integer().notNull(),
});

export const orders = pgTable("orders", {
  id: text().primaryKey(),
  item: text().notNull(),
  quantity: integer().notNull(),
  state: text({ enum: ["new", "unpaid", "paid", "cancelled"] })
    .notNull()
    .default("new"),
});

export const invoices = pgTable("invoices", {
  id: text().primaryKey(),
  cents: integer().notNull(),
  path: text().notNull(),
});

export const createTables = `
  create table if not exists products (
    item text primary key,
    cents int not null,
    stock int not null constraint in_stock check (stock >= 0)
  );
  create table if not exists orders (
    id text primary key,
    item text not null references products,
    quantity int not null check (quantity > 0),
    state text not null default 'new'
  );
  create table if not exists invoices (id text primary key references orders, cents int not null, path text not null);
  insert into products values ('chair', 9900, 5), ('table', 24900, 1) on conflict do nothing`;

/** Drizzle on a transaction of `sql.transaction` or `ctx.sql`. */
export const db = (tx: Sql) => drizzle(tx.pg<pg.Client>());
