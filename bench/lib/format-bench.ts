/** The parts of `npm run bench mapreduce` that use the formats a newcomer takes first, on data with accents. */
import { linkSync, mkdirSync, rmSync, statSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { writeListing, writePackages, writeSales } from "./job-data.ts";
import type { JobRunner } from "./job-runner.ts";

const jobs = {
  countLines: fileURLToPath(new URL("./jobs/count-lines.ts", import.meta.url)),
  joinLines: fileURLToPath(new URL("./jobs/join-lines.ts", import.meta.url)),
  sortLines: fileURLToPath(new URL("./jobs/sort-lines.ts", import.meta.url)),
  skewedKey: fileURLToPath(new URL("./jobs/skewed-key.ts", import.meta.url)),
  sumCsv: fileURLToPath(new URL("./jobs/sum-csv.ts", import.meta.url)),
  sumJsonl: fileURLToPath(new URL("./jobs/sum-jsonl.ts", import.meta.url)),
  sumParquet: fileURLToPath(new URL("./jobs/sum-parquet.ts", import.meta.url)),
  sumParquetBatches: fileURLToPath(new URL("./jobs/sum-parquet-batches.ts", import.meta.url)),
  scanParquet: fileURLToPath(new URL("./jobs/scan-parquet.ts", import.meta.url)),
};

const tsv = (path: string, columns: string): string =>
  `read_csv('${path}', columns = {${columns}}, delim = '\t', quote = '', escape = '', header = false, auto_detect = false)`;
const LISTING = tsv("listing/files.tsv", "path: 'VARCHAR', package: 'VARCHAR'");
const PACKAGES = tsv("packages.tsv", "package: 'VARCHAR', section: 'VARCHAR', size: 'BIGINT'");
export const QUOTED_WHAT = "sum, csv() with quotes, whole command";

/** Runs a job and a query, and compares their results. */
async function compare(
  run: JobRunner,
  what: string,
  job: string,
  input: readonly string[],
  query: string,
): Promise<void> {
  await run.duck(what, `COPY (${query}) TO 'duck.tsv' (DELIMITER '\t', HEADER false)`);
  const output = await run.ours(
    what,
    "Althing",
    job,
    input.map((name) => run.path(name)),
  );
  run.mustBe(run.sorted("duck.tsv"), run.sorted(`${output}/*`), `the results of "${what}"`);
}

/** After `compare`, whose expected result it uses. */
async function measureFloor(run: JobRunner, what: string, format: "lines" | "jsonl", input: string): Promise<void> {
  const loop = fileURLToPath(new URL("./plain-loop.ts", import.meta.url));
  await run.theirs(what, "a plain loop in Node.js", `"${process.execPath}" "${loop}" ${format} ${input} > plain.tsv`);
  run.mustBe(run.sorted("duck.tsv"), run.sorted("plain.tsv"), `the results of the loop for "${what}"`);
}

export async function measureLines(run: JobRunner): Promise<void> {
  mkdirSync(run.path("listing"));
  const listing = run.input("listing/files.tsv", writeListing);
  writePackages(run.path("packages.tsv"));
  await compare(
    run,
    "count, lines()",
    jobs.countLines,
    ["listing"],
    `SELECT package, count(*) FROM ${LISTING} GROUP BY 1`,
  );
  await measureFloor(run, "count, lines()", "lines", "listing/files.tsv");
  const joined = `SELECT package, section, sum(size) FROM ${LISTING} l JOIN ${PACKAGES} p USING (package) GROUP BY 1, 2`;
  await compare(run, "join, lines()", jobs.joinLines, ["listing", "packages.tsv"], joined);
  // A stable sort by the first field, as the job's is.
  await run.theirs("sort, lines()", "GNU sort", `sort -s -t '\t' -k1,1 -S 2G --parallel=2 ${listing} > sorted.txt`);
  const output = await run.ours("sort, lines()", "Althing", jobs.sortLines, listing);
  run.shell(`cat ${output}/* | cmp - sorted.txt && rm -r ${output} sorted.txt`);
  run.input("listing/files.tsv", (file) => writeListing(file, 0.9));
  const skewed = `SELECT package, count(*), sum(length(path)) FROM ${LISTING} GROUP BY 1`;
  await compare(run, "skewed key, lines()", jobs.skewedKey, ["listing"], skewed);
  rmSync(listing);
}

/** Seven columns, with accents, quoted separators and doubled quotes. A row has about 79 bytes. */
function writeOrders(run: JobRunner, name: string, bytes: number): void {
  const pick = (salt: number, texts: readonly string[]): string =>
    `['${texts.join("', '")}'][1 + (hash(range + ${salt}) % ${texts.length})::INT]`;
  const customers = [
    "Müller, Anna",
    "José García",
    'Zoë "Z" Smith',
    "Łukasz Nowak",
    "Jean-François Côté",
    "John Smith",
  ];
  const columns = [
    "range AS id, DATE '2024-01-01' + (hash(range) % 700)::INT AS day",
    `${pick(5, customers)} || ' ' || hash(range + 7) % 5000 AS customer`,
    `${pick(2, ["São Paulo", "Zürich", "Washington, D.C.", "Kraków", "Berlin"])} || ' ' || hash(range + 3) % 200 AS city`,
    "(hash(range + 1) % 100000)::BIGINT AS cents, ((hash(range + 9) % 10000) / 100)::DECIMAL(6, 2) AS price",
    `${pick(4, ["", "livré à domicile, 2ème étage", "ok", "paid by card"])} AS note`,
  ];
  run.shell(run.duckCommand(`COPY (SELECT ${columns.join(", ")} FROM range(${Math.ceil(bytes / 79)})) TO '${name}'`));
}

export async function measureRows(run: JobRunner): Promise<void> {
  const sales = run.input("sales.csv", writeSales);
  const sums = (from: string): string => `SELECT city, sum(cents) FROM ${from} GROUP BY 1`;
  await compare(run, "count, csv()", jobs.sumCsv, ["sales.csv"], sums("'sales.csv'"));
  writeOrders(run, "orders.csv", statSync(sales).size);
  await run.duck(QUOTED_WHAT, `COPY (${sums("'orders.csv'")}) TO 'duck.tsv' (DELIMITER '\t', HEADER false)`);
  await run.command(QUOTED_WHAT, jobs.sumCsv, "orders.csv", "orders");
  run.mustBe(run.sorted("duck.tsv"), run.sorted("orders/*"), `the results of "${QUOTED_WHAT}"`);
  // A line of JSON has about 90 bytes.
  const rowCount = Math.ceil(statSync(sales).size / 90);
  run.shell(run.duckCommand(`COPY (FROM 'sales.csv' LIMIT ${rowCount}) TO 'sales.jsonl' (FORMAT json)`));
  await compare(run, "count, jsonl()", jobs.sumJsonl, ["sales.jsonl"], sums("'sales.jsonl'"));
  await measureFloor(run, "count, jsonl()", "jsonl", "sales.jsonl");
  for (const name of ["sales.csv", "orders.csv", "sales.jsonl"]) rmSync(run.path(name));
}

/** A row takes about 40 bytes in the file. */
function writeParquet(run: JobRunner, name: string, megabytes: number): void {
  const columns = `range AS number, 'Zürich ' || hash(range) % 1000 AS city, (hash(range + 1) % 100000)::BIGINT AS cents, md5(range::VARCHAR) AS receipt`;
  run.shell(run.duckCommand(`COPY (SELECT ${columns} FROM range(${Math.ceil((megabytes * 1e6) / 40)})) TO '${name}'`));
}

export async function measureParquet(run: JobRunner, megabytes: number, largeGb: number): Promise<void> {
  const path = run.path("sales.parquet");
  writeParquet(run, path, megabytes);
  const total = "SELECT 'cents', sum(cents) FROM 'sales.parquet'";
  await compare(run, "sum, parquet()", jobs.sumParquet, ["sales.parquet"], total);
  await compare(run, "sum, parquetBatches()", jobs.sumParquetBatches, ["sales.parquet"], total);
  if (largeGb > 0) {
    // Links to one file: a task reads at most 128 MB of it either way, and writing 5 GB would take minutes.
    const copies = Math.ceil((largeGb * 1e9) / statSync(path).size);
    mkdirSync(run.path("large"));
    for (let i = 0; i < copies; i++) linkSync(path, run.path(`large/${i}.parquet`));
    const query = `SELECT city, sum(cents) * ${copies} FROM 'sales.parquet' GROUP BY 1`;
    run.shell(run.duckCommand(`COPY (${query}) TO 'duck.tsv' (DELIMITER '\t', HEADER false)`));
    const output = await run.withPeaks(Math.round((copies * statSync(path).size) / 1e6), () =>
      run.ours("large Parquet", "Althing", jobs.scanParquet, run.path("large")),
    );
    run.mustBe(run.sorted("duck.tsv"), run.sorted(`${output}/*`), "the sums of the large input");
    rmSync(run.path("large"), { recursive: true });
  }
  rmSync(path);
}
