/**
 * A naive model of comparisons: edge values of each family of types, written in ascending order. Two values compare as
 * their steps do, so the model shares no code with the types.
 */

export interface LadderValue {
  readonly text: string;
  /** Equal values have the same step. */
  readonly step: number;
}

export interface Ladder {
  /** Each can be compared with the others. */
  readonly types: readonly string[];
  /** The values that the type represents exactly. */
  valuesOf(type: string): readonly LadderValue[];
}

/** Equal values, and optionally the pattern of the types that have them. */
type Step = string | readonly [texts: string | readonly string[], types?: RegExp];

function ladder(types: readonly string[], steps: readonly Step[]): Ladder {
  return {
    types,
    valuesOf: (type) =>
      steps.flatMap((given, step) => {
        const [texts, only] = typeof given === "string" ? [given] : given;
        return only?.test(type) === false ? [] : [texts].flat().map((text) => ({ text, step }));
      }),
  };
}

const [INT4, INT8, FRACTION, ANY_NUMERIC] = [/int[48]|num/, /int8|num/, /num/, /numeric$/];
const [TIME, FLOAT4, FLOAT8] = [/timestamp/, /float4/, /float8/];

export const ladders: readonly Ladder[] = [
  ladder(
    ["int2", "int4", "int8", "numeric", "numeric(24,2)"],
    [
      ["-Infinity", ANY_NUMERIC],
      ["-9223372036854775809", FRACTION],
      ["-9223372036854775808", INT8],
      ["-2147483649", INT8],
      ["-2147483648", INT4],
      "-32768",
      ["-1.5", FRACTION],
      "-1",
      "0",
      ["1e-23", ANY_NUMERIC],
      ["0.05", FRACTION],
      "1",
      [["1.5", "1.50"], FRACTION],
      "128",
      "32767",
      ["32768", INT4],
      ["2147483647", INT4],
      ["2147483648", INT8],
      ["9007199254740992", INT8],
      ["9007199254740993", INT8],
      ["9223372036854775807", INT8],
      ["NaN", ANY_NUMERIC],
    ],
  ),
  ladder(["float4", "float8"], [
    ...["-Infinity", "-1.5", [["-0", "0"]], ["5e-324", FLOAT8], ["0.1", FLOAT8], ["0.1", FLOAT4]],
    ...["16777216", ["16777217", FLOAT8], ["1e308", FLOAT8], "Infinity", "NaN"],
  ] as readonly Step[]),
  ladder(["date", "timestamp", "timestamptz"], [
    ...["-infinity", "0044-03-15 BC", ["1969-12-31 23:59:59.999999", TIME], "1970-01-01"],
    ...[["1999-12-31 23:59:59.999999", TIME], "2000-01-01", ["2000-01-01 00:00:00.000001", TIME], "2024-02-29"],
    ...[["2285-06-04 23:47:34.740992", TIME], ["2285-06-04 23:47:34.740993", TIME], "9999-12-31", "infinity"],
  ] as readonly Step[]),
  ladder(
    ["text", "varchar"],
    ["", " ", "Z", "a", "a\u0001", "a ", "ab", "ab".repeat(150), `${"ab".repeat(150)}c`, "é", "\uffff", "😀"],
  ),
  ladder(["bpchar"], [[["", " "]], [["a", "a ", "a  "]], "a\t", "a b", "ab", [["é", "é "]], "\uffff", "😀"]),
  ladder(["bytea"], ["\\x", "\\x00", "\\x0000", "\\x0001", "\\x01", "\\x7f", "\\x80", "\\xff", "\\xff00", "\\xffff"]),
  ladder(
    ["uuid"],
    ["0", "1", "7f", "80", "f"].map((digits) => digits.repeat(32 / digits.length)),
  ),
  ladder(["bool"], ["f", "t"]),
  ladder(["time"], ["00:00", "00:00:00.000001", "00:35:47.483648", "23:59:59.999999", "24:00"]),
  ladder(
    ["interval"],
    ["-1 year", "-1 us", "0", [["1 day", "24 hours"]], [["1 mon", "30 days"]], "1 year", "365 days"],
  ),
  ladder(["mood"], ["sad", "fine", "glad"]),
  ladder(["int4[]"], ["{}", "{-1}", "{0}", "{0,0}", "{0,NULL}", "{1}", "{NULL}"]),
  ladder(["jsonb"], ["null", '""', '"é"', "-1", [["1", "1.0"]], "false", "true", "[1]", "[0,0]", "{}", '{"a":1}']),
];

/** A step, or NULL. */
export type Rank = number | null;
type Truth = boolean | null;

export interface FilterForm {
  /** `v` is the column, and `$1` and `$2` are the operands. */
  readonly sql: string;
  readonly model: (v: Rank, a: Rank, b: Rank) => Truth;
}

const strict =
  (test: (difference: number) => boolean) =>
  (left: Rank, right: Rank): Truth =>
    left === null || right === null ? null : test(left - right);
const not = (a: Truth): Truth => (a === null ? null : !a);
const or = (a: Truth, b: Truth): Truth => (a === true || b === true ? true : a === null || b === null ? null : false);
const and = (a: Truth, b: Truth): Truth => not(or(not(a), not(b)));
const [equal, less, atMost] = [strict((it) => it === 0), strict((it) => it < 0), strict((it) => it <= 0)];

const comparisons: readonly (readonly [string, (left: Rank, right: Rank) => Truth])[] = [
  ["=", equal],
  ["<>", (a, b) => not(equal(a, b))],
  ["<", less],
  ["<=", atMost],
  [">", (a, b) => less(b, a)],
  [">=", (a, b) => atMost(b, a)],
];

/** Each operator has a list of equivalent or related forms. */
export const filterForms: readonly (readonly FilterForm[])[] = [
  ...comparisons.map(([name, holds]): readonly FilterForm[] => [
    { sql: `v ${name} $1`, model: (v, a) => holds(v, a) },
    { sql: `$1 ${name} v`, model: (v, a) => holds(a, v) },
    { sql: `NOT (v ${name} $1)`, model: (v, a) => not(holds(v, a)) },
  ]),
  [
    { sql: "v BETWEEN $1 AND $2", model: (v, a, b) => and(atMost(a, v), atMost(v, b)) },
    { sql: "v > $1 AND v >= $2", model: (v, a, b) => and(less(a, v), atMost(b, v)) },
    { sql: "(v < $1 OR v >= $2)", model: (v, a, b) => or(less(v, a), atMost(b, v)) },
  ],
  [
    { sql: "v IN ($1, $2)", model: (v, a, b) => or(equal(v, a), equal(v, b)) },
    { sql: "v NOT IN ($1, $2)", model: (v, a, b) => not(or(equal(v, a), equal(v, b))) },
    { sql: "(v IS NULL OR v = $1)", model: (v, a) => or(v === null, equal(v, a)) },
    { sql: "v IS NOT DISTINCT FROM $1", model: (v, a) => v === a },
    { sql: "v IS NOT NULL AND v IS DISTINCT FROM $1", model: (v, a) => v !== null && v !== a },
  ],
];
