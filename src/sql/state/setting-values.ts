/** Parses and formats the values of session settings: numbers with units, date styles and paths. */
import { asciiLower, trimSpaces } from "../values/ascii.ts";

const units: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  ms: { us: 0.001, ms: 1, s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 },
  kB: { B: 1 / 1_024, kB: 1, MB: 1_024, GB: 1_048_576, TB: 1_073_741_824 },
};

export function numberWithUnit(value: string, unit: string | undefined): number | undefined {
  const match = /^([+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)[ \t-\r]*([a-z]*)$/i.exec(trimSpaces(value));
  if (match === null) return undefined;
  const given = match[2] ?? "";
  const factor = given === "" ? 1 : unit === undefined ? undefined : units[unit]?.[given];
  return typeof factor !== "number" ? undefined : Math.round(Number(match[1]) * factor);
}

/** The largest unit that leaves an integer. */
export function withUnit(value: number, unit: string): string {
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
export function dateStyleOf(value: string, before: string): string | undefined {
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
