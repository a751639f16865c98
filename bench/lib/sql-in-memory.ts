/** The part of `npm run bench sql` about a node in memory, as tests use it, beside PGlite. */
import { execFileSync } from "node:child_process";
import { root } from "../../scripts/lib/repository.ts";
import { figure, type PartOptions, rowCountOf, table } from "./sql-report.ts";
import { median } from "./stats.ts";

const TABLES = 50;

/** Prints the milliseconds of each workload in a new database, and a checksum of the result. */
const PROGRAM = `
  const [system, count] = [process.argv[1], Number(process.argv[2])];
  const opened = system === "althing"
    ? await (await import("althing")).start({ memory: true })
    : await (await import("@electric-sql/pglite")).PGlite.create();
  const client = system === "althing" ? opened.sql : opened;
  const timed = async (times, statement) => {
    const fromMs = performance.now();
    for (let n = 1; n <= times; n++) await client.query(...statement(n));
    return performance.now() - fromMs;
  };
  await client.query("create table notes (id serial primary key, author text not null, likes int not null default 0)");
  const inserts = await timed(count, (n) => ["insert into notes (author) values ($1)", ["Zoë " + n]]);
  const updates = await timed(count, (n) => ["update notes set likes = likes + $1 where id = $2", [n % 7, n]]);
  const tables = await timed(${TABLES}, (n) => ["create table t" + n + " (id serial primary key, name text, at timestamptz)"]);
  const result = await client.query("select md5(string_agg(author || likes, '' order by id)) as sum from notes");
  const [{ sum }] = system === "althing" ? result : result.rows;
  console.log(JSON.stringify({ inserts, updates, tables, sum }));
  await opened.close();
`;

type Workload = "inserts" | "updates" | "tables";
type Run = Readonly<Record<Workload, number>> & { readonly sum: string };

/** The built package, each time in a new process. */
export function inMemoryPage(options: PartOptions): string {
  const count = rowCountOf(options, 5_000);
  const runOf = (system: string): Run => {
    const args = ["--input-type=module", "--eval", PROGRAM, system, String(count)];
    return JSON.parse(execFileSync(process.execPath, args, { cwd: root, encoding: "utf8" })) as Run; // of `PROGRAM`
  };
  const rounds = Array.from({ length: options.rounds }, () => ({ own: runOf("althing"), peer: runOf("pglite") }));
  if (rounds.some(({ own, peer }) => own.sum !== peer.sum)) throw new Error("Althing and PGlite have different rows");
  const row = (name: string, workload: Workload, target: number): readonly string[] => {
    const own = median(rounds.map((round) => round.own[workload]));
    const peer = median(rounds.map((round) => round.peer[workload]));
    const verdict = `≥ ${target}${peer / own >= target ? "" : " (missed)"}`;
    return [`${name}, ms`, figure(own), figure(peer), (peer / own).toFixed(2), verdict];
  };
  return table(
    ["In memory", "Althing", "PGlite", "Ratio", "Target"],
    [
      row(`${figure(count)} inserts`, "inserts", 2),
      row(`${figure(count)} updates`, "updates", 2),
      row(`${TABLES} times CREATE TABLE`, "tables", 1),
    ],
  );
}
