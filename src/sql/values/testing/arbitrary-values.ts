/** Values of each type for property tests: ordinary ones, and those at the edges. */
import * as fc from "fast-check";
import { jsonObject } from "../jsonb-order.ts";
import { Numeric } from "../numeric.ts";
import { Interval, Jsonb, type JsonNode, SqlArray, type SqlValue, TimeWithZone } from "../sql-value.ts";

const text = fc.oneof(
  fc.string({ unit: "binary" }),
  fc.constantFrom("", "a", "a\0", "a\0b", "\uffff", "😀", "ab", "ab "),
);
const numeric = fc.oneof(
  fc
    .record({ size: fc.bigInt({ min: -(10n ** 25n), max: 10n ** 25n }), scale: fc.integer({ min: 0, max: 30 }) })
    .map(({ size, scale }) => new Numeric(size, scale)),
  fc
    .record({ size: fc.integer({ min: -120, max: 120 }), scale: fc.integer({ min: 0, max: 3 }) })
    .map(({ size, scale }) => new Numeric(BigInt(size), scale)),
  fc.constantFrom(Numeric.NAN, Numeric.INFINITY, Numeric.NEGATIVE_INFINITY, Numeric.ZERO),
);
const float = fc.oneof(fc.double(), fc.constantFrom(0, -0, 1, -1, Number.NaN, Number.POSITIVE_INFINITY));
const integer = fc.oneof(
  fc.integer(),
  fc.integer({ min: -300, max: 300 }),
  fc.constantFrom(-2_147_483_648, 2_147_483_647),
);
const bigint = fc.oneof(
  fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
  fc.bigInt({ min: -70_000n, max: 70_000n }),
  fc.constantFrom(-(2n ** 63n), 2n ** 63n - 1n, 2n ** 53n, -(2n ** 53n), 2n ** 31n),
);
const { node } = fc.letrec<{ node: JsonNode }>((tie) => ({
  node: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(null, true, false),
    text,
    numeric.filter(({ kind }) => kind === "finite"),
    fc.array(tie("node"), { maxLength: 3 }),
    fc.array(fc.tuple(text, tie("node")), { maxLength: 3 }).map(jsonObject),
  ),
}));

const small = fc.integer({ min: -3, max: 3 });

/** By the names of types. */
export const arbitraryValues: Readonly<Record<string, fc.Arbitrary<SqlValue>>> = {
  bool: fc.boolean(),
  int4: integer,
  oid: fc.integer({ min: 0, max: 4_294_967_295 }),
  int8: bigint,
  float8: float,
  numeric,
  text,
  bpchar: text,
  bytea: fc.uint8Array({ maxLength: 12 }),
  uuid: fc.uuid(),
  time: fc.integer({ min: 0, max: 86_400_000_000 }),
  interval: fc
    .tuple(fc.oneof(small, fc.integer()), fc.oneof(small, fc.integer()), fc.oneof(small.map(BigInt), bigint))
    .map(([months, days, micros]) => new Interval(months, days, micros)),
  timetz: fc
    .tuple(fc.integer({ min: 0, max: 86_400_000_000 }), fc.integer({ min: -50_000, max: 50_000 }))
    .map(([micros, zone]) => new TimeWithZone(micros, zone)),
  jsonb: node.map((root) => new Jsonb(root)),
  "int4[]": fc.oneof(
    fc.array(fc.option(small), { maxLength: 4 }).map((items) => new SqlArray(items)),
    fc.array(fc.option(small), { minLength: 4, maxLength: 4 }).map((items) => new SqlArray(items, [2, 2], [1, 0])),
  ),
};
