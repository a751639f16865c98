/**
 * The journal's SQL statements. Each is one transaction at READ COMMITTED, so they rely on row locks:
 *
 * - A row in `worker` means that the worker is live. Every write of a worker holds a KEY SHARE lock on that row, and
 *   `end` deletes it. So they serialize: either the write commits before the worker ends, or it finds no row and writes
 *   nothing (saga-journal/fenced). Heartbeats update the row without blocking writes, because an UPDATE of an unindexed
 *   column is compatible with KEY SHARE.
 * - A signal locks its run's row, which claiming, evicting or ending the run updates. So a signal either commits
 *   before the claim or the eviction reads the inbox, or is marked for the new owner, or wakes the run.
 * - Rows of runs are locked before `share` takes its advisory lock.
 * - `fence` is read by everything that modifies data, so it is evaluated first, and once.
 *
 * saga-pg/no-table-scan. No statement scans a whole table that grows. A statement is planned once, often while the
 *     tables are empty, and a join with a list then starts from the table. So rows are selected with `= any(array(…))`,
 *     which uses the index even then.
 */
import type { SqlStatement } from "../../../ports/postgres.ts";
import { TIME_MS_MAX } from "../../admission/start-options.ts";
import { BRIEF_CHARS_MAX } from "../journal-rules.ts";

const statement = (name: string, text: string): SqlStatement => ({ name: `althing-saga-${name}`, text });

const fence = `fence as materialized (select 1 from althing_saga.worker where id = $1 for key share)`;
const view = `id, saga, version, input, seed, created_ms, flow, status, data, note, owner, attributes, traceparent`;
/** Omits long values. PostgreSQL stores them out of line, and knows their length without reading them. */
const briefView = ["input", "data"].reduce(
  (columns, name) =>
    columns.replace(` ${name},`, ` case when octet_length(${name}) <= ${BRIEF_CHARS_MAX} then ${name} end as ${name},`),
  view,
);
const open = `status in ('running', 'compensating', 'stuck') and wake_ms is null`;
/** As `timerRow`. */
const timerKey = `'due/#/' || lpad(wake_ms::text, 15, '0') || '/timer/' || id`;

/** saga-journal/stable-owner: a retry returns a row for an ended worker, not reviving it. A deleted one had no run. */
export const join: SqlStatement = statement(
  "join",
  `with ended as (select id from althing_saga.ended_worker where id = $1), joined as (
  insert into althing_saga.worker (id, beat, served) select $1, 0, $2 where not exists (select from ended)
  on conflict do nothing
)
select id from ended`,
);

export const deployed: SqlStatement = statement("deployed", `select distinct served from althing_saga.worker`);

export const waiting: SqlStatement = statement(
  "waiting",
  `select distinct on (saga, version) saga, version, id from althing_saga.run
where saga > '' and owner = '' and ${open} order by saga, version, id`,
);

export const beat: SqlStatement = statement(
  "beat",
  `update althing_saga.worker set beat = $2 where id = $1 returning 1`,
);

/** $2: the heartbeat that the caller has seen, or null for any. */
export const end: SqlStatement = statement(
  "end",
  `with deleted as (
  delete from althing_saga.worker where id = $1 and ($2::integer is null or beat = $2) returning id
), ended as (
  insert into althing_saga.ended_worker select id, $2::integer is not null from deleted on conflict do nothing
)
select exists (select from deleted) or not exists (select from althing_saga.worker where id = $1) as is_ended`,
);

export const poll: SqlStatement = statement(
  "poll",
  `(select 'worker' as what, id, beat from althing_saga.worker)
union all (select 'ended', id, 0 from althing_saga.ended_worker)
union all (select distinct 'inbox', run, 0 from althing_saga.inbox where unseen_by = $1 and unseen_by <> '' limit $4)
union all (
  select 'free', found.id, 0
  from unnest($2::text[], $3::integer[]) as served (saga, version), lateral (
    select id from althing_saga.run
    where run.saga = served.saga and run.version = served.version and owner = '' and ${open} order by id limit $4
  ) as found
)`,
);

/**
 * After a crash, several workers run this concurrently. One that waited for another's row locks rechecks `owner`,
 * because a run may have been claimed meanwhile. Whether the worker is deleted depends on the number of runs that it
 * owned, not on the number of rows left to update.
 */
export const release: SqlStatement = statement(
  "release",
  `with page as materialized (
  select id from althing_saga.run where owner = $1 and owner <> '' order by id limit $2
), released as (
  update althing_saga.run set owner = '', crashes = case
    when (select has_crashed from althing_saga.ended_worker where id = $1) then coalesce(crashes, 0) + 1 else crashes end
  where not exists (select from althing_saga.worker where id = $1) and id = any(array(select id from page)) and owner = $1
), purged as (
  delete from althing_saga.ended_worker where id = $1 and (select count(*) from page) < $2
)
select (select count(*) from page)::integer as released,
  exists (select from althing_saga.worker where id = $1) as is_live`,
);

/** `chars`: the approximate size of the run's history. PostgreSQL knows the length of a value without reading it. */
export const claim: SqlStatement = statement(
  "claim",
  `with ${fence}, claimed as (
  update althing_saga.run set owner = $1 from fence
  where id = any($2::text[]) and owner in ('', $1) and ${open}
  returning id, coalesce(octet_length(input), 0) as input
)
select id, input
  + (select coalesce(sum(octet_length(entries)), 0) from althing_saga.entry where run = claimed.id)
  + (select coalesce(sum(octet_length(message)), 0) from althing_saga.inbox where run = claimed.id) as chars
from claimed
union all select null, 0 from fence`,
);

export const entriesOfMany: SqlStatement = statement(
  "entries-of-many",
  `select run, entries from althing_saga.entry where run = any($1::text[]) order by run, number`,
);

/** $2: the worker that reads. Another one may own a run by now, and has not seen its messages. */
export const inboxOfMany: SqlStatement = statement(
  "inbox",
  `with seen as (update althing_saga.inbox set unseen_by = '' where run = any($1::text[]) and unseen_by = $2 and unseen_by <> '')
select run, id, sent_ms, message from althing_saga.inbox where run = any($1::text[]) order by sent_ms, id`,
);

const entryColumns = `run text, number integer, entries text, is_new boolean`;
const slotColumns = `run text, slot integer, id integer, value text, is_new boolean`;
const headerColumns = `saga text, version integer, input text, seed text, created_ms double precision, flow text, traceparent text`;
const stateColumns = `id text, status text, data text, note text, owner text, ended_ms double precision, isolation integer,
  attributes text, expires_ms double precision`;

/** The common case: steps start and end. */
export const writeEntries: SqlStatement = statement(
  "write-entries",
  `with ${fence}, added as (
  insert into althing_saga.entry (run, number, entries)
  select run, number, entries from fence, json_to_recordset($2::json) as e (${entryColumns})
  on conflict do nothing
)
select 'fence' as what, '' as id from fence`,
);

/**
 * $2: new runs, $3: changed runs by id, $4: entries, $5: ids of received messages by run, $6: released runs, $7: slots
 * of updates, which are deleted if they have no value.
 * $8: shared rows that change with the status of a run.
 * saga-journal/atomic-write: a retried write leaves the results of the first attempt unchanged. Another run with the
 * same id has a different seed.
 */
export const write: SqlStatement = statement(
  "write",
  `with ${fence}, started as (
  insert into althing_saga.run (${view}, ended_ms, expires_ms)
  select ${view}, ended_ms, expires_ms
  from fence, json_to_recordset($2::json) as s
    (${headerColumns}, ${stateColumns})
  order by id -- two processes that start the same runs wait for each other, and never deadlock
  on conflict (id) do update set seed = excluded.seed where run.seed = excluded.seed
  returning id
), changed as (
  update althing_saga.run
  set (status, data, note, owner, ended_ms, expires_ms, isolation, attributes, crashes) = (
    select c.status, c.data, c.note, c.owner, c.ended_ms, c.expires_ms, c.isolation, c.attributes, null::integer
    from jsonb_to_record($3::jsonb -> run.id) as c (${stateColumns})
  )
  where exists (select from fence) and id = any(array(select jsonb_object_keys($3::jsonb))) and owner = $1
  returning id
), writes as materialized (
  select key, value from json_to_recordset($8::json) as w (run text, key text, value text)
  where run in (select id from changed union all select id from started)
), put as (
  insert into althing_saga.shared select key, value from writes where value is not null on conflict do nothing
), removed as (
  delete from althing_saga.shared where key = any(array(select key from writes where value is null))
), added as (
  insert into althing_saga.entry (run, number, entries)
  select run, number, entries from fence, json_to_recordset($4::json) as e (${entryColumns})
  where not is_new or run in (select id from started)
  on conflict do nothing
), slots as materialized (
  select run, slot, id, value from fence, json_to_recordset($7::json) as u (${slotColumns})
  where not u.is_new or u.run in (select id from started)
), stored as (
  insert into althing_saga.published select * from slots where value is not null
  on conflict (run, slot) do update set id = excluded.id, value = excluded.value where excluded.id > published.id
), expired as (
  delete from althing_saga.published
  where run = any(array(select run from slots where value is null))
    and slot = any(array(select slot from slots where value is null))
    and (run, slot) in (select run, slot from slots where value is null)
), received as (
  delete from althing_saga.inbox
  where exists (select from fence) and run = any(array(select jsonb_object_keys($5::jsonb))) and $5::jsonb -> run ? id
    and run not in (select s.id from json_to_recordset($2::json) as s (id text) except select id from started)
), notified as (
  delete from althing_saga.awaited using fence where run = any($6::text[]) returning run
)
select 'started' as what, id from started
union all select 'notified', run from notified
union all select 'fence', '' from fence`,
);

export const create: SqlStatement = statement(
  "create",
  `insert into althing_saga.run (${view})
select ${view} from json_to_recordset($1::json) as s (${headerColumns}, ${stateColumns}) order by id
on conflict (id) do update set seed = excluded.seed where run.seed = excluded.seed
returning id`,
);

/** $1: one run, $2 and $3: as in `share`. If another run gets the id meanwhile, it fails with a unique violation. */
export const createQueued: SqlStatement = statement(
  "create-queued",
  `with shared as materialized (select althing_saga.share($2::json, $3::json) as is_committed), created as (
  insert into althing_saga.run (${view})
  select ${view} from shared, json_to_recordset($1::json) as s (${headerColumns}, ${stateColumns}) where is_committed
)
select is_committed from shared`,
);

/**
 * $2: evictions by run. `has_unseen` is volatile, so it reads the inbox as it is after the lock was acquired, and not
 * as it was when the statement began (saga-journal/wake).
 */
export const evict: SqlStatement = statement(
  "evict",
  `with ${fence}, locked as materialized (
  select id from althing_saga.run
  where exists (select from fence) and id = any(array(select jsonb_object_keys($2::jsonb))) and owner = $1
  order by id for no key update
), evicted as (
  update althing_saga.run set owner = '', wake_ms = case
    when not althing_saga.has_unseen(id, $2::jsonb -> id -> 'seen') then ($2::jsonb -> id ->> 'wakeMs')::bigint end
  where id = any(array(select id from locked))
  returning id, wake_ms
), timers as (
  insert into althing_saga.shared select ${timerKey}, '' from evicted where wake_ms < ${TIME_MS_MAX} on conflict do nothing
)
select 'free' as what, id from evicted where wake_ms is null
union all select 'fence', '' from fence`,
);

/** $1: queued runs, $2: evicted runs, $3: the time, $4 and $5: as in `share`. */
export const admit: SqlStatement = statement(
  "admit",
  `with locked as materialized (
  select id, status, wake_ms from althing_saga.run where id = any($1::text[] || $2::text[]) order by id for no key update
), shared as materialized (
  select althing_saga.share($4::json, $5::json) as is_committed from (select count(*) from locked) as waited
), admitted as (
  update althing_saga.run set wake_ms = null,
    note = case when status = 'queued' then null else note end,
    status = case when status = 'queued' then 'running' else status end
  where (select is_committed from shared) and id = any(array(
    select id from locked where (id = any($1::text[]) and status = 'queued') or (id = any($2::text[]) and wake_ms <= $3::float8)
  ))
)
select is_committed from shared`,
);

/** $5 and $6: the limits of the inbox, or null (saga-inbox/bounded). */
export const send: SqlStatement = statement(
  "send",
  `with target as materialized (
  select id, status, owner, wake_ms from althing_saga.run where id = $1 for no key update
), size as materialized (
  select coalesce((count(*) >= $5::integer or sum(octet_length(message)) >= $6::integer) and not bool_or(id = $2), false) as is_full
  from althing_saga.inbox where run = $1
), woken as (
  update althing_saga.run set wake_ms = null where id = $1 and exists (select from target where wake_ms is not null)
), timer as (
  delete from althing_saga.shared where key = any(array(select ${timerKey} from target))
), added as (
  insert into althing_saga.inbox (run, id, sent_ms, message, unseen_by)
  select id, $2, $3, $4, owner from target, size where status not in ('completed', 'aborted') and not is_full
  on conflict (run, id) do update set unseen_by = excluded.unseen_by
  returning sent_ms, message
)
select status, owner, is_full, exists (select from added where sent_ms <> $3 or message <> $4) as has_other
from target, size`,
);

/** `xmin` identifies the version of the row. Every claim changes it, and only an owner writes entries. */
export const unstarted: SqlStatement = statement(
  "unstarted",
  `select ${briefView}, wake_ms, xmin::text as row_version from althing_saga.run
where id = $1 and not exists (select from althing_saga.entry where run = $1)`,
);

/** $2: the row version from `unstarted`, $3 to $6: the end of the run, $7 and $8: as in `share`. */
export const endUnstarted: SqlStatement = statement(
  "end-unstarted",
  `with target as materialized (select id from althing_saga.run where id = $1 and xmin::text = $2 for no key update
), shared as materialized (select althing_saga.share($7::json, $8::json) as is_committed from target
), ended as (
  update althing_saga.run set status = 'aborted', data = $3, note = $4, ended_ms = $5
  from shared where run.id = $1 and is_committed returning id
), added as (
  insert into althing_saga.entry (run, number, entries) select id, 0, $6 from ended
), notified as (
  delete from althing_saga.awaited where run = any(array(select id from ended))
)
select exists (select from ended) as is_committed`,
);

export const views: SqlStatement = statement(
  "views",
  `select ${view}, wake_ms, crashes, isolation from althing_saga.run where id = any($1::text[])`,
);

export const updates: SqlStatement = statement(
  "updates",
  `select slot, value from althing_saga.published where run = $1 and slot >= $2 and slot < $3 order by slot limit $4`,
);

export const briefViews: SqlStatement = statement(
  "brief-views",
  `select ${briefView}, wake_ms, crashes, isolation from althing_saga.run where id = any($1::text[])`,
);

export const list: SqlStatement = statement(
  "list",
  `select ${briefView}, wake_ms, crashes, isolation from althing_saga.run where id > $1 order by id limit $2`,
);

/** $2: the expected current status, $3 and $4: the new one, $5 and $6: as in `share`. Both change, or neither does. */
export const resume: SqlStatement = statement(
  "resume",
  `with target as materialized (select id from althing_saga.run where id = $1 and status = $2 for update
), shared as materialized (select althing_saga.share($5::json, $6::json) as is_committed from target
), resumed as (
  update althing_saga.run set status = $3, note = $4, owner = '' from shared where run.id = $1 and is_committed returning 1
)
select exists (select from resumed) as is_committed`,
);

export const now: SqlStatement = statement("now", `select 1000 * extract(epoch from clock_timestamp())::float8 as ms`);

/** $1 and $2: `nowMs` and `endedMs` of a `Purge`. */
export const dueRuns: SqlStatement = statement(
  "due-runs",
  `(select id, saga, seed, flow, false as has_expiry from althing_saga.run where ended_ms < $2 order by ended_ms limit $3)
union all (select id, saga, seed, flow, true from althing_saga.run where expires_ms < $1 order by expires_ms limit $3)
limit $3`,
);

/**
 * $1 and $2: as in `dueRuns`, $3: by id, the new expiry or null, $4: `recheckMs` (saga-journal/children-first), $5: by
 * id, the seed. The ids of a run's descendants are those of `descendantIds`.
 */
export const purge: SqlStatement = statement(
  "purge",
  `with due as materialized (
  select id, ($3::jsonb ->> id)::float8 as kept_ms from althing_saga.run
  where id = any(array(select jsonb_object_keys($3::jsonb))) and seed = $5::jsonb ->> id
    and coalesce(expires_ms < $1, ended_ms < $2)
  order by id for update
), old as materialized (
  select id from due where kept_ms is null and (
    select true from althing_saga.run where run.id >= due.id || '/' and run.id < due.id || '0'
      and run.id <> all(array(select id from due where kept_ms is null)) limit 1
  ) is null
), postponed as (
  update althing_saga.run set ended_ms = null, expires_ms = coalesce(($3::jsonb ->> id)::float8, $4)
  where id = any(array(select id from due except select id from old))
), entries as (
  delete from althing_saga.entry where run = any(array(select id from old))
), updates as (
  delete from althing_saga.published where run = any(array(select id from old))
), messages as (
  delete from althing_saga.inbox where run = any(array(select id from old))
), awaited as (
  delete from althing_saga.awaited where run = any(array(select id from old))
), steps as (
  delete from althing_saga.step where run = any(array(select id from old))
), runs as (
  delete from althing_saga.run where id = any(array(select id from old))
)
select`,
);

/** Entry number `$2` is a checkpoint. The row that contains it starts at or before that number. */
export const trim: SqlStatement = statement(
  "trim",
  `delete from althing_saga.entry where run = $1
and number < (select max(number) from althing_saga.entry where run = $1 and number <= $2)`,
);

export const sharedRows: SqlStatement = statement("shared", `select althing_saga.shared_rows($1, $2, $3) as found`);

export const share: SqlStatement = statement("share", `select althing_saga.share($1::json, $2::json) as is_committed`);

export const awaits: SqlStatement = statement(
  "await",
  `insert into althing_saga.awaited select unnest($1::text[]) on conflict do nothing`,
);

export const notify: SqlStatement = statement(
  "notify",
  `select pg_notify('althing_saga', payload) from unnest($1::text[]) as payload`,
);
