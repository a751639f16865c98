/**
 * Statements as applications and their query builders send them: through `pg`, with parameters, not prepared, one at a
 * time. Both systems get the same values, and have to give the same rows.
 */
import { Prng } from "../../src/base/prng.ts";
import { type PartContext, targetOf } from "./sql-report.ts";
import { settleLeaders, splitInto } from "./sql-servers.ts";
import { connectTo } from "./sql-system.ts";
import { median } from "./stats.ts";

const USERS = 5_000;
const POSTS = 3 * USERS;
const RUNS = 200;
const TABLETS = 8;
const FIRST_POST_MS = Date.UTC(2024, 0, 1);

const schema = `
  CREATE TABLE users (id serial PRIMARY KEY, email text NOT NULL UNIQUE, name text);
  CREATE TABLE posts (id bigint PRIMARY KEY, author int NOT NULL REFERENCES users, title text, at timestamptz NOT NULL);
  CREATE TABLE jobs (id int PRIMARY KEY, run_at int NOT NULL);
  CREATE INDEX ON posts (author);
  CREATE INDEX ON posts (at);
  CREATE INDEX ON jobs (run_at);
  INSERT INTO users (email, name) SELECT n || '@example.org', 'Zoë ' || n FROM generate_series(1, ${USERS}) n;
  INSERT INTO posts SELECT n, 1 + n % ${USERS}, 'Beitrag № ' || n, '2024-01-01 00:00Z'::timestamptz + n * interval '1 min' FROM generate_series(1, ${POSTS}) n;
  INSERT INTO jobs SELECT n, n FROM generate_series(1, ${POSTS}) n`;

/** `n` is from 1 to `USERS`, `run` counts. */
type Values = (n: number, run: number) => unknown[];

const email = (n: number): string => `${n}@example.org`;
const minute = (n: number): Date => new Date(FIRST_POST_MS + 60_000 * n);
const joined = "posts p JOIN users u ON u.id = p.author";

/** Reads a row or an index entry in every part of the keyspace. */
const EVERY_TABLE = `SELECT (SELECT name FROM users WHERE id = $1), (SELECT id FROM users WHERE email = $2),
  (SELECT count(title) FROM posts WHERE author = $1), (SELECT id FROM posts WHERE at = $3),
  (SELECT min(id) FROM jobs WHERE run_at = 3 * $1)`;

const statements: readonly (readonly [name: string, sql: string, values: Values])[] = [
  ["a row by a unique column", "SELECT * FROM users WHERE email = $1", (n) => [email(n)]],
  ["by one of two columns", "SELECT * FROM users WHERE id = $1 OR email = $2 ORDER BY id", (n) => [n, email(n + 1)]],
  ["the posts of a user", `SELECT p.* FROM ${joined} WHERE u.email = $1 ORDER BY p.id`, (n) => [email(n)]],
  ["an optional filter", "SELECT * FROM posts WHERE ($1::int IS NULL OR author = $1) ORDER BY id LIMIT 20", (n) => [n]],
  [
    "a time range, joined",
    `SELECT * FROM ${joined} WHERE at BETWEEN $1 AND $2 ORDER BY at`,
    (n) => [minute(n), minute(n + 10)],
  ],
  ["the newest page, joined", `SELECT * FROM ${joined} ORDER BY at DESC LIMIT $1`, () => [20]],
  [
    "keyset pagination",
    "SELECT * FROM posts WHERE (at, id) > ($1, $2) ORDER BY at, id LIMIT 20",
    (n) => [minute(n), n],
  ],
  [
    "a page with counts",
    "SELECT u.id, count(p.id) FROM users u LEFT JOIN posts p ON p.author = u.id GROUP BY 1 ORDER BY 1 LIMIT 20",
    () => [],
  ],
  ["counting a whole table", "SELECT count(*) FROM posts", () => []],
  [
    "insert with a serial and a unique column",
    "INSERT INTO users (email) VALUES ($1) RETURNING email",
    (_, run) => [email(-run)],
  ],
  [
    "insert with a foreign key",
    "INSERT INTO posts VALUES ($1, $2, 'Nouveauté', $3)",
    (n, run) => [-run, n, minute(POSTS + run)],
  ],
  [
    "update from a list",
    "UPDATE posts p SET title = 'x' FROM unnest($1::int[]) v (id) WHERE p.id = v.id",
    (n) => [[n, n + 1]],
  ],
  [
    "dequeue a job",
    "WITH j AS (SELECT id FROM jobs ORDER BY run_at LIMIT 1 FOR UPDATE SKIP LOCKED) DELETE FROM jobs USING j WHERE jobs.id = j.id RETURNING j.id",
    () => [],
  ],
];

/** The first half of the runs is not counted, because V8 is still compiling the code. */
export async function applicationPart(context: PartContext): Promise<void> {
  const { own, report } = context;
  await using ours = await connectTo(own);
  await using theirs = await connectTo(await context.startPeer());
  const clients = [ours, theirs];
  for (const client of clients) for (const sql of schema.split(";")) await client.query(sql);
  await theirs.query("ANALYZE"); // autovacuum would do that soon
  const random = new Prng(1);
  const runs = Math.ceil(RUNS * Math.min(1, context.size));
  for (const [pass, tablets] of [1, TABLETS].entries()) {
    await splitInto(own, tablets);
    await settleLeaders(own, async () => {
      for (let n = 1; n <= USERS; n += 50) await ours.query(EVERY_TABLE, [n, email(n), minute(n)]);
    });
    for (const [name, sql, values] of statements) {
      const work = `application: ${name}${tablets > 1 ? `, ${tablets} tablets` : ""}`;
      await report.attempt(work, async () => {
        const times: readonly [number[], number[]] = [[], []];
        for (let run = 1; run <= runs; run++) {
          const given = values(1 + random.below(USERS), pass * runs + run);
          const results = new Set<string>();
          for (const [i, client] of clients.entries()) {
            const from = performance.now();
            const { rows, rowCount } = await client.query(sql, given);
            if (run > runs / 2) times[i]?.push(performance.now() - from);
            results.add(JSON.stringify([rowCount, rows]));
          }
          if (results.size > 1) throw new Error(`the results differ: ${[...results].join(" and ")}`);
        }
        const target = targetOf(context, 0.4, 0.2);
        report.compare({ work, unit: "ms", own: median(times[0]), peer: median(times[1]), target });
      });
    }
  }
}
