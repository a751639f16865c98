/** Sequelize: enums, which it creates in DO blocks, and `findOrCreate`, which uses a function in `pg_temp`. */
import assert from "node:assert/strict";
import { DataTypes, Op, Sequelize, UniqueConstraintError } from "sequelize";
import { killNode, url } from "./failover.js";

function open(states) {
  const sequelize = new Sequelize(url, { logging: false });
  const Customer = sequelize.define("customer", {
    email: { type: DataTypes.STRING(80), unique: true, allowNull: false },
    channels: DataTypes.ARRAY(DataTypes.ENUM("mail", "phone")),
    profile: DataTypes.JSONB,
  });
  const Order = sequelize.define("order", {
    state: { type: DataTypes.ENUM(...states), defaultValue: "new" },
    total: DataTypes.DECIMAL(8, 2),
  });
  Customer.hasMany(Order, { onDelete: "CASCADE" });
  return { sequelize, Customer, Order };
}

const first = open(["new", "paid"]);
await first.sequelize.sync();
const ann = { email: "ann@example.com", channels: ["phone", "mail"], profile: { city: "Oslo" } };
await first.Customer.create({ ...ann, orders: [{ total: 5 }, { total: 7.5 }] }, { include: first.Order });
await assert.rejects(first.Customer.create(ann), UniqueConstraintError);
await first.sequelize.close();

await killNode();

const { sequelize, Customer, Order } = open(["new", "paid", "shipped"]);
await Order.sync({ alter: true });
await Order.update({ state: "shipped" }, { where: { total: { [Op.gt]: 6 } } });
const found = await Customer.findOne({ where: { "profile.city": "Oslo" }, include: Order, order: [[Order, "total"]] });
assert.deepEqual(found.channels, ann.channels);
assert.deepEqual(
  found.orders.map(({ state, total }) => `${state} ${total}`),
  ["new 5.00", "shipped 7.50"],
);

// The losers of the race catch the unique violation in PL/pgSQL.
const races = await Promise.all([1, 2, 3].map(() => Customer.findOrCreate({ where: { email: "bob@example.com" } })));
assert.equal(races.filter(([, isCreated]) => isCreated).length, 1);
assert.equal(new Set(races.map(([{ id }]) => id)).size, 1);

const { state } = await sequelize.getQueryInterface().describeTable("orders");
assert.deepEqual([state.special, state.defaultValue], [["new", "paid", "shipped"], "new"]);
await found.destroy();
assert.equal(await Order.count(), 0);
await sequelize.drop({});
process.exit(0);
