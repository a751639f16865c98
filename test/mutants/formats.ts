/** Bugs of file formats: rows lost or doubled between splits and by statistics, and corrupt or hostile files. */
import type { Mutant } from "./mutant.ts";

const parquet = "src/formats/parquet/parquet.test.ts";

export const formatMutants: readonly Mutant[] = [
  {
    name: "row-group-at-the-end-of-a-split-doubled",
    engine: "unit",
    invariant: "job-input/row-group-ownership",
    test: "src/jobs/parquet-formats.test.ts",
    edits: [{ file: "src/mapreduce/formats/parquet-scan.ts", find: "offset >= end", replace: "offset > end" }],
    why: "a row group that begins exactly where a split ends is in both",
  },
  {
    name: "row-group-skipped-at-its-bound",
    engine: "unit",
    invariant: "parquet/safe-skipping",
    test: parquet,
    edits: [
      { file: "src/formats/parquet/parquet-reader.ts", find: "compare(highest) >= 0", replace: "compare(highest) > 0" },
    ],
    why: "rows with the greatest value of their row group are not found",
  },
  {
    name: "parquet-page-not-charged",
    engine: "unit",
    invariant: "parquet/bounded-memory",
    test: parquet,
    edits: [{ file: "src/formats/parquet/chunk-reader.ts", find: "(size + packedSize)", replace: "(packedSize)" }],
    why: "a small file can make a node allocate gigabytes",
  },
  {
    name: "bzip2-block-not-checked",
    engine: "unit",
    invariant: "bzip2/checked-blocks",
    test: "src/formats/bzip2.test.ts",
    edits: [{ file: "src/formats/bzip2.ts", find: "if (~crc !== declaredCrc)", replace: "if (Number.isNaN(crc))" }],
    why: "a changed bit gives wrong records without an error",
  },
];
