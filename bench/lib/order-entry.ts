/**
 * An order-entry workload for pgbench with the five transaction types and the mix of TPC-C, on a smaller database and
 * without think times. Its results are not comparable with published TPC-C results.
 */

const DEPOTS = 2;
const ZONES = 10;
const BUYERS = 300;
/** In each zone, one for each of the first buyers. */
const FIRST_ORDERS = 100;
const LINES = 10;
const UNITS = 5;

export interface OrderEntry {
  /** Statements that create and fill the tables. */
  readonly load: readonly string[];
  readonly scripts: readonly { readonly name: string; readonly weight: number; readonly text: string }[];
  /** Queries whose results are equal on two servers that ran the same transactions. */
  readonly contents: readonly string[];
  /** Queries that return true after any number of complete transactions. */
  readonly invariants: readonly string[];
}

const series = (name: string, count: number): string => `generate_series(1, ${count}) ${name}`;
const EVERY_ZONE = `${series("d", DEPOTS)}, ${series("z", ZONES)}`;
const IN_ZONE = "depot = :depot AND zone = :zone";

const loadOf = (products: number): readonly string[] => [
  "CREATE TABLE depots (depot int PRIMARY KEY, name text, tax numeric(4,4), takings numeric(12,2))",
  `CREATE TABLE zones (depot int, zone int, name text, tax numeric(4,4), takings numeric(12,2), next_order int,
     PRIMARY KEY (depot, zone))`,
  `CREATE TABLE buyers (depot int, zone int, buyer int, surname text, forename text, rebate numeric(4,4),
     balance numeric(12,2), payments int, notes text, PRIMARY KEY (depot, zone, buyer))`,
  "CREATE INDEX ON buyers (depot, zone, surname, forename)",
  "CREATE TABLE products (product int PRIMARY KEY, name text, price numeric(5,2), notes text)",
  `CREATE TABLE inventory (depot int, product int, units int, sold int, orders int, shelf text, notes text,
     PRIMARY KEY (depot, product))`,
  `CREATE TABLE orders (depot int, zone int, id int, buyer int, placed timestamp, carrier int,
     PRIMARY KEY (depot, zone, id))`,
  "CREATE INDEX ON orders (depot, zone, buyer, id)",
  "CREATE TABLE backlog (depot int, zone int, id int, PRIMARY KEY (depot, zone, id))",
  `CREATE TABLE lines (depot int, zone int, id int, line int, product int, delivered timestamp, units int,
     amount numeric(8,2), shelf text, PRIMARY KEY (depot, zone, id, line))`,
  "CREATE TABLE receipts (depot int, zone int, buyer int, paid timestamp, amount numeric(6,2), notes text)",
  `INSERT INTO depots SELECT d, 'Dépôt ' || d, 0.08, 0 FROM ${series("d", DEPOTS)}`,
  `INSERT INTO zones SELECT d, z, 'Zone ' || z, 0.03, 0, ${FIRST_ORDERS + 1} FROM ${EVERY_ZONE}`,
  `INSERT INTO buyers SELECT d, z, b, 'Müller ' || b % 100, 'Zoë ' || b, 0.15, 0, 0, repeat('n', 400)
     FROM ${EVERY_ZONE}, ${series("b", BUYERS)}`,
  `INSERT INTO products SELECT p, 'Product ' || p, 1 + p % 99, repeat('n', 40) FROM ${series("p", products)}`,
  `INSERT INTO inventory SELECT d, p, 10 + p % 90, 0, 0, repeat('s', 24), repeat('n', 250)
     FROM ${series("d", DEPOTS)}, ${series("p", products)}`,
  `INSERT INTO orders SELECT d, z, o, o, '2024-01-01', NULL FROM ${EVERY_ZONE}, ${series("o", FIRST_ORDERS)}`,
  "INSERT INTO backlog SELECT depot, zone, id FROM orders",
  `INSERT INTO lines SELECT depot, zone, id, n, 1 + (id * 89 + n * 17) % ${products}, NULL, ${UNITS}, 1, repeat('s', 24)
     FROM orders, ${series("n", LINES)}`,
  "ANALYZE",
];

/** Line N takes a product from the Nth tenth of the catalog, so all orders lock in the same order. */
function orderLine(line: number, products: number): readonly string[] {
  const share = Math.floor(products / LINES);
  const stock = "depot = :depot AND product = :product";
  return [
    `\\set product random(${(line - 1) * share + 1}, ${line * share})`,
    "SELECT price, name, notes FROM products WHERE product = :product;",
    `SELECT units, shelf, notes FROM inventory WHERE ${stock} FOR UPDATE;`,
    `UPDATE inventory SET units = CASE WHEN units > 15 THEN units - ${UNITS} ELSE units + 86 END,
       sold = sold + ${UNITS}, orders = orders + 1 WHERE ${stock};`,
    `INSERT INTO lines VALUES (:depot, :zone, :id, ${line}, :product, NULL, ${UNITS}, 17.5, '${"s".repeat(24)}');`,
  ];
}

const newOrder = (products: number): readonly string[] => [
  "BEGIN;",
  `SELECT rebate, surname, tax FROM buyers b JOIN depots d ON d.depot = b.depot
     WHERE d.depot = :depot AND zone = :zone AND buyer = :buyer;`,
  `UPDATE zones SET next_order = next_order + 1 WHERE ${IN_ZONE} RETURNING next_order - 1 AS id, tax \\gset`,
  "INSERT INTO orders VALUES (:depot, :zone, :id, :buyer, now(), NULL);",
  "INSERT INTO backlog VALUES (:depot, :zone, :id);",
  ...Array.from({ length: LINES }, (_, i) => orderLine(i + 1, products)).flat(),
  "COMMIT;",
];

const payment = [
  "BEGIN;",
  "UPDATE depots SET takings = takings + 17.5 WHERE depot = :depot RETURNING name;",
  `UPDATE zones SET takings = takings + 17.5 WHERE ${IN_ZONE} RETURNING name;`,
  `SELECT buyer, forename FROM buyers WHERE ${IN_ZONE} AND surname = 'Müller ' || :buyer::int % 100 ORDER BY forename;`,
  `UPDATE buyers SET balance = balance - 17.5, payments = payments + 1 WHERE ${IN_ZONE} AND buyer = :buyer
     RETURNING balance, surname;`,
  "INSERT INTO receipts VALUES (:depot, :zone, :buyer, now(), 17.5, 'paid');",
  "COMMIT;",
];

const orderStatus = [
  `\\set buyer random(1, ${FIRST_ORDERS})`,
  "BEGIN;",
  `SELECT balance, forename FROM buyers WHERE ${IN_ZONE} AND buyer = :buyer;`,
  `SELECT id FROM orders WHERE ${IN_ZONE} AND buyer = :buyer ORDER BY id DESC LIMIT 1 \\gset`,
  `SELECT product, units, amount FROM lines WHERE ${IN_ZONE} AND id = :id;`,
  "COMMIT;",
];

const delivery = [
  "BEGIN;",
  `SELECT coalesce(min(id), 0) AS id FROM backlog WHERE ${IN_ZONE} \\gset`,
  `DELETE FROM backlog WHERE ${IN_ZONE} AND id = :id;`,
  `UPDATE orders SET carrier = 1 WHERE ${IN_ZONE} AND id = :id;`,
  `UPDATE lines SET delivered = now() WHERE ${IN_ZONE} AND id = :id;`,
  `UPDATE buyers SET balance = balance + (SELECT coalesce(sum(amount), 0) FROM lines WHERE ${IN_ZONE} AND id = :id)
     WHERE ${IN_ZONE} AND buyer = :buyer;`,
  "COMMIT;",
];

const stockLevel = [
  `SELECT next_order AS id FROM zones WHERE ${IN_ZONE} \\gset`,
  `SELECT count(DISTINCT i.product) FROM lines l JOIN inventory i ON i.product = l.product
     WHERE l.depot = :depot AND zone = :zone AND id >= :id - 20 AND id < :id AND i.depot = :depot AND i.units < 15;`,
];

/** `products` is at least 10. */
export function orderEntry(products: number): OrderEntry {
  const choose = [`depot random(1, ${DEPOTS})`, `zone random(1, ${ZONES})`, `buyer random(1, ${BUYERS})`];
  const script = (name: string, weight: number, lines: readonly string[]): OrderEntry["scripts"][number] => ({
    name,
    weight,
    text: `${[...choose.map((variable) => `\\set ${variable}`), ...lines].join("\n")}\n`,
  });
  return {
    load: loadOf(products),
    scripts: [
      script("new-order", 45, newOrder(products)),
      script("payment", 43, payment),
      script("order-status", 4, orderStatus),
      script("delivery", 4, delivery),
      script("stock-level", 4, stockLevel),
    ],
    contents: [
      "SELECT * FROM zones ORDER BY 1, 2",
      "SELECT depot, zone, buyer, balance, payments FROM buyers WHERE balance <> 0 ORDER BY 1, 2, 3",
      "SELECT depot, product, units, sold FROM inventory WHERE orders > 0 ORDER BY 1, 2",
      "SELECT count(*), count(delivered), sum(product), sum(amount) FROM lines",
    ],
    invariants: [
      "SELECT (SELECT sum(takings) FROM depots) = (SELECT sum(takings) FROM zones)",
      "SELECT (SELECT sum(takings) FROM depots) = (SELECT coalesce(sum(amount), 0) FROM receipts)",
      "SELECT (SELECT sum(next_order - 1) FROM zones) = (SELECT count(*) FROM orders)",
      "SELECT (SELECT count(*) FROM backlog) = (SELECT count(*) FROM orders WHERE carrier IS NULL)",
      `SELECT (SELECT sum(sold) FROM inventory) = (SELECT coalesce(sum(units), 0) FROM lines WHERE id > ${FIRST_ORDERS})`,
    ],
  };
}
