/** The types of cluster settings: how a value is parsed from the text that an operator gives, and printed again. */
import { assert } from "../base/assert.ts";

export interface Setting<Value> {
  readonly default: Value;
  /** One line, in lower case and without a period. */
  readonly description: string;
  /** Completes "it must be …". */
  readonly expected: string;
  /** Undefined: the text is not a valid value. */
  parse(text: string): Value | undefined;
  /** The canonical text, which `parse` accepts. */
  format(value: Value): string;
}

const UNITS = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
  ["s", 1_000],
  ["ms", 1],
] as const;

/** The unit is required except for 0, because `5` could mean seconds or minutes. */
export function parseDuration(text: string): number | undefined {
  if (text === "0") return 0;
  const [, number, unit] = /^(\d{1,12}(?:\.\d{1,6})?)([a-z]+)$/.exec(text) ?? [];
  const unitMs = UNITS.find(([name]) => name === unit)?.[1];
  return unitMs === undefined ? undefined : Math.round(Number(number) * unitMs);
}

/** In the largest unit that gives an integer: `90s`, `5m`. */
export function formatDuration(ms: number): string {
  const [unit, unitMs] = (ms === 0 ? undefined : UNITS.find(([, size]) => ms % size === 0)) ?? ["s", 1_000];
  return `${ms / unitMs}${unit}`;
}

/** A number of milliseconds, written as `500ms`, `30s`, `5m`, `1.5h` or `7d`. The bounds are inclusive. */
export function durationSetting(
  spec: Readonly<Record<"default" | "min" | "max" | "description", string>>,
): Setting<number> {
  const [initial, min, max] = [spec.default, spec.min, spec.max].map(parseDuration);
  assert(initial !== undefined && min !== undefined && max !== undefined, "a setting has valid durations", { spec });
  return {
    default: initial,
    description: spec.description,
    expected: `a duration from ${spec.min} to ${spec.max}, with the unit ms, s, m, h or d`,
    parse: (text) => {
      const ms = parseDuration(text);
      return ms !== undefined && ms >= min && ms <= max ? ms : undefined;
    },
    format: formatDuration,
  };
}

/** A duration, or `off`, which is the default and has the value −1. */
export function optionalDurationSetting(
  spec: Readonly<Record<"min" | "max" | "description", string>>,
): Setting<number> {
  const setting = durationSetting({ ...spec, default: spec.min });
  return {
    ...setting,
    default: -1,
    expected: `off or ${setting.expected}`,
    parse: (text) => (text === "off" ? -1 : setting.parse(text)),
    format: (ms) => (ms < 0 ? "off" : setting.format(ms)),
  };
}

/** One of a few values, written as `String` prints them. */
export function choiceSetting<const Value extends string | number | boolean>(spec: {
  readonly default: NoInfer<Value>;
  readonly values: readonly Value[];
  readonly description: string;
}): Setting<Value> {
  const { values } = spec;
  return {
    default: spec.default,
    description: spec.description,
    expected: `${values.slice(0, -1).join(", ")} or ${String(values.at(-1))}`,
    parse: (text) => values.find((value) => String(value) === text),
    format: String,
  };
}
