// Uses each part of the package that depends on the runtime or the system, and prints the results as JSON.
// Arguments: a free port, and `memory` or `disk`.
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { start } from "althing";
import { connect } from "althing/client";
import { run } from "althing/mapreduce";
import { openEngine, saga } from "althing/saga";

const [port, storage] = process.argv.slice(2);
const folder = mkdtempSync("run-");
const options = {
  ...(storage === "memory" ? { memory: true } : { dir: join(folder, "data") }),
  listen: `127.0.0.1:${port}`,
  guestAccess: "data", // only Linux reports the user of a connection
};
const results = {};

let node = await start(options);
await node.files.createBucket("lake");
await node.files.write("lake/large", new Uint8Array(9_000_000));
await node.sql.exec(`create table t as select i, md5(i::text) from generate_series(1, 5000) i;
  copy t to 's3://lake/t.parquet' (format parquet, compression zstd)`);
[results.parquet] = await node.sql`select count(*)::int from read_parquet('s3://lake/t.parquet')`;
const values = Array.from({ length: 30_000 }, (_, i) => `(${i})`).join();
[results.longStatement] = await node.sql.query(`select count(*)::int from (values ${values}) v`);
[results.join] = await node.sql`select count(distinct a.md5 || b.i)::int from t a, t b where b.i <= 40`;

const client = await connect(node.address);
await client.files.write("lake/small", "größe");
results.file = await client.files.text("lake/small");
[results.overTcp] = await client.sql`select count(*)::int from t`;
await client.close();

const seven = saga("seven", (ctx) => ctx.step("count", () => 7));
const engine = await openEngine(node, { sagas: [seven] });
results.saga = await (await engine.start(seven)).result();
await engine.close();
await node.close();

node = await start(options);
[results.tablesAfterRestart] = await node.sql`select count(*)::int from pg_tables where tablename = 't'`;
await node.close();

// The first output exists and is empty. The pattern and the partition directory are written with the system's separator.
for (const name of ["in/tree=oak", "out-0"]) mkdirSync(join(folder, name), { recursive: true });
writeFileSync(join(folder, "in/tree=oak/a.csv"), "height\n3\n4\n");
const program = join(folder, "heights.mjs");
writeFileSync(
  program,
  `import { csv, job, sum } from "althing/mapreduce";
  export default job({ input: csv(), map: (row, emit) => emit(row.tree, Number(row.height)), reduce: sum() });`,
);
results.jobs = [];
for (const [i, input] of [join(folder, "in"), join(folder, "in", "*", "*.csv")].entries()) {
  const output = join(folder, `out-${i}`);
  await run(program, { input, output, executors: 1 });
  results.jobs.push(readFileSync(join(output, "part-00000"), "utf8"));
}
console.log(JSON.stringify(results));
