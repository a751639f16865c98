/**
 * Numbers and dates as spreadsheets write them in different countries: `1.250,75`, `25.11.2023`, `11/25/2023 3:04 PM`.
 *
 * text-file/no-guess. A value with two readings, such as `1,250` or `04/03/2024`, takes the one that an option names,
 *     or that other values in the head of the file prove: those of its column first. Otherwise it is an error, and so
 *     is any later value that contradicts the choice. Two conventions count as proof until then: a date with points
 *     has its day first, and a number has a decimal point unless semicolons or UTF-16 suggest a spreadsheet.
 */
import { type FileOptions, shown, type Spelling, UnclearError } from "./file-options.ts";

type Decimal = "." | ",";
type Order = "day" | "month";

const numberPattern = (group: string, fraction: string): RegExp =>
  new RegExp(
    `^([-+−]?)(\\d*|[1-9]\\d{0,2}(?:(?:[${group}\u00a0\u202f'’]\\d{3})+|(?: \\d{3})+(?=[.,])))(${fraction})?(e[+-]?\\d+)?$`,
    "i",
  );
const NUMBERS = { ".": numberPattern(",", "\\.\\d*"), ",": numberPattern(".", "(?<=\\d),\\d+") };
const IP_ADDRESS = /^\d+(?:\.\d+){3}$/;

/** With a decimal point and without groups. */
function numberWith(text: string, decimal: Decimal): string | undefined {
  const [, sign, whole = "", fraction = "", exponent = ""] = NUMBERS[decimal].exec(text) ?? [];
  if (sign === undefined || (whole === "" && fraction.length < 2) || IP_ADDRESS.test(text)) return undefined;
  // An integer keeps its plus sign, because it may be a phone number.
  const prefix = sign === "+" ? (fraction === "" ? sign : "") : sign.replace("−", "-");
  return prefix + whole.replace(/\D/g, "") + fraction.replace(",", ".") + exponent;
}

/** The source of a pattern, which needs the flag `u`. */
export const CURRENCY = "[A-Z]{0,2}\\p{Sc}|EUR|USD|GBP|CHF";
const AMOUNT = new RegExp(
  `^(?<minus>[-−(]?)\\s?(?<before>${CURRENCY})?\\s*(?<open>\\(?)(?<digits>[-+−]?[\\d.,](?:[\\d.,'’\\s]*\\d)?|-)` +
    `(?<close>\\)?)\\s*(?<after>${CURRENCY})?(?<end>\\)?)$`,
  "u",
);

/** Splits `1.250,75 €` or `($11.50)`. In accounting, parentheses are a minus sign, and `$ -` is zero. */
function amountOf(text: string): { readonly number: string; readonly currency: string | undefined } | undefined {
  const { minus = "", before, open = "", digits, close = "", after, end = "" } = AMOUNT.exec(text)?.groups ?? {};
  const [currency, left, right] = [before ?? after, minus + open, close + end];
  if (digits === undefined || (before !== undefined && after !== undefined)) return undefined;
  if (left.length > 1 || right !== (left === "(" ? ")" : "")) return undefined;
  // "(1)" is as likely a footnote.
  if (currency === undefined && (left !== "(" || !/[.,]\d\d/.test(digits))) return undefined;
  return { number: left === "" ? (digits === "-" ? "0" : digits.replace("+", "")) : `-${digits}`, currency };
}

const MONTHS = "january february march april may june july august september october november december".split(" ");
const DIRECTIVES: Readonly<Record<string, string>> = {
  d: "(?<day>\\d\\d?)",
  m: "(?<month>\\d\\d?)",
  b: "(?<month>[a-z]{3,9})",
  B: "(?<month>[a-z]{3,9})",
  Y: "(?<year>\\d{4})",
  y: "(?<year>\\d\\d)",
};
const TIME = "(?:(?:,? +|T)(?<time>\\d.*))?$";

/** Undefined unless the format has a day, a month and a year, once each, and no other directive. */
export function datePattern(format: string): RegExp | undefined {
  const letters = Array.from(format.matchAll(/%-?(.?)/g), ([, letter = ""]) => letter);
  if (
    !/^d[mb]y$|^bdy$/.test(
      letters
        .map((one) => one.toLowerCase())
        .sort()
        .join(""),
    )
  )
    return undefined;
  if (letters.some((letter) => DIRECTIVES[letter] === undefined)) return undefined;
  const source = format.replace(/%-?(.)|\W/g, (all, letter?: string) => DIRECTIVES[letter ?? ""] ?? `\\${all}`);
  return new RegExp(`^${source}${TIME}`, "i");
}

/** Those with one reading. */
const CLEAR_DATES = [
  "(?<year>\\d{4})(?<mark>[-/.])(?<month>\\d\\d?)\\k<mark>(?<day>\\d\\d?)",
  "(?<day>\\d\\d?)\\.?[- ](?<month>[a-z]{3,9})\\.?[- ](?<year>\\d{4})",
  "(?<month>[a-z]{3,9})\\.? (?<day>\\d\\d?),? (?<year>\\d{4})",
].map((source) => new RegExp(`^${source}${TIME}`, "i"));
const YEAR_LAST = new RegExp(`^(?<a>\\d\\d?)(?<mark>[-/.])(?<b>\\d\\d?)\\k<mark>(?<year>\\d{4})${TIME}`);
/** Not `1.2.10`, which is a version. */
const SHORT_YEAR = new RegExp(`^(?:\\d\\d?(/)\\d\\d?/|\\d\\d([-.])\\d\\d\\2)\\d\\d${TIME}`);
const CLOCK = /^(\d\d?)(:\d\d(?::\d\d(?:\.\d+)?)?)(?: ?([AP])M)?(.*)$/i;

const twoDigits = (value: number | string): string => String(value).padStart(2, "0");

function isoDate({ year = "", month = "", day = "", time }: Partial<Record<string, string>>): string | undefined {
  const number = /^\d/.test(month) ? Number(month) : MONTHS.findIndex((one) => one.startsWith(month.toLowerCase())) + 1;
  if (number < 1 || number > 12 || Number(day) < 1 || Number(day) > 31) return undefined;
  const century = year.length > 2 ? "" : year < "69" ? "20" : "19"; // as in POSIX
  const date = `${century}${year}-${twoDigits(number)}-${twoDigits(day)}`;
  if (time === undefined) return date;
  const [, hour, rest = "", half, zone = ""] = CLOCK.exec(time) ?? [];
  if (hour === undefined || (half !== undefined && Number(hour) > 12)) return `${date} ${time}`;
  const hours = half === undefined ? hour : (Number(hour) % 12) + (/p/i.test(half) ? 12 : 0);
  return `${date} ${twoDigits(hours)}${rest}${zone}`;
}

function datesOf(text: string): { readonly day?: string | undefined; readonly month?: string | undefined } {
  const parts = YEAR_LAST.exec(text)?.groups;
  if (parts === undefined) return {};
  const { a, b } = parts;
  return { day: isoDate({ ...parts, day: a, month: b }), month: isoDate({ ...parts, day: b, month: a }) };
}

/** For a value among dates. A workbook counts days from 1900 or from 1904, and the file does not say which. */
export function checkNotSerial(text: string): void {
  if (!/^[1-9]\d{4}(?:[.,]\d+)?$/.test(text)) return;
  throw new UnclearError(
    `${shown(text)} is no date, but may be a spreadsheet's serial number for one`,
    () => "Give the column a date format in the spreadsheet, and save the file again",
  );
}

/** Whether it is a number or a date in any style. */
export function isValue(field: string): boolean {
  const text = field.trim();
  if (text.length > 100 || !/\d/.test(text)) return false;
  const number = amountOf(text)?.number ?? text;
  if ((numberWith(number, ".") ?? numberWith(number, ",")) !== undefined) return true;
  return YEAR_LAST.test(text) || CLEAR_DATES.some((pattern) => pattern.test(text));
}

/** What the values of a column prove. */
interface Proof {
  readonly decimal: Decimal | undefined;
  readonly order: Order | undefined;
  /** That of the first amount. Empty: the numbers have none. */
  readonly currency: string | undefined;
}

function proofOf(texts: readonly string[]): Proof {
  const votes = { ".": 0, ",": 0, day: 0, month: 0, other: 0 };
  let currency: string | undefined;
  for (const text of texts) {
    if (!isValue(text)) {
      votes.other++;
      continue;
    }
    const amount = amountOf(text);
    const number = amount?.number ?? text;
    if (currency === undefined || currency === "") currency = amount?.currency ?? "";
    const [point, comma, { day, month }] = [numberWith(number, "."), numberWith(number, ","), datesOf(text)];
    if ((point === undefined) !== (comma === undefined)) votes[point === undefined ? "," : "."]++;
    if ((day === undefined) !== (month === undefined)) votes[day === undefined ? "month" : "day"]++;
  }
  const winner = <T extends Decimal | Order>(a: T, b: T): T | undefined =>
    votes[a] + votes[b] === 0 || 2 * votes.other > texts.length + 1 ? undefined : votes[a] >= votes[b] ? a : b;
  return { decimal: winner(".", ","), order: winner("day", "month"), currency };
}

export interface StyleOptions extends Pick<FileOptions, "decimalSeparator" | "dateFormat" | "delimiter"> {
  readonly wasUtf16?: boolean;
}

/** The style of each column of a file. `sample` is called only if a value needs it, which none of a clean file does. */
export function stylesOf(
  options: StyleOptions,
  sample: () => readonly (readonly (string | null)[])[],
): (column: number) => ValueStyle {
  let proofs: readonly Proof[] | undefined;
  const pattern = options.dateFormat === undefined ? undefined : datePattern(options.dateFormat);
  const prove = (): readonly Proof[] => {
    const columns: string[][] = [];
    for (const row of sample())
      for (const [i, text] of row.entries()) if (text !== null && text !== "") (columns[i] ??= []).push(text.trim());
    return Array.from(columns, (texts: readonly string[] | undefined) => proofOf(texts ?? []));
  };
  const common = <T>(all: readonly (T | undefined)[]): T | undefined => {
    const [only, other] = new Set(all.filter((one) => one !== undefined));
    return other === undefined ? only : undefined;
  };
  return (column) =>
    new ValueStyle(options, pattern, () => {
      proofs ??= prove();
      return {
        decimal: proofs[column]?.decimal ?? common(proofs.map(({ decimal }) => decimal)),
        order: proofs[column]?.order ?? common(proofs.map(({ order }) => order)),
        currency: proofs[column]?.currency,
      };
    });
}

export class ValueStyle {
  readonly #options: StyleOptions;
  readonly #pattern: RegExp | undefined;
  readonly #prove: () => Proof;
  #proof: Proof | undefined;
  /** Whether a point is known to be the decimal separator. */
  #hasPoint: boolean;
  #currency: string | undefined;

  constructor(options: StyleOptions, pattern: RegExp | undefined, prove: () => Proof) {
    this.#options = options;
    this.#pattern = pattern;
    this.#prove = prove;
    this.#hasPoint = (options.decimalSeparator ?? (options.delimiter === "," ? "." : undefined)) === ".";
  }

  /** The fast path: true if `number` would not change it. */
  isPlainNumber(text: string): boolean {
    const { length } = text;
    let mayHavePoint = this.#hasPoint;
    for (let i = 0; i < length; i++) {
      const code = text.charCodeAt(i);
      if ((code ^ 48) < 10) continue; // a digit
      if (length === 1 || (code === 46 ? !mayHavePoint : code !== 45 || i > 0)) return false;
      if (code === 46) mayHavePoint = false;
    }
    return true;
  }

  /** The fast path: true if it begins as an ISO 8601 date. */
  isPlainDate(text: string): boolean {
    return text.length > 9 && text.charCodeAt(4) === 45 && text.charCodeAt(7) === 45 && this.#pattern === undefined;
  }

  /** With a decimal point and without groups. Undefined: it is no number. Throws UnclearError. */
  number(field: string): string | undefined {
    const text = field.trim();
    if (text.length > 1_000) return undefined;
    let [point, comma] = [numberWith(text, "."), numberWith(text, ",")];
    const amount = (point ?? comma) === undefined ? amountOf(text) : undefined;
    if (amount !== undefined) {
      [point, comma] = [numberWith(amount.number, "."), numberWith(amount.number, ",")];
      if (amount.currency !== undefined && (point ?? comma) !== undefined) this.#checkCurrency(text, amount.currency);
    }
    if (point === comma) return point;
    const { decimalSeparator, delimiter, wasUtf16 = false } = this.#options;
    const proven = decimalSeparator ?? (this.#proof ??= this.#prove()).decimal;
    // Between commas, "1,2" is as likely a list.
    const decimal = decimalSeparator === undefined && delimiter === "," && proven === "," ? undefined : proven;
    const assumesPoint = decimal === undefined && (delimiter === "," || (delimiter !== ";" && !wasUtf16));
    this.#hasPoint ||= decimal === "." || assumesPoint;
    let number: string | undefined;
    if (decimal !== undefined) number = decimal === "." ? point : comma;
    else if (assumesPoint) number = comma === undefined || !text.includes(",") ? point : undefined;
    else number = point === undefined ? comma : comma === undefined ? point : undefined;
    if (number !== undefined) return number;
    const advice = (spell: Spelling): string =>
      `Pass ${spell("decimalSeparator", ",")} or ${spell("decimalSeparator", ".")}, and write all numbers that way`;
    if (point !== undefined && comma !== undefined)
      throw new UnclearError(`${shown(text)} can be ${point} or ${comma}`, advice);
    const [own, other] = point === undefined ? ["comma", "point"] : ["point", "comma"];
    throw new UnclearError(`${shown(text)} has a decimal ${own}, but the file is read with a decimal ${other}`, advice);
  }

  /** text-file/no-guess. Amounts in two currencies have no sum. */
  #checkCurrency(text: string, currency: string): void {
    this.#currency ??= (this.#proof ??= this.#prove()).currency ?? currency;
    if (currency === this.#currency) return;
    const others = this.#currency === "" ? "have no currency" : `are in ${this.#currency}`;
    throw new UnclearError(
      `${shown(text)} is in ${currency}, but the first amounts of the column ${others}`,
      () => "Convert the amounts to one currency, or put the currency in a column of its own",
    );
  }

  /** As ISO 8601. Undefined: it is no date. Throws UnclearError. */
  date(field: string): string | undefined {
    const text = field.trim();
    if (text.length > 100) return undefined;
    for (const pattern of this.#pattern === undefined ? CLEAR_DATES : [this.#pattern, ...CLEAR_DATES]) {
      const parts = pattern.exec(text)?.groups;
      const date = parts && isoDate(parts);
      if (date !== undefined) return date;
    }
    checkNotSerial(text);
    const [dates, hasShortYear] = [datesOf(text), SHORT_YEAR.test(text)];
    if ((dates.day ?? dates.month) === undefined && !hasShortYear) return undefined;
    const [mark = "/"] = /[-/.]/.exec(text) ?? [];
    const format = (order: string): string => `%${order}${mark}%${hasShortYear ? "y" : "Y"}`.replace(" ", `${mark}%`);
    const unclear = (reason: string): UnclearError =>
      new UnclearError(`${shown(text)} ${reason}`, (spell) => {
        const both = [format("d m"), format("m d")];
        const fitting = both.filter((one) => isoDate(datePattern(one)?.exec(text)?.groups ?? {}) !== undefined);
        const options = (fitting.length > 0 ? fitting : both).map((one) => spell("dateFormat", one));
        return `Pass ${options.join(" or ")}, and write all dates that way`;
      });
    if (this.#pattern !== undefined) throw unclear(`does not have the date format ${this.#options.dateFormat}`);
    if (hasShortYear) throw unclear("can be several dates, because its year has two digits");
    if (dates.day === dates.month) return dates.day;
    const order = (this.#proof ??= this.#prove()).order ?? (mark === "." ? "day" : undefined);
    if (order === undefined && dates.day !== undefined && dates.month !== undefined)
      throw unclear(`can be ${dates.day} or ${dates.month}`);
    const date = order === undefined ? (dates.day ?? dates.month) : dates[order];
    if (date === undefined) throw unclear(`does not have its ${order} first, as the dates of the file are read`);
    return date;
  }
}
