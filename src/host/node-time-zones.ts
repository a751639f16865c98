/** The TimeZones port with the time zone database that ships with Node.js. */
import type { TimeZones, ZoneOffset } from "../ports/time-zones.ts";
import { zoneAliases } from "./zone-aliases.ts";

/** Each language knows the abbreviations of its own region only: `EST`, `CET`, `AEST`, `IST`. */
const LOCALES = ["en-US", "en-GB", "en-AU", "en-IN"];
/**
 * The abbreviations in the time zone database. The engine knows more, such as GST in Dubai, where PostgreSQL shows +04.
 */
const abbreviations = new Set(
  "ACDT ACST ADT AEDT AEST AKDT AKST AST AWST BST CAT CDT CEST CET CST EAT EDT EEST EET EST GMT HDT HKT HST IDT IST JST KST MDT MSK MST NDT NST NZDT NZST PDT PKT PST SAST SST UTC WAT WEST WET WIB WIT WITA".split(
    " ",
  ),
);
/** In 1970, plus some days, because a zone's offsets are cached for spans of days. */
const ABBREVIATIONS_SINCE = Date.UTC(1970, 1);
/** Words in the names of zones that are written in capitals: US/Pacific-New, SystemV/PST8PDT. */
const upperCaseWords = /^(.[sd]t|us)$/;
/** Abbreviations that the engine has in none of the regions: zones, and the abbreviation by hours east of UTC. */
const otherAbbreviations: readonly (readonly [RegExp, Readonly<Record<number, string>>])[] = [
  [/^Africa\/(Johannesburg|Maseru|Mbabane)/, { 2: "SAST" }],
  [/^(Africa\/(?!Casablanca|El_Aaiun)|Indian\/(Antananarivo|Comoro|Mayotte))/, { 1: "WAT", 2: "CAT", 3: "EAT" }],
  [/Adak|Atka|Aleutian/, { [-10]: "HST", [-9]: "HDT" }],
  [/Dawson$|Hermosillo|Mazatlan|Whitehorse|Yukon/, { [-7]: "MST" }],
  [/Havana|Cuba/, { [-5]: "CST", [-4]: "CDT" }],
  [/St_Johns|Newfoundland/, { [-3.5]: "NST", [-2.5]: "NDT" }],
  [/Shanghai|Chongqing|Chungking|Harbin|Maca[ou]|Taipei|PRC|ROC/, { 8: "CST", 9: "CDT" }],
  [/Hong_?kong/i, { 8: "HKT" }],
  [/Jakarta|Pontianak|Makassar|Ujung_Pandang|Jayapura/, { 7: "WIB", 8: "WITA", 9: "WIT" }],
  [/Jerusalem|Tel_Aviv|Israel/, { 2: "IST", 3: "IDT" }],
  [/Karachi/, { 5: "PKT" }],
  [/Manila/, { 8: "PST" }],
  [/Seoul|Pyongyang|ROK/, { 9: "KST" }],
  [/Tokyo|Japan/, { 9: "JST" }],
  [/Dublin|Eire$/, { 1: "IST" }],
  [/Guernsey|Isle_of_Man|Jersey/, { 1: "BST" }],
  [/Moscow|Kirov|Simferopol|Volgograd|W-SU/, { 3: "MSK" }],
  [/Guam|Saipan/, { 10: "ChST" }],
  [/Midway|Pago_Pago|Samoa/, { [-11]: "SST" }],
];
const UTC: ZoneOffset = { eastSeconds: 0, abbreviation: "UTC" };

/** Built when the first zone other than UTC is used, so that a node without them starts faster. */
let allNames: Map<string, string> | undefined;

const listedNames = (): readonly string[] => [...new Set([...Intl.supportedValuesOf("timeZone"), ...zoneAliases])];

export const nodeTimeZones: TimeZones = {
  names: listedNames,
  nameOf(text) {
    if (text.toUpperCase() === "UTC") return "UTC";
    allNames ??= new Map(listedNames().map((name) => [name.toLowerCase(), name]));
    const names = allNames;
    const known = names.get(text.toLowerCase());
    if (known !== undefined) return known;
    // Engines also accept offsets, which PostgreSQL interprets differently, and Java's names, where BST is Bangladesh.
    if (!/^[a-z]+\/[a-z0-9_+/-]+$/i.test(text)) return undefined;
    try {
      new Intl.DateTimeFormat("en", { timeZone: text });
    } catch {
      return undefined;
    }
    // An alias that is newer than our list, or that the database has removed.
    const name = text
      .toLowerCase()
      .replace(/[a-z]+/g, (word) =>
        upperCaseWords.test(word) ? word.toUpperCase() : word.charAt(0).toUpperCase() + word.slice(1),
      );
    if (names.size < 2_000) names.set(text.toLowerCase(), name);
    return name;
  },
  at: (zone, unixSeconds) => (zone === "UTC" ? UTC : new NodeZoneOffset(zone, new Date(unixSeconds * 1_000))),
};

/** The abbreviation is computed lazily: it is rarely needed, and costs more than the offset. */
class NodeZoneOffset implements ZoneOffset {
  readonly eastSeconds: number;
  readonly #zone: string;
  readonly #at: Date;
  #abbreviation: string | undefined;

  constructor(zone: string, at: Date) {
    this.#zone = zone;
    this.#at = at;
    this.eastSeconds = offsetOf(partOf(formatOf("en-US", zone, "longOffset"), at));
  }

  get abbreviation(): string {
    this.#abbreviation ??= this.#findAbbreviation();
    return this.#abbreviation;
  }

  /** The engine has no abbreviations for times before 1970. The same offset has mostly had the same abbreviation. */
  #abbreviationDate(): Date {
    if (this.#at.getTime() >= ABBREVIATIONS_SINCE) return this.#at;
    const later = [0, 6].map((month) => new Date(Date.UTC(1971, month)));
    const format = formatOf("en-US", this.#zone, "longOffset");
    return later.find((date) => offsetOf(partOf(format, date)) === this.eastSeconds) ?? this.#at;
  }

  #findAbbreviation(): string {
    if (this.eastSeconds % 60 !== 0) return "LMT"; // local mean time, before there were zones
    const at = this.#abbreviationDate();
    for (const locale of LOCALES) {
      const text = partOf(formatOf(locale, this.#zone, "short"), at);
      if (text === "UTC" && this.#zone.includes("GMT")) return "GMT";
      if (abbreviations.has(text) && (text !== "GMT" || this.eastSeconds === 0)) return text;
    }
    const other = otherAbbreviations.find(([zones]) => zones.test(this.#zone))?.[1][this.eastSeconds / 3_600];
    return other ?? numericAbbreviation(this.eastSeconds);
  }
}

const formats = new Map<string, Intl.DateTimeFormat>();

function formatOf(locale: string, timeZone: string, timeZoneName: "longOffset" | "short"): Intl.DateTimeFormat {
  const key = `${locale} ${timeZone} ${timeZoneName}`;
  return formats.getOrInsertComputed(key, () => new Intl.DateTimeFormat(locale, { timeZone, timeZoneName }));
}

const partOf = (format: Intl.DateTimeFormat, at: Date): string =>
  format.formatToParts(at).find(({ type }) => type === "timeZoneName")?.value ?? "GMT";

/** `GMT`, `GMT+05:30`, `GMT-04:56:02`. */
function offsetOf(text: string): number {
  const [, sign, hours = "0", minutes = "0", seconds = "0"] = /^GMT(?:([+-])(\d+):(\d+)(?::(\d+))?)?$/.exec(text) ?? [];
  const size = Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds);
  return sign === "-" ? -size : size;
}

function numericAbbreviation(eastSeconds: number): string {
  const minutes = Math.floor(Math.abs(eastSeconds) / 60);
  const text = `${eastSeconds < 0 ? "-" : "+"}${String(Math.floor(minutes / 60)).padStart(2, "0")}`;
  return minutes % 60 === 0 ? text : `${text}${String(minutes % 60).padStart(2, "0")}`;
}
