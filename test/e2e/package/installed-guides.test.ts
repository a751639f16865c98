/**
 * Every TypeScript example of the guides runs against the packed tarball, each in a process and directory of its own.
 * An example that continues the text around it gets what that text provides. Outlines are completed, and the
 * examples that cannot run are listed with their reasons. With `ALTHING_LONG=1`, those that need PostgreSQL and MariaDB
 * run too. installed-commands.test.ts runs the other languages.
 * Every `althing` command of the README and the
 * guides must exist in the installed program, with its flags.
 */
import { readdirSync, readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { PostgresServer } from "../../../src/host/postgres/testing/postgres-server.ts";
import { startMariadb } from "../../../src/saga/participant/testing/mariadb-server.ts";
import { whenLong } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { InstalledProject } from "../lib/installed-project.ts";
import { codeBlocks, surroundings } from "../lib/page-code.ts";
import { shellCommands } from "../lib/page-commands.ts";

/** A piece of the example's code, and why it cannot run here. */
const cannotRun: Readonly<Record<string, string>> = {
  "@prisma/adapter-pg": "Prisma downloads a binary at install, so it is not a dependency",
  "./old/src/client.ts": "it needs an old build; releases/data-format-2.test.ts runs it",
};

/** What the ellipses of outlines and the addresses of other machines stand for. */
const completions: Readonly<Record<string, string>> = {
  "map: …": "map: () => undefined",
  "reduce: …": "reduce: sum()",
  "}, …)": "}, async () => 1)",
  '"check", …': '"check", () => 1',
  "\n  …\n": "\n",
  '"10.0.0.1:7400"': '"127.0.0.1:7400"',
};

const needsDatabases = (code: string): boolean => /postgres:\/\/\w+@localhost|new Pool\(\)/.test(code);

const node = `await using _node = await start({ memory: true });
  Object.assign(globalThis, { node: _node, db: _node.db });`;
const order = '{ id: "17", item: "chair", cents: 9_900, customer: "Zoë" }';

/** The program around an example. `earlier` are the examples above it on its page. */
type Setting = (code: string, earlier: readonly string[]) => string;

const alone: Setting = (code) => code;
const after =
  (before: string): Setting =>
  (code) =>
    `${before}\n${code}`;
const continuing: Setting = (code, earlier) =>
  code.startsWith("import ")
    ? code
    : `${earlier
        .slice(0, 2)
        .map((one) => one.replace(/^import .*/m, ""))
        .join("\n")}\n{${code}}`;

const inTransaction: Setting = (code) =>
  `${node}\n${code.startsWith("const claim") ? `await db.transaction(async (tx) => {\nconst job = "job";\n${code}});` : code}`;

const inSaga: Setting = (code) => {
  if (!/^(?:const .* = |if \(.*\) )?await ctx\./.test(code)) {
    const fakes = `globalThis.test = (_, run) => run();
      globalThis.FakeBank = class { charges = [] };
      globalThis.orderSaga = (bank) => saga("order", (ctx) => ctx.step("charge", ({ key }) => {
        if (!bank.charges.includes(key)) bank.charges.push(key);
      }));
      globalThis.expect = (value) => ({ toBe: (to) => assert.equal(value, to), toHaveLength: (to) => assert.equal(value.length, to) });`;
    return `import assert from "node:assert/strict";\n${node}\n${fakes}\n${code}`;
  }
  return `import { rehearse } from "althing/saga/testing";
    const example = saga("example", async (ctx, order) => { const { cents } = order;\n${code}});
    const interact = (run) => ${code.includes("ctx.approve") ? 'run.approve("manager", { by: "Ann" })' : "Promise.resolve()"};
    const end = await rehearse(example, ${order}, { services: () => ({ status: 200 }), interact });
    if (end.status !== "completed") throw new Error(JSON.stringify(end));`;
};

/** The examples of the simulator continue the nearest one that defines a scenario. */
const inSimulation: Setting = (code, earlier) => {
  const all = [...earlier, code];
  const from = all.findLastIndex((one) => /^(?:const scenario|class Register)/m.test(one));
  const defining = all
    .slice(from, -1)
    .filter((one) => /^(?:const scenario|class Register|function scenario)/m.test(one));
  // The first example ends in a loop that shows a failure; the text then fixes the lock.
  const text = [...defining, code]
    .join("\n")
    .replace(/^for .*seed <= 50.*/m, "")
    .replace('{ test } from "vitest"', 'test from "node:test"');
  return text.replace("{ seeds: 50 }", "{ seeds: [1] }");
};

const settings: Readonly<Record<string, Setting>> = {
  "embed.md": after("globalThis.id = 1;"),
  "mapreduce.md": (code, [first = ""]) =>
    code.includes("run(wordCount") ? `${first.replace("export default", "const wordCount =")}\n${code}` : code,
  "replicate-your-own.md": (code, [first]) =>
    `process.argv[2] = "1";\n${(first ?? code).replace("[1, 2, 3]", "[1]")}\n${first === undefined ? "" : code}`,
  "ring.md": (code, earlier) => `globalThis.Worker = class {}; globalThis.script = "";\n${continuing(code, earlier)}`,
  "s3.md": after('import { PutObjectCommand, S3Client } from "@aws-sdk/client-s3";'),
  "saga-runs.md": (code, [first]) =>
    first === undefined || !code.includes("engine.")
      ? code
      : `${node}\n${first}
        const pack = () => undefined;
        let lastId;
        const engine = await openEngine(_node, { sagas: [order] });
        await (await engine.start(order, { customer: "anna", total: 90, items: ["chair"] }, { id: "order-17" })).signal("paid");
        ${code}`,
  "sagas.md": inSaga,
  "simulate.md": inSimulation,
  "transactions.md": inTransaction,
};

/** These pages have the files of applications, which other tests of this directory run. */
const applications = ["shop.md", "frameworks.md", "testing.md"];
const guides = readdirSync(join(root, "docs/guide")).filter((page) => !applications.includes(page));

const examples = guides.flatMap((page) => {
  const blocks = codeBlocks(`docs/guide/${page}`).map((code) =>
    Object.entries(completions).reduce((text, [from, to]) => text.replaceAll(from, to), code),
  );
  return blocks.map((code, i) => ({ page, number: i + 1, code, earlier: blocks.slice(0, i) }));
});

let project: InstalledProject;
let endpoint = "";
let accessKey = "";

beforeAll(async () => {
  project = await InstalledProject.create([
    "drizzle-orm",
    "knex",
    "kysely",
    "etcd3",
    "@aws-sdk/client-s3",
    "mysql2",
    "valibot",
  ]);
  endpoint = await project.startNode();
  const althing = async (...args: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await project.althing(...args, "--endpoints", endpoint);
    expect(code, stderr).toBe(0);
    return stdout;
  };
  await althing("fs", "mkdir", "photos");
  await althing("user", "create", "anna", "--admin");
  const { id, secret } = JSON.parse(await althing("key", "create", "anna", "--json")) as Record<string, string>; // see cli.md
  accessKey = JSON.stringify({ id, secret });
  await althing("sql", "-c", "create table accounts (id int primary key, balance int)");
});
afterAll(() => project.close());

const runnable = examples.filter(({ code }) => !Object.keys(cannotRun).some((piece) => code.includes(piece)));

async function runExample({ page, number, code, earlier }: (typeof examples)[number]): Promise<void> {
  const ports = await freePorts(3);
  const program = (settings[page] ?? alone)(code, earlier)
    .replace(/127\.0\.0\.1:74[0-2]0/g, endpoint)
    .replace('{ id: "…", secret: "…" }', () => accessKey)
    .replace(/\$\{7[56]00 \+ id\}/g, `\${${JSON.stringify(ports)}[id - 1]}`);
  const directory = `${page}-${number}`;
  const machine = await readFile(join(root, "examples/lock-service/lock-machine.ts"), "utf8");
  await project.write({
    [`${directory}/surroundings.ts`]: `${surroundings}({ id: process.env.AWS_ACCESS_KEY_ID, secret: process.env.AWS_SECRET_ACCESS_KEY } = ${accessKey});`,
    [`${directory}/lock-machine.ts`]: machine,
    [`${directory}/drizzle/meta/_journal.json`]: JSON.stringify({ entries: [{ tag: "0000_users", when: 1 }] }),
    [`${directory}/drizzle/0000_users.sql`]: "create table users (id serial primary key)",
    [`${directory}/example.ts`]: `import "./surroundings.ts";\n${program}`,
    // Some examples leave a node or an engine open, as a server would. The others end by themselves, because
    // `process.exit` can deadlock while a background thread of V8 waits for a garbage collection (nodejs/node#54918).
    [`${directory}/main.ts`]: `await import("./example.ts");
      ${program.includes("node:test") ? "" : "setTimeout(() => process.exit(), 100).unref();"}`,
  });
  const { code: exit, stdout, stderr } = await project.program(`${directory}/main.ts`);
  expect(exit, stdout + stderr).toBe(0);
}

test.each(runnable.filter(({ code }) => !needsDatabases(code)))("$page, example $number", runExample);

whenLong(() => {
  test("the examples with PostgreSQL and MariaDB run", async () => {
    const postgres = await PostgresServer.start({ settings: { max_prepared_transactions: 10 } });
    onTestFinished(() => postgres.close());
    const mariadb = await startMariadb("savings");
    onTestFinished(() => mariadb.stop());
    const accounts = JSON.stringify("create table accounts (owner text, balance int)");
    const [port] = await freePorts(1);
    const chosen = runnable.filter(({ code }) => needsDatabases(code));
    expect(chosen).not.toEqual([]);
    for (const example of chosen) {
      const code = example.code
        .replace(/postgres:\/\/\w+@localhost\/\w+/, postgres.url)
        .replace("mysql://bank@localhost/savings", mariadb.url)
        .replace("new Pool()", `new Pool({ connectionString: "${postgres.url}" })`)
        .replace("{ secret,", '{ secret: "s".repeat(32),')
        .replace("listen(4000)", `listen(${port}, "127.0.0.1")`)
        .replace("await tm.run(", `await checking.query(${accounts}); await savings.query(${accounts});\n$&`);
      await runExample({ ...example, code });
    }
  });
});

test("the pages have examples, and each listed exception exists", () => {
  expect(runnable.length).toBeGreaterThan(60);
  expect(Object.keys(cannotRun).filter((piece) => !examples.some(({ code }) => code.includes(piece)))).toEqual([]);
});

const commandsOf = (page: string) => shellCommands(readFileSync(join(root, page), "utf8"));
const helpTexts = new Map<string, string>();

/** The first subcommand or flag of `words` that the help of the installed program does not list. */
async function unknownWord(words: readonly string[], depth = 0): Promise<string | undefined> {
  const path = words.slice(0, depth);
  const help = helpTexts.get(path.join(" ")) ?? (await project.althing(...path, "--help")).stdout;
  helpTexts.set(path.join(" "), help);
  const names = [...help.matchAll(/^ {2}(?:-\w, )?([\w|-]+)/gm)].flatMap(([, name = ""]) => name.split("|"));
  const next = words[depth];
  if (/^Usage: .*\[command\]/.test(help) && next !== undefined && !next.startsWith("-"))
    return names.includes(next) ? await unknownWord(words, depth + 1) : next;
  return words.find((word) => word.startsWith("--") && !names.includes(word.replace(/=.*/, "")));
}

const pages = ["README.md", ...readdirSync(join(root, "docs/guide")).map((page) => `docs/guide/${page}`)];

test.each(pages)("the commands and flags of %s exist", async (page) => {
  for (const words of commandsOf(page)) expect(await unknownWord(words), words.join(" ")).toBeUndefined();
});

test("the check finds the commands of the pages, and unknown subcommands and flags", async () => {
  expect(pages.flatMap(commandsOf).length).toBeGreaterThan(100);
  const page = "`althing fs putt a`\n```\n$ A=1 althing fs put --fast a b # --c\nexport $(althing keys create)\n```\n";
  const found = await Promise.all(shellCommands(page).map((words) => unknownWord(words)));
  expect(found).toEqual(["--fast", "keys", "putt"]);
});
