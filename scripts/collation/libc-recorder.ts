/** Asks the GNU C library for the weights of each character and contraction. */
import { execFileSync } from "node:child_process";
import { DynamicLibrary } from "node:ffi";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { characters, type Element, type ObservedOrder, type Recorder } from "./observed-order.ts";

const SOURCES = "/usr/share/i18n/locales";
const LC_COLLATE = 3;
/** The locales with rules of their own that are recorded. */
const TAILORED = `be_BY bg_BG cs_CZ da_DK en_CA es_ES et_EE fi_FI fr_CA hr_HR hu_HU is_IS lt_LT lv_LV nb_NO pl_PL ro_RO
  sl_SI sv_SE tr_TR uk_UA vi_VN`.split(/\s+/);
/** Above the fourth weights of punctuation and marks. */
const LETTER = 2 ** 24;
/** For a unit without a fourth weight: what follows it has a later position, and so sorts later. */
const GAP = 2 ** 25;

const rulesOf = (name: string): readonly string[] =>
  (/^LC_COLLATE$(.*)^END LC_COLLATE/ms.exec(readFileSync(join(SOURCES, name), "utf8"))?.[1] ?? "")
    .split("\n")
    .filter((line) => !/^\s*(%|$)/.test(line));

/** The locale whose rules this one copies unchanged, or itself. */
function originOf(name: string): string {
  const [first = "", second] = rulesOf(name);
  const copied = second === undefined ? /^copy\s+"(.*)"/.exec(first)?.[1] : undefined;
  return copied === undefined ? name : copied === "iso14651_t1" ? "en_US" : originOf(copied);
}

const contractionsOf = (name: string): readonly string[] =>
  rulesOf(name).flatMap(
    (line) =>
      /^collating-element.*from\s+"(.*?)"/
        .exec(line)?.[1]
        ?.replace(/<U(\w+)>/g, (_, hex: string) => String.fromCodePoint(Number.parseInt(hex, 16))) ?? [],
  );

/** `directory`: where the locales are compiled. */
export function libcRecorder(directory: string): Recorder {
  process.env["LOCPATH"] = directory;
  const library = new DynamicLibrary("libc.so.6");
  const setLocale = library.getFunction("setlocale", { arguments: ["i32", "string"], return: "pointer" });
  const transform = library.getFunction("wcsxfrm", { arguments: ["pointer", "pointer", "u64"], return: "u64" });
  const [text, key] = [new Int32Array(16), new Int32Array(256)];

  /** A 1 separates the levels. On the last, a position precedes each weight. */
  function levelsOf(unit: string): number[][] {
    text.fill(0).set(Array.from(unit, (character) => character.codePointAt(0) ?? 0));
    const levels: number[][] = [[]];
    for (const weight of key.subarray(0, Number(transform(key, text, 256n)))) {
      if (weight !== 1) levels.at(-1)?.push(weight);
      else if (levels.length < 4) levels.push([]);
    }
    return levels;
  }

  function observe(name: string): ObservedOrder {
    const path = join(directory, `${name}.UTF-8`);
    if (!existsSync(join(path, "LC_COLLATE"))) execFileSync("localedef", ["-i", name, "-f", "UTF-8", path]);
    if (setLocale(LC_COLLATE, `${name}.UTF-8`) === 0n) throw new Error(`Cannot load the locale ${name}`);
    const unlisted = levelsOf("\u0378");
    const parents = rulesOf(name).flatMap((line) => /^copy\s+"(\w\w_\w\w)"/.exec(line)?.[1] ?? []);
    const all = [...characters(), ...["iso14651_t1_common", ...parents, name].flatMap(contractionsOf)];
    const listed = [...new Set(all)].flatMap((unit) => {
      const levels = levelsOf(unit);
      return levels[3]?.[0] === unlisted[3]?.[0] ? [] : [{ unit, levels, last: levels[3]?.[0] ?? 0 }];
    });
    const isBackward = name === "fr_CA";
    const units = new Map<string, readonly Element[]>([["\0unlisted", [[0, 0, 0, unlisted[3]?.[0] ?? 0]]]]);
    units.set("\0gap", [[0, 0, 0, GAP]]);
    // On the fourth level a letter meets only those that start with the same weights, so its rank among them suffices.
    const counts = new Map<string, number>();
    for (const { unit, levels, last } of listed.sort((a, b) => a.last - b.last)) {
      const [primaries = [], secondaries = [], tertiaries = []] = levels;
      const group = [primaries[0], secondaries[0], tertiaries[0]].join();
      const rank = counts.get(group) ?? 0;
      counts.set(group, rank + 1);
      if (isBackward) secondaries.reverse(); // the library reverses the characters, but not the weights of each
      // The letters that a locale moves come before all punctuation there.
      const isExact = primaries.length === 0 || (last !== 0 && last < (unlisted[3]?.[0] ?? 0));
      const isGap = last === 0 && (secondaries.length > 0 || primaries.length === 0);
      const own = [primaries, secondaries, tertiaries, [isGap ? GAP : isExact ? last : LETTER + rank]];
      const length = Math.max(...own.map((weights) => weights.length));
      units.set(
        unit,
        Array.from({ length }, (_, i) => own.map((weights) => weights[i] ?? 0)),
      );
    }
    return { units, options: isBackward ? "kb-true" : "" };
  }

  const observers = new Map(["en_US", ...TAILORED].map((name) => [name, () => observe(name)]));
  const names = ["en_US", ...readdirSync(SOURCES).filter((name) => /^[a-z]{2,3}_[A-Z]{2}$/.test(name))];
  const entries = names.flatMap((name) => {
    const observer = observers.get(originOf(name));
    return observer === undefined ? [] : [[name, observer] as const];
  });
  return { locales: new Map(entries) };
}
