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
const LISTING = tsv("files.tsv", "path: 'VARCHAR', package: 'VARCHAR'");
const PACKAGES = tsv("packages.tsv", "package: 'VARCHAR', section: 'VARCHAR', size: 'BIGINT'");
export const QUOTED_WHAT = "sum, csv() with quotes, whole command";

const QUOTED_MEGABYTES = 150;
const PLAIN_LOOP = fileURLToPath(new URL("./plain-loop.ts", import.meta.url));
const PLAIN_PARQUET = fileURLToPath(new URL("./plain-parquet.ts", import.meta.url));

/** By name: the script of a floor, with its first arguments. */
function floorsOf(job: string): Readonly<Record<string, string>> {
  if (job === "parquet") return { "plain loops over the decoder": `"${PLAIN_PARQUET}"` };
  const grouped = { "plain loops with a Map": `"${PLAIN_LOOP}" ${job} group` };
  if (job === "join" || job === "skew") return grouped;
  return { ...grouped, "plain loops without grouping": `"${PLAIN_LOOP}" ${job} sum` };
}

interface Comparison {
  readonly what: string;
  readonly job: string;
  readonly input: readonly string[];
  readonly query: string;
  /** The name of the job for `floorsOf`. */
  readonly loop?: string | undefined;
}

const toFile = (query: string): string => `COPY (${query}) TO 'duck.tsv' (DELIMITER '\t', HEADER false)`;
const sums = (from: string): string => `SELECT city, sum(cents) FROM ${from} GROUP BY 1`;

/** Runs a job and a query, and compares their results. */
function compare(run: JobRunner, { what, job, input, query, loop }: Comparison): Promise<void> {
  return run.repeat(async () => {
    await run.duck(what, toFile(query));
    const paths = input.map((name) => run.path(name));
    const output = await run.ours(what, "Althing", job, paths);
    run.mustBe(run.sorted("duck.tsv"), run.sorted(`${output}/*`), `the results of "${what}"`);
    if (loop !== undefined) await measureFloors(run, what, loop, input[0] ?? "");
    return output;
  });
}

/** Two plain loops, as a job has two executors. The total of their last column must be that of DuckDB's result. */
async function measureFloors(run: JobRunner, what: string, job: string, file: string, size?: number): Promise<void> {
  const totalOf = (files: string): string => {
    const lines = run.sorted(files).split("\n");
    return String(lines.reduce((sum, line) => sum + Number(line.split("\t").at(-1)), 0));
  };
  // As executors do, they find their code stripped of types and compiled, except in the first run.
  const node = `NODE_COMPILE_CACHE=cache "${process.execPath}" --min-semi-space-size=16`;
  for (const [name, script] of Object.entries(floorsOf(job))) {
    const loop = (half: number): string => `${node} ${script} ${file} ${half} > plain-${half}.tsv`;
    await run.theirs(what, `floor: ${name}`, `${loop(0)} & ${loop(1)}; wait`, size);
    run.mustBe(totalOf("duck.tsv"), totalOf("plain-?.tsv"), `the totals of the loops for "${what}"`);
  }
}

export async function measureLines(run: JobRunner): Promise<void> {
  const listing = run.input("files.tsv", writeListing);
  const query = `SELECT package, count(*) FROM ${LISTING} GROUP BY 1`;
  await compare(run, { what: "count, lines()", job: jobs.countLines, input: ["files.tsv"], query, loop: "count" });
  rmSync(listing);
}

export async function measureJoin(run: JobRunner): Promise<void> {
  const listing = run.input("files.tsv", writeListing);
  writePackages(run.path("packages.tsv"));
  const joined = `SELECT package, section, sum(size) FROM ${LISTING} l JOIN ${PACKAGES} p USING (package) GROUP BY 1, 2`;
  const input = ["files.tsv", "packages.tsv"];
  await compare(run, { what: "join, lines()", job: jobs.joinLines, input, query: joined, loop: "join" });
  run.input("files.tsv", (file) => writeListing(file, 0.9));
  const query = `SELECT package, count(*), sum(length(path)) FROM ${LISTING} GROUP BY 1`;
  await compare(run, { what: "skewed key, lines()", job: jobs.skewedKey, input: ["files.tsv"], query, loop: "skew" });
  rmSync(listing);
}

export async function measureSort(run: JobRunner): Promise<void> {
  const listing = run.input("files.tsv", writeListing);
  await run.repeat(async () => {
    // A stable sort by the first field, as the job's is.
    await run.theirs("sort, lines()", "GNU sort", `sort -s -t '\t' -k1,1 -S 2G --parallel=2 ${listing} > sorted.txt`);
    const output = await run.ours("sort, lines()", "Althing", jobs.sortLines, listing);
    run.shell(`cat ${output}/* | cmp - sorted.txt && rm sorted.txt`);
    await run.copyTwice("sort, lines()", listing);
    return output;
  });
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

export async function measureQuoted(run: JobRunner, megabytes: number): Promise<void> {
  const size = Math.min(megabytes, QUOTED_MEGABYTES);
  writeOrders(run, "orders.csv", size * 1e6);
  await run.repeat(async () => {
    await run.duck(QUOTED_WHAT, toFile(sums("'orders.csv'")), size);
    await run.command(QUOTED_WHAT, jobs.sumCsv, "orders.csv", "orders", size);
    run.mustBe(run.sorted("duck.tsv"), run.sorted("orders/*"), `the results of "${QUOTED_WHAT}"`);
    await measureFloors(run, QUOTED_WHAT, "csv", "orders.csv", size);
    return run.path("orders");
  });
  rmSync(run.path("orders.csv"));
}

export async function measureRows(run: JobRunner): Promise<void> {
  const sales = run.input("sales.csv", writeSales);
  const compareSums = (format: string, job: string, loop?: string): Promise<void> => {
    const file = `sales.${format}`;
    return compare(run, { what: `count, ${format}()`, job, input: [file], query: sums(`'${file}'`), loop });
  };
  await compareSums("csv", jobs.sumCsv, "csv");
  // A line of JSON has about 90 bytes.
  const rowCount = Math.ceil(statSync(sales).size / 90);
  run.shell(run.duckCommand(`COPY (FROM 'sales.csv' LIMIT ${rowCount}) TO 'sales.jsonl' (FORMAT json)`));
  await compareSums("jsonl", jobs.sumJsonl);
  for (const name of ["sales.csv", "sales.jsonl"]) rmSync(run.path(name));
}

/** A row takes about 40 bytes in the file. */
function writeParquet(run: JobRunner, name: string, megabytes: number): void {
  const columns = `range AS number, 'Zürich ' || hash(range) % 1000 AS city, (hash(range + 1) % 100000)::BIGINT AS cents, md5(range::VARCHAR) AS receipt`;
  run.shell(run.duckCommand(`COPY (SELECT ${columns} FROM range(${Math.ceil((megabytes * 1e6) / 40)})) TO '${name}'`));
}

export async function measureParquet(run: JobRunner, megabytes: number, largeGb: number): Promise<void> {
  const path = run.path("sales.parquet");
  writeParquet(run, path, megabytes);
  const total = { input: ["sales.parquet"], query: "SELECT 'cents', sum(cents) FROM 'sales.parquet'" };
  await compare(run, { ...total, what: "sum, parquet()", job: jobs.sumParquet });
  await compare(run, { ...total, what: "sum, parquetBatches()", job: jobs.sumParquetBatches, loop: "parquet" });
  if (largeGb > 0) {
    // Links to one file: a task reads at most 128 MB of it either way, and writing 5 GB would take minutes.
    const copies = Math.ceil((largeGb * 1e9) / statSync(path).size);
    mkdirSync(run.path("large"));
    for (let i = 0; i < copies; i++) linkSync(path, run.path(`large/${i}.parquet`));
    const query = `SELECT city, sum(cents) * ${copies} FROM 'sales.parquet' GROUP BY 1`;
    run.shell(run.duckCommand(toFile(query)));
    const output = await run.withPeaks(Math.round((copies * statSync(path).size) / 1e6), () =>
      run.ours("large Parquet", "Althing", jobs.scanParquet, run.path("large")),
    );
    run.mustBe(run.sorted("duck.tsv"), run.sorted(`${output}/*`), "the sums of the large input");
    rmSync(run.path("large"), { recursive: true });
  }
  rmSync(path);
}
