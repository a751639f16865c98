/**
 * The name, type and default of each session setting.
 * Source  PostgreSQL 15, src/backend/utils/misc/guc.c, and chapter 20 of its documentation.
 */
import { availableExtensions } from "../extensions/available.ts";

export type Kind =
  | { readonly type: "boolean" }
  | { readonly type: "text" }
  | { readonly type: "choice"; readonly values: readonly string[] }
  /** A number with a unit, such as `5s` for a setting in milliseconds. */
  | { readonly type: "integer"; readonly min: number; readonly max: number; readonly unit: "ms" | "kB" | undefined }
  | { readonly type: "real"; readonly min: number; readonly max: number }
  | { readonly type: "zone" | "date-style" | "path" | "text-search" };

export interface Flags {
  /** Each change is reported to the client. */
  readonly isReported?: boolean;
  /** Read-only for clients. */
  readonly isReadOnly?: boolean;
}

export interface Definition extends Flags {
  readonly name: string;
  readonly kind: Kind;
  readonly value: string;
  readonly description: string;
}

const boolean: Kind = { type: "boolean" };
const text: Kind = { type: "text" };
const choice = (...values: readonly string[]): Kind => ({ type: "choice", values });
const integer = (min: number, max: number, unit?: "ms" | "kB"): Kind => ({ type: "integer", min, max, unit });
const realFrom = (min: number): Kind => ({ type: "real", min, max: Number.MAX_VALUE });
const INT_MAX = 2_147_483_647;
const levels = ["serializable", "repeatable read", "read committed", "read uncommitted"];
const messages = [
  "debug5",
  "debug4",
  "debug3",
  "debug2",
  "debug1",
  "debug",
  "log",
  "info",
  "notice",
  "warning",
  "error",
];

export const SLOW_LOG = "log_min_duration_statement";
/** Only administrators may change these. */
export const restrictedKeys: readonly string[] = ["session_replication_role", "max_slot_wal_keep_size", SLOW_LOG];
/** The value of `SLOW_LOG` while it follows the cluster setting, which can change during the session. */
export const FROM_CLUSTER = "";
/** Always follows its cluster setting. */
export const PREPARED_MAX = "max_prepared_transactions";

const reported = { isReported: true };
const fixed = { isReadOnly: true };
const reportedFixed = { ...reported, ...fixed };

function define(name: string, kind: Kind, value: string, description = "Has no effect.", flags?: Flags): Definition {
  return { name, kind, value, description, ...flags };
}

/** The version reported to clients. Its catalogs and behaviour are the reference. */
export const serverVersion = "17.0";

export const extensionSettings: readonly Definition[] = availableExtensions.flatMap(({ settings = [] }) => settings);

/** The settings that Althing uses, and those that clients routinely set at startup but that have no effect here. */
export const settingDefinitions: readonly Definition[] = [
  define(
    "althing.max_staleness",
    integer(0, 60_000, "ms"),
    "0",
    "Queries may read data this old from the local replica; 0: never.",
  ),
  define(
    "althing.generated_loops",
    choice("auto", "on", "off"),
    "auto",
    "Whether scans, joins and aggregates run as generated code. auto: for large tables.",
  ),
  define(
    "althing.side_effects",
    boolean,
    "on",
    "Whether SQL functions may change files and sagas. It is off in a copy of a database.",
  ),
  define("application_name", text, "", "The application name that the client reports.", reported),
  // Job queues read these three to schedule their maintenance.
  define("autovacuum_naptime", integer(1, INT_MAX, "ms"), "60000", undefined, fixed),
  define("autovacuum_vacuum_scale_factor", realFrom(0), "0.2", undefined, fixed),
  define("autovacuum_vacuum_threshold", integer(0, INT_MAX), "50", undefined, fixed),
  define("bytea_output", choice("hex", "escape"), "hex", "How bytea is written."),
  define("check_function_bodies", boolean, "on", "Checks the body of a function when it is created."),
  ...["extra_errors", "extra_warnings"].map((name) => define(`plpgsql.${name}`, { type: "text" }, "none")),
  define("plpgsql.print_strict_params", { type: "text" }, "off"),
  define(
    "plpgsql.variable_conflict",
    choice("error", "use_variable", "use_column"),
    "error",
    "What a name means that is both a variable and a column.",
  ),
  define("plpgsql.check_asserts", boolean, "on", "Whether ASSERT checks its condition."),
  define("client_encoding", text, "UTF8", "UTF8, a single-byte encoding, or SQL_ASCII for no conversion.", reported),
  define("client_min_messages", choice(...messages), "notice", "Which messages the client gets."),
  define("data_directory_mode", text, "0700", "Has no effect. pg_recvlogical reads it.", fixed),
  define("DateStyle", { type: "date-style" }, "ISO, MDY", "How dates are written and read.", reported),
  define("default_tablespace", text, ""),
  define("default_table_access_method", text, "heap"),
  define("default_text_search_config", { type: "text-search" }, "pg_catalog.english", "The default of text search."),
  define("default_transaction_deferrable", boolean, "off"),
  define("default_transaction_isolation", choice(...levels), "read committed", "The level of new transactions."),
  define("default_transaction_read_only", boolean, "off", "New transactions are read-only.", reported),
  define("default_with_oids", boolean, "off", "Always off. Dumps of old servers set it."),
  define("escape_string_warning", boolean, "on"),
  define("extra_float_digits", integer(-15, 3), "1", "How exactly floating-point numbers are written."),
  define(
    "idle_in_transaction_session_timeout",
    integer(0, INT_MAX, "ms"),
    "0",
    "Ends a session idle in a transaction.",
  ),
  define("idle_session_timeout", integer(0, INT_MAX, "ms"), "0", "Ends an idle session."),
  define("in_hot_standby", boolean, "off", "Every node accepts writes.", reportedFixed),
  define("integer_datetimes", boolean, "on", "Timestamps are whole microseconds.", reportedFixed),
  define(
    "IntervalStyle",
    choice("postgres", "postgres_verbose", "sql_standard", "iso_8601"),
    "postgres",
    "How intervals are written.",
    reported,
  ),
  define("is_superuser", boolean, "on", "Whether the current user is a superuser.", reportedFixed),
  define("jit", boolean, "off"),
  define("lc_collate", text, "C", "CREATE DATABASE chooses the order of text.", fixed),
  define("lc_ctype", text, "C.UTF-8", "Upper and lower case follow Unicode.", fixed),
  define("lc_messages", text, "C"),
  define("lc_monetary", text, "C"),
  define("lc_numeric", text, "C"),
  define("lc_time", text, "C"),
  define("lock_timeout", integer(0, INT_MAX, "ms"), "0", "Maximum wait for a lock; 0: no limit."),
  define(SLOW_LOG, integer(-1, INT_MAX, "ms"), "-1", "Logs statements that run at least this long; -1: none."),
  define("max_connections", integer(1, 262_143), "10000", "Connections of one node, of all protocols.", fixed),
  define("max_identifier_length", integer(0, INT_MAX), "63", "Longer names are truncated.", fixed),
  define("max_index_keys", integer(32, 32), "32", "Columns of an index.", fixed),
  define(PREPARED_MAX, integer(0, 1_000), "100", "Prepared transactions of the cluster.", fixed),
  define("max_replication_slots", integer(36, 36), "36", "Replication slots of one database.", fixed),
  define("max_slot_wal_keep_size", integer(1, INT_MAX, "kB"), "1048576", "The size limit of new replication slots."),
  define("password_encryption", text, "scram-sha-256", "Always scram-sha-256."),
  define("role", text, "none", "The current user, if it is not the session user."),
  define(
    "session_replication_role",
    choice("origin", "replica", "local"),
    "origin",
    "replica: ordinary triggers and foreign keys are off.",
  ),
  define("row_security", boolean, "on", "off: a query that policies would filter fails instead."),
  define("search_path", { type: "path" }, '"$user", public', "Schemas where names are looked up."),
  define("server_encoding", text, "UTF8", "Text is stored as UTF-8.", reportedFixed),
  define("server_version", text, serverVersion, "The PostgreSQL version that Althing follows.", reportedFixed),
  define("server_version_num", integer(0, INT_MAX), "170000", "The server version as an integer.", fixed),
  define("session_authorization", text, "", "The session user.", reported),
  define("ssl", boolean, "off", "Whether this connection uses TLS.", fixed),
  define("standard_conforming_strings", boolean, "on", "A backslash in '…' is a backslash. Always on.", reported),
  define("statement_timeout", integer(0, INT_MAX, "ms"), "0", "Maximum duration of a statement; 0: no limit."),
  define("synchronize_seqscans", boolean, "on"),
  define(
    "synchronous_commit",
    choice("on", "off", "local", "remote_write", "remote_apply"),
    "on",
    "Has no effect: every commit is on a majority's disks.",
  ),
  define("TimeZone", { type: "zone" }, "UTC", "The time zone in which timestamptz is shown.", reported),
  define("transaction_deferrable", boolean, "off"),
  define("transaction_isolation", choice(...levels), "read committed", "The level of this transaction."),
  define("transaction_read_only", boolean, "off", "This transaction is read-only."),
  define(
    "transaction_timeout",
    integer(0, INT_MAX, "ms"),
    "0",
    "Ends the session of a longer transaction; 0: no limit.",
  ),
  define(
    "wal_level",
    choice("minimal", "replica", "logical"),
    "logical",
    "Logical replication is always available.",
    fixed,
  ),
  define("wal_sender_timeout", integer(0, INT_MAX, "ms"), "60000", "Disconnects a silent subscriber; 0: never."),
  define("work_mem", integer(64, INT_MAX, "kB"), "65536", "Memory for sorting and hashing in one query."),
  define("xmloption", choice("content", "document"), "content"),
  ...hints(boolean, "on", "enable_bitmapscan enable_hashagg enable_hashjoin enable_indexonlyscan enable_indexscan"),
  ...hints(boolean, "on", "enable_material enable_mergejoin enable_nestloop enable_seqscan enable_sort"),
  ...hints(choice("auto", "force_generic_plan", "force_custom_plan"), "auto", "plan_cache_mode"),
  ...hints(integer(0, 1_024), "2", "max_parallel_workers_per_gather max_parallel_maintenance_workers"),
  ...hints(integer(1_024, INT_MAX, "kB"), "65536", "maintenance_work_mem"),
  ...hints(boolean, "on", "enable_async_append enable_gathermerge enable_incremental_sort enable_memoize geqo"),
  ...hints(boolean, "on", "enable_parallel_append enable_parallel_hash enable_partition_pruning enable_tidscan"),
  ...hints(boolean, "on", "parallel_leader_participation"),
  ...hints(boolean, "off", "enable_partitionwise_aggregate enable_partitionwise_join"),
  ...hints(choice("partition", "on", "off"), "partition", "constraint_exclusion"),
  ...hints(choice("off", "on", "regress"), "off", "force_parallel_mode"),
  ...hints(integer(1, INT_MAX), "8", "from_collapse_limit join_collapse_limit"),
  ...hints(integer(2, INT_MAX), "12", "geqo_threshold"),
  ...hints(integer(0, 1_024), "8", "max_parallel_workers"),
  ...hints(integer(0, 1_000), "1", "effective_io_concurrency"),
  ...Object.entries({
    seq_page_cost: "1",
    random_page_cost: "4",
    cpu_tuple_cost: "0.01",
    cpu_index_tuple_cost: "0.005",
    cpu_operator_cost: "0.0025",
    parallel_setup_cost: "1000",
    parallel_tuple_cost: "0.1",
  }).map(([name, value]) => define(name, realFrom(0), value)),
  ...hints(choice("pglz", "lz4"), "pglz", "default_toast_compression"),
  ...hints({ type: "real", min: 1, max: 1_000 }, "2", "hash_mem_multiplier"),
  ...hints(realFrom(-1), "100000", "jit_above_cost"),
  ...hints(realFrom(-1), "500000", "jit_inline_above_cost jit_optimize_above_cost"),
  ...extensionSettings,
];

/** Settings that affect PostgreSQL's performance but not its results. */
function hints(kind: Kind, value: string, names: string): readonly Definition[] {
  return names.split(" ").map((name) => define(name, kind, value));
}

/** Their separators and the names of their months are those of the locale C. */
const englishLocales = [
  "",
  "POSIX",
  ...["C", "en_US"].flatMap((name) => ["", ".UTF-8", ".UTF8", ".utf-8", ".utf8"].map((it) => name + it)),
];

/** Settings that can only have their default, or values with the same effect. */
export const onlyValues: ReadonlyMap<string, readonly string[]> = new Map([
  ["password_encryption", ["scram-sha-256"]],
  ["plpgsql.print_strict_params", ["off"]],
  ["plpgsql.extra_errors", ["none"]],
  ["plpgsql.extra_warnings", ["none"]],
  ["default_tablespace", ["", "pg_default"]],
  ["default_table_access_method", ["heap"]],
  ["lc_monetary", englishLocales],
  ["lc_numeric", englishLocales],
  ["lc_time", englishLocales],
]);

/** By lowercase name. */
export const settingsByName: ReadonlyMap<string, Definition> = new Map(
  settingDefinitions.map((it) => [it.name.toLowerCase(), it]),
);

export const reportedSettings: readonly string[] = settingDefinitions.flatMap((it) =>
  it.isReported === true ? [it.name] : [],
);
