/** `npm run bench images`: what a fresh, seeded database costs a test, beside PGlite. See `README.md`. */
import { parseArgs } from "node:util";
import { InstalledProject } from "../test/e2e/lib/installed-project.ts";
import { endedChildrenCpuMs } from "./lib/process-cost.ts";
import { figure, table } from "./lib/sql-report.ts";
import { median } from "./lib/stats.ts";

const TESTS_PER_FILE = 10;
const OPEN_MS_MAX = 50;
const PARTS = ["open", "shared", "isolated"];

type System = "althing" | "pglite";

/** 30 tables, each with an index and 100 rows. */
const SEED = `export async function seed(sql) {
  for (let i = 0; i < 30; i++) {
    await sql.exec(\`create table t\${i} (id serial primary key, org int not null, name text, at timestamptz default now());
      create index on t\${i} (org)\`);
    await sql.exec(\`insert into t\${i} (org, name) select g % 10, 'name ' || g from generate_series(1, 100) g\`);
  }
}`;

const openProgram = (setUp: string): string => `import { seed } from "./seed.js";
  ${setUp}
  const times = [];
  for (let round = 0; round < Number(process.argv[2]); round++) {
    const fromMs = performance.now();
    const copy = await open();
    const [{ n }] = await query(copy, "select count(*)::int as n from t7");
    times.push(performance.now() - fromMs);
    if (n !== 100) throw new Error(\`the copy has \${n} rows\`);
    await query(copy, "delete from t7");
    await copy.close();
  }
  await original.close();
  console.log(JSON.stringify(times));`;

/** Each test fails unless its database is fresh. */
const TESTS = `import { expect } from "vitest";
  import { test } from "./fixture.js";
  for (let i = 0; i < ${TESTS_PER_FILE}; i++)
    test("changes its own database " + i, async ({ query }) => {
      await query("insert into t7 (org, name) values ($1, $2)", [3, "new"]);
      await query("update t8 set org = org + 1 where id = $1", [13]);
      expect(await query("select count(*)::int as n from t7 where org = 3")).toEqual([{ n: 11 }]);
      expect(await query("select a.name, b.org from t7 a join t8 b using (id) where id = 13")).toEqual([{ name: "name 13", org: 4 }]);
    });`;

/** PGlite's fixture does what `clone()` does, with one dump for all workers. */
const FILES: Readonly<Record<string, string>> = {
  "althing/open.js": openProgram(`import { start } from "althing";
    const original = await start({ memory: true });
    await seed(original.sql);
    const from = await original.image();
    const open = () => start({ memory: true, from });
    const query = (node, text) => node.sql.query(text);`),
  "pglite/open.js": openProgram(`import { PGlite } from "@electric-sql/pglite";
    const original = await PGlite.create();
    await seed(original);
    const open = () => original.clone();
    const query = async (db, text) => (await db.query(text)).rows;`),
  "althing/setup.js": `import { globalSeed } from "althing/testing";
    import { seed } from "./seed.js";
    export default globalSeed((node) => seed(node.sql));`,
  "pglite/setup.js": `import { writeFile } from "node:fs/promises";
    import { PGlite } from "@electric-sql/pglite";
    import { seed } from "./seed.js";
    export default async () => {
      await using db = await PGlite.create();
      await seed(db);
      await writeFile("dump.tar", await (await db.dumpDataDir("none")).bytes());
    };`,
  "althing/fixture.js": `import { nodeFixtures } from "althing/testing";
    import { test as base } from "vitest";
    export const test = base.extend(nodeFixtures()).extend({
      query: ({ node }, use) => use((text, values) => node.sql.query(text, values)),
    });`,
  "pglite/fixture.js": `import { readFileSync } from "node:fs";
    import { PGlite } from "@electric-sql/pglite";
    import { test as base } from "vitest";
    const loadDataDir = new Blob([readFileSync("dump.tar")], { type: "application/x-tar" });
    export const test = base.extend({
      query: async ({}, use) => {
        const db = await PGlite.create({ loadDataDir });
        await use(async (text, values) => (await db.query(text, values)).rows);
        await db.close();
      },
    });`,
};

export async function benchImages(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "15" },
      files: { type: "string", default: "30" },
      only: { type: "string", default: PARTS.join() },
    },
  });
  const [rounds, files, parts] = [Number(values.rounds), Number(values.files), values.only.split(",")];
  if (!(rounds >= 1 && files >= 1)) throw new Error("Cannot use --rounds or --files: a number above 0");
  if (!parts.every((part) => PARTS.includes(part)))
    throw new Error(`Cannot use --only ${values.only}: the parts are ${PARTS.join(", ")}`);
  const project = await InstalledProject.create(["vitest", "@electric-sql/pglite"]);
  try {
    await project.write({ ...FILES, ...filesOf("althing", files), ...filesOf("pglite", files) });
    const rows: (readonly string[])[] = [];
    for (const part of parts) {
      process.stderr.write(`${part}\n`);
      rows.push(...(part === "open" ? await openRows(project, rounds) : [await suiteRow(project, files, part)]));
    }
    process.stdout.write(table(["A fresh database", "Althing", "PGlite", "Ratio", "Target"], rows));
  } finally {
    await project.close();
  }
}

function filesOf(system: System, count: number): Readonly<Record<string, string>> {
  return {
    [`${system}/seed.js`]: SEED,
    [`${system}/vitest.config.js`]: 'export default { test: { globalSetup: "setup.js", testTimeout: 0 } };',
    [`${system}/vitest.js`]: 'await import("../node_modules/vitest/vitest.mjs");',
    ...Object.fromEntries(Array.from({ length: count }, (_, i) => [`${system}/${i}.test.js`, TESTS])),
  };
}

async function outputOf(project: InstalledProject, path: string, args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await project.program(path, args);
  if (code !== 0) throw new Error(`Cannot measure: ${path} has failed\n${stdout}${stderr}`);
  return stdout;
}

const row = (name: string, own: number, peer: number, target = "", isMet = true): readonly string[] => [
  name,
  figure(own),
  figure(peer),
  (peer / own).toFixed(1),
  isMet ? target : `${target} (missed)`,
];

async function openRows(project: InstalledProject, rounds: number): Promise<readonly (readonly string[])[]> {
  const timesOf = async (system: System): Promise<readonly number[]> =>
    JSON.parse(await outputOf(project, `${system}/open.js`, [String(rounds)])) as number[]; // of `openProgram`
  const [ownTimes, peerTimes] = [await timesOf("althing"), await timesOf("pglite")];
  const [own, peer] = [median(ownTimes), median(peerTimes)];
  const isMet = own <= OPEN_MS_MAX && peer / own >= 10;
  return [
    row("Until the first query, median ms", own, peer, `≥ 10, and ≤ ${OPEN_MS_MAX} ms`, isMet),
    row("The first of these, ms", ownTimes[0] ?? 0, peerTimes[0] ?? 0),
  ];
}

/** The CPU time of vitest and all its workers, including the seed. */
async function suiteRow(project: InstalledProject, files: number, part: string): Promise<readonly string[]> {
  const tests = files * TESTS_PER_FILE;
  const secondsOf = async (system: System): Promise<number> => {
    const fromMs = endedChildrenCpuMs();
    const flags = ["run", "--no-color", part === "isolated" ? "--isolate" : "--no-isolate"];
    const output = await outputOf(project, `${system}/vitest.js`, flags);
    if (!output.includes(`${tests} passed (${tests})`)) throw new Error(`Cannot measure: tests are missing\n${output}`);
    return (endedChildrenCpuMs() - fromMs) / 1_000;
  };
  const [own, peer] = [await secondsOf("althing"), await secondsOf("pglite")];
  const name = `${tests} tests in ${files} files, isolate: ${part === "isolated"}, CPU s`;
  return row(name, own, peer, "≥ 3", peer / own >= 3);
}
