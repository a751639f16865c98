/** Reads the tables of the source, and detects changes of its schema. */
import { createHash } from "node:crypto";
import { relationText } from "../sql/functions/quote.ts";
import { ImportError, START_AGAIN, someOf } from "./import-error.ts";
import type { SourceLink } from "./source-link.ts";

export interface SourceTable {
  readonly schema: string;
  readonly name: string;
  /** Those that are copied, so no generated ones. */
  readonly columns: readonly string[];
  /** A partitioned table that is published as a whole. */
  readonly isPartitioned: boolean;
  /** The condition of a publication. */
  readonly filter: string | null;
  readonly estimatedRows: number;
}

export const nameOf = ({ schema, name }: Pick<SourceTable, "schema" | "name">): string => relationText(schema, name);

/** A condition: the object belongs to the user, and not to PostgreSQL or an extension. Its schema is `n`. */
export const isOwn = (catalog: string, oid: string): string => `n.nspname !~ '^(pg_|information_schema$)'
  and not exists (select from pg_depend where classid = '${catalog}'::regclass and objid = ${oid} and deptype = 'e')`;

export const OWN_RELATIONS: string = `pg_class c join pg_namespace n on n.oid = c.relnamespace and ${isOwn("pg_class", "c.oid")}`;

const tableFields = (isCopied: string): string => `n.nspname as schema, c.relname as name,
  array(select attname from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped
    and attgenerated = '' and ${isCopied} order by attnum) as columns,
  c.relkind = 'p' as "isPartitioned",
  greatest(c.reltuples::int8, pg_stat_get_live_tuples(c.oid)) as "estimatedRows"`;

/** The tables that store rows. */
export const allTables = (link: SourceLink): Promise<SourceTable[]> =>
  link.objects(`select ${tableFields("true")}, null as filter from ${OWN_RELATIONS} where c.relkind = 'r'`);

/** A row is published if it passes the filter of any publication. Filters and column lists need version 15. */
export function publishedTables(link: SourceLink, publications: readonly string[]): Promise<SourceTable[]> {
  const [names, filter] = link.version >= 150_000 ? ["attnames", "rowfilter"] : ["null::name[]", "null::text"];
  const query = `select ${tableFields("coalesce(attname = any (p.names), true)")}, p.filter
    from (select schemaname, tablename, max(${names}) as names,
        case when every(${filter} is not null) then string_agg(${filter}, ' or ') end as filter
      from pg_publication_tables where pubname = any ($1) group by 1, 2) p
    join pg_namespace n on n.nspname = p.schemaname
    join pg_class c on c.relnamespace = n.oid and c.relname = p.tablename`;
  return link.objects(query, [publications]);
}

/** A hash for each object, by a name such as `table public.orders`. */
export type Fingerprints = Readonly<Record<string, string>>;

const part = (value: string, from: string): string =>
  `(select string_agg(x, ',' order by x collate "C") from (select (${value})::text as x from ${from}) parts)`;

/** It takes no locks on tables, and omits what VACUUM, TRUNCATE, CLUSTER and REINDEX change. */
const FINGERPRINTS = `select label, left(md5(string_agg(definition, ',' order by definition collate "C")), 16) from (
  select case c.relkind when 'v' then 'view ' when 'm' then 'view ' when 'S' then 'sequence ' when 'c' then 'type '
      else 'table ' end || c.oid::regclass as label,
    (c.oid, c.relowner, c.relacl, c.relpersistence, c.relreplident, c.relrowsecurity, c.relforcerowsecurity,
      c.relpartbound,
      ${part(
        "attnum, attname, atttypid, atttypmod, attnotnull, attidentity, attcollation, attacl",
        "pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped",
      )},
      ${part("adnum, adbin", "pg_attrdef where adrelid = c.oid")},
      ${part("conname, contype, conkey, confrelid, conbin, convalidated", "pg_constraint where conrelid = c.oid")},
      ${part("indkey, indisunique, indisreplident, indexprs, indpred", "pg_index where indrelid = c.oid and indisvalid")},
      ${part("t", "pg_trigger t where tgrelid = c.oid and not tgisinternal")},
      ${part("p", "pg_policy p where polrelid = c.oid")},
      ${part("ev_action", "pg_rewrite where ev_class = c.oid")},
      ${part("s", "pg_sequence s where seqrelid = c.oid")})::text as definition
  from ${OWN_RELATIONS} where c.relkind not in ('i', 'I', 't')
  union all select 'function ' || n.nspname || '.' || proname, p::text
  from pg_proc p join pg_namespace n on n.oid = pronamespace and ${isOwn("pg_proc", "p.oid")}
  union all select 'type ' || t.oid::regtype,
    (t, ${part("e", "pg_enum e where enumtypid = t.oid")}, ${part("conbin", "pg_constraint where contypid = t.oid")})::text
  from pg_type t join pg_namespace n on n.oid = typnamespace and ${isOwn("pg_type", "t.oid")}
  where typtype in ('d', 'e', 'r')
  union all select 'schema ' || nspname, n::text from pg_namespace n where nspname !~ '^(pg_|information_schema$)'
  union all select 'extension ' || extname, extversion from pg_extension
  union all select 'large objects', '' where exists (select from pg_largeobject_metadata)
) objects group by label order by label collate "C"`;

export const fingerprintsOf = async (link: SourceLink): Promise<Fingerprints> =>
  Object.fromEntries((await link.rows(FINGERPRINTS)).map(([label, hash]) => [label ?? "", hash ?? ""]));

export const digestOf = (fingerprints: Fingerprints): string =>
  createHash("sha256").update(JSON.stringify(fingerprints)).digest("hex");

export const changedObjects = (before: Fingerprints, now: Fingerprints): readonly string[] =>
  Object.keys({ ...before, ...now }).filter((label) => before[label] !== now[label]);

export const schemaChanged = (objects: readonly string[]): ImportError =>
  new ImportError(
    `The schema of the source has changed during the import, and DDL is not replicated: ${someOf(objects)}`,
    `suspend migrations, ${START_AGAIN}`,
  );

/** Fails unless the schema is still the one that was imported. */
export async function checkSchema(link: SourceLink, expected: Fingerprints): Promise<void> {
  const changed = changedObjects(expected, await fingerprintsOf(link));
  if (changed.length > 0) throw schemaChanged(changed);
}
