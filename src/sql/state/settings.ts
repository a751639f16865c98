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
import { notSupported, SqlError } from "../sql-error.ts";
import { trimSpaces } from "../values/ascii.ts";
import { encodingNameOf } from "../values/client-encodings.ts";
import { booleanOf } from "../values/number-types.ts";
import { configurationSetting } from "../values/text-search/search-objects.ts";
import type { ValueSettings } from "../values/value-environment.ts";
import {
  type Definition,
  extensionSettings,
  FROM_CLUSTER,
  onlyValues,
  PREPARED_MAX,
  restrictedKeys,
  SLOW_LOG,
  settingDefinitions,
  settingsByName,
} from "./setting-definitions.ts";
import { dateStyleOf, numberWithUnit, schemasOf, withUnit } from "./setting-values.ts";
import { zoneSetting } from "./zone-setting.ts";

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

/** The key, and those that an assignment to it also changes. */
const assignedWith = (key: string): readonly string[] =>
  key === "session_authorization" ? identityKeys : key === "role" ? [key, "is_superuser"] : [key];

interface SettingsState {
  readonly rules: RoleRules;
  readonly zones: TimeZones;
  /** The values at session start, which RESET restores. Keyed by lowercase name. */
  readonly initial: ReadonlyMap<string, string>;
  readonly session: ReadonlyMap<string, string>;
  readonly local: ReadonlyMap<string, string>;
  /** Shared by all settings objects of a session, because neither a rollback nor RESET ALL undefines a name. */
  readonly customNames: CustomNames;
}

/** The custom settings that a session has assigned. It forgets the oldest beyond `CUSTOM_NAMES_LENGTH_MAX`. */
class CustomNames {
  readonly #names = new Set<string>();
  #length = 0;

  has(key: string): boolean {
    return this.#names.has(key);
  }

  add(key: string): void {
    if (this.#names.has(key)) return;
    this.#names.add(key);
    this.#length += key.length;
    for (const oldest of this.#names) {
      if (this.#length <= CUSTOM_NAMES_LENGTH_MAX) return;
      this.#names.delete(oldest);
      this.#length -= oldest.length;
    }
  }
}

const CUSTOM_NAME = /^[a-z_\u0080-\uffff][\w$\u0080-\uffff]*(\.[a-z_\u0080-\uffff][\w$\u0080-\uffff]*)+$/i;

const empty: ReadonlyMap<string, string> = new Map();
/** Bounds the lookup cache, because clients can send names in any spelling. */
const CACHE_MAX = 100;
const SETTINGS_MAX = 1_000;
const SETTINGS_LENGTH_MAX = 4 * 1024 * 1024;
const CUSTOM_NAMES_LENGTH_MAX = 32 * 1024;
/** The lookup of each name in a statement walks the path. */
const PATH_SCHEMAS_MAX = 256;
const PATH_LENGTH_MAX = 32 * 1024;

/** In milliseconds. 0: none. */
export interface Timeouts {
  readonly statementMs: number;
  readonly transactionMs: number;
  readonly idleMs: number;
  readonly idleInTransactionMs: number;
}

export class SessionSettings {
  readonly #state: SettingsState;
  /** Computed lazily. */
  #values: ValueSettings | undefined;
  #paths: Map<string, readonly string[]> | undefined;
  #user: string | undefined;
  #appliesPolicies: boolean | undefined;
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
    locale?: { readonly collate: string; readonly ctype: string },
  ): SessionSettings {
    let settings = new SessionSettings({
      rules,
      zones,
      initial: new Map([
        ["session_authorization", user],
        ["is_superuser", rules.isSuperuser(user) ? "on" : "off"],
        ["ssl", isEncrypted ? "on" : "off"],
        [SLOW_LOG, FROM_CLUSTER],
        ...Object.entries(locale === undefined ? {} : { lc_collate: locale.collate, lc_ctype: locale.ctype }),
      ]),
      session: empty,
      local: empty,
      customNames: new CustomNames(),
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
    const { local, session, initial, customNames } = this.#state;
    const value = local.get(key) ?? session.get(key) ?? initial.get(key) ?? settingsByName.get(key)?.value;
    if (value === undefined && !customNames.has(key)) throw unknownSetting(name);
    return value ?? "";
  }

  /** As SHOW writes it: `5s` for 5000 milliseconds. */
  show(name: string): string {
    const value = this.get(name);
    const kind = settingsByName.get(keyOf(name))?.kind;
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
    return settingDefinitions.map(({ name, description }) => ({ name, value: this.show(name), description }));
  }

  /** `isLocal`: until the end of the transaction. Fails with 42704, 22023 or 55P02. */
  set(name: string, value: string, isLocal: boolean, isChecked = true): SessionSettings {
    const key = keyOf(name);
    const definition = settingsByName.get(key);
    // Names with a dot are custom application settings: `SET app.tenant = '7'`.
    if (definition === undefined && !key.includes(".")) throw unknownSetting(name);
    if (definition === undefined && key.startsWith("althing.")) {
      const known = [...settingsByName.keys()].filter((other) => other.startsWith("althing."));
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

  /** True if a SET has changed a value since the session started. */
  get isChanged(): boolean {
    const { session, initial } = this.#state;
    for (const [key, value] of session) if (value !== (initial.get(key) ?? settingsByName.get(key)?.value)) return true;
    return false;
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
    const value =
      this.#state.initial.get(key) ?? settingsByName.get(key)?.value ?? (key.includes(".") ? "" : undefined);
    if (value === undefined) throw unknownSetting(name);
    this.#checkSize(key, "");
    if (settingsByName.get(key)?.isReadOnly === true) throw fixedSetting(name);
    if (key === "role" || key === "session_authorization") return this.#withIdentity(key, undefined, isLocal);
    return this.#with(key, value, isLocal);
  }

  resetAll(): SessionSettings {
    const kept = (values: ReadonlyMap<string, string>): ReadonlyMap<string, string> =>
      new Map([...values].filter(([key]) => identityKeys.includes(key)));
    return new SessionSettings({ ...this.#state, session: kept(this.#state.session), local: kept(this.#state.local) });
  }

  /** For DISCARD ALL. PostgreSQL keeps the names, but the next user of a pooled session should see nothing. */
  withoutCustomNames(): SessionSettings {
    return new SessionSettings({ ...this.#state, customNames: new CustomNames() });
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
    for (const key of names.map(keyOf).flatMap(assignedWith)) {
      const value = before.#state.local.get(key);
      if (value === undefined) local.delete(key);
      else if (local.has(key)) local.set(key, value); // otherwise a plain SET has replaced it
    }
    return new SessionSettings({ ...this.#state, local });
  }

  #with(key: string, value: string, isLocal: boolean): SessionSettings {
    const { local, session, customNames } = this.#state;
    if (!settingsByName.has(key)) customNames.add(key);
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
        return name === "client_encoding" ? (encodingNameOf(value) ?? raise(invalid())) : value;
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
        const isOn = kind.values.includes("on") ? booleanOf(value) : undefined;
        if (isOn !== undefined) return isOn ? "on" : "off";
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

  /** Schemas of `search_path`, whether they exist or not. For one user, it always returns the same array. */
  pathOf(user: string): readonly string[] {
    let path = this.#paths?.get(user);
    if (path === undefined) {
      path = schemasOf(this.get("search_path")).map((name) => (name === "$user" ? user : name));
      (this.#paths ??= new Map()).set(user, path);
    }
    return path;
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
      transactionMs: this.number("transaction_timeout"),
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

function raise(error: Error): never {
  throw error;
}
