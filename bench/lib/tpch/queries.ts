/**
 * 22 analytical queries over the tables of `data.ts`. Query N has the joins, subqueries and selectivities of TPC-H's
 * query N; the text and the constants are our own. Every ORDER BY is total, so results can be compared row by row.
 */

const NET = "l_extendedprice * (1 - l_discount)";

/** A half-open date range whose end is computed, as applications write it. */
const within = (column: string, from: string, length: string): string =>
  `${column} >= date '${from}' AND ${column} < date '${from}' + interval '${length}'`;

/** One arm of query 19. Each arm repeats the join condition. */
const offer = (brand: number, size: string, quantity: number, maxSize: number): string =>
  `(p_partkey = l_partkey AND p_brand = 'Brand ${brand}' AND p_size BETWEEN 1 AND ${maxSize}
    AND p_container IN ('${size} BAG', '${size} BOX', '${size} CAN', '${size} TRAY')
    AND l_quantity BETWEEN ${quantity} AND ${quantity + 10}
    AND l_shipmode IN ('AIR', 'COURIER') AND l_shipinstruct = 'SIGNATURE REQUIRED')`;

const STOCK_IN_POLAND = `partsupp JOIN supplier ON s_suppkey = ps_suppkey JOIN nation ON n_nationkey = s_nationkey
  WHERE n_name = 'POLAND'`;
const AREA_CODES = "('11', '14', '19', '22', '26', '28', '33')";

export interface TpchQuery {
  /** 1 to 22. */
  readonly number: number;
  readonly title: string;
  readonly sql: string;
}

const queries: readonly (readonly [title: string, sql: string])[] = [
  [
    "totals by line status",
    `SELECT l_returnflag, l_linestatus, count(*) AS lines, sum(l_quantity) AS units, sum(l_extendedprice) AS gross,
       sum(${NET}) AS net, sum(${NET} * (1 + l_tax)) AS billed,
       avg(l_quantity) AS mean_units, avg(l_extendedprice) AS mean_gross, avg(l_discount) AS mean_discount
     FROM lineitem WHERE l_shipdate <= date '2018-12-01' - interval '80 days'
     GROUP BY 1, 2 ORDER BY 1, 2`,
  ],
  [
    "cheapest supplier in a region",
    `SELECT p_partkey, p_mfgr, s_name, n_name, s_acctbal, s_phone, s_address, s_comment
     FROM part JOIN partsupp ON ps_partkey = p_partkey JOIN supplier ON s_suppkey = ps_suppkey
       JOIN nation ON n_nationkey = s_nationkey JOIN region ON r_regionkey = n_regionkey
     WHERE r_name = 'ASIA' AND p_size = 21 AND p_type LIKE '%ZINC' AND ps_supplycost = (
       SELECT min(o.ps_supplycost)
       FROM partsupp o JOIN supplier s ON s.s_suppkey = o.ps_suppkey JOIN nation n ON n.n_nationkey = s.s_nationkey
         JOIN region r ON r.r_regionkey = n.n_regionkey
       WHERE o.ps_partkey = p_partkey AND r.r_name = 'ASIA')
     ORDER BY s_acctbal DESC, s_name, p_partkey LIMIT 100`,
  ],
  [
    "largest unshipped orders",
    `SELECT l_orderkey, o_orderdate, o_shippriority, sum(${NET}) AS net
     FROM customer JOIN orders ON o_custkey = c_custkey JOIN lineitem ON l_orderkey = o_orderkey
     WHERE c_mktsegment = 'MARINE' AND o_orderdate < date '2015-04-10' AND l_shipdate > date '2015-04-10'
     GROUP BY 1, 2, 3 ORDER BY net DESC, l_orderkey LIMIT 10`,
  ],
  [
    "late orders by priority",
    `SELECT o_orderpriority, count(*) AS late FROM orders
     WHERE ${within("o_orderdate", "2014-04-01", "3 months")}
       AND EXISTS (SELECT 1 FROM lineitem WHERE l_orderkey = o_orderkey AND l_receiptdate > l_commitdate)
     GROUP BY 1 ORDER BY 1`,
  ],
  [
    "domestic sales in a region",
    `SELECT n_name, sum(${NET}) AS net
     FROM region JOIN nation ON n_regionkey = r_regionkey JOIN customer ON c_nationkey = n_nationkey
       JOIN orders ON o_custkey = c_custkey JOIN lineitem ON l_orderkey = o_orderkey
       JOIN supplier ON s_suppkey = l_suppkey AND s_nationkey = c_nationkey
     WHERE r_name = 'EUROPE' AND ${within("o_orderdate", "2015-01-01", "1 year")}
     GROUP BY 1 ORDER BY net DESC, 1`,
  ],
  [
    "cost of small discounts",
    `SELECT sum(l_discount * l_extendedprice) AS discounts FROM lineitem
     WHERE ${within("l_shipdate", "2016-01-01", "1 year")} AND l_discount BETWEEN 0.03 AND 0.05 AND l_quantity < 25`,
  ],
  [
    "trade between two nations",
    `SELECT seller, buyer, year, sum(net) AS net FROM (
       SELECT a.n_name AS seller, b.n_name AS buyer, extract(year FROM l_shipdate) AS year, ${NET} AS net
       FROM lineitem JOIN supplier ON s_suppkey = l_suppkey JOIN orders ON o_orderkey = l_orderkey
         JOIN customer ON c_custkey = o_custkey
         JOIN nation a ON a.n_nationkey = s_nationkey JOIN nation b ON b.n_nationkey = c_nationkey
       WHERE l_shipdate BETWEEN date '2014-01-01' AND date '2015-12-31'
         AND (a.n_name = 'JAPAN' AND b.n_name = 'PERÚ' OR a.n_name = 'PERÚ' AND b.n_name = 'JAPAN')) trade
     GROUP BY 1, 2, 3 ORDER BY 1, 2, 3`,
  ],
  [
    "a nation's share of a market",
    `SELECT year, sum(CASE WHEN seller = 'KENYA' THEN net ELSE 0 END) / sum(net) AS share FROM (
       SELECT extract(year FROM o_orderdate) AS year, b.n_name AS seller, ${NET} AS net
       FROM part JOIN lineitem ON l_partkey = p_partkey JOIN supplier ON s_suppkey = l_suppkey
         JOIN orders ON o_orderkey = l_orderkey JOIN customer ON c_custkey = o_custkey
         JOIN nation a ON a.n_nationkey = c_nationkey JOIN region ON r_regionkey = a.n_regionkey
         JOIN nation b ON b.n_nationkey = s_nationkey
       WHERE r_name = 'AFRICA' AND p_type = 'HEAVY FORGED IRON'
         AND o_orderdate BETWEEN date '2014-01-01' AND date '2015-12-31') market
     GROUP BY 1 ORDER BY 1`,
  ],
  [
    "margin by nation and year",
    `SELECT n_name, year, sum(margin) AS margin FROM (
       SELECT n_name, extract(year FROM o_orderdate) AS year, ${NET} - l_quantity * ps_supplycost AS margin
       FROM part JOIN lineitem ON l_partkey = p_partkey JOIN supplier ON s_suppkey = l_suppkey
         JOIN partsupp ON ps_partkey = l_partkey AND ps_suppkey = l_suppkey
         JOIN orders ON o_orderkey = l_orderkey JOIN nation ON n_nationkey = s_nationkey
       WHERE p_name LIKE '%teal%') sales
     GROUP BY 1, 2 ORDER BY 1, 2 DESC`,
  ],
  [
    "customers with the most returns",
    `SELECT c_custkey, c_name, n_name, c_acctbal, c_phone, c_address, c_comment, sum(${NET}) AS returned
     FROM customer JOIN nation ON n_nationkey = c_nationkey JOIN orders ON o_custkey = c_custkey
       JOIN lineitem ON l_orderkey = o_orderkey
     WHERE l_returnflag = 'R' AND ${within("o_orderdate", "2014-02-01", "3 months")}
     GROUP BY 1, 2, 3, 4, 5, 6, 7 ORDER BY returned DESC, 1 LIMIT 20`,
  ],
  [
    "most valuable stock",
    `SELECT ps_partkey, sum(ps_availqty * ps_supplycost) AS worth FROM ${STOCK_IN_POLAND}
     GROUP BY 1
     HAVING sum(ps_availqty * ps_supplycost) > (
       SELECT 0.0008 * sum(ps_availqty * ps_supplycost) FROM ${STOCK_IN_POLAND})
     ORDER BY worth DESC, 1`,
  ],
  [
    "late lines by transport mode",
    `SELECT l_shipmode,
       sum(CASE WHEN o_orderpriority = '1-CRITICAL' OR o_orderpriority = '2-HIGH' THEN 1 ELSE 0 END) AS pressing,
       sum(CASE WHEN o_orderpriority <> '1-CRITICAL' AND o_orderpriority <> '2-HIGH' THEN 1 ELSE 0 END) AS other
     FROM lineitem JOIN orders ON o_orderkey = l_orderkey
     WHERE l_shipmode IN ('RAIL', 'SEA') AND l_shipdate < l_commitdate AND l_commitdate < l_receiptdate
       AND ${within("l_receiptdate", "2016-01-01", "1 year")}
     GROUP BY 1 ORDER BY 1`,
  ],
  [
    "customers by number of orders",
    `SELECT placed, count(*) AS customers FROM (
       SELECT c_custkey, count(o_orderkey) AS placed
       FROM customer LEFT JOIN orders ON o_custkey = c_custkey AND o_comment NOT LIKE '%urgent%refund%'
       GROUP BY 1) activity
     GROUP BY 1 ORDER BY 2 DESC, 1 DESC`,
  ],
  [
    "share of discounted products",
    `SELECT 100.0 * sum(CASE WHEN p_type LIKE 'SALE%' THEN ${NET} ELSE 0 END) / sum(${NET}) AS percent
     FROM lineitem JOIN part ON p_partkey = l_partkey WHERE ${within("l_shipdate", "2016-05-01", "1 month")}`,
  ],
  [
    "best supplier of a quarter",
    `WITH quarter AS (
       SELECT l_suppkey, sum(${NET}) AS net FROM lineitem
       WHERE ${within("l_shipdate", "2017-04-01", "3 months")} GROUP BY 1)
     SELECT s_suppkey, s_name, s_phone, s_address, net FROM supplier JOIN quarter ON l_suppkey = s_suppkey
     WHERE net = (SELECT max(net) FROM quarter) ORDER BY 1`,
  ],
  [
    "suppliers per kind of part",
    `SELECT p_brand, p_type, p_size, count(DISTINCT ps_suppkey) AS suppliers
     FROM part JOIN partsupp ON ps_partkey = p_partkey
     WHERE p_size IN (2, 7, 11, 18, 26, 33, 41, 48) AND p_brand <> 'Brand 31' AND p_type NOT LIKE 'LIGHT MATTE%'
       AND ps_suppkey NOT IN (SELECT s_suppkey FROM supplier WHERE s_comment LIKE '%dispute%quality%')
     GROUP BY 1, 2, 3 ORDER BY 4 DESC, 1, 2, 3`,
  ],
  [
    "sales in unusually small quantities",
    `SELECT sum(l_extendedprice) / 7.0 AS per_year FROM part JOIN lineitem ON l_partkey = p_partkey
     WHERE p_brand = 'Brand 42' AND p_container = 'M TUBE'
       AND l_quantity < (SELECT 0.25 * avg(o.l_quantity) FROM lineitem o WHERE o.l_partkey = p_partkey)`,
  ],
  [
    "very large orders",
    `SELECT o_orderkey, o_orderdate, o_totalprice, c_custkey, c_name, sum(l_quantity) AS units
     FROM orders JOIN customer ON c_custkey = o_custkey JOIN lineitem ON l_orderkey = o_orderkey
     WHERE o_orderkey IN (SELECT l_orderkey FROM lineitem GROUP BY 1 HAVING sum(l_quantity) > 280)
     GROUP BY 1, 2, 3, 4, 5 ORDER BY o_totalprice DESC, 1 LIMIT 100`,
  ],
  [
    "sales of three offers",
    `SELECT sum(${NET}) AS net FROM lineitem, part
     WHERE ${offer(14, "S", 2, 5)} OR ${offer(25, "M", 12, 10)} OR ${offer(53, "L", 22, 15)}`,
  ],
  [
    "suppliers with excess stock",
    `SELECT s_name, s_address FROM supplier JOIN nation ON n_nationkey = s_nationkey
     WHERE n_name = 'NORWAY' AND s_suppkey IN (
       SELECT ps_suppkey FROM partsupp
       WHERE ps_partkey IN (SELECT p_partkey FROM part WHERE p_name LIKE 'amber%') AND ps_availqty > (
         SELECT 0.5 * sum(l_quantity) FROM lineitem
         WHERE l_partkey = ps_partkey AND l_suppkey = ps_suppkey AND ${within("l_shipdate", "2015-01-01", "1 year")}))
     ORDER BY 1`,
  ],
  [
    "suppliers that alone delayed an order",
    `SELECT s_name, count(*) AS delayed
     FROM nation JOIN supplier ON s_nationkey = n_nationkey JOIN lineitem l ON l.l_suppkey = s_suppkey
       JOIN orders ON o_orderkey = l.l_orderkey
     WHERE n_name = 'CHILE' AND o_orderstatus = 'F' AND l.l_receiptdate > l.l_commitdate
       AND EXISTS (SELECT 1 FROM lineitem o WHERE o.l_orderkey = l.l_orderkey AND o.l_suppkey <> l.l_suppkey)
       AND NOT EXISTS (
         SELECT 1 FROM lineitem o
         WHERE o.l_orderkey = l.l_orderkey AND o.l_suppkey <> l.l_suppkey AND o.l_receiptdate > o.l_commitdate)
     GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 100`,
  ],
  [
    "wealthy customers without orders",
    `SELECT area, count(*) AS customers, sum(c_acctbal) AS balance FROM (
       SELECT substr(c_phone, 1, 2) AS area, c_acctbal FROM customer
       WHERE substr(c_phone, 1, 2) IN ${AREA_CODES}
         AND NOT EXISTS (SELECT 1 FROM orders WHERE o_custkey = c_custkey)
         AND c_acctbal > (
           SELECT avg(c_acctbal) FROM customer WHERE c_acctbal > 0 AND substr(c_phone, 1, 2) IN ${AREA_CODES})) idle
     GROUP BY 1 ORDER BY 1`,
  ],
];

export const tpchQueries: readonly TpchQuery[] = queries.map(([title, sql], i) => ({ number: i + 1, title, sql }));
