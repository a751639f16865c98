/**
 * Time zones in SQL (database names, POSIX offsets and abbreviations), and conversion between instants and local times.
 *
 * The port may be slow, because the host formats a date to find an offset. So offsets are cached per zone, in spans of
 * twelve days. A span that contains a transition is split at the transition.
 */
import type { TimeZones, ZoneOffset } from "../../ports/time-zones.ts";
import { SqlError } from "../sql-error.ts";
import { asciiUpper } from "./ascii.ts";
import { parsePosixZone } from "./posix-zone.ts";

/** Seconds from 1970 to 2000. */
export const UNIX_TO_2000 = 946_684_800;
/** Six days. A span has at most one change of the offset, and some periods of summer time lasted only a week. */
const SPAN_SECONDS = 2 ** 19;
const SPANS_MAX = 8_192;
const DAY = 86_400;
/** No zone changes its offset before this. */
const YEAR_1800 = -73_048 * DAY;
/** After 400 years the calendar repeats, with its weekdays. */
const CYCLE = 146_097 * DAY;

/** A time zone in use. Instants are seconds since 2000-01-01 00:00 UTC. */
export interface Zone {
  readonly name: string;
  /** An abbreviation whose meaning has changed over time, such as MSK. */
  readonly isAbbreviation?: boolean;
  at(seconds: number): ZoneOffset;
}

interface Span {
  readonly first: ZoneOffset;
  /** The instant from which `second` applies. */
  readonly change: number;
  readonly second: ZoneOffset;
}

class NamedZone implements Zone {
  readonly name: string;
  readonly #offsetAt: (seconds: number) => ZoneOffset;
  readonly #spans = new Map<number, Span>();

  constructor(name: string, zones: TimeZones) {
    this.name = name;
    this.#offsetAt = (seconds) => zones.at(name, seconds + UNIX_TO_2000);
  }

  at(instant: number): ZoneOffset {
    // Timestamps have a wider range than the port's dates.
    const seconds = instant < 2 * CYCLE ? Math.max(instant, YEAR_1800) : CYCLE + (instant % CYCLE);
    const index = Math.floor(seconds / SPAN_SECONDS);
    let span = this.#spans.get(index);
    if (span === undefined) {
      if (this.#spans.size >= SPANS_MAX) this.#spans.clear();
      span = this.#computeSpan(index * SPAN_SECONDS, (index + 1) * SPAN_SECONDS);
      this.#spans.set(index, span);
    }
    return seconds < span.change ? span.first : span.second;
  }

  #computeSpan(from: number, to: number): Span {
    const first = this.#offsetAt(from);
    const second = this.#offsetAt(to);
    if (isSame(first, second)) return { first, change: to, second };
    let before = from;
    let after = to;
    while (after - before > 1) {
      const middle = Math.floor((before + after) / 2);
      if (isSame(this.#offsetAt(middle), first)) before = middle;
      else after = middle;
    }
    return { first, change: after, second };
  }
}

/** Ignores the abbreviation, which may be slow to look up and rarely changes on its own. */
const isSame = (a: ZoneOffset, b: ZoneOffset): boolean => a.eastSeconds === b.eastSeconds;

export function fixedZone(eastSeconds: number): Zone {
  const offset = { eastSeconds, abbreviation: "" };
  return { name: "", at: () => offset };
}

/** Compares the local mean time of 1800 with a winter and a summer. */
export const hasOneOffset = (zone: Zone): boolean =>
  [0, 182 * DAY].every((seconds) => isSame(zone.at(seconds), zone.at(YEAR_1800)));

const zonesOfPort = new WeakMap<TimeZones, Map<string, Zone>>();
const ZONES_MAX = 2_000;
/** PostgreSQL's `TZ_STRLEN_MAX`. */
const NAME_CHARS_MAX = 255;

/** Returns undefined for an unknown zone. */
export function findZone(zones: TimeZones, text: string): Zone | undefined {
  if (text.length > NAME_CHARS_MAX) return undefined;
  const cache = zonesOfPort.getOrInsertComputed(zones, () => new Map());
  const found = cache.get(text);
  if (found !== undefined) return found;
  const name = zones.nameOf(text);
  const zone = name === undefined ? posixZone(text) : new NamedZone(name, zones);
  if (zone !== undefined && cache.size < ZONES_MAX) cache.set(text, zone);
  return zone;
}

export function zoneOf(zones: TimeZones, text: string): Zone {
  const zone = findZone(zones, text);
  if (zone === undefined) throw new SqlError("22023", `time zone "${text.slice(0, NAME_CHARS_MAX)}" not recognized`);
  return zone;
}

function posixZone(text: string): Zone | undefined {
  const name = asciiUpper(text);
  const at = parsePosixZone(name);
  return at === undefined ? undefined : { name, at };
}

/** `SET TIME ZONE 5.5` means hours east of Greenwich and shows as `<+05:30>-05:30`. */
export function zoneNameOfOffset(eastSeconds: number): string {
  const text = offsetText(eastSeconds);
  return `<${text}>${eastSeconds < 0 ? "+" : "-"}${text.slice(1)}`;
}

/** `+02`, `-03:30`, `+00:53:28`. */
export function offsetText(eastSeconds: number): string {
  const size = Math.abs(eastSeconds);
  const two = (value: number): string => String(Math.floor(value)).padStart(2, "0");
  let text = `${eastSeconds < 0 ? "-" : "+"}${two(size / 3_600)}`;
  if (size % 3_600 !== 0) text += `:${two((size / 60) % 60)}`;
  if (size % 60 !== 0) text += `:${two(size % 60)}`;
  return text;
}

/**
 * The UTC offset of a local time. A forward transition skips some local times, and a backward transition repeats some.
 * Both cases use standard time, as in PostgreSQL. An abbreviation has its new meaning in both cases.
 *
 *     Berlin, 2024-03-31 02:30 does not exist: +01, so it is 01:30 UTC, and clocks show 03:30
 *     Berlin, 2024-10-27 02:30 exists twice:   +01, so it is 01:30 UTC, the later one
 */
export function offsetOfLocal(zone: Zone, localSeconds: number): number {
  const before = zone.at(localSeconds - DAY).eastSeconds;
  const after = zone.at(localSeconds + DAY).eastSeconds;
  if (before === after) return before;
  const fits = (offset: number): boolean => zone.at(localSeconds - offset).eastSeconds === offset;
  const [isBefore, isAfter] = [fits(before), fits(after)];
  if (isBefore !== isAfter) return isBefore ? before : after;
  return zone.isAbbreviation === true ? after : Math.min(before, after);
}

/** Minutes east of Greenwich, or the zone to follow where the meaning has changed over time, as in PostgreSQL. */
const abbreviations = `
  ACDT=630 ACSST=630 ACST=570 ACT=-300 ACWST=525 ADT=-180 AEDT=660 AESST=660 AEST=600 AFT=270 AKDT=-480 AKST=-540
  ALMST=420 ALMT=360 AMST=Asia/Yerevan AMT=-240 ANAST=Asia/Anadyr ANAT=Asia/Anadyr ARST=America/Argentina/Buenos_Aires
  ART=America/Argentina/Buenos_Aires AST=-240 AWSST=540 AWST=480 AZOST=0 AZOT=-60 AZST=Asia/Baku AZT=Asia/Baku
  BDST=120 BDT=360 BNT=480 BORT=480 BOT=-240 BRA=-180 BRST=-120 BRT=-180 BST=60 BTT=360 CADT=630 CAST=570 CCT=480
  CDT=-300 CEST=120 CET=60 CETDST=120 CHADT=825 CHAST=765 CHUT=600 CKT=Pacific/Rarotonga CLST=-180
  CLT=America/Santiago COT=-300 CST=-360 CXT=420 DAVT=Antarctica/Davis DDUT=600 EASST=Pacific/Easter
  EAST=Pacific/Easter EAT=180 EDT=-240 EEST=180 EET=120 EETDST=180 EGST=0 EGT=-60 EST=-300 FET=180 FJST=780 FJT=720
  FKST=Atlantic/Stanley FKT=Atlantic/Stanley FNST=-60 FNT=-120 GALT=-360 GAMT=-540 GEST=Asia/Tbilisi GET=Asia/Tbilisi
  GFT=-180 GILT=720 GMT=0 GYT=America/Guyana HKT=480 HST=-600 ICT=420 IDT=180 IOT=Indian/Chagos IRKST=Asia/Irkutsk
  IRKT=Asia/Irkutsk IRT=210 IST=120 JAYT=540 JST=540 KDT=600 KGST=360 KGT=Asia/Bishkek KOST=Pacific/Kosrae
  KRAST=Asia/Krasnoyarsk KRAT=Asia/Krasnoyarsk KST=540 LHDT=Australia/Lord_Howe LHST=630 LIGT=600
  LINT=Pacific/Kiritimati LKT=Asia/Colombo MAGST=Asia/Magadan MAGT=Asia/Magadan MART=-570 MAWT=Antarctica/Mawson
  MDT=-360 MEST=120 MESZ=120 MET=60 METDST=120 MEZ=60 MHT=720 MMT=390 MPT=600 MSD=240 MSK=Europe/Moscow MST=-420
  MUST=300 MUT=240 MVT=300 MYT=480 NDT=-150 NFT=-210 NOVST=Asia/Novosibirsk NOVT=Asia/Novosibirsk NPT=345 NST=-210
  NUT=Pacific/Niue NZDT=780 NZST=720 NZT=720 OMSST=Asia/Omsk OMST=Asia/Omsk PDT=-420 PET=-300 PETST=Asia/Kamchatka
  PETT=Asia/Kamchatka PGT=600 PHT=480 PKST=360 PKT=300 PMDT=-120 PMST=-180 PONT=660 PST=-480 PWT=540 PYST=-180
  PYT=America/Asuncion RET=240 SADT=630 SAST=120 SCT=240 SGT=Asia/Singapore TAHT=-600 TFT=300 TJT=300
  TKT=Pacific/Fakaofo TMT=Asia/Ashgabat TOT=780 TRUT=600 TVT=720 UCT=0 ULAST=540 ULAT=Asia/Ulaanbaatar UT=0 UTC=0
  UYST=-120 UYT=-180 UZST=360 UZT=300 VET=America/Caracas VLAST=Asia/Vladivostok VLAT=Asia/Vladivostok
  VOLT=Europe/Volgograd VUT=660 WADT=480 WAKT=720 WAST=420 WAT=60 WDT=540 WET=0 WETDST=60 WFT=720 WGST=-120 WGT=-180
  XJT=360 YAKST=Asia/Yakutsk YAKT=Asia/Yakutsk YAPT=600 YEKST=360 YEKT=Asia/Yekaterinburg Z=0 ZULU=0`;

let definitions: ReadonlyMap<string, string> | undefined;

/** From 2011-01-01, Moscow has only had standard time. */
const MOSCOW_STANDARD_SINCE = 4_018 * DAY;

const definitionsOf = (): ReadonlyMap<string, string> =>
  (definitions ??= new Map(
    Array.from(abbreviations.matchAll(/(\w+)=(\S+)/g), ([, name = "", definition = ""]) => [name, definition]),
  ));

export const abbreviationNames = (): readonly string[] => [...definitionsOf().keys()];

/** The abbreviations with a fixed offset that stand for daylight saving time. */
export const isDaylightAbbreviation = (name: string): boolean =>
  /^(?!BDT)(\w*(DT|SST|DST)|(ALM|AZO|B|BR|CE|CL|EE|EG|FJ|FN|KG|ME|MU|PK|PY|ULA|UY|UZ|WG|YEK)ST|MESZ|MSD)$/.test(name) &&
  definitionsOf().get(name)?.includes("/") === false;

/** The zone of an abbreviation such as `CET`, `PST` or `Z`. It takes precedence over a zone of the same name. */
export function findAbbreviation(zones: TimeZones, text: string): Zone | undefined {
  if (text.length > NAME_CHARS_MAX) return undefined;
  const name = asciiUpper(text);
  const definition = definitionsOf().get(name);
  if (definition === undefined) return undefined;
  if (!definition.includes("/")) return fixedZone(Number(definition) * 60);
  const zone = findZone(zones, definition);
  if (zone === undefined) return undefined;
  // Moscow's summer time has its own abbreviation, MSD.
  const since = name === "MSK" ? MOSCOW_STANDARD_SINCE : Number.NEGATIVE_INFINITY;
  return { name, isAbbreviation: true, at: (seconds) => zone.at(Math.max(seconds, since)) };
}
