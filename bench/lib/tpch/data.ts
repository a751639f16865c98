/**
 * A deterministic generator of a wholesale database with the tables, cardinalities and value distributions of TPC-H.
 * It is not the official generator, and its results are not comparable with published TPC-H results.
 *
 * At scale 1 there are 1.5 million orders and about 6 million order lines.
 */
import { Prng } from "../../../src/base/prng.ts";

type Row = readonly (string | number)[];

export interface TpchTable {
  readonly name: string;
  /** The column list of CREATE TABLE. */
  readonly columns: string;
  rows(): Iterable<Row>;
}

const words = (text: string): readonly string[] => text.split(/, ?/);

const REGIONS = words("AFRICA, AMERICA, ASIA, EUROPE, OCEANIA");
/** Five for each region, in the order of `REGIONS`. */
const NATIONS = words(
  "GHANA, KENYA, MALI, NAMIBIA, TUNISIA, BRAZIL, CANADA, CHILE, MÉXICO, PERÚ, INDIA, JAPAN, LAOS, NEPAL, OMAN, " +
    "FRANCE, ICELAND, NORWAY, POLAND, SPAIN, AUSTRALIA, FIJI, NAURU, SAMOA, TONGA",
);
const FILLER = words(
  "fragile, parcel, urgent, refund, pallet, dock, invoice, late, signed, crate, customs, weekly, route, sealed, " +
    "driver, gate, return, label, bulk, café, notice",
);
const COLORS = [...words("amber, teal, ivory, coral"), ...Array.from({ length: 88 }, (_, i) => `shade${i}`)];
const GRADES = words("BASIC, COMPACT, HEAVY, LIGHT, PREMIUM, SALE");
const FINISHES = words("CAST, COATED, FORGED, MATTE, ROLLED");
const METALS = words("BRONZE, CHROME, IRON, LEAD, ZINC");
const PACK_SIZES = words("XS, S, M, L, XL");
const PACKS = words("BAG, BIN, BOX, CAN, CRATE, ROLL, TRAY, TUBE");
const SEGMENTS = words("ENERGY, FARMING, MARINE, MINING, RETAIL");
const PRIORITIES = words("1-CRITICAL, 2-HIGH, 3-NORMAL, 4-LOW, 5-NONE");
const INSTRUCTIONS = words("SIGNATURE REQUIRED, LEAVE AT DOCK, CALL AHEAD, NONE");
const MODES = words("AIR, BARGE, COURIER, POST, RAIL, SEA, ROAD");

const DAY_MS = 86_400_000;
const FIRST_DAY_MS = Date.UTC(2012, 0, 1);
/** Days are counted from 2012-01-01. Orders are placed until August 2018. */
const LAST_ORDER_DAY = 2_405;
/** 2015-06-17: lines that ship later are still open. */
const TODAY = 1_263;
const DATES = Array.from({ length: LAST_ORDER_DAY + 152 }, (_, day) =>
  new Date(FIRST_DAY_MS + day * DAY_MS).toISOString().slice(0, 10),
);
const SUPPLIERS_PER_PART = 4;
const MONEY = "numeric(15,2)";

const money = (cents: number): string => (cents / 100).toFixed(2);
const date = (day: number): string => DATES[day] ?? "";
const numbered = (label: string, id: number): string => `${label} ${String(id).padStart(9, "0")}`;
const priceCents = (part: number): number => 90_000 + ((part * 7_919) % 110_000);

class Values {
  readonly #random: Prng;

  constructor(seed: number) {
    this.#random = new Prng(seed);
  }

  /** Both bounds are inclusive. */
  between(min: number, max: number): number {
    return min + this.#random.below(max - min + 1);
  }

  oneOf(choices: readonly string[]): string {
    return choices[this.#random.below(choices.length)] ?? "";
  }

  text(minLength: number, maxLength: number): string {
    const length = this.between(minLength, maxLength);
    let text = this.oneOf(FILLER);
    while (text.length < length) text += ` ${this.oneOf(FILLER)}`;
    return text.slice(0, length).trimEnd();
  }

  /** The address, nation, phone number and balance of a supplier or customer. */
  contact(): Row {
    const nation = this.between(0, NATIONS.length - 1);
    const phone = `${10 + nation}-${this.between(100, 999)}-${this.between(100, 999)}-${this.between(1_000, 9_999)}`;
    return [this.text(10, 40), nation, phone, money(this.between(-99_999, 999_999))];
  }
}

interface Counts {
  readonly suppliers: number;
  readonly parts: number;
  readonly customers: number;
  readonly orders: number;
}

const supplierOf = ({ suppliers }: Counts, part: number, choice: number): number =>
  1 + ((part + choice * Math.floor(suppliers / SUPPLIERS_PER_PART)) % suppliers);

function* numberedRows(count: number, seed: number, row: (id: number, values: Values) => Row): Generator<Row> {
  const values = new Values(seed);
  for (let id = 1; id <= count; id++) yield row(id, values);
}

/** An order's status and total depend on its lines, so both tables come from this one sequence. */
function* ordersWithLines(counts: Counts): Generator<{ readonly order: Row; readonly lines: readonly Row[] }> {
  const values = new Values(7);
  for (let id = 1; id <= counts.orders; id++) {
    const day = values.between(0, LAST_ORDER_DAY);
    const lines: Row[] = [];
    let [totalCents, openLines] = [0, 0];
    for (let line = 1, count = values.between(1, 7); line <= count; line++) {
      const [part, quantity] = [values.between(1, counts.parts), values.between(1, 50)];
      const [cents, discount, tax] = [quantity * priceCents(part), values.between(0, 10), values.between(0, 8)];
      const shipped = day + values.between(1, 121);
      const received = shipped + values.between(1, 30);
      totalCents += Math.round((cents * (100 - discount) * (100 + tax)) / 10_000);
      if (shipped > TODAY) openLines++;
      lines.push([
        ...[id, part, supplierOf(counts, part, values.between(0, SUPPLIERS_PER_PART - 1)), line],
        ...[quantity, money(cents), money(discount), money(tax)],
        ...[received > TODAY ? "N" : values.oneOf(["A", "R"]), shipped > TODAY ? "O" : "F"],
        ...[date(shipped), date(day + values.between(30, 90)), date(received)],
        ...[values.oneOf(INSTRUCTIONS), values.oneOf(MODES), values.text(10, 43)],
      ]);
    }
    const drawn = values.between(1, counts.customers);
    const customer = drawn % 3 === 0 ? drawn - values.between(1, 2) : drawn; // a third of the customers never order
    const status = openLines === 0 ? "F" : openLines === lines.length ? "O" : "P";
    const handling = [values.oneOf(PRIORITIES), numbered("Clerk", values.between(1, 1_000)), 0, values.text(19, 78)];
    yield { order: [id, customer, status, money(totalCents), date(day), ...handling], lines };
  }
}

function partRow(id: number, values: Values): Row {
  const maker = values.between(1, 5);
  return [
    id,
    Array.from({ length: 5 }, () => values.oneOf(COLORS)).join(" "),
    `Maker ${maker}`,
    `Brand ${maker}${values.between(1, 5)}`,
    `${values.oneOf(GRADES)} ${values.oneOf(FINISHES)} ${values.oneOf(METALS)}`,
    values.between(1, 50),
    `${values.oneOf(PACK_SIZES)} ${values.oneOf(PACKS)}`,
    money(priceCents(id)),
    values.text(5, 22),
  ];
}

/** The eight tables. They have primary keys and no other index. */
export function tpchTables(scale: number): readonly TpchTable[] {
  const scaled = (count: number): number => Math.max(SUPPLIERS_PER_PART, Math.round(count * scale));
  const counts = { suppliers: scaled(1e4), parts: scaled(2e5), customers: scaled(15e4), orders: scaled(15e5) };
  return [
    {
      name: "region",
      columns: "r_regionkey int PRIMARY KEY, r_name char(25), r_comment varchar(152)",
      rows: () =>
        numberedRows(REGIONS.length, 1, (id, values) => [id - 1, REGIONS[id - 1] ?? "", values.text(30, 115)]),
    },
    {
      name: "nation",
      columns: "n_nationkey int PRIMARY KEY, n_name char(25), n_regionkey int, n_comment varchar(152)",
      rows: () =>
        numberedRows(NATIONS.length, 2, (id, values) => [
          ...[id - 1, NATIONS[id - 1] ?? "", Math.floor((id - 1) / 5)],
          values.text(30, 115),
        ]),
    },
    {
      name: "supplier",
      columns: `s_suppkey int PRIMARY KEY, s_name char(25), s_address varchar(40), s_nationkey int, s_phone char(15),
        s_acctbal ${MONEY}, s_comment varchar(101)`,
      rows: () =>
        numberedRows(counts.suppliers, 3, (id, values) => [
          ...[id, numbered("Supplier", id), ...values.contact()],
          id % 97 === 0 ? "open dispute about quality" : values.text(25, 100),
        ]),
    },
    {
      name: "part",
      columns: `p_partkey int PRIMARY KEY, p_name varchar(55), p_mfgr char(25), p_brand char(10), p_type varchar(25),
        p_size int, p_container char(10), p_retailprice ${MONEY}, p_comment varchar(23)`,
      rows: () => numberedRows(counts.parts, 4, partRow),
    },
    {
      name: "partsupp",
      columns: `ps_partkey int, ps_suppkey int, ps_availqty int, ps_supplycost ${MONEY}, ps_comment varchar(199),
        PRIMARY KEY (ps_partkey, ps_suppkey)`,
      rows: () =>
        numberedRows(counts.parts * SUPPLIERS_PER_PART, 5, (id, values) => {
          const part = Math.ceil(id / SUPPLIERS_PER_PART);
          const stock = [values.between(1, 9_999), money(values.between(100, 100_000)), values.text(49, 198)];
          return [part, supplierOf(counts, part, id % SUPPLIERS_PER_PART), ...stock];
        }),
    },
    {
      name: "customer",
      columns: `c_custkey int PRIMARY KEY, c_name varchar(25), c_address varchar(40), c_nationkey int, c_phone char(15),
        c_acctbal ${MONEY}, c_mktsegment char(10), c_comment varchar(117)`,
      rows: () =>
        numberedRows(counts.customers, 6, (id, values) => [
          ...[id, numbered("Customer", id), ...values.contact()],
          ...[values.oneOf(SEGMENTS), values.text(29, 116)],
        ]),
    },
    {
      name: "orders",
      columns: `o_orderkey int PRIMARY KEY, o_custkey int, o_orderstatus char(1), o_totalprice ${MONEY},
        o_orderdate date, o_orderpriority char(15), o_clerk char(15), o_shippriority int, o_comment varchar(79)`,
      *rows() {
        for (const { order } of ordersWithLines(counts)) yield order;
      },
    },
    {
      name: "lineitem",
      columns: `l_orderkey int, l_partkey int, l_suppkey int, l_linenumber int, l_quantity ${MONEY},
        l_extendedprice ${MONEY}, l_discount ${MONEY}, l_tax ${MONEY}, l_returnflag char(1), l_linestatus char(1),
        l_shipdate date, l_commitdate date, l_receiptdate date, l_shipinstruct char(25), l_shipmode char(10),
        l_comment varchar(44), PRIMARY KEY (l_orderkey, l_linenumber)`,
      *rows() {
        for (const { lines } of ordersWithLines(counts)) yield* lines;
      },
    },
  ];
}

const CHUNK_LENGTH = 256 * 1024;

/** A table in the text format of COPY, in chunks of whole lines. No value needs an escape. */
export function* copyText(table: TpchTable): Generator<string> {
  let chunk = "";
  for (const row of table.rows()) {
    chunk += `${row.join("\t")}\n`;
    if (chunk.length < CHUNK_LENGTH) continue;
    yield chunk;
    chunk = "";
  }
  if (chunk !== "") yield chunk;
}
