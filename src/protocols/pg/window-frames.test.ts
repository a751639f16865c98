/**
 * Window frames against PostgreSQL 17: every mode, pair of bounds and EXCLUDE, with all kinds of window functions, over
 * sort columns with ties, nulls and the extreme values of their types. `ALTHING_LONG=1` runs more seeds.
 */
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { query } from "./testing/raw-client.ts";
import { ServerPair } from "./testing/server-pair.ts";

const seeds = Array.from({ length: process.env["ALTHING_LONG"] === "1" ? 30 : 2 }, (_, i) => i + 1);
const ROWS = 16;

interface SortColumn {
  readonly type: string;
  readonly values: string;
  /** For RANGE. Some are invalid. */
  readonly offsets: string;
}

const integers = "0|1|2::int2|3::int8|'2'|2147483647|(SELECT 2)|-1|1.5";
const floats = { values: "-Infinity|-1.5|0|0.1|1.1|3e38|Infinity|NaN", offsets: "0|1|1.1|1e308|'Infinity'|'NaN'|-1" };
const intervals = "'0'|'1 hour'|'1 day'|'23:30'|'1 month'|'1 day -1 hour'|'-1 hour'|1";
const dates = "-infinity|2024-03-09|2024-03-10|2024-03-11|2024-04-10|infinity";
const columns: readonly SortColumn[] = [
  { type: "int2", values: "-32768|-1|0|1|3|32767", offsets: integers },
  { type: "int4", values: "-2147483648|-1|0|1|3|2147483647", offsets: integers },
  { type: "int8", values: "-9223372036854775808|0|1|9223372036854775806|9223372036854775807", offsets: integers },
  { type: "float4", ...floats },
  { type: "float8", ...floats },
  { type: "numeric", ...floats },
  { type: "date", values: dates, offsets: intervals },
  { type: "timestamp", values: `${dates}|2024-03-10 01:00`, offsets: intervals },
  { type: "timestamptz", values: `${dates}|2024-03-11 00:30`, offsets: intervals },
  { type: "time", values: "00:00|00:30|01:00|23:30|24:00", offsets: intervals },
  { type: "timetz", values: "00:30+00|01:30+01|01:30+00|23:30-02", offsets: intervals },
  { type: "interval", values: "-1 day|0|1 hour|1 day|25 hours|1 month", offsets: intervals },
  { type: "text", values: "|a|é|日本", offsets: "1" },
];
const counts = "0|1|1|2|3|1.6|(SELECT 2)|100";

const bounds = ["UNBOUNDED PRECEDING", "? PRECEDING", "CURRENT ROW", "? FOLLOWING", "UNBOUNDED FOLLOWING"];
const extents = bounds
  .slice(0, -1)
  .flatMap((start, i) => bounds.slice(Math.max(1, i)).map((end) => `${start} AND ${end}`));
const frames = ["ROWS", "RANGE", "GROUPS"].flatMap((mode) =>
  extents.flatMap((extent) =>
    ["NO OTHERS", "CURRENT ROW", "GROUP", "TIES"].map((rows) => `${mode} BETWEEN ${extent} EXCLUDE ${rows}`),
  ),
);

/** Their results do not depend on the order of peers, unless the frame does. */
const anyOrder = [
  "count(*)",
  "sum(1 << id)",
  "max(label)",
  "avg(n) FILTER (WHERE id % 3 > 0)",
  "sum((SELECT 60 / n)) FILTER (WHERE n <> 0)",
  "rank()",
  "dense_rank()",
  "percent_rank()",
  "cume_dist()",
  "first_value(k)",
  "last_value(k)",
  "nth_value(k, 2)",
  "nth_value(k, id % 5 + 1)",
];
const totalOrder = ["array_agg(id)", "string_agg(label, '·')", "ntile(id % 4 + 1)", "lag(id, n, -1)", "lead(label)"];

function createTables(random: Prng): string {
  const tables = columns.map(({ type, values }) => {
    const rows = Array.from({ length: ROWS }, (_, id) => {
      const key = random.chance(0.15) ? "NULL" : `'${random.pick(values.split("|"))}'`;
      const rest = [random.pick(["NULL", "0", "1", "-2", "5"]), random.pick(["NULL", "'x'", "'ß'", "'😀'"])];
      return `(${id}, ${random.below(2)}, ${key}, ${rest.join()})`;
    });
    return `CREATE TABLE of_${type} (id int PRIMARY KEY, part int, k ${type}, n int, label text);
      INSERT INTO of_${type} VALUES ${rows.join()}`;
  });
  return `SET timezone = 'America/New_York'; ${tables.join(";")}`;
}

function queryOf(frame: string, { type, offsets }: SortColumn, random: Prng): string {
  const isRange = frame.startsWith("RANGE");
  // Without ties, which ROWS needs for a defined result, EXCLUDE GROUP would equal EXCLUDE CURRENT ROW. So ROWS also
  // runs with ties, and then shows only what is the same for every order of peers.
  const isTotal = !(isRange && frame.includes("?")) && random.chance(0.4);
  const isPositional = frame.startsWith("ROWS") && !isTotal;
  // PostgreSQL's first_value and last_value return null for a frame that begins or ends among excluded ties and does
  // not contain the current row, even if it has rows.
  const hasValues = !/(FOLLOWING AND|PRECEDING EXCLUDE).* TIES/.test(frame);
  const calls = isPositional
    ? ["count(*)", ...anyOrder.slice(5, hasValues ? -1 : -4)]
    : [...anyOrder, ...(isTotal ? totalOrder : [])];
  const order = `k ${random.pick(["ASC", "DESC"])} NULLS ${random.pick(["FIRST", "LAST"])}${isTotal ? ", id" : ""}`;
  const filled = frame.replaceAll("?", () => random.pick((isRange ? offsets : counts).split("|")));
  const list = [isPositional ? "k" : "id", ...calls.map((call) => `${call} OVER w`)];
  return `SELECT ${list.join(", ")} FROM of_${type}
    WINDOW w AS (${random.pick(["", "PARTITION BY part"])} ORDER BY ${order} ${filled})
    ORDER BY ${list.map((_, i) => i + 1).join()}`;
}

whenInstalled(postgresBinDirectory !== undefined, "window frames (PostgreSQL 17)", () => {
  test.each(seeds)("window frames return what PostgreSQL returns, seed %i", async (seed) => {
    const random = new Prng(seed);
    await using pair = await ServerPair.open();
    await pair.prepare(createTables(random));
    let [succeeded, all] = [0, 0];
    for (const frame of frames) {
      const dependsOnType = /^RANGE.*\?/.test(frame);
      for (const column of random.shuffle([...columns]).slice(0, dependsOnType ? 6 : 1)) {
        const sql = queryOf(frame, column, random);
        const { althing, postgres } = await pair.send(query(sql));
        expect.soft(althing, sql).toBe(postgres);
        all++;
        if (!postgres.startsWith("ERROR")) succeeded++;
      }
    }
    expect(succeeded).toBeGreaterThan(all / 2);

    const sliding = `count(*)|count(n)|sum(n)|avg(n)|sum(n / 4.0) FILTER (WHERE id % 50 > 30)|avg(n::numeric)|min(n)
      |max(n::text)|max(round(k, id % 3))|bool_and(n > 0)|avg(n * interval '1 hour')|sum(n / 7::float8)`.split("|");
    for (const frame of [
      "id ROWS BETWEEN 30 PRECEDING AND 10 FOLLOWING",
      "id ROWS BETWEEN 3 FOLLOWING AND UNBOUNDED FOLLOWING",
      "id RANGE BETWEEN 60 PRECEDING AND 2 PRECEDING",
      "id / 2 DESC GROUPS BETWEEN CURRENT ROW AND 25 FOLLOWING",
    ]) {
      const calls = sliding.filter((call) => !frame.includes("GROUPS") || !/round|float/.test(call));
      const sql = `SELECT id, ${calls.map((call) => `${call} OVER w`).join()}
        FROM (SELECT id, id / 9 AS k, nullif(id * id * ${seed} % 61, 3) AS n FROM generate_series(1, 300) id) t
        WINDOW w AS (PARTITION BY id > 120 ORDER BY ${frame}) ORDER BY id`;
      const { althing, postgres } = await pair.send(query(sql));
      expect(postgres).not.toMatch(/^ERROR/);
      expect(althing, sql).toBe(postgres);
    }
  });
});
