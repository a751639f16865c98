/** Literals of all types: the same values and errors as PostgreSQL 17, in several settings. */
import { describe, expect, it } from "vitest";
import { postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { Oracle, quote } from "./testing/oracle.ts";
import { outcomeOf, testEnvironment } from "./testing/test-environment.ts";
import { builtinTypes } from "./type-registry.ts";
import type { ValueSettings } from "./value-environment.ts";

/** Separated by ¦. */
const literals: Readonly<Record<string, string>> = {
  date: String.raw`1999-01-08 ¦ January 8, 1999 ¦ 1/8/1999 ¦ 1/18/1999 ¦ 01/02/03 ¦ 1999-Jan-08 ¦ Jan-08-1999 ¦ 08-Jan-1999 ¦ 99-Jan-08 ¦ 08-Jan-99 ¦ 
Jan-08-99 ¦ 19990108 ¦ 990108 ¦ 1999.008 ¦ J2451187 ¦ January 8, 99 BC ¦ infinity ¦ -infinity ¦ epoch ¦ 2000-02-29 ¦ 1900-02-29 ¦ 
2001-366 ¦ 10000-01-01 ¦ 0001-01-01 BC ¦ 0000-01-01 ¦ 5874897-12-31 ¦ 5874898-01-01 ¦ 4714-11-24 BC ¦ 4713-01-01 BC ¦ x ¦  ¦ 2024-1-5 ¦ 
2024/01/05 ¦ 2024.01.05 ¦ 20240105T101112 ¦ Mon Jan 15 2024 ¦ monday ¦ 1 jan 2024 ¦ 2024 jan 1 ¦ jan 1 2024 ¦ 12-2024 ¦ 13/13/2024 ¦ 
2024-01-01 10:00:00+05 ¦ 2024-01-01T10:00:00Z ¦ 99999-12-31 ¦ 12 ¦ 2024 ¦ 31.12.2024 ¦ May 5, 2024 ¦ 1-1-1 ¦ 2024-01-01 BC ¦ 
2024-06-31 ¦ 8 Jan ¦ 2024-01 ¦ 2024-001 ¦ sept 3 2024 ¦ Thu Jan 1 00:00:00 1970`,
  time: String.raw`04:05:06.789 ¦ 04:05:06 ¦ 04:05 ¦ 040506 ¦ 04:05 AM ¦ 04:05 PM ¦ 12:00 AM ¦ 12:00 PM ¦ 13:00 PM ¦ 04:05:06.789-8 ¦ 04:05:06-08:00 ¦ 
04:05-08:00 ¦ 040506-08 ¦ 04:05:06 PST ¦ 24:00 ¦ 24:00:01 ¦ 23:59:60 ¦ 25:00 ¦ 04:60 ¦ x ¦ allballs ¦ 
2003-04-12 04:05:06 America/New_York ¦ 1:2:3 ¦ 0405 ¦ 04:05:06.9999999 ¦ 00:00:00.0000005 ¦ T04:05 ¦ 04:05:61`,
  timestamp: String.raw`1999-01-08 04:05:06 ¦ January 8 04:05:06 1999 PST ¦ 2004-10-19 10:23:54+02 ¦ 2024-01-01T10:00:00.123456789Z ¦ 20240101T101112 ¦ 
20240101 101112 ¦ 2024-01-01 24:00 ¦ epoch ¦ infinity ¦ 294276-12-31 23:59:59.999999 ¦ 294277-01-01 ¦ 4713-01-01 00:00 BC ¦ 
4714-11-24 00:00:00 BC ¦ 4714-11-23 BC ¦ 2024-01-01 10:00 PM ¦ 2024-01-01 10:00:60 ¦ x ¦ 10:00 ¦ Sat Sep 29 00:00:00 2001 ¦ 
1999-01-08 04:05:06.5 foo ¦ 2024-02-30 00:00 ¦ 1/2/3 4:5:6 ¦ 2024-01-01t10:00 ¦ 2024-01-01 10:00:00,123 ¦ 12/31/2024 1:00 AM ¦ 
2024-03-10 02:30 America/New_York ¦ J2451187 ¦ J2451187.5 ¦ 2001-01-01 12:00 at`,
  timestamptz: String.raw`1999-01-08 04:05:06 ¦ 1999-01-08 04:05:06 -8:00 ¦ January 8 04:05:06 1999 PST ¦ 2004-10-19 10:23:54+02 ¦ 2004-10-19 10:23:54+0230 ¦ 
2004-10-19 10:23:54 -04:56:02 ¦ 2024-03-31 02:30 Europe/Berlin ¦ 2024-10-27 02:30 Europe/Berlin ¦ 2024-07-01 00:00 europe/berlin ¦ 
2024-03-10 02:30 America/New_York ¦ 2024-11-03 01:30 America/New_York ¦ 2024-01-01 00:00 Nowhere/Land ¦ 2024-01-01 00:00+99 ¦ 2024-01-01Z ¦ 
2024-01-01 zulu ¦ infinity ¦ epoch ¦ 2024-01-01 00:00 EST5EDT ¦ 2024-01-01 00:00 CET ¦ 2024-07-01 00:00 CEST ¦ 2024-07-01 00:00 UTC+3 ¦ 
allballs ¦ 2100-07-01 00:00 Europe/Berlin ¦ 2024-01-01 10:00:00 GMT`,
  timetz: String.raw`04:05:06.789-8 ¦ 04:05:06+05:30 ¦ 2024-07-01 04:05 Europe/Berlin ¦ 04:05 PST ¦ 24:00+1`,
  interval: String.raw`1 day ¦ 1-2 ¦ 3 4:05:06 ¦ 1 year 2 months 3 days 4 hours 5 minutes 6 seconds ¦ P1Y2M3DT4H5M6S ¦ P0001-02-03T04:05:06 ¦ @ 1 day ago ¦ 
1 day ago ¦ -1 day ¦ 1.5 hours ¦ 1.5 days ¦ 1.5 months ¦ 1.5 years ¦ 0.1 month ¦ 2 weeks ¦ 1.5 weeks ¦ 1 century ¦ 1 decade ¦ 
1 millennium ¦ 500 ms ¦ 5 us ¦ 1:30 ¦ 1:30:05.5 ¦ -1:30 ¦ +1:30 ¦ 1 day -1:30 ¦ -1 day 1:30 ¦ 1 mon -1 day ¦ 10 ¦ 1.25 ¦ x ¦  ¦ P ¦ PT ¦ 
P1W ¦ PT1.5H ¦ P-1Y ¦ 1 fortnight ¦ 1 day 1 day ¦ 12:60 ¦ 1 year -2 months ¦ -1-2 ¦ +1-2 ¦ 1-13 ¦ 1h ¦ 1d 2h 3m 4s ¦ 1y2mon ¦ 
99999999999 years ¦ 1 hour 30 min ago ¦ 1.5 mon 3 d ¦ 0.5 century ¦ 2562047788:00:54.775807 ¦ 3 days 04 ¦ 1e3 s ¦ infinity ¦ -Infinity ¦ +infinity ¦ infinity ago ¦ -0.5 s ¦ 
1 12:59:10 ¦ PT0.0000001S ¦ 1 day 2 ¦ -1.5 months ¦ 0.333333 years ¦ 1 quarter`,
  int4: String.raw`1 ¦  1  ¦ +5 ¦ -5 ¦  ¦ x ¦ 1.5 ¦ 2147483647 ¦ 2147483648 ¦ -2147483648 ¦ -2147483649 ¦ 0x10 ¦ -0X_8000_0000 ¦ 0x80000000 ¦ 0o17 ¦ 0b2 ¦ 0x ¦ 0x1_ ¦ 1__0 ¦ _1 ¦ 1_000 ¦ 00012 ¦ 1 2 ¦ - 5 ¦ 
99999999999999999999999999999999999999999999999999`,
  int2: String.raw`32767 ¦ 32768 ¦ -32768 ¦ -32769 ¦ x`,
  int8: String.raw`9223372036854775807 ¦ 9223372036854775808 ¦ -9223372036854775808 ¦ x ¦ 0000000000000000000000000000000012`,
  oid: String.raw`1 ¦ 4294967295 ¦ 4294967296 ¦ -1 ¦ x ¦ `,
  float8: String.raw`1 ¦ 1.5 ¦ 1e15 ¦ 1e14 ¦ 1e-5 ¦ 0.0001 ¦ 1e400 ¦ 1e-400 ¦ -0 ¦ nan ¦ inf ¦ -infinity ¦ +inf ¦ x ¦  ¦  1.5  ¦ 1. ¦ 1e ¦ .5 ¦ 
123456789012345678 ¦ 0.1 ¦ 1e22 ¦ 1e21 ¦ 5e-324 ¦ 1.7976931348623157e308 ¦ 1 2 ¦ infin`,
  float4: String.raw`1 ¦ 1.5 ¦ 1e6 ¦ 123456 ¦ 1234567 ¦ 0.1 ¦ 1e-5 ¦ 1e39 ¦ 1e-46 ¦ 16777216 ¦ 3.4028235e38 ¦ 1.1754944e-38 ¦ x ¦ 33554432 ¦ 0.3 ¦ 8388608.5 ¦ 
1.2621775e-29 ¦ -1.5474251e26 ¦ 1.2379401e27 ¦ 7.038531e-26 ¦ -7.038531e-26 ¦ 7.0385313e-26`,
  numeric: String.raw`1 ¦ 1.50 ¦ 1e5 ¦ 1.5e-3 ¦ 1.5e3 ¦ nan ¦ Infinity ¦ -inf ¦ x ¦  ¦ . ¦  1  ¦ +1 ¦ -.5 ¦ 5. ¦ 1e ¦ 0e5 ¦ -0.00 ¦ 1e131071 ¦ 1e131072 ¦ 
1e-16383 ¦ 1e-16384 ¦ 00012.300 ¦ 1_000 ¦ 1_0.0_1e1_0 ¦ 1_.0 ¦ 1._0 ¦ 0x1 ¦ 0x1.0 ¦ 1e2147483648 ¦ inf inity`,
  "numeric(5,2)": String.raw`999.99 ¦ 999.995 ¦ 1000 ¦ -999.99 ¦ 1 ¦ nan ¦ inf ¦ 0.005 ¦ 0.004 ¦ -0.005`,
  "numeric(3,-2)": String.raw`12345 ¦ 99949 ¦ 99950 ¦ 50 ¦ 49`,
  "numeric(2,4)": String.raw`0.0012 ¦ 0.0099 ¦ 0.00994 ¦ 0.00995 ¦ 0.01`,
  bool: String.raw`t ¦ true ¦ TRUE ¦ tr ¦ yes ¦ y ¦ on ¦ 1 ¦ f ¦ false ¦ no ¦ off ¦ of ¦ 0 ¦ o ¦  ¦ x ¦  true  ¦ 2 ¦ truee`,
  "varchar(3)": String.raw`ab ¦ abc ¦ abc   ¦ abcd ¦ äöü ¦ 😀😀😀`,
  "char(3)": String.raw`a ¦ abc ¦ abc  ¦ abcd ¦ `,
  bytea: String.raw`\x00ff ¦ \xABCDEF ¦ abc ¦ a\\b ¦ \001 ¦ a\1 ¦ \x1 ¦ \xgg ¦ \x 12 34 ¦ `,
  uuid: String.raw`a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11 ¦ A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11 ¦ {a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11} ¦ 
a0eebc999c0b4ef8bb6d6bb9bd380a11 ¦ x ¦ {a0eebc999c0b4ef8bb6d6bb9bd380a11 ¦ a0eebc99-9c0b4ef8-bb6d6bb9-bd380a11`,
  json: String.raw`{"a":1} ¦  [1, 2]  ¦ { ¦ {"a"} ¦ {"a":1,} ¦ [1,] ¦ nul ¦ "x ¦ 1. ¦ 01 ¦ - ¦ {"a":1}x ¦ "\u0000" ¦ "\ud800" ¦ "\x" ¦  ¦ {a:1} ¦ [1 2] ¦ 
'x' ¦ true ¦ "a<tab>b"`,
  jsonb: String.raw`{"b":1,"a":2,"aa":3,"a":4} ¦ [1.50,1e3,1.5e-3,-0,100] ¦ { ¦ {"a"} ¦ {"a":1,} ¦ [1,] ¦ nul ¦ "x ¦ 1. ¦ 01 ¦ - ¦ {"a":1}x ¦ "\u0000" ¦ 
"\ud83d\ude00" ¦ "\ud83d" ¦ "\ude00" ¦ "\u00e4\n\t\u0001\/" ¦ "\x" ¦  ¦ {} ¦ [] ¦ null ¦ [[],{}] ¦ {"äö":1,"abc":2} ¦ [1 2] ¦ {"a":1 "b"} ¦ 
{"a" 1} ¦ 1e131072 ¦ "\u12"`,
  "int4[]": String.raw`{1,2} ¦ {} ¦ {{1,2},{3,4}} ¦ [2:3]={1,2} ¦ {1,NULL} ¦ {1,null,3} ¦ {1 ¦ 1,2 ¦ {1,} ¦ {,1} ¦ {{1},{2,3}} ¦ {x} ¦  { 1 , 2 }  ¦ {1}x ¦ {{}} ¦ {{},{}} ¦ {{},{1}} ¦ {{1},{}} ¦ {{},1} ¦ 
[1:2]={1} ¦ [2:1]={} ¦ {{{{{{{1}}}}}}} ¦ {"1"} ¦ [0:1][1:1]={{1},{2}} ¦ {1 2} ¦ {1,{2}} ¦ {{1},2}`,
  "text[]": String.raw`{a,b} ¦ {"a b",c} ¦ {NULL,"NULL",null} ¦ {"",a} ¦ {a\,b} ¦ {"a\"b"} ¦ { a b } ¦ {"a"b} ¦ {a"b"} ¦ {'a'} ¦ {a\ } ¦ {"{"} ¦ {"a\\"} ¦ {ä}`,
};

const cases = Object.entries(literals).flatMap(([typeName, texts]) =>
  texts.split(/ ¦ \n?/).map((text) => ({ typeName, text: text.replace("<tab>", "\t") })),
);

function ours(typeName: string, text: string, settings: Partial<ValueSettings>): string {
  const environment = testEnvironment(settings);
  const modifiers = /\((.*)\)/.exec(typeName)?.[1]?.split(",");
  const type = builtinTypes.byName(typeName.replace(/\(.*\)/, "").replace(/^char$/, "character"));
  if (type === undefined) throw new Error(`no type ${typeName}`);
  return outcomeOf(() => {
    const value = type.parse(text, -1, environment);
    const fitted = modifiers === undefined ? value : type.coerce(value, type.typmodOf(modifiers), true);
    const shown = type.textOf(fitted, environment);
    if (type.name === "bool") return shown === "t" ? "true" : "false"; // a cast to text says more than the output
    return type.name === "bpchar" ? shown.trimEnd() : shown;
  });
}

const settings: readonly Partial<ValueSettings>[] = [
  {},
  { timeZone: "Europe/Berlin", dateStyle: "SQL", dateOrder: "DMY", intervalStyle: "sql_standard" },
  { timeZone: "America/New_York", dateStyle: "Postgres", dateOrder: "MDY", intervalStyle: "postgres_verbose" },
  { timeZone: "Asia/Kolkata", dateStyle: "German", dateOrder: "YMD", intervalStyle: "iso_8601", extraFloatDigits: 0 },
];

/** The functions behind the protocol's binary format. */
const senders: Readonly<Record<string, string>> = {
  date: "date_send",
  time: "time_send",
  timestamp: "timestamp_send",
  timestamptz: "timestamptz_send",
  timetz: "timetz_send",
  interval: "interval_send",
  int2: "int2send",
  int4: "int4send",
  int8: "int8send",
  oid: "oidsend",
  float4: "float4send",
  float8: "float8send",
  numeric: "numeric_send",
  bool: "boolsend",
  bytea: "byteasend",
  uuid: "uuid_send",
  json: "json_send",
  jsonb: "jsonb_send",
  "int4[]": "array_send",
  "text[]": "array_send",
};

whenInstalled(postgresBinDirectory !== undefined, "literals (PostgreSQL 17)", () => {
  describe("literals", () => {
    it.each(settings)("are read and written as PostgreSQL does it with %j", async (given) => {
      const oracle = await Oracle.open({
        timezone: given.timeZone ?? "UTC",
        datestyle: `${given.dateStyle ?? "ISO"}, ${given.dateOrder ?? "MDY"}`,
        intervalstyle: given.intervalStyle ?? "postgres",
        extra_float_digits: String(given.extraFloatDigits ?? 1),
      });
      const wanted = await oracle.outcomes(cases.map(({ typeName, text }) => `${quote(text)}::${typeName}`));
      const differences = cases.flatMap(({ typeName, text }, i) => {
        const got = ours(typeName, text, given);
        return got === wanted[i] ? [] : [{ typeName, text, got, wanted: wanted[i] }];
      });
      expect(differences).toEqual([]);
      await oracle.close();
    });

    it("have PostgreSQL's binary format", async () => {
      const oracle = await Oracle.open();
      const environment = testEnvironment();
      const sent = cases.filter(({ typeName }) => senders[typeName] !== undefined);
      const wanted = await oracle.outcomes(
        sent.map(({ typeName, text }) => `encode(${senders[typeName]}(${quote(text)}::${typeName}), 'hex')`),
      );
      const differences = sent.flatMap(({ typeName, text }, i) => {
        const type = builtinTypes.byName(typeName);
        const got = outcomeOf(() =>
          type === undefined ? null : type.binaryOf(type.parse(text, -1, environment), environment).toHex(),
        );
        return got === wanted[i] ? [] : [{ typeName, text, got, wanted: wanted[i] }];
      });
      expect(differences).toEqual([]);
      await oracle.close();
    });
  });
});
