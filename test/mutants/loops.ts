/** Bugs of generated loops and typed batches. */
import type { Mutant } from "./mutant.ts";

const limits = "src/sql/query/loops/loops.test.ts";
const differential = "src/sql/query/loops/loops-differential.test.ts";

const mutant = (
  name: string,
  invariant: string,
  test: string,
  [file, find, replace]: readonly [string, string, string],
  why: string,
): Mutant => ({
  name,
  engine: "unit",
  invariant,
  test,
  edits: [{ file: `src/sql/query/loops/${file}`, find, replace }],
  why,
});

export const loopMutants: readonly Mutant[] = [
  mutant(
    "loop-has-constant",
    "loops/no-data-in-code",
    limits,
    [
      "expression-code.ts",
      'kind === "numeric" ? field("scale") : "0"',
      'kind === "numeric" && e.type === "constant" ? String(Object(e.value).scale) : field("scale")',
    ],
    "a part of a constant enters the source text",
  ),
  mutant(
    "loop-ignores-overflow",
    "loops/exact-integers",
    limits,
    ["operator-code.ts", 'expression: string, max = "SAFE"', 'expression: string, max = "Infinity"'],
    "a sum above 2^53 loses its last digits",
  ),
  mutant(
    "loop-skips-bailed-row",
    "loops/bail-out",
    limits,
    ["row-loop.ts", "        i = next;\n", "        i = Math.min(length, next + 1);\n"],
    "a row that generated code cannot evaluate is lost",
  ),
  mutant(
    "numeric-key-keeps-scale",
    "typed-keys/canonical",
    differential,
    ["key-index.ts", '  "uuid",\n', '  "uuid",\n  "numeric",\n'],
    "1.0 and 1.00 are different groups, and do not join",
  ),
  mutant(
    "key-filter-in-outer-join",
    "key-filter/only-unmatched",
    differential,
    [
      "typed-join.ts",
      'kind === "semi" || kind === "right")',
      'kind === "semi" || kind === "right" || kind === "full")',
    ],
    "a full join loses the left rows that have no match",
  ),
  mutant(
    "batch-repeats-long-default",
    "typed-batch/bounded",
    limits,
    ["stored-row-buffer.ts", "Math.min(capacity, Math.ceil(TYPED_BYTES_MAX / this.#missingBytes))", "capacity"],
    "a tablet copies the long default of an added column for a thousand rows at once",
  ),
  mutant(
    "batch-repeats-column",
    "typed-batch/bounded",
    limits,
    ["projection-loop.ts", "this.#repeated.length === 0 ? all :", "true ? all :"],
    "a join copies a batch once for each output of a projection, before it charges the memory",
  ),
  mutant(
    "batch-bytes-not-copied",
    "typed-batch/borrowed",
    limits,
    ["row-loop.ts", "read(new Uint8Array(bytes.subarray(start, end)), 0, end - start)", "read(bytes, start, end)"],
    "a bytea changes when the next batch is read",
  ),
];
