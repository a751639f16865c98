/** `--engine spark` from the installed package, and Spark over JDBC. Needs conda-forge's `pyspark` and Java 17. */
import { execFile } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { type CliResult, jsonLines, startCli } from "../../../src/cli/testing/run-cli.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { type Job, run } from "../../../src/mapreduce.ts";
import { InstalledProject } from "../lib/installed-project.ts";
import { exampleJobs } from "../lib/job-examples.ts";
import { hasSpark, SparkCluster } from "../lib/spark-cluster.ts";

const LIMIT_MS = 900_000;
const JDBC_DRIVER = "/usr/share/java/postgresql.jar";
const local = ["--engine", "spark", "--master", "local[2]"];
const imports = `import * as fs from "node:fs";\nimport * as m from "althing/mapreduce";\n`;

let project: InstalledProject;
let endpoint = "";

const path = (name: string): string => join(project.directory, name);
const read = (name: string): string => readFileSync(path(name), "utf8");

async function succeeding(running: Promise<CliResult>): Promise<string> {
  const { code, stdout, stderr } = await running;
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

const althing = (...args: readonly string[]): Promise<string> =>
  succeeding(project.althing(...args, "--endpoints", endpoint));

async function submit(...args: readonly string[]): Promise<string> {
  const all = ["--master", "local[2]", ...args];
  return (await promisify(execFile)("spark-submit", all, { cwd: project.directory })).stdout;
}

/** The contents of all files below a directory, by their relative paths. */
function filesIn(directory: string): Readonly<Record<string, string>> {
  const entries = readdirSync(path(directory), { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
  return Object.fromEntries(files.map((file) => [file.slice(path(directory).length), readFileSync(file, "utf8")]));
}

/** spark/same-output. Runs the job on both engines, and returns the events of Spark's run. */
async function compare(name: string, args: readonly string[], engine: readonly string[]) {
  const runWith = async (output: string, ...more: readonly string[]) =>
    jsonLines(await succeeding(project.althing("job", "run", ...args, "--output", output, "--json", ...more)));
  const [own, spark] = [await runWith(`${name}-own`), await runWith(`${name}-spark`, ...engine)];
  expect(filesIn(`${name}-spark`)).toEqual(filesIn(`${name}-own`));
  expect(spark.at(-1)?.["counters"]).toEqual(own.at(-1)?.["counters"]);
  expect(spark.map(({ event }) => event)).toEqual(expect.arrayContaining(["spark", "progress"]));
  return spark;
}

function expectNoOutput(name: string): void {
  expect(readdirSync(project.directory).filter((one) => one === name || one.startsWith(".althing-job"))).toEqual([]);
}

whenInstalled(hasSpark(), "jobs on Spark need `spark-submit` on the PATH", () => {
  beforeAll(async () => {
    project = await InstalledProject.create(["vite"]);
    endpoint = await project.startNode();
    await althing("fs", "mkdir", "daten");
    await project.write({ "conf/spark-defaults.conf": "spark.ui.enabled false\n", one: "a\n" });
    vi.stubEnv("SPARK_CONF_DIR", path("conf"));
    vi.stubEnv("SPARK_LOCAL_IP", "127.0.0.1");
    vi.stubEnv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"); // short runs start faster
  }, LIMIT_MS);
  afterAll(() => project.close());

  describe("local[2]", { timeout: LIMIT_MS }, () => {
    test.each(exampleJobs(1, 30_000))("$file gives the same output inline", async (example) => {
      const { file, inputs, params = {}, isMapOnly } = example;
      const source = readFileSync(join(root, "examples", file), "utf8");
      const isJoin = file === "join.ts";
      const whole = Object.values(inputs).join("");
      await project.write({
        [file]: source,
        ...(isJoin ? inputs : { input: whole }), // the name of an inline input
      });
      const args = [
        ...[file, "--split", "1"],
        ...(isMapOnly === true ? [] : ["--partitions", file === "page-rank.ts" ? "1" : "2"]),
        ...(isJoin ? [] : ["--input", "input"]),
        ...Object.entries(params).flatMap(([name, value]) => ["--param", `${name}=${value}`]),
      ];
      await compare(file, args, local);
      const stages = (await import(join(root, "examples", file))) as { readonly default: Job | readonly Job[] };
      let texts = isJoin ? Object.values(inputs) : [whole];
      for (const stage of [stages.default].flat())
        texts = [(await run(stage, { inline: true, inputs: texts, params })).text];
      const found = Object.values(filesIn(`${file}-spark`))
        .join("")
        .replaceAll(path("input"), "input");
      expect(found.split("\n").sort()).toEqual(texts.join("").split("\n").sort());
    });

    test("an exported job runs in Spark's `pipe`, with a sort between its commands", async () => {
      await project.write({
        text: "é a b\nb é\né\n",
        "words.js": `${imports}export default m.job({ input: m.lines(), reduce: m.sum(),
          map(line, emit) { for (const word of m.words(line)) emit(word, 1) } });`,
        "piped.py": `from pyspark import SparkContext
job = "${process.execPath} ${path("job.mjs")} "
pairs = SparkContext().textFile("text", 2).pipe(job + "map", checkCode=True).map(lambda line: line.split("\\t"))
lines = pairs.repartitionAndSortWithinPartitions(2).map("\\t".join)
print(sorted(lines.pipe(job + "reduce", checkCode=True).collect()))`,
      });
      await succeeding(project.althing("job", "export", "words.js"));
      expect(await submit("piped.py")).toContain(String.raw`['a\t1', 'b\t2', 'é\t3']`);
    });

    test("an executor without Node.js is reported before a task runs", async () => {
      await project.write({ "copy.js": `${imports}export default m.job({ input: m.lines(), map() {} });` });
      const args = ["copy.js", "--input", "one", "--output", "none", "--spark-conf", "spark.althing.node=/no/node"];
      const { stderr } = await project.althing("job", "run", ...args, ...local);
      expect(stderr).toMatch(/executor on .* cannot start \/no\/node.*Install Node\.js/);
      expectNoOutput("none");
    });

    test("a task whose process dies is retried, and an error of a function is not", async () => {
      await project.write({
        "failing.js": `${imports}export default m.job({ input: m.lines(), reduce: m.sum(), map() {
          fs.appendFileSync("${path("attempts")}", "x");
          if (fs.readFileSync("${path("attempts")}", "utf8") === "x") process.exit(3);
          throw new Error("kaputt é");
        } });`,
      });
      const args = ["failing.js", "--input", "one", "--output", "failed", ...local];
      expect((await project.althing("job", "run", ...args)).stderr).toContain(`at 0 of ${path("one")}: kaputt é`);
      expect(read("attempts")).toBe("xx");
      expectNoOutput("failed");
    });

    test("spark/ends-with-command: Ctrl-C ends a task that never returns", async () => {
      await project.write({
        "endless.js": `${imports}export default m.job({ input: m.lines(), map() {
          fs.writeFileSync("${path("pid")}", String(process.pid));
          for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
        } });`,
      });
      const args = ["job", "run", "endless.js", "--input", "one", "--output", "cancelled", ...local];
      const running = startCli(args, { script: path("node_modules/althing/bin/althing.js"), cwd: project.directory });
      await expect.poll(() => existsSync(path("pid")) && read("pid") !== "", { timeout: LIMIT_MS }).toBe(true);
      running.child.kill("SIGINT");
      expect((await running.done).code).toBe(130);
      await expect.poll(() => existsSync(`/proc/${read("pid")}/cwd`), { timeout: 60_000 }).toBe(false);
      expectNoOutput("cancelled");
    });
  });

  describe("a master and two workers", { timeout: LIMIT_MS }, () => {
    let cluster: SparkCluster;
    let standalone: readonly string[] = [];
    beforeAll(async () => {
      mkdirSync(path("logs"));
      cluster = await SparkCluster.start(path("logs"));
      const node = `spark.althing.node=${process.execPath}`;
      standalone = ["--engine", "spark", "--master", cluster.url, "--spark-conf", node];
    }, LIMIT_MS);
    afterAll(() => cluster.close());

    test("stages with quoted CSV, side files, named outputs, bad records and async functions", async () => {
      const rows = Array.from({ length: 60_000 }, (_, i) => `${i % 97},"Zeile ""${i}""\nmit é, und mehr",${i}\n`);
      await project.write({
        "sales.csv": `shop,note,cents\n${rows.join("")}1,too,many,fields\n`,
        "shops.jsonl": Array.from({ length: 90 }, (_, id) => `{"id":${id},"city":"Köln ${id % 7}"}\n`).join(""),
        "stages.js": `${imports}export default [
          m.broadcastJoin({
            left: m.csv("sales.csv"), right: m.jsonl("shops.jsonl"), type: "left",
            leftKey: (sale) => sale.shop, rightKey: (shop) => shop.id,
            select: (sale, shop, emit, { write }) => shop ? emit(shop.city, sale) : write("unknown", sale.note),
            output: m.jsonlOutput(), outputs: { unknown: m.csvOutput() }, badRecords: { max: 1 },
          }),
          m.job({
            input: m.jsonl(), partition: "sorted", partitions: 3,
            async map({ key, value }, emit, { count }) { count("sales"); emit(key, await Number(value.cents) / 7) },
            combine: (values) => Math.max(...values),
            async reduce(city, values, emit) { emit(city, await [...values]) },
            teardown: ({ phase }) => console.log("end of a " + phase),
          }),
        ];`,
      });
      const events = await compare("stages", ["stages.js", "--split", "1"], standalone);
      expect(events).toContainEqual({ event: "line", text: "end of a reduce" });
      expect(Object.keys(filesIn("stages-spark"))).toContain("/unknown/part-00001.csv");
    });

    test("Parquet in a bucket goes through a job into a table", async () => {
      await project.write({
        "store.js": `${imports}export default m.job({ input: m.lines(), map: (line, emit) => emit("Köln " + line % 2, +line),
          output: m.parquetOutput(undefined, { columns: { city: "string", cents: "int32" } }) });`,
        "total.js": `${imports}export default m.job({ input: m.parquet(), reduce: m.sum(), partitions: 2,
          map: (sale, emit) => emit(sale.city, sale.cents) });`,
        cents: "1\n2\n3\n4\n",
      });
      await althing("job", "run", "store.js", "--input", "cents", "--output", "daten/sales");
      await althing("sql", "-c", "create table totals (city text primary key, cents int)");
      const args = ["total.js", "--input", "daten/sales", "--output", "table:totals", "--mode", "replace"];
      await althing("job", "run", ...args, ...standalone);
      expect(await althing("sql", "--csv", "-c", "select * from totals order by 1")).toContain("Köln 0,6\nKöln 1,4\n");
      expect(await althing("fs", "ls", "daten")).not.toContain(".althing-job");
    });

    test("spark/same-map-attempt after an executor is lost; spark/no-credentials-in-conf", async () => {
      await project.write({
        "random.js": `${imports}
          const stat = (pid) => fs.readFileSync("/proc/" + pid + "/stat", "utf8");
          const jvmOf = (pid) => stat(pid).includes("(java)") ? pid : jvmOf(stat(pid).split(") ")[1].split(" ")[1]);
          export default m.job({
            input: m.lines(), value: m.str, partitions: 4, partition: (key) => Number(key),
            map(_, emit) {
              fs.appendFileSync("${path("jvms")}", jvmOf(process.pid) + "\\n");
              const attempt = crypto.randomUUID();
              for (const key of "0123") emit(key, attempt);
            },
            reduce(key, [attempt], emit) {
              if (key === "3" && !fs.existsSync("${path("killed")}")) {
                fs.writeFileSync("${path("killed")}", "");
                process.kill(Number.parseInt(fs.readFileSync("${path("jvms")}", "utf8")), "SIGKILL");
                process.exit(1);
              }
              emit(attempt);
            },
          });`,
      });
      await althing("fs", "put", "one", "daten/one");
      const conf = ["enabled=true", "compress=false", `dir=${path("logs")}`].map((one) => `spark.eventLog.${one}`);
      const args = ["job", "run", "random.js", "--input", "s3://daten/one", "--output", "daten/random", ...standalone];
      const env = {
        AWS_ENDPOINT_URL: `http://${endpoint}`,
        AWS_ACCESS_KEY_ID: "geheim",
        AWS_SECRET_ACCESS_KEY: "geheim",
      };
      // Otherwise an executor on the same host reads the lost one's files.
      conf.push("spark.shuffle.readHostLocalDisk=false");
      const all = [...args, "--endpoints", endpoint, ...conf.flatMap((one) => ["--spark-conf", one])];
      const script = path("node_modules/althing/bin/althing.js");
      await succeeding(startCli(all, { script, cwd: project.directory, env }).done);
      const parts = await Promise.all([0, 1, 2, 3].map((i) => althing("fs", "cat", `daten/random/part-0000${i}`)));
      expect(read("jvms").trim().split("\n").length).toBeGreaterThan(1);
      expect(parts).toEqual(parts.map(() => parts[0]));
      const logs = Object.values(filesIn("logs"));
      expect(logs.some((text) => text.includes("SparkListenerEnvironmentUpdate"))).toBe(true);
      expect(logs.some((text) => text.includes("geheim"))).toBe(false);
    });
  });

  whenInstalled(existsSync(JDBC_DRIVER), "Spark over JDBC needs Debian's libpostgresql-jdbc-java", () => {
    test("the guide's program writes and reads a table over JDBC", { timeout: LIMIT_MS }, async () => {
      const [, code = ""] =
        /```python\n(.*?)```/s.exec(readFileSync(join(root, "docs/guide/job-data.md"), "utf8")) ?? [];
      await project.write({ "tables.py": code.replace("127.0.0.1:7400", endpoint) });
      expect(await submit("--jars", JDBC_DRIVER, "tables.py")).toContain("59000 Köln");
      expect(await althing("sql", "--csv", "-c", "select count(*), sum(cents) from sales")).toContain("1000,499500.00");
    });
  });
});
