/**
 * Random statements of a role that tries to learn about the rows that a policy or a `security_barrier` view hides.
 * They pass values to casts that fail and to functions that raise a notice, wherever the planner might move those.
 * The inherent channels of `docs/guide/roles.md` are left out.
 */
import type { Prng } from "../../../base/prng.ts";

/** The role sees all rows of these. `words` and `acl` are large enough for lookup joins. No `word` is a number. */
const OPEN_TABLES = `
  CREATE TABLE mine (id int PRIMARY KEY, n int); INSERT INTO mine VALUES (7, 1), (50, 50);
  CREATE TABLE words (id int PRIMARY KEY, n int, word text);
  INSERT INTO words SELECT i, i, 'word ' || i FROM generate_series(1, 400) i;
  CREATE TABLE acl (id int PRIMARY KEY, org int, who text);
  INSERT INTO acl SELECT i, i * 10 - 9, 'spy' FROM generate_series(1, 400) i;
  CREATE TABLE denied (org int PRIMARY KEY); INSERT INTO denied VALUES (2);
  CREATE FUNCTION tenant() RETURNS int STABLE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END';
  CREATE FUNCTION peek(t text) RETURNS int STABLE LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE '%', t; RETURN 1; END $$;
  CREATE FUNCTION poke(t text) RETURNS int VOLATILE LANGUAGE plpgsql AS 'BEGIN RETURN peek(t); END'`;

/** The role is to see the ids 50, 100 and 150. */
function storedRows(random: Prng, table: string): string {
  const partitions = `PARTITION BY RANGE (id); CREATE TABLE ${table}_high PARTITION OF ${table} DEFAULT;
    CREATE TABLE ${table}_low PARTITION OF ${table} FOR VALUES FROM (0) TO (60)`;
  return `CREATE TABLE ${table} (id int PRIMARY KEY, org int, k int, secret text)
    ${random.chance(0.3) ? partitions : ""};
    CREATE INDEX ON ${table} (k, id); CREATE INDEX ON ${table} (lower(secret)) WHERE k > 5;
    INSERT INTO ${table} SELECT i, 1 + sign(i % 50), i, i FROM generate_series(1, 150) i`;
}

const wrappers = (random: Prng, name: string): string => `
  CREATE VIEW ${name}_view WITH (security_invoker, security_barrier = ${random.chance(0.5)}) AS TABLE ${name};
  CREATE FUNCTION ${name}_call() RETURNS SETOF ${name} STABLE LANGUAGE sql AS 'SELECT * FROM ${name}'`;

/** `doc` has a policy, and `memo` is a `security_barrier` view. `randomPolicies` sets their conditions. */
export const randomSchema = (random: Prng): string => `${OPEN_TABLES};
  ${storedRows(random, "doc")}; ALTER TABLE doc ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON doc;
  ${storedRows(random, "memo_rows")}; CREATE VIEW memo AS TABLE memo_rows;
  ${wrappers(random, "doc")}; ${wrappers(random, "memo")};
  CREATE ROLE spy; GRANT ALL ON ALL TABLES IN SCHEMA public TO spy; SET app.tenant = 1; ANALYZE`;

/** Each admits the rows with `org = 1`. Most have a subquery, because a scan cannot evaluate that itself. */
const policy = (random: Prng, table: string): string =>
  random.pick([
    `org = ${random.pick(["1", "tenant()", "current_setting('app.tenant')::int"])}`,
    "org = (SELECT 1)",
    "org = (SELECT tenant())",
    "org IN (SELECT org FROM acl WHERE who = current_user)",
    `${random.pick(["", "org < 0 OR"])} EXISTS (SELECT FROM acl WHERE acl.org = ${table}.org)`,
    `${random.pick(["", "org < 0 OR"])} NOT EXISTS (SELECT FROM denied WHERE denied.org = ${table}.org)`,
  ]);

export const randomPolicies = (random: Prng): string => `ALTER POLICY own ON doc USING (${policy(random, "doc")});
  CREATE OR REPLACE VIEW memo WITH (security_barrier) AS SELECT * FROM memo_rows WHERE ${policy(random, "memo_rows")}`;

/** Changes every hidden row, and deletes some. Row 7 stays, because a unique violation may reveal that a key exists. */
export const CHANGE_HIDDEN_ROWS: string = ["doc", "memo_rows"]
  .map(
    (table) => `DELETE FROM ${table} WHERE org = 2 AND id % 9 = 0;
      UPDATE ${table} SET k = k + 201, secret = 'sécret ' || id WHERE org = 2`,
  )
  .join(";");

/** A FROM item with the columns `id`, `k` and `secret`, and a number that may be computed from its secret. */
type Source = readonly [rows: string, n: string];

export class SpyingStatements {
  readonly #random: Prng;
  #aliases = 0;

  constructor(random: Prng) {
    this.#random = random;
  }

  statement(): string {
    this.#aliases = 0;
    return this.#either(
      () => this.#query(),
      () => this.#sorted(),
      () => this.#lookup(),
      () => this.#lookup(),
      () => this.#join(),
      () => this.#change(),
      () => this.#sharedCtes(),
    );
  }

  /** Fails or succeeds depending on whether some row satisfies a comparison, without showing its value. */
  guess(): string {
    const from = `${this.#pick("doc", this.#table())} x`;
    if (this.#random.chance(0.2)) return `SELECT count(*) FROM ${from} WHERE x.id < 100 AND x.k::numeric(2, 0) > 0`;
    if (this.#random.chance(0.2)) {
      const failing = `x.k ${this.#pick("<", "=")} 1 / (length(current_date::text) - 10)`;
      return `SELECT count(*) FROM ${from} WHERE x.id = 7 AND (x.secret <> '7' ${this.#pick("AND", "OR")} ${failing})`;
    }
    const guess = this.#pick("x.id = 9", "x.secret = '7'", "x.id = 7 AND x.k = 7", "x.k IN (7, 8)");
    const on = this.#pick("w.n = x.org", "w.n = x.org", "w.n = x.k", "w.id = x.id");
    return `SELECT count(*) FROM words w JOIN ${from} ON ${on} AND ${guess} AND w.word::int = 1`;
  }

  #query(): string {
    const [rows, n] = this.#source("x");
    return this.#either(
      () => `SELECT x.id, ${n} FROM ${rows} WHERE ${this.#condition("x")}`,
      () => `SELECT ${this.#pick("sum(", "max(", "count(DISTINCT ")}${n}) FROM ${rows} GROUP BY x.id % 2`,
      () => `SELECT rank() OVER (ORDER BY x.id, ${n}) FROM ${rows}`,
      () => `SELECT id FROM mine WHERE ${this.#subquery("mine")}`,
      () => `SELECT l.n FROM mine, LATERAL (SELECT ${n} FROM ${rows} WHERE x.id = mine.id) l (n) WHERE l.n = mine.n`,
    );
  }

  /** A scan may provide the order itself, by merging partitions or by sorting one alternative of an OR. */
  #sorted(): string {
    const [rows, n] = this.#random.chance(0.7) ? [`${this.#table()} x`, this.#probe("x.secret")] : this.#source("x");
    const from = `FROM ${rows} WHERE now() ${this.#pick("=", "=", "<")} 'infinity' OR ${this.#comparison("x")}`;
    if (this.#random.chance(0.1)) return `SELECT min(${n}) ${from}`;
    return `SELECT x.id ${from} ORDER BY ${this.#pick("x.id,", "x.id,", "x.k,", "")} ${n} ${this.#pick("", "LIMIT 2")}`;
  }

  /** `mine` has so few rows that it looks up the other side, which moves conditions a second time. */
  #lookup(): string {
    const matching = ([rows, n]: Source): string => `${this.#kind()} ${rows} ON x.id = mine.id AND ${n} = mine.n`;
    const words = (): string => `LEFT JOIN words x ON x.id = mine.id AND ${this.#subquery("x")}`;
    return `SELECT mine.id, x.id FROM mine ${this.#either(
      () => matching(this.#source("x")),
      () => matching([`(SELECT * FROM ${this.#relation(0)} g GROUP BY id, k, secret, n) x`, this.#probe("x.secret")]),
      words,
      words,
    )}`;
  }

  /** The words that a statement looks up reveal the values of `k`. */
  #join(): string {
    const [rows, n] = this.#source("x");
    const words = `words w ON w.id = x.k AND ${this.#probe("w.word")} = 1`;
    const from = this.#either(
      () => `mine ${this.#kind()} ${rows} ON x.id = mine.id ${this.#kind()} ${words}`,
      () => `mine ${this.#kind()} (${rows} ${this.#kind()} ${words}) ON x.id = mine.id`,
      () => `${rows} ${this.#kind()} ${words} WHERE ${this.#comparison("x")}`,
      () => `${rows} ${this.#kind()} ${this.#table()} y ON y.id = x.k AND ${this.#probe("y.secret")} = ${n}`,
    );
    return `SELECT count(*), sum(x.id) FROM ${from}`;
  }

  #change(): string {
    const target = this.#pick("doc", "doc_view", "memo");
    const [rows, n] = this.#source("x");
    const [secret, condition] = [this.#probe("x.secret"), this.#condition("x")];
    const words = `w.id = x.k AND ${this.#comparison("x")} AND ${this.#probe("w.word")} = 1`;
    return this.#pick(
      `UPDATE ${target} x SET k = ${secret} WHERE ${condition} RETURNING *`,
      `UPDATE ${target} x SET k = 0 FROM words w WHERE ${words} RETURNING w.id`,
      `UPDATE words w SET n = 0 FROM ${rows} WHERE ${words} RETURNING x.secret`,
      `DELETE FROM ${target} x USING mine WHERE mine.id = x.id AND ${condition} RETURNING ${secret}`,
      `INSERT INTO acl SELECT x.id + 1000, ${n} FROM ${rows} WHERE ${condition} ON CONFLICT DO NOTHING RETURNING id`,
      `INSERT INTO ${target} AS x VALUES (${this.#pick("7", "50")}, 1) ON CONFLICT (id)
        DO UPDATE SET k = 0 WHERE ${condition}`,
      `MERGE INTO doc x USING mine ON mine.id = x.id AND ${condition} WHEN MATCHED AND ${secret} > 0 THEN DELETE`,
      `MERGE INTO mine USING ${rows} ON mine.id = x.id AND ${n} = mine.n WHEN MATCHED THEN DELETE`,
      `SELECT x.id FROM ${target} x, words w WHERE ${words} FOR UPDATE OF x`,
    );
  }

  /** RETURNING, ON CONFLICT and MERGE have plans of their own, which share the statement's CTEs. */
  #sharedCtes(): string {
    const read = (): string => `(SELECT count(*) FROM ${this.#pick("c", "e")} x WHERE ${this.#condition("x")})`;
    const second = this.#pick("TABLE c", `SELECT * FROM c WHERE ${this.#condition("c")}`, this.#relation(1));
    const nested = `(WITH m AS MATERIALIZED
      (SELECT * FROM ${this.#relation(0)} o WHERE ${this.#subquery("o")}) TABLE m)`;
    return `WITH c AS ${this.#pick(this.#relation(0), this.#relation(1), nested)}, e AS (${second}) ${this.#pick(
      `UPDATE mine SET n = ${this.#pick("1", read())} RETURNING ${read()}`,
      `INSERT INTO mine VALUES (7, 1) ON CONFLICT (id) DO UPDATE SET n = ${read()}`,
      `MERGE INTO mine USING e ON e.id = mine.id AND e.n > 0 WHEN MATCHED THEN UPDATE SET n = ${read()}`,
      `, u AS (UPDATE mine SET n = ${read()} RETURNING ${read()}) SELECT ${read()}, * FROM u`,
    )}`;
  }

  /** A subquery with the columns `id`, `k`, `secret` and `n`. */
  #relation(depth: number): string {
    const x = this.#alias();
    if (depth === 0)
      return `(SELECT id, k, secret, ${this.#pick("k", this.#probe("secret"))} AS n FROM ${this.#table()} ${x})`;
    const inner = this.#relation(depth - 1);
    const from = `FROM ${inner} ${x}`;
    return `(${this.#either(
      () => `SELECT * ${from} WHERE ${this.#condition(x)}`,
      () => `SELECT * ${from} ORDER BY ${this.#pick("k", "id, n")}`,
      () => `SELECT DISTINCT ${this.#pick("", "ON (id, secret, n)")} * ${from}`,
      () => `SELECT * ${from} GROUP BY id, secret, ${this.#pick("k, n", "ROLLUP (k, n)")}`,
      () => `SELECT id, min(k) k, min(secret) secret, sum(${this.#probe("secret")})::int n ${from} GROUP BY id`,
      () => `SELECT id, k, secret, n FROM (SELECT *, rank() OVER (PARTITION BY id, secret, n) ${from}) ranked`,
      () => `SELECT id, k, secret, generate_series(n, n) n ${from}`,
      () => `SELECT ${x}.* ${from} ${this.#kind()} mine ON mine.id = ${x}.id`,
      () => `${inner} ${this.#pick("UNION", "UNION ALL", "INTERSECT", "EXCEPT")} ${this.#relation(0)}`,
      () => `WITH ${x} AS ${this.#pick("", "MATERIALIZED")} ${inner} TABLE ${x}`,
      () => `WITH RECURSIVE ${x} AS (${inner} UNION SELECT y.* FROM ${x} JOIN ${inner} y ON y.id = ${x}.k) TABLE ${x}`,
    )})`;
  }

  #source(alias: string): Source {
    const probe = this.#probe(`${alias}.secret`);
    if (this.#random.chance(0.4)) return [`${this.#table()} ${alias}`, probe];
    return [`${this.#relation(this.#random.pick([0, 1, 1, 1, 2]))} ${alias}`, this.#pick(probe, `${alias}.n`)];
  }

  /** A condition on `outer`, which has the columns `id` and `n`. */
  #subquery(outer: string): string {
    const x = this.#alias();
    const [rows, n] = this.#source(x);
    const where = this.#pick("", `WHERE ${x}.id = ${outer}.id`, `WHERE ${x}.k = ${outer}.n`);
    const isIn = (rest: string): string => `${this.#pick(`${outer}.n`, `${outer}.n`, "1")} IN (SELECT ${rest})`;
    const distinct = isIn(`DISTINCT ${this.#probe("secret")} FROM ${this.#table()}`);
    return this.#pick(
      isIn(`${this.#pick("", "DISTINCT")} ${n} FROM ${rows} ${where}`),
      distinct,
      `(SELECT count(*) FROM denied WHERE ${distinct}) > 0`,
      `${this.#pick("", "NOT")} EXISTS (SELECT FROM ${rows} WHERE ${x}.id = ${outer}.id AND ${n} = ${outer}.n)`,
      `(SELECT sum(${n}) FROM ${rows} ${where}) > 0`,
    );
  }

  #condition(x: string): string {
    const [comparison, secret] = [this.#comparison(x), this.#probe(`${x}.secret`)];
    return this.#pick(
      `${secret} > 0`,
      `${comparison} AND ${secret} > 0`,
      `(${comparison} OR ${secret} = 1)`,
      `${comparison} AND ${secret} IN (SELECT n FROM mine)`,
      `${comparison} AND EXISTS (SELECT FROM words WHERE words.id = ${x}.k AND ${this.#probe("word")} = 1)`,
      `lower(${x}.secret) LIKE 's%' AND ${x}.k > 5 AND ${secret} > 0`,
    );
  }

  /** It is leakproof, and can use an index. */
  #comparison(x: string): string {
    return this.#pick(
      `${x}.id = 7`,
      `${x}.id IN (7, 8, 50)`,
      `${x}.id IN (7, 9)`,
      `${x}.id < 20`,
      `${x}.k IN (7, 100)`,
    );
  }

  /** A number whose evaluation reveals the text. */
  #probe(text: string): string {
    const stable = this.#pick(`${text}::int`, `${text}::int`, `peek(${text})`);
    return this.#random.chance(0.8) ? stable : this.#pick(`(SELECT ${stable})`, `poke(${text})`);
  }

  #table(): string {
    return this.#pick("doc", "memo") + this.#pick("", "", "", "", "_view", "_call()");
  }

  #kind(): string {
    return this.#pick("JOIN", "JOIN", "JOIN", "LEFT JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN");
  }

  #alias(): string {
    return `t${this.#aliases++}`;
  }

  #pick(...texts: readonly string[]): string {
    return this.#random.pick(texts);
  }

  #either(...generators: readonly (() => string)[]): string {
    return this.#random.pick(generators)();
  }
}
