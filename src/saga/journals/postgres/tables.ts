/**
 * The journal's tables in PostgreSQL, and their migrations.
 *
 * saga-pg/mixed-versions. Versions of Althing can run side by side: a process uses tables that a newer version has
 *     migrated, as long as the migration is declared compatible with that process.
 */
import { AlthingError } from "../../../base/errors.ts";
import type { PostgresLink, SqlStatement } from "../../../ports/postgres.ts";
import { stepTable } from "../../run/sql-step.ts";

interface Migration {
  readonly number: number;
  /** Processes that know this migration number or a later one can continue to use the tables. */
  readonly oldestReader: number;
  readonly text: string;
}

/** An arbitrary number that only transactions on shared rows lock. */
const SHARED_LOCK = 7_400_015;

/** Append only: a released migration has already been applied to users' databases. */
const migrations: readonly Migration[] = [
  {
    number: 1,
    oldestReader: 1,
    // Each statement of `share` sees all earlier commits, so after the lock nothing that was read can change.
    text: `
create table althing_saga.run (
  id text collate "C" primary key,
  saga text collate "C" not null,
  version integer not null,
  input text,
  seed text not null,
  created_ms double precision not null,
  status text not null,
  data text,
  note text,
  owner text collate "C" not null,
  ended_ms double precision,
  flow text,
  wake_ms bigint,
  crashes integer,
  isolation integer,
  attributes text,
  traceparent text
);
create index run_owned on althing_saga.run (owner, id) where owner <> '';
create index run_free on althing_saga.run (saga, version, id)
  where owner = '' and status in ('running', 'compensating', 'stuck') and wake_ms is null;
create index run_ended on althing_saga.run (ended_ms) where ended_ms is not null;
create table althing_saga.entry (
  run text collate "C", number integer, entries text not null, primary key (run, number)
);
create table althing_saga.published (
  run text collate "C", slot integer, id integer not null, value text not null, primary key (run, slot)
);
create table althing_saga.inbox (
  run text collate "C", id text collate "C", sent_ms double precision not null, message text not null,
  unseen_by text collate "C" not null, primary key (run, id)
);
create index inbox_unseen on althing_saga.inbox (unseen_by, run) where unseen_by <> '';
create table althing_saga.worker (id text collate "C" primary key, beat integer not null, served text not null)
  with (fillfactor = 50);
create table althing_saga.ended_worker (id text collate "C" primary key, has_crashed boolean not null);
create unlogged table althing_saga.awaited (run text collate "C" primary key);
${stepTable};
create table althing_saga.shared (key text collate "C" primary key, value text not null);
create function althing_saga.shared_rows(first text, beyond text, top integer) returns text language sql as $sql$
  select coalesce(string_agg(translate(key, E'\\n', ' ') || E'\\n' || translate(value, E'\\n', ' '), E'\\n' order by key), '') from (
    select key, value from althing_saga.shared where key >= first collate "C" and key < beyond collate "C" order by key limit top
  ) as page
$sql$;
create function althing_saga.has_unseen(of_run text, seen jsonb) returns boolean volatile language plpgsql as $sql$
begin
  return exists (select from althing_saga.inbox where run = of_run and not seen ? id);
end
$sql$;
create function althing_saga.share(reads json, writes json) returns boolean language plpgsql as $sql$
declare
  one record;
begin
  perform pg_advisory_xact_lock(${SHARED_LOCK});
  for one in select * from json_to_recordset(reads) as read("from" text, "to" text, top integer, found text) loop
    if althing_saga.shared_rows(one."from", one."to", one.top) <> one.found then return false; end if;
  end loop;
  delete from althing_saga.shared where key = any(array(select key from json_to_recordset(writes) as write(key text, value text) where value is null));
  insert into althing_saga.shared select key, value from json_to_recordset(writes) as write(key text, value text) where value is not null
  on conflict (key) do update set value = excluded.value;
  return true;
end
$sql$;
`,
  },
  {
    number: 2,
    oldestReader: 1,
    // A run with an expiry has no `ended_ms`, so a process that knows only that column does not delete it.
    text: `
alter table althing_saga.run add column expires_ms double precision;
create index run_expiring on althing_saga.run (expires_ms) where expires_ms is not null;
`,
  },
];

const KNOWN = migrations.length;
/** An arbitrary number that only migrations lock. */
const LOCK = 7_400_013;

const latestMigration: SqlStatement = {
  name: "althing-tables",
  text: `select number, oldest_reader from althing_saga.migration order by number desc limit 1`,
};

const encoding: SqlStatement = { name: "althing-encoding", text: `select current_setting('server_encoding') as name` };
/** In another encoding, one character of one run would fail the write of all runs of a process. */
const encodings: ReadonlySet<unknown> = new Set(["UTF8", "SQL_ASCII"]);

/** Fails with DATA_NEWER, CONFIG_INVALID if the database cannot hold all characters, or as `PostgresLink` does. */
export async function prepareTables(link: PostgresLink): Promise<void> {
  const [row] = await link.query(encoding, []);
  if (!encodings.has(row?.["name"])) {
    const next = "nothing was changed; use a database that was made with createdb -E UTF8 -T template0";
    throw new AlthingError(
      "CONFIG_INVALID",
      `Cannot use the journal: its database has the encoding ${String(row?.["name"])}; ${next}`,
    );
  }
  const found = await newest(link);
  if (found.number < KNOWN) await link.script(scriptFrom());
  else if (found.oldestReader > KNOWN) {
    throw new AlthingError(
      "DATA_NEWER",
      `Cannot use the journal: its tables have version ${found.number}, and this process knows ${KNOWN}; update it`,
    );
  }
}

async function newest(link: PostgresLink): Promise<Omit<Migration, "text">> {
  try {
    const [row] = await link.query(latestMigration, []);
    return { number: Number(row?.["number"] ?? 0), oldestReader: Number(row?.["oldest_reader"] ?? 0) };
  } catch (error) {
    const { code } = error as { readonly code?: unknown };
    if (code === "42P01" || code === "3F000") return { number: 0, oldestReader: 0 }; // no table, no schema
    throw error;
  }
}

/** One transaction. If several processes start concurrently, the first one migrates. */
function scriptFrom(): string {
  const steps = migrations.map(
    ({ number, oldestReader, text }) => `
do $althing$ begin
  if not exists (select from althing_saga.migration where number = ${number}) then
    ${text}
    insert into althing_saga.migration values (${number}, ${oldestReader});
  end if;
end $althing$;`,
  );
  return `begin;
select pg_advisory_xact_lock(${LOCK});
create schema if not exists althing_saga;
create table if not exists althing_saga.migration (number integer primary key, oldest_reader integer not null);
${steps.join("\n")}
commit`;
}
