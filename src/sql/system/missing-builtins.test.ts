/** Compares `pg_proc` and the system relations with PostgreSQL's as a whole. Whatever is missing needs a reason here. */
// @slow
import { beforeAll, expect, test } from "vitest";
import { PostgresServer, postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { systemRelations } from "../catalog/system-relations.ts";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { Oracle } from "../values/testing/oracle.ts";

/** By reason: patterns, separated by white space. */
type Reasons = Readonly<Record<string, string>>;

/** A pattern matches a whole name, or with parentheses a part of `name(argument,types) result`. */
const FUNCTIONS: Reasons = {
  "SQL cannot call them": String.raw`\(.*\b(internal|trigger|gtsvector|\w+_handler|pg_(ddl_command|brin_\w+|mcv_list|ndistinct|dependencies))\b`,
  "geometric types, XML, large objects and command ids are missing": String.raw`
    \(.*\b(point|box|lseg|line|path|polygon|circle|xml|cid)\b xml_is_well_formed\w* lo_\w+ loread lowrite`,
  "they work, but have no row, because the binder resolves them": String.raw`
    jsonb?_to_record(set)? (dense_|percent_)?rank cume_dist pg_get_keywords pg_lock_status pg_show_all_settings
    pg_timezone_(names|abbrevs) pg_cursor pg_prepared_statement`,
  "parts of PostgreSQL's indexes, which are built differently here": String.raw`
    \w*hash\w* \w+cmp \w+_cmp_\w+ in_range bt\w*equalimage amvalidate brin_\w+ gin_\w+ \w+range_(canonical|subdiff)
    pg_indexam_progress_phasename`,
  "the states of PostgreSQL's aggregates": String.raw`
    \w+_(accum|accum_inv|combine|statefunc|transfn) float8_\w+ int\w+_(sum|avg) int[48](inc|dec)\w* numeric_inc`,
  "a cast applies the modifier, and the types' own text is enough": String.raw`
    \w+typmod(in|out) (bit|varbit|bpchar|varchar|numeric|interval|time|timetz|timestamp|timestamptz)\(\w+,int4
    \w+_(in|out|send)`,
  "internal names of documented functions and operators": String.raw`
    d(exp|log1|log10|round|trunc) numeric_(div_trunc|exp|ln|log|sqrt) textlen (not)?like like_escape nameconcatoid`,
  "obsolete, or without a known user": String.raw`
    acl(contains|insert|remove) cash_words currtid2 tid(larger|smaller) to_ascii overlaps\(timetz ts_stat ts_rewrite
    pg_sequence_parameters pg_settings_get_flags pg_get_catalog_foreign_keys pg_notification_queue_usage erfc?
    jsonb_populate_record_valid`,
  "other encodings, and versions of collations": String.raw`(icu_)?unicode_\w+ convert length\(bytea pg_\w*collation_actual_version`,
  "only an xid8 is ordered by snapshots, and no outcome is kept after a transaction": String.raw`
    txid_\w+ xid\(xid8 pg_xact_\w+ pg_last_committed_xact pg_get_multixact_members`,
  "a node has no data directory, configuration files, shared memory or TOAST in PostgreSQL's sense": String.raw`
    pg_(ls|read|control)_\w+ pg_stat_file pg_relation_filepath pg_config pg_(hba|ident)_file_\w+ pg_show_all_file_settings
    pg_rotate_logfile\w* pg_\w+_memory_contexts pg_get_shmem_allocations pg_column_(compression|toast_chunk_id)`,
  "there is no physical WAL, and the change feed has only pgoutput": String.raw`
    pg_backup_\w+ pg_create_restore_point pg_switch_wal pg_\w*walfile_\w+ pg_promote pg_get_wal_resource_managers
    pg_(copy_\w+|create_physical)_replication_slot pg_\w*replication_origin_\w+ pg_logical_emit_message
    pg_logical_slot_(get|peek)_changes pg_\w*wal_summar\w+ pg_log_standby_snapshot pg_sync_replication_slots`,
  "their view has the data, or no node counts it": String.raw`
    pg_stat_get_(activity|archiver|(backend|bgwriter|buf|checkpoint|db|function|xact|wal|subscription)\w*)
    pg_stat_get_(progress_info|recovery_prefetch|replication_slot|slru|snapshot_timestamp|io|lastscan)
    pg_stat_get_tuples_newpage_updated pg_get_wait_events
    pg_stat_(reset_\w+|have_stats|force_next_flush) pg_get_replication_slots pg_prepared_xact`,
  "the addresses of objects": String.raw`
    pg_get_object_address`,
  "for initdb, pg_upgrade, extension scripts and PostgreSQL's own tests": String.raw`
    binary_upgrade_\w+ pg_nextoid pg_stop_making_pinned_objects pg_import_system_collations \w+_validator
    pg_extension_(config_dump|update_paths) pg_isolation_test_session_is_blocked pg_safe_snapshot_blocking_pids`,
};

/** They have rows in a new database of PostgreSQL, but none here. */
const RELATIONS: Reasons = {
  "they describe only user-defined objects": String.raw`
    pg_(constraint|index|indexes|rewrite|rules|shdescription|stats|locks) pg_stat(io)?_(all|sys)_(tables|indexes)
    information_schema\.(?!sql_)\w+`,
  "parts of PostgreSQL's indexes, planner and encodings": "pg_(amop|amproc|statistic|conversion)",
  "a node has no such files or memory": String.raw`
    pg_(file_settings|hba_file_rules|config|shmem_allocations|backend_memory_contexts)`,
  "no node counts it": String.raw`pg_stat_(io|slru|recovery_prefetch|wal|xact_\w+)`,
  "claims of conformance to the standard": String.raw`information_schema\.sql_\w+`,
};

/** Returns the names that have no reason, and the reasons that have no name. */
function unexplained(missing: readonly string[], reasons: Reasons): readonly string[] {
  const patterns = Object.entries(reasons).map(([reason, list]) => {
    const sources = list.match(/\S+/g)?.map((it) => (it.includes("\\(") ? it : String.raw`^(?:${it})(?:\(|$)`));
    return { reason, pattern: new RegExp(sources?.join("|") ?? "") };
  });
  return [
    ...missing.filter((name) => !patterns.some(({ pattern }) => pattern.test(name))),
    ...patterns.flatMap(({ reason, pattern }) => (missing.some((name) => pattern.test(name)) ? [] : reason)),
  ];
}

const SIGNATURE = `proname || '(' || array_to_string(array(select typname from unnest(proargtypes::oid[]) with ordinality
  u (t, i) join pg_type on oid = t order by i), ',') || ') ' || (select typname from pg_type where oid = prorettype)`;

whenInstalled(postgresBinDirectory !== undefined, "missing built-ins (PostgreSQL 17)", () => {
  let session: TestSession;
  let oracle: Oracle;
  const theirs = async (sql: string): Promise<readonly string[]> =>
    (await oracle.query(sql)).map((row) => Object.values(row).join());
  const ours = async (sql: string): Promise<readonly string[]> => (await session.run(sql)).join().split("\n");
  beforeAll(async () => {
    const server = await PostgresServer.start(); // the shared one has the tables of other tests
    [session, oracle] = [await new MemoryServer().connect(), await Oracle.open({}, server.url)];
    return () => oracle.close().then(() => server.close());
  });

  test("every function of PostgreSQL exists, or has a reason to stay out", async () => {
    const select = `select oid || ' ' || ${SIGNATURE} from pg_proc where pronamespace = 11`;
    const existing = new Set(await ours("select oid from pg_proc"));
    // Applications write the operator, and not the function behind it.
    const all = await theirs(`${select} and coalesce(obj_description(oid, 'pg_proc'), '') !~ '^implementation of'`);
    const missing = all.flatMap((row) => (existing.has(row.split(" ")[0] ?? "") ? [] : row.replace(/^\d+ /, "")));
    expect(unexplained(missing, FUNCTIONS)).toEqual([]);
  });

  test("the built-in types have PostgreSQL's rows", async () => {
    // A `tid` holds a primary key here, so its length varies.
    const select = `select to_json(t)::text from pg_type t where oid < 10000 and typrelid = 0 and typname <> 'tid'`;
    const all = new Set(await theirs(select));
    expect((await ours(select)).filter((row) => !all.has(row))).toEqual([]);
  });

  test("every system relation that has rows in PostgreSQL has some, or a reason to be empty", async () => {
    const known = new Set(await theirs("select relname from pg_class where oid < 16384"));
    const empty: string[] = [];
    for (const { schema, name } of [...systemRelations()].filter((it) => known.has(it.name))) {
      const select = `select exists (select from ${schema}.${name})::text`;
      if ((await ours(select))[0] !== "true" && (await theirs(select))[0] === "true")
        empty.push(schema === "pg_catalog" ? name : `${schema}.${name}`);
    }
    expect(unexplained(empty, RELATIONS)).toEqual([]);
  });
});
