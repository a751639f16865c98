/** `pg_settings`, `pg_timezone_names` and `pg_timezone_abbrevs`. */
import { formatSetting } from "../execution/transaction-settings.ts";
import { settingDefinitions } from "../state/setting-definitions.ts";
import { secondsOfTimestamp } from "../values/date-time.ts";
import { Interval } from "../values/sql-value.ts";
import { compareText } from "../values/text-order.ts";
import { abbreviationNames, findAbbreviation, isDaylightAbbreviation } from "../values/time-zone.ts";
import type { SystemCall, SystemPart, SystemRow } from "./system-part.ts";

const TYPES: Readonly<Record<string, string>> = { boolean: "bool", choice: "enum", integer: "integer", real: "real" };

/** PostgreSQL does not list these. */
const HIDDEN = /^(role|session_authorization|is_superuser)$/;

/** A real number has six digits. */
const boundText = (type: string, bound: number): string =>
  String(type === "real" ? Number(bound.toPrecision(6)) : bound);

function settingRows({ execution: { owner } }: SystemCall): readonly SystemRow[] {
  const { settings } = owner;
  return settingDefinitions
    .filter(({ name }) => !HIDDEN.test(name))
    .sort((a, b) => compareText(a.name.toLowerCase(), b.name.toLowerCase()))
    .map(({ name, kind, value, description, isReadOnly }) => ({
      name,
      setting: name.startsWith("transaction_") ? formatSetting(owner, name) : settings.get(name),
      unit: kind.type === "integer" ? kind.unit : undefined,
      category: isReadOnly === true ? "Preset Options" : "Client Connection Defaults",
      short_desc: description,
      context: isReadOnly === true ? "internal" : "user",
      vartype: TYPES[kind.type] ?? "string",
      source: settings.sourceOf(name),
      min_val: "min" in kind ? boundText(kind.type, kind.min) : undefined,
      max_val: "max" in kind ? boundText(kind.type, kind.max) : undefined,
      enumvals: kind.type === "choice" ? kind.values : undefined,
      boot_val: value,
      reset_val: isReadOnly === true ? value : settings.resetAll().get(name),
      pending_restart: false,
    }));
}

const DAY_SECONDS = 86_400;
/** From 1970 to 2000. */
const EPOCH_SECONDS = 946_684_800;

/** The offsets are computed on demand, because loading the rules of all zones takes a second. */
function zoneRows({ execution }: SystemCall): readonly SystemRow[] {
  const { timeZones, transactionTimestamp } = execution.environment;
  const now = Number(transactionTimestamp / 1_000_000n) + EPOCH_SECONDS;
  return timeZones.names().map((name) => {
    const east = (days: number): number => timeZones.at(name, now + days * DAY_SECONDS).eastSeconds;
    const yielding =
      <T>(compute: () => T) =>
      async (): Promise<T> => {
        execution.check?.();
        await execution.owner.services.pause?.();
        return compute();
      };
    return {
      name,
      abbrev: yielding(() => timeZones.at(name, now).abbreviation),
      utc_offset: yielding(() => new Interval(0, 0, BigInt(east(0)) * 1_000_000n)),
      is_dst: yielding(() => [90, 180, 270].some((days) => east(days) < east(0))),
    };
  });
}

function abbreviationRows({ execution }: SystemCall): readonly SystemRow[] {
  const { timeZones, transactionTimestamp } = execution.environment;
  return abbreviationNames().map((abbrev) => ({
    abbrev,
    utc_offset: () => {
      const offset = findAbbreviation(timeZones, abbrev)?.at(secondsOfTimestamp(transactionTimestamp));
      return offset && new Interval(0, 0, BigInt(offset.eastSeconds) * 1_000_000n);
    },
    is_dst: isDaylightAbbreviation(abbrev),
  }));
}

export const settingPart: SystemPart = {
  liveRows: { pg_settings: settingRows, pg_timezone_names: zoneRows, pg_timezone_abbrevs: abbreviationRows },
};
