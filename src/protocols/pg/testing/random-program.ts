/**
 * Runs one random program on PostgreSQL and on Althing, and compares tags, rows and SQLSTATEs, and then the tables, by
 * scan and through each index.
 *
 * SQL does not define the order in which a statement processes its rows. So if rows violate several constraints, any of
 * these errors is correct. ALTER TABLE and EXECUTE are often invalid in two ways, so any rejection is correct for them.
 * The same holds for a row that violates both a constraint and a policy.
 */
import pg from "pg";
import { Prng } from "../../../base/prng.ts";
import { AlterationGenerator } from "./random-alterations.ts";
import { StatementGenerator, type TableShape, valuesOf } from "./random-statements.ts";

const SHAPES = `
select json_build_object('name', n.nspname || '.' || c.relname,
  'parent', (select relnamespace::regnamespace || '.' || relname from pg_inherits join pg_class on oid = inhparent where inhrelid = c.oid),
  'root', pg_partition_root(c.oid), 'bound', pg_get_expr(relpartbound, c.oid), 'partitionKey', pg_get_partkeydef(c.oid), 'hasRowSecurity', relrowsecurity,
  'columns', (select json_agg(json_build_object('name', attname, 'type', typname, 'isGenerated', attgenerated <> '', 'isNotNull', attnotnull,
      'hasSequence', attidentity <> '' or exists (select from pg_attrdef where adrelid = c.oid and adnum = attnum and pg_get_expr(adbin, adrelid) ~ 'nextval')) order by attnum)
    from pg_attribute join pg_type t on t.oid = atttypid where attrelid = c.oid and attnum > 0),
  'constraints', array(select conname from pg_constraint where conrelid = c.oid and (contype <> 'f' or conparentid = 0) order by 1),
  'indexes', array(select json_build_object('name', relname, 'isUnique', indisunique, 'isDeferrable', not indimmediate, 'where', pg_get_expr(indpred, indrelid),
      'parts', array(select pg_get_indexdef(indexrelid, k, true) from generate_series(1, indnkeyatts) k),
      'type', (select typname from pg_attribute join pg_type t on t.oid = atttypid where attrelid = indexrelid and attnum = 1))
    from pg_index join pg_class i on i.oid = indexrelid where indrelid = c.oid order by relname)), replace(relkind::text, 'p', 'r')
from pg_class c join pg_namespace n on n.oid = relnamespace where nspname in ('public', 'other') and relkind in ('r', 'p', 'v', 'S') order by nspname, relname`;

/** What a migration may have added or removed. Only PostgreSQL has a foreign key for each referenced partition. */
const INVENTORY = `with r as (select oid, relname from pg_class where relnamespace::regnamespace::text in ('public', 'other') and relkind in ('r', 'p', 'v'))
  select relname, concat_ws(' ', attname, format_type(atttypid, atttypmod), attnotnull, atthasdef, attgenerated) from r join pg_attribute on attrelid = r.oid where attnum > 0 and not attisdropped
  union all select relname, concat_ws(' ', contype, case contype when 'c' then conname::text else conkey::text end, convalidated) from r join pg_constraint on conrelid = r.oid where contype <> 'f' or conparentid = 0
  union all select relname, concat_ws(' ', indkey, indisunique, indisvalid) from r join pg_index on indrelid = r.oid
  union all select relname, polname::text from r join pg_policy on polrelid = r.oid
  union all select relname, tgname::text from r join pg_trigger on tgrelid = r.oid where not tgisinternal`;

interface Outcome {
  /** The SQLSTATE, or the tags and the sorted rows. */
  readonly text: string;
  readonly error?: pg.DatabaseError;
}

/** `pg` lets a query respond to the server's request for COPY data. */
class CopyQuery extends pg.Query {
  lines = "";

  handleCopyInResponse(connection: { sendCopyFromChunk(chunk: Buffer): void; endCopyFrom(): void }): void {
    connection.sendCopyFromChunk(Buffer.from(this.lines));
    connection.endCopyFrom();
  }
}

async function outcomeOf(client: pg.Client, text: string, lines = ""): Promise<Outcome> {
  const { promise, resolve, reject } = Promise.withResolvers<pg.QueryResult | pg.QueryResult[]>();
  const query = new CopyQuery(text);
  query.lines = lines;
  client.query(query).on("end", resolve).on("error", reject);
  try {
    const results = [await promise].flat();
    const formatted = results.map(
      ({ command, rowCount, rows }) =>
        `${command} ${rowCount} ${rows
          .map((row) => JSON.stringify(row))
          .sort()
          .join("")}`,
    );
    return { text: formatted.join("\n") };
  } catch (error) {
    if (error instanceof pg.DatabaseError) return { text: error.code ?? "", error };
    throw error;
  }
}

/**
 * Statements that PostgreSQL rejects and Althing may accept. Althing gets another failing statement instead, so both
 * transactions stay in the same state.
 */
const postgresOnlyErrors: readonly (readonly [sqlState: string, statement: RegExp, message?: RegExp])[] = [
  // A duplicate in the middle of an UPDATE; Althing checks at the end
  ["23505", /^(with|update|execute|delete)|do update/],
  ["23503", /^with/], // a child that a cascade of the same statement removes later
  ["42601", /^(with|update|execute|delete)|do update/, /^multiple assignments/], // by a foreign key with a column twice
  ["55006", /^(alter|create|drop|truncate)/], // PostgreSQL also queues deferred checks that cannot fail
  ["42883", /^alter table .* type /], // a literal in a check or an index keeps the old type of its column
  ["XX000", /^alter table .* type mood/], // PostgreSQL's bug with an enum in a foreign key
  // These commands fail only for a partitioned table
  ["42703", /add (\w) .*, alter \1 set not null|alter (\w) drop .*, drop \2\b/, /of relation/],
  ["0A000", /drop expression/, /must be applied to child tables/], // fails only with several levels of partitions
  ["0A000", /^/, /^(invalid ON UPDATE|moving row to another)/], // Althing may report a constraint of the partition
];

const isAboutRows = ({ error }: Outcome): boolean => /^(2[123]|55000)/.test(error?.code ?? "");

const isRejection = ({ error }: Outcome): boolean => error !== undefined && error.code !== "XX000";

/** Also a rename with pending deferred checks, and an operator or a literal that does not fit a column's new type. */
const isUnsupported = (sql: string, { text }: Outcome): boolean =>
  text === "0A000" ||
  (text === "55006" && /rename|set schema/.test(sql)) ||
  (/42883|22P02/.test(text) && / type /.test(sql));

function difference(sql: string, theirs: Outcome, ours: Outcome): Error {
  const show = ({ text, error }: Outcome) => `${text} ${error?.message ?? ""}`;
  return new Error(`${sql}\n  PostgreSQL: ${show(theirs)}\n  Althing:    ${show(ours)}`);
}

export class RandomProgram {
  /** The statements run so far, as a script. */
  readonly script: string[] = [];
  /** The outcomes of `migrate`. Only Althing has rejected the `unsupported` migrations. */
  readonly counts = { done: 0, failed: 0, unsupported: 0 };
  readonly #ours: pg.Client;
  readonly #theirs: pg.Client;
  readonly #random: Prng;
  readonly #generator: StatementGenerator;
  #views: readonly string[] = [];
  #sequences: readonly string[] = [];
  #state: "idle" | "open" | "failed" = "idle";

  /** Both databases are empty, and the clients leave values as text. */
  constructor(seed: number, ours: pg.Client, theirs: pg.Client) {
    this.#ours = ours;
    this.#theirs = theirs;
    this.#random = new Prng(seed);
    this.#generator = new StatementGenerator(this.#random);
  }

  /** Throws at the first difference. */
  async play(steps: number): Promise<void> {
    const generator = this.#generator;
    await this.#both("create schema other; create type mood as enum ('b', 'a', '1'); set search_path = public, other");
    for (const name of ["t", "u", "v"]) await this.#ddl(generator.createTable(name));
    for (let i = this.#random.between(1, 7); i > 0 && generator.tables.length > 0; i--)
      await this.#ddl(generator.rule());
    const ddlChance = this.#random.pick([0.02, 0.1, 0.4]);
    for (let i = 0; i < steps; i++) {
      if (this.#state === "failed" || this.#random.chance(0.1)) await this.#control();
      else if (generator.tables.length === 0) await this.#ddl(generator.createTable());
      else if (this.#random.chance(ddlChance)) await this.#ddl(generator.ddl());
      else await this.#change();
      if (this.#state !== "failed" && i % 20 === 19) await this.#compareIndexes();
    }
  }

  /** As `play`, with the migrations of `AlterationGenerator`. Policies apply to the role `reader`. */
  async migrate(steps: number, reader: string): Promise<void> {
    const [random, generator] = [this.#random, this.#generator];
    const alterations = new AlterationGenerator(random, generator);
    await this.#both(`create role ${reader}; ${AlterationGenerator.setup}`);
    for (const name of ["t", "u", "v"]) await this.#ddl(alterations.createTable(name));
    for (let i = 0; i < steps; i++) {
      if (this.#state === "failed" || random.chance(0.08)) await this.#control();
      const roots = generator.tables.filter(({ parent }) => parent === null);
      if (this.#state === "failed" || roots.length === 0) continue;
      if (i < 4) await this.#ddl(alterations.dependent());
      else await this.#migration(alterations.migration());
      await this.#readSchema();
      await this.#compare([
        INVENTORY,
        ...generator.tables
          .filter((it) => it.hasRowSecurity)
          .map(({ name }) => `set role ${reader}; table ${name}; reset role`),
      ]);
      if (i % 3 === 2) await this.#compareIndexes();
      for (const table of generator.tables.filter(({ parent }) => parent === null)) {
        const [isRestricted, insert] = [table.hasRowSecurity && random.chance(0.5), alterations.insert(table)];
        await this.#guarded(() => this.#both(isRestricted ? `set role ${reader}; ${insert}; reset role` : insert));
      }
      if (generator.tables.length > 0) await this.#guarded(() => this.#change());
      await this.#compare(["delete from fixed.log returning entry"]);
    }
  }

  /** A migration that only Althing rejects is rolled back on PostgreSQL, so it must have changed nothing. */
  async #migration(sql: string): Promise<void> {
    const isIdle = this.#state === "idle";
    await this.#guarded(async () => {
      if (isIdle) await this.#theirs.query("begin");
      const [theirs, ours] = await this.#run(sql);
      const isDone = theirs.error === undefined && !isUnsupported(sql, ours);
      this.counts[isDone ? "done" : theirs.error === undefined ? "unsupported" : "failed"]++;
      if (isIdle) await this.#theirs.query(isDone ? "commit" : "rollback");
      else if (!isDone) this.#state = "failed";
      if (isDone ? ours.text !== theirs.text : !isRejection(ours)) throw difference(sql, theirs, ours);
    });
  }

  /** Keeps a failure from ending the transaction. */
  async #guarded(run: () => Promise<unknown>): Promise<void> {
    if (this.#state === "failed") return;
    const isOpen = this.#state === "open";
    if (isOpen) await this.#both("savepoint step");
    await run();
    if (isOpen && this.#state !== "open" && (await this.#both("rollback to step"))) this.#state = "open";
  }

  async #both(sql: string, lines?: string): Promise<boolean> {
    const [theirs, ours] = await this.#run(sql, lines);
    const isEitherRight = /^(alter table|execute|set role \w+; insert)/.test(sql) ? isRejection : isAboutRows;
    if (ours.text !== theirs.text && !(isEitherRight(ours) && isEitherRight(theirs)))
      throw difference(sql, theirs, ours);
    return theirs.error === undefined;
  }

  /** Returns the outcomes on PostgreSQL and on Althing. */
  async #run(sql: string, lines?: string): Promise<readonly [Outcome, Outcome]> {
    const theirs = await outcomeOf(this.#theirs, sql, lines);
    const isSkipped = postgresOnlyErrors.some(
      ([code, statement, message = /^/]) =>
        theirs.text === code && statement.test(sql) && message.test(theirs.error?.message ?? ""),
    );
    const ours = await outcomeOf(this.#ours, isSkipped ? "select 1 / 0" : sql, lines);
    this.script.push(
      `${sql};${lines === undefined ? "" : ` -- ${JSON.stringify(lines)}`}${ours.error === undefined ? "" : ` -- ${theirs.error?.code ?? ours.text}`}`,
    );
    if (theirs.error !== undefined && this.#state === "open") this.#state = "failed";
    return [theirs, isSkipped ? theirs : ours];
  }

  /** Compares the results of queries that the script does not need. */
  async #compare(queries: readonly string[]): Promise<void> {
    for (const sql of queries) if (this.#state !== "failed" && (await this.#both(sql))) this.script.pop();
  }

  async #compareTables(): Promise<void> {
    await this.#compare([this.#generator.tables.map(({ name }) => `table ${name}`).join("; ")]);
  }

  async #compareIndexes(): Promise<void> {
    await this.#compare(this.#views.map((name) => `table ${name}`));
    for (const { name, indexes } of this.#generator.tables)
      for (const { parts, where, type } of indexes) {
        const tests = [`in (${valuesOf(type).join(", ")})`, "is null"];
        await this.#compare(
          tests.map((test) => `select * from ${name} where (${parts[0]}) ${test} and ${where ?? "true"}`),
        );
      }
  }

  async #readSchema(): Promise<void> {
    if (this.#state === "failed") return;
    const { rows } = await this.#theirs.query<[string, string]>({ text: SHAPES, rowMode: "array" });
    const of = (kind: string): TableShape[] =>
      rows.filter((row) => row[1] === kind).map(([json]) => JSON.parse(json) as TableShape); // built by SHAPES
    this.#generator.tables = of("r");
    this.#views = of("v").map(({ name }) => name);
    this.#sequences = of("S").map(({ name }) => name);
    await this.#compareTables();
  }

  async #ddl(sql: string): Promise<void> {
    if (await this.#both(sql)) await this.#readSchema();
  }

  async #change(): Promise<void> {
    const [random, generator] = [this.#random, this.#generator];
    // How many sequence values a statement consumes before it fails depends on its execution order.
    if (this.#sequences.length > 0)
      await this.#both(
        `select ${this.#sequences.map((name) => `setval('${name}', ${random.between(1, 4)})`).join(", ")}`,
      );
    const isGuarded = this.#state === "open" && random.chance(0.8);
    if (isGuarded) await this.#both("savepoint guard");
    const name = `p${random.below(3)}`;
    if (random.chance(0.04)) await this.#both(...generator.copy());
    else if (random.chance(0.1)) {
      const known = await this.#theirs.query(`select from pg_prepared_statements where name = '${name}'`);
      await this.#both(
        known.rowCount === 0
          ? `prepare ${name} as ${generator.prepared()}`
          : `execute ${name} ('${random.between(1, 2)}')`,
      );
    } else await this.#both(generator.change());
    if (isGuarded && this.#state === "failed" && (await this.#both("rollback to guard"))) this.#state = "open";
    await this.#compareTables();
  }

  async #control(): Promise<void> {
    const inside = [
      "savepoint s",
      "savepoint s",
      "release s",
      "set constraints all deferred",
      "set constraints all immediate",
    ];
    const ends = ["commit", "commit", "rollback", "rollback to s"];
    const choices = {
      idle: ["begin", "begin; savepoint s"],
      open: [...inside, ...ends],
      failed: [...ends, "rollback to s"],
    };
    const sql = this.#random.pick(choices[this.#state]);
    const isDone = await this.#both(sql);
    if (sql === "commit" || sql === "rollback") this.#state = "idle";
    else if (isDone) this.#state = "open";
    await this.#readSchema();
  }
}
