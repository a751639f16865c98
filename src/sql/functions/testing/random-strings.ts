/** Random input for types and functions: edge values, text outside ASCII, and the small languages of patterns. */
import type { Prng } from "../../../base/prng.ts";

export type Draw = (prng: Prng) => string;

export const oneOf =
  (...items: readonly (string | Draw)[]): Draw =>
  (prng) => {
    const item = prng.pick(items);
    return typeof item === "string" ? item : item(prng);
  };
/** One of the parts between `separator`s. */
export const listed = (text: string, separator = "|"): Draw => oneOf(...text.split(separator));
export const joined =
  (...parts: readonly (string | Draw)[]): Draw =>
  (prng) =>
    parts.map((part) => (typeof part === "string" ? part : part(prng))).join("");
export const several =
  (part: Draw, min: number, max: number, separator = ""): Draw =>
  (prng) =>
    Array.from({ length: prng.between(min, max) }, () => part(prng)).join(separator);
export const between =
  (min: number, max: number, width = 0): Draw =>
  (prng) =>
    String(prng.between(min, max)).padStart(width, "0");

const sign = listed("||-");
const digits = (max: number): Draw => several(between(0, 9), 1, max);

/** Characters that JavaScript trims, folds, counts or sorts differently from PostgreSQL. */
const unusual = listed("\u00a0|\u3000|\ufeff|\u2028|\u0085|\v|\f|é|É|ß|İ|ı|\u212a|Σ|ς|ǆ|٣|語|\uff5e|😀|𐐀|e\u0301");
const plain = listed("a|a|b|b|c|A|B|x|0|1|7| | |_|-|,|.|%|\\|'|\"|\n|\t|$|&|{|}|(|)");
const prototypeKey = listed("constructor|__proto__|toString|length");

const anyText: Draw = oneOf(
  several(oneOf(plain, plain, unusual), 0, 8),
  several(oneOf(plain, unusual), 0, 2),
  several(listed("a|b|😀| "), 0, 6),
  oneOf(prototypeKey, listed("|NULL|null|$&|$1|a.b|select|Hello wORLD"), several(listed("x|é|😀"), 20, 70)),
);

/** Applies one small mutation to most strings, so that parsers see input that is almost valid. */
export const mutated =
  (draw: Draw): Draw =>
  (prng) => {
    const characters = Array.from(draw(prng));
    const at = prng.pick([0, characters.length, prng.below(characters.length + 1), prng.below(characters.length + 1)]);
    const inserted = oneOf("", "", " ", unusual, plain, listed("+|-|:|/|e|T|0|9|[|]"))(prng);
    if (prng.chance(0.6)) characters.splice(at, inserted === "" ? 1 : prng.below(2), inserted);
    return characters.join("");
  };

// Numbers

export const smallInteger: Draw = oneOf(between(-3, 6), between(0, 3), between(-40, 40));
const int2 = oneOf(smallInteger, smallInteger, listed("32767|-32768|255|256|127|128|-128"));
const int4 = oneOf(int2, int2, listed("2147483647|-2147483648|2147483646|65536|55296|128512"), joined(sign, digits(9)));
const int8 = oneOf(int4, joined(sign, digits(18)), listed("9223372036854775807|-9223372036854775808|9007199254740993"));
const decimal = joined(sign, digits(6), ".", digits(8));
const notFinite = listed("NaN|Infinity|-Infinity");
const halves = listed("0.5|-0.5|1.5|2.5|-2.5|0.125|1.0|0.00|-0|0.1|30|45|60|90|180|270|-90|360|0.999999999999999");
const numeric = oneOf(int4, int8, decimal, decimal, halves, notFinite, joined(decimal, "e", between(-30, 30)));
const float4 = oneOf(numeric, numeric, numeric, listed("3.4028235e38|1e-45|16777217|1.17549435e-38|2147483647.5"));
const float8 = oneOf(float4, float4, float4, listed("1.7976931348623157e308|5e-324|-1e308|1e-300|1e15|1e22|710"));

// Dates and times

/** The time zone database and the copy in Node.js agree on these since 1970. */
const zoneName = listed("UTC|Europe/Berlin|america/new_york|Asia/Kolkata|Australia/Lord_Howe|Etc/GMT+5");
const offset = listed("+00|-08|+05:30|-03:30|+15:59|-00:30|+01:02:03");
export const zone: Draw = oneOf(zoneName, offset, listed("PST|cest|Z|MSK|UTC+3|2|-0330|XST5XDT|nowhere"), prototypeKey);

const day = oneOf(
  joined(between(1970, 2040), "-", between(1, 12, 2), "-", between(1, 28, 2)),
  listed("2024-02-29|2023-01-31|2024-03-31|2024-10-27|2024-03-10|2024-11-03|1999-12-31|2000-01-01|2021-01-03"),
);
const farDay = listed("0001-01-01|0001-12-31 BC|0044-03-15 BC|4714-11-24 BC|1582-10-10|10000-01-01|294276-12-31");
const clock = oneOf(
  joined(between(0, 23, 2), ":", between(0, 59, 2), ":", between(0, 59, 2), oneOf("", joined(".", digits(6)))),
  listed("00:00:00|02:30:00|01:30:00|12:00:00|23:59:59.999999|24:00:00|00:00:00.5"),
);
const infinite = listed("infinity|-infinity");
const usualTimestamp = joined(day, " ", clock);
const timestamp = oneOf(usualTimestamp, usualTimestamp, usualTimestamp, oneOf(farDay, farDay, infinite));

const intervalUnit = listed("us|ms|sec|min|hours|day|days|week|mon|year|decade|century|millennium");
const intervalAmount = oneOf(smallInteger, smallInteger, joined(smallInteger, ".", digits(3)));
const interval = oneOf(
  several(joined(intervalAmount, " ", intervalUnit), 1, 3, " "),
  joined(smallInteger, " mons ", smallInteger, " days ", sign, clock),
  joined(sign, clock),
  listed("0|1 day|24 hours|30 days|1 mon|-1 year|2147483647 days|-2147483648 mons|9223372036854775807 us"),
);
const intervalInput = oneOf(
  interval,
  several(oneOf(intervalAmount, intervalAmount, intervalUnit, clock, listed("1-2|-1-11|7:30|+1:02|ago|@")), 1, 4, " "),
  joined("P", several(joined(intervalAmount, listed("Y|M|W|D")), 0, 2), listed("|T1H|T-1.5M2S|T04:05:06|T040506")),
  listed("P0001-02-03T04:05:06|P00010203|P1-2|PT|P1e2D|2147483648 days|178956971 years|2562047789 hours"),
);

const timeField = oneOf(
  day,
  clock,
  oneOf(offset, zoneName, listed("Z|PST|cet|MSK|dst|am|PM|BC|AD|T|at|Mon|allballs|epoch")),
  listed("Jan|february|8|08|31|99|1999|2024|060|1/8/1999|8-Jan-99|1999.008|19990108|990108|0405|040506.7|J2451187"),
);
const timeInput = oneOf(
  several(timeField, 1, 4, " "),
  joined(day, listed(" |T"), clock, oneOf("", offset, joined(" ", zoneName))),
  joined(listed("Jan 8|8 Jan|1/8|Mar 31,"), " ", listed("1999|99|2024 BC"), " ", timeField),
);

export const timeUnit: Draw = oneOf(
  listed("microseconds|milliseconds|second|minute|hour|day|week|month|quarter|year|decade|century|millennium"),
  listed("epoch|dow|isodow|doy|isoyear|julian|timezone|timezone_hour|timezone_minute|YEARS|mm|qtr|constructor"),
);

/** Fields of to_char and to_timestamp, each with input that fits it. */
const timeFields: readonly (readonly [Draw, Draw])[] = [
  [listed("YYYY|yyyy|YYY|YY|Y|IYYY|IY|CC"), oneOf(between(1990, 2030), between(0, 99, 2), "-44")],
  [listed("Y,YYY|J"), listed("2,024|2460000")],
  [listed("MM|mm|FMMM|Q|W|D|ID"), between(0, 13, 2)],
  [listed("DD|DDth|FMDD|WW|IW"), oneOf(between(1, 31, 2), between(1, 53))],
  [listed("DDD|IDDD"), oneOf(between(1, 366, 3), "366")],
  [listed("Mon|MONTH|month|FMMonth|TMMonth|RM|rm"), listed("Feb|march|SEPTEMBER|VIII|iv|xii")],
  [listed("Day|DY|dy|TMDay"), listed("Monday|sun")],
  [listed("HH24|HH12|HH|MI|SS|SSSS"), oneOf(between(0, 12, 2), between(0, 60, 2))],
  [listed("MS|US|FF1|FF3|FF5"), digits(6)],
  [listed("AM|pm|A.M.|BC|ad|B.C."), listed("am|PM|p.m.|BC|a.d.")],
  [listed("TZH|TZH:TZM|TZM|OF|FMOF|FX"), listed("-07|+05:30|-03:30|02|-00:30")],
];
const timeSeparator = oneOf(listed("|-|-| | |:|/|.|  |T|, "), listed('| |-|"at"|\\"|é|😀|\u00a0|Yy'));

/** A pattern of to_timestamp, and input that mostly fits it. */
export function formattedTime(prng: Prng): readonly [text: string, pattern: string] {
  let [text, pattern] = ["", ""];
  for (const [field, value] of prng.shuffle([...timeFields]).slice(0, prng.between(1, 4))) {
    const separator = timeSeparator(prng);
    pattern += field(prng) + separator;
    text += value(prng) + (prng.chance(0.8) ? separator : timeSeparator(prng));
  }
  return [text, pattern];
}

export const numberPattern: Draw = oneOf(
  joined(
    listed("|||FM|FM|S|MI|SG|PL|L|B|fm"),
    several(listed("9|9|9|999|0|,|G"), 1, 5),
    oneOf("", joined(listed(".|D|V"), several(listed("9|0|99"), 0, 3))),
    listed('|||||S|MI|PR|PL|TH|th| "é😀"|%|\\"'),
  ),
  oneOf(several(listed("9|0|.|S|MI|PR|V|FM|é| |EEEE"), 0, 4), listed("RN|FMrn|9.99EEEE|9EEEE|9.99999999999999999999")),
);
export const formattedNumber: Draw = oneOf(decimal, int4, listed("1,234.50|<12>|12-|$ 5.5| 12 34|5th|-.5|+1"));

// Patterns

const regexAtom = oneOf(
  listed("a|a|b|b|.|c|😀|é|É| |1"),
  listed("\\w \\W \\d \\D \\s \\S [ab] [^a] [a-c😀] [[:alpha:]] [[:upper:]] [^[:space:]] [\\d_] \\u00e9 \\n \\.", " "),
);
const quantifier = oneOf("", "", listed("*|+|?|*?|+?|??"), listed("*|+|{2}|{0,2}|{1,}|{1,2}?|{1,1}?|{0}"));
const regexConstraint = listed("^|$|^|$|\\m|\\M|\\y|\\Y|\\A|\\Z|(?=a)|(?!b)|(?<=a)|(?<![ab])");

function regexOf(depth: number): Draw {
  const group: Draw = depth === 0 ? regexAtom : joined(listed("(|(|(?:"), regexOf(depth - 1), ")");
  const part = joined(oneOf(regexAtom, group), quantifier);
  const branch = several(oneOf(part, part, part, part, part, part, regexConstraint), 1, 3);
  return oneOf(branch, branch, branch, several(branch, 0, 2, "|"));
}

export const regex: Draw = oneOf(
  regexOf(1),
  regexOf(2),
  regexOf(2),
  mutated(joined(listed("|||(?i)|***="), regexOf(1))),
);
export const regexSubject: Draw = oneOf(
  several(listed("a|b"), 0, 7),
  several(listed("a|a|b|c|1| |\n|é|😀|A"), 0, 9),
  anyText,
);
export const regexFlags: Draw = listed("||g|g|i|gi|n|p|w|x|q|ic|z");
export const likePattern: Draw = several(oneOf(listed("%|%|_|_|a|b|A|\\|#|😀|é"), listed("%|_|a|b|\\%")), 0, 5);
export const similarPattern: Draw = several(
  listed('% % _ a b 😀 (a|b) * + ? {2} [ab] [^]%] . #" \\" \\d ^ $ # |', " "),
  0,
  5,
);
export const formatString: Draw = several(listed("%s|%s|%I|%L|%%|%2$s|%-4s|%5s|%*s|%1$*2$s|%0$s|%|%d|é|😀| "), 0, 3);

// JSON, bytes and arrays

export const jsonKey: Draw = oneOf(
  listed("a|a|b|0|1|-1"),
  oneOf(listed("|aa|é|😀|\uff5e| 1|+1|1.0|\u00a01"), prototypeKey),
);
const jsonScalar = oneOf(
  listed('null|true|false|0|1|-1|1.0|1.50|1e2|-0|12345678901234567890|1E-3|"a"|"b"|"1"'),
  oneOf(listed('"\\u00e9"|"\\ud83d\\ude00"|"\\/\\b"'), (prng) => JSON.stringify(anyText(prng))),
);

function jsonOf(depth: number): Draw {
  if (depth === 0) return jsonScalar;
  const inner = jsonOf(depth - 1);
  const member = joined('"', jsonKey, listed('":|" : '), inner);
  return oneOf(jsonScalar, joined("[", several(inner, 0, 3, ", "), "]"), joined("{", several(member, 0, 3, ","), "}"));
}

const json = joined(listed("||| "), jsonOf(2), listed("|||\n"));
const hex = (count: number): Draw => several(listed("0|1|7|9|a|F"), count, count);
const bytea = joined("\\x", oneOf(several(listed("00|61|62|5c|25|5f|27|ff|80|c3a9|0a"), 0, 5), hex(114), hex(116)));
export const encoded: Draw = mutated(listed("|00ff|61 62|YQ==|YWI=|YWJj|YQ==YQ==|a\\\\b|\\001\\377|\\x61|é"));

export function arrayOf(item: Draw): Draw {
  const quoted: Draw = (prng) => (prng.chance(0.1) ? "NULL" : `"${item(prng).replace(/["\\]/g, "\\$&")}"`);
  const list = (min: number, max: number): Draw => joined("{", several(quoted, min, max, ","), "}");
  const others = oneOf(joined(listed("[0:1]=|[-3:-2]="), list(2, 2)), joined("{", several(list(2, 2), 1, 2, ","), "}"));
  return oneOf(list(0, 4), list(1, 2), list(1, 4), others);
}

const pathStep = oneOf(
  listed(".a|.b|.*|[*]|[*]|[0]|[last]|[0 to 1, 5]|.**|.**{1}|.size()|.type()|.abs()|.double()|.keyvalue().key"),
  joined(
    " ? (",
    listed("@|@.a|@[*]|$.b"),
    listed(' > 0| == "a"| != null| starts with "a"| like_regex "^A" flag "i"'),
    ")",
  ),
  listed(" ? (exists(@.a))| ? ((@ < 1) is unknown)| ? (!(@ == true) && @.type() != $a)"),
);
const jsonpath = joined(listed("$|$|strict $|-$"), several(pathStep, 0, 2), listed("|||| + 1| / 0| >= 1| == $[0]"));

const octet = oneOf(between(0, 255), listed("0|0|1|10|128|224|255"));
const ipv6 = oneOf(
  several(oneOf(hex(4), "0", "0"), 8, 8, ":"),
  joined(listed("|10:23|ffff|0"), "::", listed("|1|f1:0|ffff:1.2.3.4|4.3.2.1")),
);
const inet = oneOf(
  joined(oneOf(several(octet, 4, 4, "."), "10.1.2.3"), oneOf("", joined("/", between(0, 32)))),
  joined(ipv6, oneOf("", joined("/", between(0, 128)))),
);
const cidr = oneOf(
  several(octet, 1, 4, "."),
  joined(ipv6, listed("|/128")),
  listed("0/0|10/9|10.1.2/30|0xa1|::/0|10:23::/32|10:23::8000/113|::ffff:1.2.3.0/120|8000::/1|1:0:0:2::/70"),
);
const macaddr = oneOf(several(hex(2), 6, 6, ":"), several(hex(4), 3, 3, "."), several(hex(6), 2, 2, "-"));
const bits = oneOf(several(listed("0|1"), 4, 4), several(listed("0|1"), 0, 12), joined("x", hex(8)));

/** Range types by the prefix of their name, with their subtype and a few of its values in ascending order. */
export const rangeSubtypes: readonly (readonly [prefix: string, subtype: string, values: string])[] = [
  ["int4", "int4", "-3|0|1|2|3|5|2147483646"],
  ["int8", "int8", "-3|0|1|2|3|5|9007199254740993"],
  ["num", "numeric", "-Infinity|-0.5|0|1.0|2.5|3|NaN"],
  ["date", "date", "-infinity|1999-12-31|2000-01-01|2000-01-02|2024-02-29|infinity"],
  ["ts", "timestamp", '-infinity|2000-01-01|"2024-02-29 12:00:00.5"|infinity'],
  ["tstz", "timestamptz", '-infinity|2000-01-01|"2024-02-29 12:00+05"|infinity'],
];

const ranges = rangeSubtypes.flatMap(([prefix, , values]): [string, Draw][] => {
  const bounds = ["", ...values.split("|"), ""];
  const pair: Draw = (prng) => {
    const from = prng.below(bounds.length - 1);
    return `${bounds[from]},${bounds[prng.between(Math.max(from, 1), Math.min(from + 3, bounds.length - 1))]}`;
  };
  const range: Draw = (prng) => (prng.chance(0.1) ? "empty" : joined(listed("[|("), pair, listed("]|)"))(prng));
  return [
    [`${prefix}range`, range],
    [`${prefix}multirange`, joined("{", several(range, 0, 3, ","), "}")],
  ];
});

/** Input that is usually valid, by type. `mood` and `pair` are an enum and a composite type of the test. */
export const valueTexts: ReadonlyMap<string, Draw> = new Map(
  Object.entries({
    ...{ int2, int4, int8, numeric, float4, float8, interval, timestamp, bytea, json, jsonb: json, time: clock },
    ...{ text: anyText, varchar: anyText, bpchar: anyText, name: anyText, char: oneOf(anyText, listed("\\377|\\000")) },
    ...{ jsonpath, inet, cidr, macaddr, macaddr8: oneOf(macaddr, several(hex(2), 8, 8, "-")), bit: bits, varbit: bits },
    ...Object.fromEntries(ranges),
    bool: listed("true|false|t|NO|on|0"),
    oid: oneOf(int4, "4294967295"),
    tid: listed("(0,0)|(0,1)|(7,2)|(4294967295,65535)"),
    money: listed("0|1|-0.01|$1,234.567|(25.5)|12-|92233720368547758.07|-92233720368547758.08"),
    refcursor: listed("c|a b"),
    pg_lsn: oneOf(joined(hex(7), "/", hex(8)), listed("0/0|0/1|1/0|7FFFFFFF/FFFFFFFF")), // ours has 63 bits
    xid: listed("0|1|2|4294967295"),
    uuid: joined(hex(8), "-", hex(4), "-", hex(4), "-", hex(4), "-", hex(12)),
    date: oneOf(day, day, day, farDay, oneOf(infinite, "5874897-12-31")),
    timetz: joined(clock, offset),
    timestamptz: oneOf(timestamp, joined(usualTimestamp, offset)),
    mood: listed("sad|ok|héureux 😀"),
    pair: joined("(", oneOf("", smallInteger), ",", listed('|a|""|"a b"|"q""\\\\"|\u00a0é\u3000|😀'), ")"),
  }),
);

const arrayInput = joined("{", several(oneOf(listed('a|NULL| b |"c d"|\\,|{x}|{}'), unusual), 0, 3, ","), "}");

/** Input for a cast from text, in more forms than `valueTexts` has. */
export const inputTexts: ReadonlyMap<string, Draw> = new Map([
  ...["date", "timestamp", "timestamptz"].map((type): [string, Draw] => [type, oneOf(timeInput, timeInput, timestamp)]),
  ...["time", "timetz"].map((type): [string, Draw] => [type, oneOf(timeInput, joined(clock, " ", timeField))]),
  ["interval", intervalInput],
  ["bytea", oneOf(bytea, encoded)],
  ["text[]", oneOf(arrayInput, arrayOf(anyText))],
]);
