/** Bugs of values that are stored out of line. */
import type { Mutant } from "./mutant.ts";

const test = "src/sql/dml/large-rows.test.ts";

export const largeValueMutants: readonly Mutant[] = [
  {
    name: "replaced-value-keeps-chunks",
    engine: "unit",
    invariant: "large-value/no-orphans",
    test,
    edits: [
      {
        file: "src/sql/dml/large-rows.ts",
        find: "if (old !== undefined) removeChunks(old.stored, execution, kept);",
        replace: "",
      },
    ],
    why: "UPDATE never frees the space of a value that it replaces",
  },
  {
    name: "changed-value-keeps-pointer",
    engine: "unit",
    invariant: "large-value/kept",
    test,
    edits: [
      {
        file: "src/sql/dml/large-rows.ts",
        find: "return position >= 0 && values[position] === old.values[position];",
        replace: "return position >= 0;",
      },
    ],
    why: "UPDATE of a large value has no effect",
  },
  {
    name: "program-reads-large-value-as-null",
    engine: "unit",
    invariant: "large-row/never-null",
    test,
    edits: [
      {
        file: "src/sql/values/large-row.ts",
        find: "pointers.some(({ column }) => columns.includes(column))",
        replace: "columns.length < 0",
      },
    ],
    why: "a pushed-down filter or aggregate sees NULL in place of a large value",
  },
  {
    name: "chunks-read-after-weak-lock",
    engine: "unit",
    invariant: "large-value/immutable",
    test,
    edits: [
      {
        file: "src/sql/execution/checked-statement.ts",
        find: 'readOptions.lock?.strength === "key-share" &&',
        replace: "keys.length < 0 &&",
      },
    ],
    why: "FOR KEY SHARE reports a missing chunk if another transaction replaces the value meanwhile",
  },
];
