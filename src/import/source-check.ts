/** Finds what prevents an import on the source's side, apart from statements of its schema. */
import type { Problem } from "../api/imports.ts";
import { OWN_RELATIONS } from "./source-catalog.ts";
import type { SourceLink } from "./source-link.ts";

const VERSIONS = { min: 13, max: 18 };

interface Check {
  /** Returns one row for each finding. Its value is passed to `message` and `next`. */
  readonly query: string;
  readonly message: (name: string) => string;
  readonly next: (name: string) => string;
}

const relations = (condition: string): string =>
  `select c.oid::regclass from ${OWN_RELATIONS} where ${condition} order by c.oid::regclass::text`;

const always: readonly Check[] = [
  {
    query: relations(`c.relkind in ('r', 'S')
      and not (has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select'))`),
    message: (name) => `The user cannot read ${name}`,
    next: () => "connect as its owner or as a superuser",
  },
  {
    query: relations("c.relkind = 'r' and row_security_active(c.oid)"),
    message: (name) => `Row-level security hides rows of ${name} from the user`,
    next: () => "connect as a user with BYPASSRLS",
  },
  {
    query: "select count(*) from pg_largeobject_metadata having count(*) > 0",
    message: (count) => `Large objects are not supported, and the database has ${count}`,
    next: () => "move them to bytea columns or to files",
  },
];

const forFollowing: readonly Check[] = [
  {
    query: "select setting from pg_settings where name = 'wal_level' and setting <> 'logical'",
    message: (level) => `The source's wal_level is ${level}`,
    next: () => "run ALTER SYSTEM SET wal_level = logical, and restart PostgreSQL",
  },
  {
    query: "select '' where pg_is_in_recovery()",
    message: () => "The source is a standby",
    next: () => "import from the primary",
  },
  {
    query: `select '' from pg_replication_slots
      having count(*) + 2 > current_setting('max_replication_slots')::int`,
    message: () => "The source has fewer than two free replication slots",
    next: () => "raise max_replication_slots",
  },
  {
    query: "select quote_ident(current_database()) where not has_database_privilege(current_database(), 'create')",
    message: () => "The user cannot create a publication",
    next: (name) => `grant it CREATE ON DATABASE ${name}`,
  },
  {
    query: relations("c.relkind = 'r' and not pg_has_role(c.relowner, 'usage')"),
    message: (name) => `The user cannot publish ${name}`,
    next: () => "connect as its owner or as a superuser",
  },
  {
    query: relations("c.relkind = 'r' and c.relpersistence = 'u'"),
    message: (name) => `Table ${name} is unlogged, so its changes cannot be followed`,
    next: (name) => `run ALTER TABLE ${name} SET LOGGED`,
  },
  {
    // In a publication, such a table would reject the application's UPDATE and DELETE.
    query: relations(`c.relkind = 'r' and c.relreplident <> 'f' and not exists (
      select from pg_index where indrelid = c.oid and indisvalid and indimmediate
        and case c.relreplident when 'd' then indisprimary when 'i' then indisreplident end
        and not exists (select from pg_attribute where attrelid = c.oid and attnum = any (indkey) and attgenerated <> ''))`),
    message: (name) => `Table ${name} has no key by which its changes can be followed`,
    next: (name) => `add a primary key, or run ALTER TABLE ${name} REPLICA IDENTITY FULL`,
  },
];

/** Version 18 rejects UPDATE and DELETE unless generated columns of the identity are published. */
export const publicationOptions = ({ version }: SourceLink): string =>
  version >= 180_000 ? " with (publish_generated_columns = stored)" : "";

export function versionProblem({ version }: SourceLink): Problem | undefined {
  const major = Math.floor(version / 10_000);
  if (major >= VERSIONS.min && major <= VERSIONS.max) return undefined;
  const message = `The source is PostgreSQL ${major}, and imports support ${VERSIONS.min} to ${VERSIONS.max}`;
  return { message, next: "use pg_dump and psql" };
}

export async function sourceProblems(link: SourceLink, follows: boolean): Promise<Problem[]> {
  const problems: Problem[] = [];
  for (const { query, message, next } of follows ? [...always, ...forFollowing] : always)
    for (const [name] of await link.rows(query))
      problems.push({ message: message(name ?? ""), next: next(name ?? "") });
  return problems;
}
