/**
 * Session settings: SET, SHOW, RESET, and values derived from the settings.
 * Source  PostgreSQL 15, src/backend/utils/misc/guc.c, for names, defaults, units and messages; chapter 20 of its
 *         documentation.
 *
 * A settings object is immutable, so a savepoint can keep it and a rollback can restore it. `SET LOCAL` overrides other
 * values until the transaction ends.
 */
import type { TimeZones } from "../../ports/time-zones.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import { builtins } from "../catalog/builtin-names.ts";
import { availableExtensions } from "../extensions/available.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { asciiLower, trimSpaces } from "../values/ascii.ts";
import { booleanOf } from "../values/number-types.ts";
import { configurationSetting } from "../values/text-search/search-objects.ts";
import type { ValueSettings } from "../values/value-environment.ts";
import { zoneSetting } from "./zone-setting.ts";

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

const SLOW_LOG = "log_min_duration_statement";
/** Only administrators may change these. */
const restrictedKeys: readonly string[] = ["session_replication_role", "max_slot_wal_keep_size", SLOW_LOG];
/** The value of `SLOW_LOG` while it follows the cluster setting, which can change during the session. */
const FROM_CLUSTER = "";
/** Always follows its cluster setting. */
const PREPARED_MAX = "max_prepared_transactions";

const reported = { isReported: true };
const fixed = { isReadOnly: true };
const reportedFixed = { ...reported, ...fixed };

function define(name: string, kind: Kind, value: string, description = "Has no effect.", flags?: Flags): Definition {
  return { name, kind, value, description, ...flags };
}

/** The version reported to clients. Its catalogs and behaviour are the reference. */
export const serverVersion = "15.0";

const extensionSettings = availableExtensions.flatMap(({ settings = [] }) => settings);

/** The settings that Althing uses, and those that clients routinely set at startup but that have no effect here. */
const definitions: readonly Definition[] = [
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
  define("application_name", text, "", "The application name that the client reports.", reported),
  // Job queues read these three to schedule their maintenance.
  define("autovacuum_naptime", integer(1, INT_MAX, "ms"), "60000", undefined, fixed),
  define("autovacuum_vacuum_scale_factor", realFrom(0), "0.2", undefined, fixed),
  define("autovacuum_vacuum_threshold", integer(0, INT_MAX), "50", undefined, fixed),
  define("bytea_output", choice("hex", "escape"), "hex", "How bytea is written."),
  define("check_function_bodies", boolean, "on"),
  ...["extra_errors", "extra_warnings"].map((name) => define(`plpgsql.${name}`, { type: "text" }, "none")),
  define("plpgsql.print_strict_params", { type: "text" }, "off"),
  define(
    "plpgsql.variable_conflict",
    choice("error", "use_variable", "use_column"),
    "error",
    "What a name means that is both a variable and a column.",
  ),
  define("plpgsql.check_asserts", boolean, "on", "Whether ASSERT checks its condition."),
  define("client_encoding", text, "UTF8", "UTF8, or SQL_ASCII for no conversion.", reported),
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
  define("lc_collate", text, "C", "Text is ordered by code points.", fixed),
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
  define("max_replication_slots", integer(32, 32), "32", "Replication slots of one database.", fixed),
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
  define("server_version_num", integer(0, INT_MAX), "150000", "The server version as an integer.", fixed),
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

/** Settings that can only have their default. */
const onlyValues: ReadonlyMap<string, readonly string[]> = new Map([
  ["password_encryption", ["scram-sha-256"]],
  ["plpgsql.print_strict_params", ["off"]],
  ["plpgsql.extra_errors", ["none"]],
  ["plpgsql.extra_warnings", ["none"]],
  ["default_tablespace", ["", "pg_default"]],
  ["default_table_access_method", ["heap"]],
]);

const byName: ReadonlyMap<string, Definition> = new Map(definitions.map((it) => [it.name.toLowerCase(), it]));

export const settingDefinitions: readonly Definition[] = definitions;

export const reportedSettings: readonly string[] = definitions.flatMap((it) =>
  it.isReported === true ? [it.name] : [],
);

export interface SettingRow {
  readonly name: string;
  readonly value: string;
  readonly description: string;
}

/** `execution/session-roles.ts` */
export interface RoleRules {
  /** Fails unless the session may assign this value. Undefined: it resets the setting. */
  checkChange(name: "role" | "session_authorization", value: string | undefined, sessionUser: string): void;
  isSuperuser(user: string): boolean;
  /** Whether the current user may do in this database what PostgreSQL allows only to superusers. */
  administers(user: string): boolean;
  /** From ALTER DATABASE and ALTER ROLE. One that is no longer valid is skipped. */
  readonly defaults?: readonly (readonly [name: string, value: string])[];
  /** The cluster's current default of `log_min_duration_statement`. Default -1. */
  readonly slowStatementMs?: (() => number) | undefined;
  readonly preparedMax?: (() => number) | undefined;
}

/** They are assigned only together, and RESET ALL leaves them. */
const identityKeys: readonly string[] = ["role", "session_authorization", "is_superuser"];

interface SettingsState {
  readonly rules: RoleRules;
  readonly zones: TimeZones;
  /** The values at session start, which RESET restores. Keyed by lowercase name. */
  readonly initial: ReadonlyMap<string, string>;
  readonly session: ReadonlyMap<string, string>;
  readonly local: ReadonlyMap<string, string>;
}

const CUSTOM_NAME = /^[a-z_\u0080-\uffff][\w$\u0080-\uffff]*(\.[a-z_\u0080-\uffff][\w$\u0080-\uffff]*)+$/i;

const empty: ReadonlyMap<string, string> = new Map();
/** Bounds the lookup cache, because clients can send names in any spelling. */
const CACHE_MAX = 100;
const SETTINGS_MAX = 1_000;
const SETTINGS_LENGTH_MAX = 4 * 1024 * 1024;
/** The lookup of each name in a statement walks the path. */
const PATH_SCHEMAS_MAX = 256;
const PATH_LENGTH_MAX = 32 * 1024;

/** In milliseconds. 0: none. */
export interface Timeouts {
  readonly statementMs: number;
  readonly idleMs: number;
  readonly idleInTransactionMs: number;
}

export class SessionSettings {
  readonly #state: SettingsState;
  /** Computed lazily. */
  #values: ValueSettings | undefined;
  #path: readonly string[] | undefined;
  #user: string | undefined;
  #appliesPolicies: boolean | undefined;
  #allowsDirectReads: boolean | undefined;
  #timeouts: Timeouts | undefined;
  /** Null: it follows the cluster setting. */
  #slowStatementMs: number | null | undefined;
  /** Caches lookups by the name as given, because every statement reads the same settings. */
  readonly #cache = new Map<string, string>();
  readonly #numbers = new Map<string, number>();

  private constructor(state: SettingsState) {
    this.#state = state;
  }

  /** Fails with 42704 or 22023. */
  static begin(
    user: string,
    zones: TimeZones,
    startup: ReadonlyMap<string, string>,
    rules: RoleRules,
    isEncrypted = false,
  ): SessionSettings {
    let settings = new SessionSettings({
      rules,
      zones,
      initial: new Map([
        ["session_authorization", user],
        ["is_superuser", rules.isSuperuser(user) ? "on" : "off"],
        ["ssl", isEncrypted ? "on" : "off"],
        [SLOW_LOG, FROM_CLUSTER],
      ]),
      session: empty,
      local: empty,
    });
    for (const [name, value] of rules.defaults ?? []) {
      try {
        settings = settings.set(name, value, false, false); // the role that stored it had the privilege
      } catch (error) {
        if (!(error instanceof SqlError)) throw error;
      }
    }
    for (const [name, value] of startup) settings = settings.set(name, value, false);
    const { session, initial } = settings.#state;
    return new SessionSettings({ ...settings.#state, initial: new Map([...initial, ...session]), session: empty });
  }

  /** Fails with 42704 for an unknown name. */
  get(name: string): string {
    const cached = this.#cache.get(name);
    if (cached !== undefined) return cached;
    if (keyOf(name) === SLOW_LOG) return String(this.slowStatementMs);
    if (keyOf(name) === PREPARED_MAX) return String(this.#state.rules.preparedMax?.() ?? this.#find(name));
    const value = this.#find(name);
    if (this.#cache.size < CACHE_MAX) this.#cache.set(name, value);
    return value;
  }

  #find(name: string): string {
    const key = keyOf(name);
    const { local, session, initial } = this.#state;
    const value = local.get(key) ?? session.get(key) ?? initial.get(key) ?? byName.get(key)?.value;
    if (value === undefined) throw unknownSetting(name);
    return value;
  }

  /** As SHOW writes it: `5s` for 5000 milliseconds. */
  show(name: string): string {
    const value = this.get(name);
    const kind = byName.get(keyOf(name))?.kind;
    return kind?.type === "integer" && kind.unit !== undefined ? withUnit(Number(value), kind.unit) : value;
  }

  /** As `pg_settings.source`. */
  sourceOf(name: string): "session" | "client" | "default" {
    const { local, session, initial } = this.#state;
    const key = keyOf(name);
    if (key === SLOW_LOG && this.#find(key) === FROM_CLUSTER) return "default";
    return local.has(key) || session.has(key) ? "session" : initial.has(key) ? "client" : "default";
  }

  all(): readonly SettingRow[] {
    return definitions.map(({ name, description }) => ({ name, value: this.show(name), description }));
  }

  /** `isLocal`: until the end of the transaction. Fails with 42704, 22023 or 55P02. */
  set(name: string, value: string, isLocal: boolean, isChecked = true): SessionSettings {
    const key = keyOf(name);
    const definition = byName.get(key);
    // Names with a dot are custom application settings: `SET app.tenant = '7'`.
    if (definition === undefined && !key.includes(".")) throw unknownSetting(name);
    if (definition === undefined && key.startsWith("althing.")) {
      const known = [...byName.keys()].filter((other) => other.startsWith("althing."));
      throw new SqlError("42602", `invalid configuration parameter name "${name}"`, {
        detail: '"althing" is a reserved prefix.',
        hint: `The settings with this prefix are ${known.join(", ")}.`,
      });
    }
    if (definition === undefined && !CUSTOM_NAME.test(name)) {
      throw new SqlError("42602", `invalid configuration parameter name "${name}"`, {
        detail: "Custom parameter names must be two or more simple identifiers separated by dots.",
      });
    }
    if (definition?.isReadOnly === true) throw fixedSetting(definition.name);
    if (key === "role" || key === "session_authorization") return this.#withIdentity(key, value, isLocal);
    if (isChecked && restrictedKeys.includes(key) && !this.#state.rules.administers(this.user))
      throw new SqlError("42501", `permission denied to set parameter "${key}"`);
    this.#checkSize(key, value);
    const checked = definition === undefined ? value : this.#check(definition, value);
    return this.#with(key, checked, isLocal);
  }

  /** The approximate memory of the values assigned with SET. */
  get bytes(): number {
    let bytes = 0;
    for (const values of [this.#state.session, this.#state.local])
      for (const [name, value] of values) bytes += 50 + 2 * (name.length + value.length);
    return bytes;
  }

  /** Settings stay in memory for the whole session, and each SET copies them. */
  #checkSize(key: string, value: string): void {
    const others = [...this.#state.session, ...this.#state.local].filter(([name]) => name !== key);
    const length = others.reduce((sum, [name, text]) => sum + name.length + text.length, key.length + value.length);
    if (others.length < SETTINGS_MAX && length <= SETTINGS_LENGTH_MAX) return;
    throw new SqlError(
      "54000",
      `a session can set at most ${SETTINGS_MAX} parameters with ${SETTINGS_LENGTH_MAX} characters in total`,
      {
        hint: "Keep large values in a table, or run RESET ALL.",
      },
    );
  }

  /** Restores the value from session start. */
  reset(name: string, isLocal = false): SessionSettings {
    const key = keyOf(name);
    const value = this.#state.initial.get(key) ?? byName.get(key)?.value ?? (key.includes(".") ? "" : undefined);
    if (value === undefined) throw unknownSetting(name);
    this.#checkSize(key, "");
    if (byName.get(key)?.isReadOnly === true) throw fixedSetting(name);
    if (key === "role" || key === "session_authorization") return this.#withIdentity(key, undefined, isLocal);
    return this.#with(key, value, isLocal);
  }

  resetAll(): SessionSettings {
    const kept = (values: ReadonlyMap<string, string>): ReadonlyMap<string, string> =>
      new Map([...values].filter(([key]) => identityKeys.includes(key)));
    return new SessionSettings({ ...this.#state, session: kept(this.#state.session), local: kept(this.#state.local) });
  }

  /** session-roles/checked-change. `given` undefined: RESET. */
  #withIdentity(key: "role" | "session_authorization", given: string | undefined, isLocal: boolean): SessionSettings {
    const { rules, initial } = this.#state;
    rules.checkChange(key, given, this.get("session_authorization"));
    const changed = this.#with(key, given ?? initial.get(key) ?? "none", isLocal);
    const settings = key === "role" ? changed : changed.#with("role", "none", isLocal);
    return settings.#with("is_superuser", rules.isSuperuser(settings.user) ? "on" : "off", isLocal);
  }

  /** The current user, outside SECURITY DEFINER functions. */
  get user(): string {
    return (this.#user ??= this.get(this.get("role") === "none" ? "session_authorization" : "role"));
  }

  get appliesPolicies(): boolean {
    return (this.#appliesPolicies ??= this.isOn("row_security"));
  }

  /** Drops the SET LOCAL values at the end of a transaction. */
  withoutLocal(): SessionSettings {
    return this.#state.local.size === 0 ? this : new SessionSettings({ ...this.#state, local: empty });
  }

  /** Restores the SET LOCAL values of `before` for these names, at the end of a routine with SET clauses. */
  withLocalsOf(before: SessionSettings, names: readonly string[]): SessionSettings {
    const local = new Map(this.#state.local);
    for (const key of names.map(keyOf)) {
      const value = before.#state.local.get(key);
      if (value === undefined) local.delete(key);
      else if (local.has(key)) local.set(key, value); // otherwise a plain SET has replaced it
    }
    return new SessionSettings({ ...this.#state, local });
  }

  #with(key: string, value: string, isLocal: boolean): SessionSettings {
    const { local, session } = this.#state;
    if (isLocal) return new SessionSettings({ ...this.#state, local: new Map([...local, [key, value]]) });
    const below = new Map(local); // a plain SET after SET LOCAL takes effect immediately
    below.delete(key);
    return new SessionSettings({ ...this.#state, local: below, session: new Map([...session, [key, value]]) });
  }

  #check({ name, kind }: Definition, value: string): string {
    const invalid = (hint?: string): SqlError =>
      new SqlError("22023", `invalid value for parameter "${name}": "${value}"`, { hint });
    switch (kind.type) {
      case "text":
        if (onlyValues.get(name)?.includes(value) === false) throw notSupported(`SET ${name} = ${value}`);
        return name === "client_encoding" ? (encodingOf(value) ?? raise(invalid())) : value;
      case "boolean": {
        const isOn = booleanOf(value);
        if (isOn === undefined) throw new SqlError("22023", `parameter "${name}" requires a Boolean value`);
        if (name === "standard_conforming_strings" && !isOn)
          throw new SqlError("0A000", "standard_conforming_strings = off is not supported");
        if (name === "default_with_oids" && isOn)
          throw new SqlError("0A000", "tables declared WITH OIDS are not supported");
        return isOn ? "on" : "off";
      }
      case "choice": {
        const found = kind.values.find((each) => each === value.toLowerCase());
        if (found !== undefined) return found;
        throw invalid(`Available values: ${kind.values.join(", ")}.`);
      }
      case "integer": {
        const number = numberWithUnit(value, kind.unit);
        if (number === undefined) throw invalid();
        if (number >= kind.min && number <= kind.max) return String(number);
        throw new SqlError(
          "22023",
          `${number}${kind.unit === undefined ? "" : ` ${kind.unit}`} is outside the valid range for parameter "${name}" (${kind.min} .. ${kind.max})`,
        );
      }
      case "real": {
        const number = /^[+-]?[\d.]/.test(trimSpaces(value)) ? Number(value) : Number.NaN;
        if (Number.isNaN(number)) throw invalid();
        if (number >= kind.min && number <= kind.max) return String(number);
        const range = `(${kind.min} .. ${kind.max})`;
        throw new SqlError("22023", `${number} is outside the valid range for parameter "${name}" ${range}`);
      }
      case "zone":
        return zoneSetting(value, this.#state.zones) ?? raise(invalid());
      case "date-style":
        return dateStyleOf(value, this.get("DateStyle")) ?? raise(invalid());
      case "text-search":
        return configurationSetting(value) ?? raise(invalid());
      case "path":
        if (value.length <= PATH_LENGTH_MAX && schemasOf(value).length <= PATH_SCHEMAS_MAX) return value;
        throw new SqlError(
          "54000",
          `a search path has at most ${PATH_SCHEMAS_MAX} schemas and ${PATH_LENGTH_MAX} characters`,
          {
            hint: "Qualify the names of the objects in the other schemas.",
          },
        );
    }
  }

  /** The settings that affect the text format of values. */
  get values(): ValueSettings {
    this.#values ??= this.#valueSettings();
    return this.#values;
  }

  get isReplica(): boolean {
    return this.get("session_replication_role") === "replica";
  }

  #valueSettings(): ValueSettings {
    const [style = "ISO", order = "MDY"] = this.get("DateStyle").split(", ");
    const changed = extensionSettings.filter(({ name, value }) => this.get(name) !== value);
    // The casts are safe: `#check` rejects all other values.
    return {
      timeZone: this.get("TimeZone"),
      dateStyle: style as ValueSettings["dateStyle"],
      dateOrder: order as ValueSettings["dateOrder"],
      intervalStyle: this.get("IntervalStyle") as ValueSettings["intervalStyle"],
      extraFloatDigits: Number(this.get("extra_float_digits")),
      byteaOutput: this.get("bytea_output") as ValueSettings["byteaOutput"],
      textSearchConfig: this.get("default_text_search_config"),
      ...(changed.length === 0
        ? {}
        : { extensions: Object.fromEntries(changed.map(({ name }) => [name, this.get(name)])) }),
    };
  }

  /** Schemas of `search_path`, whether they exist or not. */
  get path(): readonly string[] {
    this.#path ??= schemasOf(this.get("search_path")).map((name) => (name === "$user" ? this.user : name));
    return this.#path;
  }

  isOn(name: string): boolean {
    return this.get(name) === "on";
  }

  number(name: string): number {
    let value = this.#numbers.get(name);
    if (value === undefined) this.#numbers.set(name, (value = Number(this.get(name))));
    return value;
  }

  /** Every message of a client needs them. */
  get timeouts(): Timeouts {
    return (this.#timeouts ??= {
      statementMs: this.number("statement_timeout"),
      idleMs: this.number("idle_session_timeout"),
      idleInTransactionMs: this.number("idle_in_transaction_session_timeout"),
    });
  }

  /** `log_min_duration_statement`. Every statement needs it. */
  get slowStatementMs(): number {
    if (this.#slowStatementMs === undefined)
      this.#slowStatementMs = this.#find(SLOW_LOG) === FROM_CLUSTER ? null : Number(this.#find(SLOW_LOG));
    return this.#slowStatementMs ?? this.#state.rules.slowStatementMs?.() ?? -1;
  }

  /** True if a statement without BEGIN has its own snapshot and never needs to read at it again. */
  get allowsDirectReads(): boolean {
    return (this.#allowsDirectReads ??= this.level("default_transaction_isolation") === "read-committed");
  }

  /** READ UNCOMMITTED behaves as READ COMMITTED, as in PostgreSQL. */
  level(name: "default_transaction_isolation" | "transaction_isolation"): IsolationLevel {
    return isolationLevel(this.get(name));
  }
}

export function isolationLevel(text: string): IsolationLevel {
  if (text === "serializable") return "serializable";
  return text === "repeatable read" ? "repeatable-read" : "read-committed";
}

const keyOf = (name: string): string => (name.toLowerCase() === "time zone" ? "timezone" : name.toLowerCase());

const fixedSetting = (name: string): SqlError => new SqlError("55P02", `parameter "${name}" cannot be changed`);

const unknownSetting = (name: string): SqlError =>
  builtins("settings").byName.has(keyOf(name))
    ? notSupported(`the setting ${name}`)
    : new SqlError("42704", `unrecognized configuration parameter "${name}"`);

/** As in PostgreSQL, punctuation in the name is ignored. undefined: PostgreSQL has no such encoding either. */
function encodingOf(value: string): string | undefined {
  const name = value.toLowerCase().replace(/[^a-z0-9]/g, "");
  if (name === "utf8" || name === "unicode") return "UTF8";
  if (name === "sqlascii") return "SQL_ASCII";
  if (!/^(abc|alt|big5|euc|gb|iso8859|johab|koi8|latin|mskanji|mule|shiftjis|sjis|tcvn|uhc|vscii|win)/.test(name))
    return undefined;
  throw new SqlError("0A000", `client_encoding ${value} is not supported`, { hint: "Use UTF8." });
}

function raise(error: Error): never {
  throw error;
}

const units: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  ms: { us: 0.001, ms: 1, s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 },
  kB: { B: 1 / 1_024, kB: 1, MB: 1_024, GB: 1_048_576, TB: 1_073_741_824 },
};

function numberWithUnit(value: string, unit: string | undefined): number | undefined {
  const match = /^([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)[ \t-\r]*([a-z]*)$/i.exec(trimSpaces(value));
  if (match === null) return undefined;
  const given = match[2] ?? "";
  const factor = given === "" ? 1 : unit === undefined ? undefined : units[unit]?.[given];
  return typeof factor !== "number" ? undefined : Math.round(Number(match[1]) * factor);
}

/** The largest unit that leaves an integer. */
function withUnit(value: number, unit: string): string {
  if (value <= 0) return String(value);
  const larger = Object.entries(units[unit] ?? {}).filter(([, factor]) => factor >= 1 && value % factor === 0);
  const [name, factor] = larger.reduce((best, next) => (next[1] > best[1] ? next : best), [unit, 1]);
  return `${value / factor}${name}`;
}

const styles: ReadonlyMap<string, string> = new Map(
  Object.entries({ iso: "ISO", sql: "SQL", postgres: "Postgres", german: "German" }),
);
const orders: ReadonlyMap<string, string> = new Map(
  Object.entries({
    mdy: "MDY",
    us: "MDY",
    noneuro: "MDY",
    noneuropean: "MDY",
    dmy: "DMY",
    euro: "DMY",
    european: "DMY",
    ymd: "YMD",
  }),
);

/** Either part (style or order) may be omitted, and then keeps its value. */
function dateStyleOf(value: string, before: string): string | undefined {
  let [style, order] = before.split(", ");
  for (const word of value.split(",").map((part) => trimSpaces(part).toLowerCase())) {
    if (word === "default") [style, order] = ["ISO", "MDY"];
    else if (styles.has(word)) {
      style = styles.get(word);
      if (word === "german" && !/dmy|mdy|ymd/i.test(value)) order = "DMY";
    } else if (orders.has(word)) order = orders.get(word);
    else return undefined;
  }
  return `${style ?? "ISO"}, ${order ?? "MDY"}`;
}

/** Parses a list of names: `"$user", public`. */
export function schemasOf(path: string): readonly string[] {
  const names: string[] = [];
  for (const match of path.matchAll(/"((?:[^"]|"")*)"|[^ \t\n\r\f,"]+/g)) {
    const name = match[1] === undefined ? asciiLower(match[0]) : match[1].replaceAll('""', '"');
    if (name !== "") names.push(name);
  }
  return names;
}
