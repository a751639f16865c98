/** The work of `bench interfaces`. Each step that has a result is checked against the count. */
import { randomBytes } from "node:crypto";
import { createReadStream, createWriteStream } from "node:fs";
import { mkdir, readdir, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import type * as Sagas from "../../src/saga.ts";
import { built, type Interfaces } from "./interface-calls.ts";

type Time = (name: string, through: string, step: () => Promise<unknown>, expected?: number) => Promise<void>;

export interface Work {
  readonly small: number;
  readonly large: number;
  run(interfaces: Interfaces, count: number, time: Time): Promise<void>;
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const lines = async (printed: Promise<string>): Promise<number> => (await printed).split("\n").length - 1;
const counted = async (items: AsyncIterable<unknown>): Promise<number> => (await Array.fromAsync(items)).length;
const note = (i: number): string => `Grüße, n° ${i * 7919} ${"x".repeat(i % 40)}`;
const COLUMNS = "(id int primary key, note text, price numeric, at timestamptz)";

async function concurrently(count: number, work: (i: number) => Promise<unknown>): Promise<void> {
  const left = upTo(count).values();
  await Promise.all(
    upTo(16).map(async () => {
      for (const i of left) await work(i);
    }),
  );
}

async function rows(
  { directory, node, libraries, command, psql }: Interfaces,
  count: number,
  time: Time,
): Promise<void> {
  const csv = join(directory, "rows.csv");
  const records = upTo(count).map((i) => `${i},"${note(i)}",${i / 4},2026-03-0${1 + (i % 9)} 10:00:00+01\n`);
  await writeFile(csv, `id,note,price,at\n${records.join("")}`);
  const load = async (through: string, step: () => Promise<unknown>): Promise<void> => {
    await node.sql.exec(`drop table if exists t; create table t ${COLUMNS}`);
    await time("load CSV", through, step);
  };
  const select = "select * from t";
  for (const [name, { sql }] of libraries)
    await load(name, () => sql.copyFrom("copy t from stdin (format csv, header)", createReadStream(csv)));
  await load("command", () => command(["sql", "import", csv, "--table", "t"]));
  await load("psql", () => psql(["-c", `\\copy t from '${csv}' (format csv, header)`]));
  for (const [name, { sql }] of libraries)
    await time("select", name, async () => (await sql.query(select)).length, count);
  await time("select", "command", () => command(["sql", "-c", select]));
  await time("select", "command, CSV", () => lines(command(["sql", "--csv", "-c", select])), count + 1);
  await time("select", "command, JSON", () => command(["sql", "--json", "-c", select]));
  await time("select", "psql", () => psql(["-c", select]));
  await time("select", "psql, CSV", () => lines(psql(["--csv", "-c", select])), count + 1);
  await time("create a branch", "command", () => command(["branch", "create", `b${count}`]));
  await node.sql.exec("update t set price = 0 where id % 100 = 1");
  await time("compare a branch", "command", () => command(["branch", "diff", "main", `b${count}`]));
  await time("delete a branch", "command", () => command(["branch", "delete", `b${count}`]));
}

async function script({ directory, libraries, command, psql }: Interfaces, count: number, time: Time): Promise<void> {
  const inserts = upTo(count).map((i) => `insert into s values (${i}, '${note(i)}', ${i / 4}, now());\n`);
  const text = `begin; drop table if exists s; create table s ${COLUMNS};\n${inserts.join("")}commit;\n`;
  const file = join(directory, "script.sql");
  await writeFile(file, text);
  for (const [name, { sql }] of libraries) await time("INSERTs", name, () => sql.exec(text.slice(6, -8)));
  await time("INSERTs", "command", () => command(["sql", "-f", file]));
  await time("INSERTs", "psql", () => psql(["-f", file]));
}

/** The count is in kilobytes. */
async function file(
  { directory, node, libraries, command, curl }: Interfaces,
  count: number,
  time: Time,
): Promise<void> {
  const [from, to] = [join(directory, "from"), join(directory, "to")];
  await writeFile(from, randomBytes(1_000 * count));
  await node.files.createBucket("one", { ifNotExists: true });
  const read = (through: string, step: () => Promise<unknown>): Promise<void> =>
    time("read", through, () => step().then(async () => (await stat(to)).size), 1_000 * count);
  for (const [name, { files }] of libraries) {
    await time("write", name, () => files.write(`one/${name}`, createReadStream(from)));
    await read(name, () => pipeline(files.stream(`one/${name}`), createWriteStream(to)));
  }
  await time("write", "command", () => command(["fs", "put", from, "one/command"]));
  await read("command", () => command(["fs", "get", "one/command", to]));
  await time("write", "HTTP", () => curl(["files/one/curl", "-T", from]));
  await read("HTTP", () => curl(["files/one/curl", "-o", to]));
}

async function folder({ directory, node, libraries, command }: Interfaces, count: number, time: Time): Promise<void> {
  const [from, to] = [join(directory, `from-${count}`), join(directory, `to-${count}`)];
  const contents = (i: number): string => note(i).repeat(50);
  await mkdir(from);
  await concurrently(count, (i) => writeFile(join(from, `${i}.txt`), contents(i)));
  await node.files.createBucket("many", { ifNotExists: true });
  for (const [name, { files }] of libraries) {
    await time("write", name, () => concurrently(count, (i) => files.write(`many/a/${i}.txt`, contents(i))));
    await time("read", name, () => concurrently(count, (i) => files.text(`many/a/${i}.txt`)));
    await time("list", name, () => counted(files.list("many/a/")), count);
    await time("remove", name, () => files.remove("many/a/", { recursive: true }));
  }
  await time("write", "command", () => command(["fs", "put", "-r", `${from}/`, "many/a/"]));
  const download = (): Promise<unknown> => command(["fs", "get", "-r", "many/a/", to]);
  await time("read", "command", () => download().then(async () => (await readdir(to)).length), count);
  await time("list", "command", () => lines(command(["fs", "ls", "--json", "many/a/"])), count);
  await time("copy", "command", () => command(["fs", "cp", "-r", "many/a/", "many/b/"]));
  await time("rename", "command", () => command(["fs", "mv", "many/b/", "many/a/b/"]));
  await time("remove", "command", () => command(["fs", "rm", "-r", "many/a/"]));
}

async function db({ libraries, command }: Interfaces, count: number, time: Time): Promise<void> {
  const remove = (): Promise<void> => time("delete", "command", () => command(["db", "delete", "k", "--prefix"]));
  for (const [name, { db: keys }] of libraries) {
    const putAll = (): Promise<void> =>
      keys.transaction((tx) => {
        for (const i of upTo(count)) tx.put([name, i], note(i));
      });
    await time("put in one transaction", name, putAll);
    await time("scan", name, () => keys.transaction((tx) => counted(tx.scan({ prefix: [name] }))), count);
  }
  const puts = upTo(count).map((i) => `put k${i} "${note(i)}"\n`);
  await time("put in one transaction", "command", () => command(["db", "txn"], puts.join("")));
  await time("scan", "command", () => lines(command(["db", "scan", "k", "--prefix", "--json"])), count);
  await remove();
}

async function kv({ libraries, command, etcdctl }: Interfaces, count: number, time: Time): Promise<void> {
  for (const [name, { kv: keys }] of libraries) {
    await time("put", name, () => concurrently(count, (i) => keys.put(`k/${i}`, note(i))));
    await time("get", name, () => concurrently(count, (i) => keys.get(`k/${i}`)));
    await time("list", name, () => counted(keys.list("k/")), count);
  }
  await time("list", "command", () => command(["kv", "get", "k/", "--prefix"]));
  await time("list", "etcdctl", () => lines(etcdctl(["get", "k/", "--prefix"])), 2 * count);
  await time("delete", "command", () => command(["kv", "delete", "k/", "--prefix"]));
}

async function sagas({ node, command, psql }: Interfaces, count: number, time: Time): Promise<void> {
  const { openEngine, saga } = await built<typeof Sagas>("saga");
  const greet = saga(`greet${count}`, (ctx, i: number) => ctx.step("note", () => note(i)));
  await using engine = await openEngine(node, { sagas: [greet] });
  await time("run", "embedded", () => concurrently(count, async (i) => (await engine.start(greet, i)).result()));
  const filter = ["--saga", greet.name];
  await time(
    "list",
    "command",
    () => lines(command(["saga", "list", ...filter, "--json", "--limit", `${count}`])),
    count,
  );
  await time(
    "list",
    "psql",
    () => lines(psql(["-At", "-c", `select * from althing.runs where saga = '${greet.name}'`])),
    count,
  );
  await time("export", "command", () => lines(command(["saga", "export", "--all", ...filter])), count);
}

export const works: Readonly<Record<string, Work>> = {
  rows: { small: 10, large: 200_000, run: rows },
  script: { small: 10, large: 4_000, run: script },
  file: { small: 10, large: 200_000, run: file },
  folder: { small: 10, large: 3_000, run: folder },
  db: { small: 10, large: 10_000, run: db },
  kv: { small: 10, large: 10_000, run: kv },
  sagas: { small: 10, large: 2_000, run: sagas },
};
