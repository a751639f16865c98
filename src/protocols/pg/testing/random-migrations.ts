/**
 * Random definitions that store SQL, and random migrations of the objects that they use. All names come from small
 * pools, so they collide and are reused. The generator has no model: it reads the objects from PostgreSQL's catalog.
 */
import type { Prng } from "../../../base/prng.ts";

const SCHEMAS = ["public", "s", '"é"', '"S 2"'];
const NAMES = ["t", "u", "v", "w", "a", "f", '"Größe"', '"表"', '"q""t"'];
const COLUMNS = ["a", "b", "c", "d", "t", '"Ñ"'];
const FUNCTIONS = ["f", "g", "h", "t", "a", '"Ж"', "upper"];
const LABELS = ["x", "y", "z", "ü z", "1"];

interface Column {
  readonly name: string;
  readonly type: string;
  /** A valid value, as a literal. */
  readonly sample: string;
  readonly isGenerated?: boolean;
  /** Whether a check, an index or a default is attached to it. */
  readonly isConstrained?: boolean;
}

export interface Described {
  readonly kind: "table" | "view" | "materialized view" | "type" | "enum" | "domain" | "function" | "schema";
  /** Quoted, as are all names. */
  readonly name: string;
  readonly qualified: string;
  readonly isVisible: boolean;
  /** The columns, attributes or parameters. An enum has its labels as samples. */
  readonly columns: readonly Column[];
  /** The relation whose rows a function returns. */
  readonly returns: string | null;
}

const FLAGS = `'isGenerated', attgenerated <> '', 'isConstrained', exists (select from pg_depend
  where refclassid = 'pg_class'::regclass and refobjid = r.oid and refobjsubid = attnum and deptype = 'a'),`;

const column = (name: string, type: string, number: string, more = ""): string => `json_build_object(${more}
  'name', quote_ident(${name}), 'type', format_type(${type}, null), 'sample', quote_literal(coalesce(
    (select min(enumlabel::text) from pg_enum where enumtypid = ${type}),
    (select '(' || string_agg(case when p.atttypid < 100 then p.attnum::text else '' end, ',' order by p.attnum) || ')'
      from pg_type y join pg_attribute p on attrelid = typrelid
      where y.oid = ${type} and p.attnum > 0 and not p.attisdropped),
    ${number}::text)))`;

/** Returns each `Described` as JSON. */
export const DESCRIBE = `select json_build_object('kind', kind, 'name', quote_ident(name), 'isVisible', visible,
    'qualified', format('%I.%I', nspname, name), 'columns', coalesce(columns, '[]'), 'returns', returns) from (
  select oid, relnamespace, relname, pg_table_is_visible(oid), case relkind
      when 'r' then 'table' when 'v' then 'view' when 'm' then 'materialized view' else 'type' end,
    (select json_agg(${column("c.attname", "c.atttypid", "c.attnum", FLAGS)} order by attnum) from pg_attribute c
      where attrelid = r.oid and attnum > 0 and not attisdropped), null
    from pg_class r where relkind in ('r', 'v', 'm', 'c')
  union all select oid, typnamespace, typname, pg_type_is_visible(oid),
    case typtype when 'e' then 'enum' else 'domain' end,
    (select json_agg(json_build_object('sample', quote_literal(enumlabel)) order by enumsortorder) from pg_enum
      where enumtypid = e.oid), null
    from pg_type e where typtype in ('e', 'd')
  union all select oid, pronamespace, proname, pg_function_is_visible(oid), 'function',
    (select json_agg(${column("'a'", "it", "1")}) from unnest(proargtypes) it),
    case when proretset then prorettype::regtype::text end
    from pg_proc where prorettype <> 'trigger'::regtype
  union all select oid, oid, nspname, true, 'schema', null, null from pg_namespace
) o(id, schema, name, visible, kind, columns, returns) join pg_namespace n on n.oid = schema
where id > 16383 and nspname <> 'fixed' or kind = 'schema' and nspname = 'public' order by id`;

/** Lists what a DROP may have removed. Both servers run it. */
export const INVENTORY = `select relname::text from pg_class where relkind in ('r', 'v', 'm', 'i') and relnamespace in
    (select oid from pg_namespace where nspname !~ '^(pg_|information_schema)')
  union all select polname::text from pg_policy union all select tgname::text from pg_trigger
  union all select conname::text from pg_constraint where conname ~ '^k[0-9]'`;

const isBuiltin = (type: string): boolean => /^(integer|bigint|text)$/.test(type);
const samplesOf = ({ columns }: Described): string =>
  columns.map(({ sample, isGenerated }) => (isGenerated === true ? "default" : sample)).join(", ");
const typedSamplesOf = ({ columns }: Described): string =>
  columns.map(({ sample, type }) => `${sample}::${type}`).join(", ");
const signatureOf = ({ columns }: Described): string => `(${columns.map(({ type }) => type).join(", ")})`;

/** Statements that evaluate all stored SQL. Each runs in a transaction that is rolled back. */
export function probesOf(objects: readonly Described[], reader: string): readonly string[] {
  const tables = objects.filter(({ kind }) => kind === "table").map(({ qualified }) => `table ${qualified}`);
  return objects.flatMap((object) => {
    const { kind, qualified, columns } = object;
    const rows = `select to_json(r.*)::text from ${qualified} r`;
    if (kind === "view") return [rows];
    // PostgreSQL refreshes with this search path, and Althing with that of the session.
    if (kind === "materialized view")
      return [`set local search_path = pg_catalog, pg_temp; refresh materialized view ${qualified}; ${rows}`];
    if (kind === "domain") return [`select 'probe'::${qualified}`];
    if (kind === "function") {
      const call = `select ${qualified}(${typedSamplesOf(object)})`;
      // These change rows. PostgreSQL does not evaluate the expressions of indexes that an UPDATE leaves as they are.
      return [columns.length === 0 ? ["set local client_min_messages = warning", call, ...tables].join("; ") : call];
    }
    if (kind !== "table") return [];
    return [
      `insert into ${qualified} default values; insert into ${qualified} values (${samplesOf(object)}); ${rows}`,
      `set local role ${reader}; ${rows}`,
    ];
  });
}

export class MigrationGenerator {
  readonly #random: Prng;
  #objects: readonly Described[] = [];
  #count = 0;

  constructor(random: Prng) {
    this.#random = random;
  }

  /** `fixed.seen` reports a value in a notice, which shows what a check, an index or a trigger has computed. */
  static setup(reader: string): readonly string[] {
    return [
      `create role ${reader}; alter default privileges grant select on tables to public`,
      `alter default privileges grant usage on schemas to public`,
      'create schema s; create schema "é"; create schema fixed',
      `create function fixed.seen(k int, v text) returns text immutable language plpgsql
        as $$ begin raise notice 'seen % %', k, v; return v; end $$`,
      "create function fixed.pass() returns trigger language plpgsql as $$ begin return new; end $$",
      "set search_path = s, public",
    ];
  }

  /** The statement may be invalid. */
  next(objects: readonly Described[], isMigration: boolean): string {
    this.#objects = objects;
    this.#count++;
    if (this.#all("table").length < 2) return this.#table();
    return isMigration ? this.#migration() : this.#definition();
  }

  #all(...kinds: readonly Described["kind"][]): readonly Described[] {
    return this.#objects.filter(({ kind }) => kinds.includes(kind));
  }

  /** Falls back to a table. */
  #any(...kinds: readonly Described["kind"][]): Described {
    const found = this.#all(...kinds);
    return this.#random.pick(found.length > 0 ? found : this.#all("table"));
  }

  #one(...choices: readonly (() => string)[]): string {
    return this.#random.pick(choices)();
  }

  #name({ isVisible, name, qualified }: Described): string {
    return isVisible && this.#random.chance(0.8) ? name : qualified;
  }

  #schema(): string {
    return this.#random.pick(this.#all("schema"))?.name ?? "public";
  }

  #newName(pool: readonly string[] = NAMES): string {
    return `${this.#schema()}.${this.#random.pick(pool)}`;
  }

  #column({ columns }: Described): string {
    return this.#random.pick(columns)?.name ?? "a";
  }

  #type(): string {
    const own = this.#all("enum", "domain", "type");
    if (own.length > 0 && this.#random.chance(0.3)) return this.#name(this.#random.pick(own));
    return this.#random.pick(["integer", "integer", "bigint", "text"]);
  }

  #some(pool: readonly string[]): readonly string[] {
    return this.#random.shuffle([...pool]).slice(0, this.#random.between(2, 3));
  }

  #table(): string {
    const [name, columns] = [this.#newName(), this.#some(COLUMNS).map((it) => [it, this.#type()] as const)];
    const values = columns.map(([, type], i) => {
      const labels = this.#all("enum").find((it) => it.name === type || it.qualified === type)?.columns;
      return isBuiltin(type) ? `'${this.#count}${i}'` : (labels?.[0]?.sample ?? "null");
    });
    return `create table ${name} (${columns.map((it) => it.join(" ")).join(", ")});
      insert into ${name} values (${values.join(", ")})`;
  }

  /** An expression of the type text. `scope` has the relations under their aliases. */
  #text(scope: readonly Described[], mayQuery = false): string {
    const random = this.#random;
    const source = scope.length > 0 ? random.pick(scope) : undefined;
    const { name, type, sample } = random.pick(source?.columns ?? []) ?? { name: "", type: "integer", sample: "'1'" };
    const isBare = source?.isVisible === true && random.chance(scope.length > 1 ? 0.2 : 0.7);
    const value = name === "" ? "1" : isBare ? name : `${source?.name}.${name}`;
    const typed = this.#objects.find((it) => it.kind === "type" && [it.name, it.qualified].includes(type));
    const call = (): string => {
      const routine = this.#any("function");
      if (routine.kind !== "function" || routine.returns !== null || routine.columns.length === 0)
        return `upper(${value}::text)`;
      // If a type has this name too, only PostgreSQL prefers a cast to a function whose arguments need coercion.
      const isType = this.#all("enum", "domain").some((it) => it.name === routine.name);
      const fits = routine.columns[0]?.type === type || (type === "integer" && routine.columns[0]?.type === "bigint");
      const samples = isType || routine.name === "upper" ? typedSamplesOf(routine) : samplesOf(routine);
      return `${this.#name(routine)}(${fits && !isType ? value : samples})`;
    };
    const constant = (): string => {
      const target = this.#any("enum", "domain", "type");
      const literal = random.pick(target.columns)?.sample ?? "'1'";
      if (target.kind === "enum" && random.chance(0.3))
        return `'{"${literal.slice(1, -1)}"}'::${this.#name(target)}[]::text`;
      if (target.kind === "enum" && !FUNCTIONS.includes(target.name) && random.chance(0.3))
        return `${this.#name(target)}(${literal})::text`;
      if (target.kind === "enum" || target.kind === "domain") return `${literal}::${this.#name(target)}::text`;
      return `(row(${samplesOf(target)})::${this.#name(target)}).${this.#column(target)}::text`;
    };
    return this.#one(
      () => (typed === undefined ? `${value}::text` : `(${value}).${this.#column(typed)}::text`),
      () => (typed === undefined ? `(${value} = ${sample})::text` : `${value}::text`),
      () => (source !== undefined && random.chance(0.2) ? `to_json(${source.name}.*)::text` : `${value}::text`),
      call,
      call,
      () => (random.chance(0.7) ? constant() : `${this.#text(scope)} || ${this.#text(scope)}`),
      () => this.#reference(),
      () => (mayQuery ? `(select min(${this.#select(1, scope).replace(" from ", ") from ")})` : call()),
    );
  }

  /** Only in Althing is a cast to a domain as volatile as the domain's checks. */
  #withoutDomains(build: () => string): string {
    const isDomain = (type: string): boolean =>
      this.#all("domain").some((it) => [it.name, it.qualified].includes(type));
    const names = this.#all("domain").map(({ name }) => name);
    this.#objects = this.#objects.filter(
      ({ kind, name, columns }) =>
        kind === "table" || !(names.includes(name) || columns.some(({ type }) => isDomain(type))),
    );
    return build();
  }

  /** A literal of a `reg` type. */
  #reference(): string {
    const [relation, routine] = [this.#name(this.#any("table", "view")), this.#any("function")];
    return this.#one(
      () => `'${relation}'::regclass::text`,
      () => `coalesce('${relation}', 0::regclass)::text`,
      () => `'${this.#name(this.#any("table", "enum", "domain", "type"))}'::regtype::text`,
      () => `'${this.#name(routine)}'::regproc::text`,
      () => `'${this.#name(routine)}${signatureOf(routine)}'::regprocedure::text`,
      () => `'${this.#schema()}'::regnamespace::text`,
      // In PostgreSQL only the scalar is a dependency.
      () => `('{"${relation.replaceAll('"', '\\"')}"}'::regclass[] || '${relation}'::regclass)::text`,
    );
  }

  /** Returns an item of FROM, and the relation under its alias. */
  #source(alias: string | undefined): readonly [string, Described] {
    const relation = this.#any("table", "table", "view", "materialized view");
    const producer = this.#all("function").find(({ returns }) => returns === relation.name);
    const name = producer === undefined || alias === undefined ? this.#name(relation) : `${this.#name(producer)}(1)`;
    const scoped = { ...relation, name: alias ?? relation.name, isVisible: true };
    if (alias === undefined || this.#random.chance(0.8)) return [`${name} ${alias ?? ""}`, scoped];
    const columns = relation.columns.map((it, i) => (i === 0 ? { ...it, name: "e" } : it));
    return [`${name} ${alias}(e)`, { ...scoped, columns }];
  }

  /** The part of a query after SELECT. With `width` 0 it has a star. */
  #select(width: number, outer: readonly Described[] = []): string {
    const random = this.#random;
    const [first, left] = this.#source(random.chance(0.6) ? undefined : random.pick(NAMES));
    const [second, right] = this.#source("j");
    const shared = left.columns.find((it) => right.columns.some(({ name }) => name === it.name))?.name;
    const joins = [`, ${second}`, ` natural left join ${second}`, ` left join ${second} using (${shared})`];
    const join = random.chance(0.35) ? random.pick(joins.slice(0, shared === undefined ? 2 : 3)) : "";
    const scope = join === "" ? [left] : [left, right];
    const names = random.shuffle([...COLUMNS]).slice(0, width);
    // An aggregate of only outer columns would belong to the outer query.
    const targets =
      width === 1
        ? [`concat(${this.#text([...scope, ...outer])}, ${left.name}.${this.#column(left)})`]
        : names.map((name) => {
            if (random.chance(0.3)) return `${left.name}.${this.#column(left)} as ${name}`;
            return `${this.#text(scope, true)} as ${name}`;
          });
    const order = width > 1 && random.chance(0.2) ? ` order by ${this.#column(left)}` : "";
    return `${width > 0 ? targets.join(", ") : random.pick(["*", `${left.name}.*`])} from ${first}${join}${order}`;
  }

  #query(): string {
    const select = `select ${this.#select(this.#random.pick([0, 2, 2, 3]))}`;
    const name = this.#random.pick(NAMES);
    return this.#random.pick([
      select,
      select,
      select,
      `with ${name} as (${select}) select * from ${name}`,
      `select * from (${select}) ${name}`,
      `select * from (select ${this.#text([])}, ${this.#text([])} as d) ${name}`,
    ]);
  }

  #routine(): string {
    const [name, type, table] = [this.#newName(FUNCTIONS), this.#type(), this.#any("table")];
    const parameter = { ...table, name: name.replace(/.*\./, ""), isVisible: true };
    const scope = [{ ...parameter, columns: [{ name: "b", type, sample: "'1'" }] }];
    // Only PostgreSQL rejects a value for a generated column when the routine is created, and not when it runs.
    const plain = table.columns.filter(({ isGenerated }) => isGenerated !== true);
    const [target, field] = [this.#name(table), this.#random.pick(plain)];
    const change = this.#one(
      () => `insert into ${target} values (${samplesOf(table)})`,
      () => `insert into ${target} values (${samplesOf({ ...table, columns: table.columns.slice(0, 1) })})`,
      () => `insert into ${target} select * from ${target} where ${plain.length === table.columns.length || "0"}`,
      () => `insert into ${target} (${field?.name}) values (${field?.sample})`,
      () => `update ${target} set ${field?.name} = ${field?.sample} where ${this.#text([table])} is not null`,
    );
    return `create function ${name}${this.#one(
      () => `(b ${type}) returns text immutable return '${this.#count}:' || b::text`,
      () => `(b ${type}) returns text return concat(b, ':${this.#count}:', ${this.#text(scope, true)})`,
      () =>
        `(b ${type}) returns text begin atomic select min(${this.#select(1, scope).replace(" from ", ") from ")}; end`,
      () => `(b int) returns setof ${target} begin atomic select * from ${target}; end`,
      () => `() returns void begin atomic ${change}; end`,
    )}`;
  }

  #definition(): string {
    const [table, k] = [this.#any("table"), this.#count];
    const [name, own] = [this.#name(table), [{ ...table, isVisible: true }]];
    // PostgreSQL would evaluate a constant expression when it plans or caches it.
    const seen = (text: string, row = table.name): string =>
      `fixed.seen(case when ${row}.${this.#column(table)} is null then 0 else ${k} end, ${text})`;
    const added = `${this.#random.pick(COLUMNS)} text`;
    return this.#one(
      () => this.#table(),
      () => `create type ${this.#newName()} as enum ('${this.#some(LABELS).join("', '")}')`,
      () => `create type ${this.#newName()} as (${this.#some(COLUMNS).join(" int, ")} text)`,
      () => {
        // Only in Althing does a new domain hide another type in its own check.
        const [domain, text] = [this.#newName(), this.#text([])];
        const value = text.includes(`::${domain.replace(/.*\./, "")}`) ? "''" : text;
        return `create domain ${domain} as text
        check (case value when 'probe' then fixed.seen(${k}, value || ${value}) <> '' end)`;
      },
      ...Array.from({ length: 4 }, () => () => this.#routine()),
      ...Array.from({ length: 4 }, () => () => `create view ${this.#newName()} as ${this.#query()}`),
      () => {
        // Only PostgreSQL fills it under a fixed search path.
        const name = this.#newName();
        return `create materialized view ${name} as ${this.#query()};
          do $$ declare created regclass := '${name}'; begin
            set local search_path = pg_catalog, pg_temp; execute 'refresh materialized view ' || created; end $$`;
      },
      () => `alter table ${name} add ${added} default ${this.#text([])}`,
      () =>
        `alter table ${name} add ${added} generated always as (${this.#withoutDomains(() => this.#text(own))}) stored`,
      () => `alter table ${name} add constraint k${k} check (${seen(this.#text(own))} <> '')`,
      () => `create index k${k} on ${name} (${seen(this.#withoutDomains(() => this.#text(own)))})`,
      () => `alter table ${name} enable row level security;
        create policy k${k} on ${name} as restrictive using (concat(${seen(this.#text(own, true))}) <> '?');
        create policy p${k} on ${name} using (true)`,
      () => `create trigger k${k} before insert on ${name} for each row
        when (${seen(this.#text([{ ...table, name: "new", isVisible: false }]), "new")} <> '')
        execute function fixed.pass()`,
    );
  }

  #migration(): string {
    const random = this.#random;
    const object = random.pick(this.#objects.filter(({ kind }) => kind !== "schema"));
    const [table, view, enumType, composite] = [
      this.#any("table"),
      this.#any("view"),
      this.#any("enum"),
      this.#any("type"),
    ];
    const address = (it: Described, name = it.qualified): string =>
      `${it.kind === "enum" ? "type" : it.kind} ${name}${it.kind === "function" ? signatureOf(it) : ""}`;
    const [alter, name, fresh] = [`alter ${address(table)}`, this.#column(table), random.pick(COLUMNS)];
    const behavior = random.pick(["", "", " cascade"]);
    const other = this.#any(object.kind);
    const label = random.pick(enumType.columns)?.sample;
    return this.#one(
      () => `${alter} rename ${name} to ${fresh}`,
      () => `${alter} rename ${name} to old; ${alter} add ${name} text default 'new'; ${alter} rename old to ${fresh}`,
      () => `${alter} add ${fresh} ${random.pick(["int", "text"])} default '${this.#count}'`,
      () => `${alter} add ${fresh} ${this.#type()}`,
      () => (table.columns.length > 1 ? `${alter} drop ${name}${behavior}` : this.#table()),
      () => {
        // PostgreSQL analyzes the printed form of a check or an index again, and Althing the written form.
        const retyped = random.pick(table.columns);
        const type = retyped.isConstrained === true ? retyped.type.replace("integer", "bigint") : this.#type();
        if (type === retyped.type) return this.#definition();
        const using = isBuiltin(type) ? `length(${retyped.name}::text)` : "null";
        return `${alter} alter ${retyped.name} type ${type} using ${using}`;
      },
      () => `alter ${address(view)} rename ${this.#column(view)} to ${fresh}`,
      () => `alter ${address(object)} rename to ${random.pick(object.kind === "function" ? FUNCTIONS : NAMES)}`,
      () => `alter ${address(object)} rename to ${random.pick(object.kind === "function" ? FUNCTIONS : NAMES)}`,
      () => `alter ${address(object)} set schema ${this.#schema()}`,
      () => `alter ${address(object)} rename to old; alter ${address(other)} rename to ${object.name};
        alter ${address(object, `${object.qualified.slice(0, -object.name.length)}old`)} rename to ${other.name}`,
      () => `drop ${address(object)}${behavior}`,
      () => `alter type ${enumType.qualified} rename value ${label} to '${random.pick(LABELS)}'`,
      () => `alter type ${enumType.qualified} add value '${random.pick(LABELS)}' before ${label}`,
      () =>
        composite.kind !== "type"
          ? this.#definition()
          : `alter type ${composite.qualified} ${random.pick([
              `rename attribute ${this.#column(composite)} to ${fresh}`,
              `add attribute ${fresh} int`,
            ])}`,
      () => `alter schema ${this.#schema()} rename to ${random.pick(SCHEMAS)}`,
      () => (random.chance(0.1) ? `drop schema ${this.#schema()}${behavior}` : `create schema ${random.pick(SCHEMAS)}`),
      () => `set search_path = ${this.#some(SCHEMAS).join(", ")}`,
      () => {
        const kept = view.columns.map((it) => `${it.sample}::${it.type} as ${it.name}`);
        return `create or replace view ${view.qualified} as select ${[...kept, `'added' as ${fresh}`].join(", ")}`;
      },
      () => this.#definition(),
      () => this.#definition(),
      () => this.#routine(),
    );
  }
}
