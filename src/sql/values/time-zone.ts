/**
 * Time zones as SQL names them: of the database, offsets as POSIX writes them, abbreviations. And the conversion between instants and local times.
 *
 * The port may be slow (the host formats a date to learn an offset), so offsets are kept: for each zone a table from spans of twelve days to the offset
 * in them. A span in which clocks change is cut at the change.
 */
import type { TimeZones, ZoneOffset } from "../../ports/time-zones.ts";
import { SqlError } from "../sql-error.ts";
import { parsePosixZone } from "./posix-zone.ts";

/** Seconds from 1970 to 2000. */
export const UNIX_TO_2000 = 946_684_800;
const SPAN_SECONDS = 2 ** 20;
const SPANS_MAX = 4_096;
const DAY = 86_400;

/** A time zone in use. Instants are seconds since 2000-01-01 00:00 UTC. */
export interface Zone {
  readonly name: string;
  at(seconds: number): ZoneOffset;
}

interface Span {
  readonly first: ZoneOffset;
  /** From here on `second` holds. */
  readonly change: number;
  readonly second: ZoneOffset;
}

class NamedZone implements Zone {
  readonly name: string;
  readonly #ask: (seconds: number) => ZoneOffset;
  readonly #spans = new Map<number, Span>();

  constructor(name: string, zones: TimeZones) {
    this.name = name;
    this.#ask = (seconds) => zones.at(name, seconds + UNIX_TO_2000);
  }

  at(seconds: number): ZoneOffset {
    const index = Math.floor(seconds / SPAN_SECONDS);
    let span = this.#spans.get(index);
    if (span === undefined) {
      if (this.#spans.size >= SPANS_MAX) this.#spans.clear();
      span = this.#look(index * SPAN_SECONDS, (index + 1) * SPAN_SECONDS);
      this.#spans.set(index, span);
    }
    return seconds < span.change ? span.first : span.second;
  }

  #look(from: number, to: number): Span {
    const first = this.#ask(from);
    const second = this.#ask(to);
    if (isSame(first, second)) return { first, change: to, second };
    let before = from;
    let after = to;
    while (after - before > 1) {
      const middle = Math.floor((before + after) / 2);
      if (isSame(this.#ask(middle), first)) before = middle;
      else after = middle;
    }
    return { first, change: after, second };
  }
}

/** The abbreviation may take long to find, and hardly ever changes alone. */
const isSame = (a: ZoneOffset, b: ZoneOffset): boolean => a.eastSeconds === b.eastSeconds;

export function fixedZone(eastSeconds: number, name: string, abbreviation: string): Zone {
  const offset = { eastSeconds, abbreviation };
  return { name, at: () => offset };
}

const zonesOfPort = new WeakMap<TimeZones, Map<string, Zone>>();
const ZONES_MAX = 2_000;

/** Undefined: nobody knows this zone. */
export function findZone(zones: TimeZones, text: string): Zone | undefined {
  let known = zonesOfPort.get(zones);
  if (known === undefined) {
    known = new Map();
    zonesOfPort.set(zones, known);
  }
  const found = known.get(text);
  if (found !== undefined) return found;
  const name = zones.nameOf(text);
  const zone = name === undefined ? posixZone(text) : new NamedZone(name, zones);
  if (zone !== undefined && known.size < ZONES_MAX) known.set(text, zone);
  return zone;
}

export function zoneOf(zones: TimeZones, text: string): Zone {
  const zone = findZone(zones, text);
  if (zone === undefined) throw new SqlError("22023", `time zone "${text}" not recognized`);
  return zone;
}

function posixZone(text: string): Zone | undefined {
  const name = text.replace(/[a-z]+/g, (letters) => letters.toUpperCase());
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
 * The offset that clocks have when they show a local time. Clocks that go forward never show some times, and those that go back show some twice:
 * then the standard time counts, as in PostgreSQL.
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
  return Math.min(before, after);
}

/** Minutes east of Greenwich, as PostgreSQL's default set has them. */
const abbreviations =
  "ACDT 630 ACSST 630 ACST 570 ACT -300 ACWST 525 ADT -180 AEDT 660 AESST 660 AEST 600 AFT 270 AKDT -480 AKST -540 ALMST 420 ALMT 360 AMST 240 AMT -240 ANAST 720 ANAT 720 ARST -180 ART -180 AST -240 AWSST 540 AWST 480 AZOST 0 AZOT -60 AZST 240 AZT 240 BDST 120 BDT 360 BNT 480 BORT 480 BOT -240 BRA -180 BRST -120 BRT -180 BST 60 BTT 360 CADT 630 CAST 570 CCT 480 CDT -300 CEST 120 CET 60 CETDST 120 CHADT 825 CHAST 765 CHUT 600 CKT -600 CLST -180 CLT -180 COT -300 CST -360 CXT 420 DAVT 420 DDUT 600 EASST -300 EAST -300 EAT 180 EDT -240 EEST 180 EET 120 EETDST 180 EGST 0 EGT -60 EST -300 FET 180 FJST 780 FJT 720 FKST -180 FKT -180 FNST -60 FNT -120 GALT -360 GAMT -540 GEST 240 GET 240 GFT -180 GILT 720 GMT 0 GYT -240 HKT 480 HST -600 ICT 420 IDT 180 IOT 360 IRKST 480 IRKT 480 IRT 210 IST 120 JAYT 540 JST 540 KDT 600 KGST 360 KGT 360 KOST 660 KRAST 420 KRAT 420 KST 540 LHDT 660 LHST 630 LIGT 600 LINT 840 LKT 330 MAGST 660 MAGT 660 MART -570 MAWT 300 MDT -360 MEST 120 MESZ 120 MET 60 METDST 120 MEZ 60 MHT 720 MMT 390 MPT 600 MSD 240 MSK 180 MST -420 MUST 300 MUT 240 MVT 300 MYT 480 NDT -150 NFT -210 NOVST 420 NOVT 420 NPT 345 NST -210 NUT -660 NZDT 780 NZST 720 NZT 720 OMSST 360 OMST 360 PDT -420 PET -300 PETST 720 PETT 720 PGT 600 PHT 480 PKST 360 PKT 300 PMDT -120 PMST -180 PONT 660 PST -480 PWT 540 PYST -180 PYT -180 RET 240 SADT 630 SAST 120 SCT 240 SGT 480 TAHT -600 TFT 300 TJT 300 TKT 780 TMT 300 TOT 780 TRUT 600 TVT 720 UCT 0 ULAST 540 ULAT 480 UT 0 UTC 0 UYST -120 UYT -180 UZST 360 UZT 300 VET -240 VLAST 600 VLAT 600 VOLT 180 VUT 660 WADT 480 WAKT 720 WAST 420 WAT 60 WDT 540 WET 0 WETDST 60 WFT 720 WGST -120 WGT -180 XJT 360 YAKST 540 YAKT 540 YAPT 600 YEKST 360 YEKT 300 Z 0 ZULU 0";

let offsets: ReadonlyMap<string, number> | undefined;

/** Seconds east of Greenwich for `CET`, `PST`, `Z`. They beat zones of the same name. */
export function offsetOfAbbreviation(text: string): number | undefined {
  offsets ??= new Map(
    [...abbreviations.matchAll(/([A-Z]+) (-?\d+)/g)].map(([, name = "", minutes]) => [name, Number(minutes) * 60]),
  );
  return offsets.get(text.toUpperCase());
}
