/**
 * Bugs of MapReduce: records lost or doubled between splits, runs and groups, and outputs that are mixed from several
 * attempts.
 */
import type { Mutant } from "./mutant.ts";

const formats = "src/mapreduce/formats/formats.test.ts";
const runs = "src/mapreduce/engine/run-file.test.ts";
const engine = "src/mapreduce/inline.test.ts";
const master = "src/mapreduce/master/job-machine.test.ts";

export const mapreduceMutants: readonly Mutant[] = [
  {
    name: "async-calls-applied-as-they-finish",
    engine: "unit",
    invariant: "job-async/input-order",
    test: "src/mapreduce/engine/ordered-calls.test.ts",
    edits: [
      {
        file: "src/mapreduce/engine/ordered-calls.ts",
        find: "entry.apply = apply;",
        replace: "apply(); entry.apply = () => undefined;",
      },
    ],
    why: "the order of an async job's values depends on timing",
  },
  {
    name: "async-calls-without-a-window",
    engine: "unit",
    invariant: "job-async/bounded",
    test: "src/mapreduce/engine/ordered-calls.test.ts",
    edits: [
      {
        file: "src/mapreduce/engine/ordered-calls.ts",
        find: " && this.#started.length < limit * WINDOW_FACTOR",
        replace: "",
      },
    ],
    why: "the results behind one slow call fill the memory",
  },
  {
    name: "line-at-the-start-of-a-split-lost",
    engine: "unit",
    invariant: "job-input/line-ownership",
    test: formats,
    edits: [
      {
        file: "src/formats/text/line-blocks.ts",
        find: "this.from = Math.max(0, range.start - 1);",
        replace: "this.from = range.start;",
      },
    ],
    why: "a line that begins exactly where a split does is in no split",
  },
  {
    name: "line-at-the-end-of-a-split-doubled",
    engine: "unit",
    invariant: "job-input/line-ownership",
    test: formats,
    edits: [
      {
        file: "src/formats/text/line-blocks.ts",
        find: "const lastOwned = this.#end - 1 - this.#position;",
        replace: "const lastOwned = this.#end - this.#position;",
      },
    ],
    why: "a line that begins exactly where a split ends is in both",
  },
  {
    name: "descending-text-without-its-end",
    engine: "unit",
    invariant: "job-codec/key-order",
    test: "src/mapreduce/codecs.test.ts",
    edits: [
      {
        file: "src/mapreduce/codecs.ts",
        find: "codec.write(out, value, false);",
        replace: "codec.write(out, value, true);",
      },
    ],
    why: "a descending key runs into the next element, and cannot be read again",
  },
  {
    name: "younger-run-first",
    engine: "unit",
    invariant: "shuffle/stable-merge",
    test: engine,
    edits: [
      {
        file: "src/mapreduce/engine/merge.ts",
        find: "return keys !== 0 ? keys < 0 : a < b;",
        replace: "return keys !== 0 ? keys < 0 : a > b;",
      },
    ],
    why: "values of a key come in another order when the memory is smaller",
  },
  {
    name: "rest-of-a-group-becomes-another",
    engine: "unit",
    invariant: "reduce/one-group-per-record",
    test: engine,
    edits: [
      {
        file: "src/mapreduce/engine/groups.ts",
        find: "while (this.#group.skip()); // reduce/one-group-per-record",
        replace: "this.#group.skip();",
      },
    ],
    why: "a reduce that stops early is called again with what it has left",
  },
  {
    name: "half-a-bad-record-counts",
    engine: "unit",
    invariant: "map/bad-record-emits-nothing",
    test: engine,
    edits: [{ file: "src/mapreduce/engine/map-task.ts", find: "staged.length = 0;", replace: "" }],
    why: "what a map had emitted before it threw is in the output",
  },
  {
    name: "run-without-the-name-of-its-attempt",
    engine: "unit",
    invariant: "run-file/bound-to-attempt",
    test: runs,
    edits: [
      {
        file: "src/mapreduce/engine/run-file.ts",
        find: "this.#name = name;\n    this.#seed = host.crc32(utf8(name));",
        replace: "this.#name = name;\n    this.#seed = 0;",
      },
      {
        file: "src/mapreduce/engine/run-file.ts",
        find: "this.#seed = host.crc32(utf8(run.name));",
        replace: "this.#seed = 0;",
      },
    ],
    why: "the index of one attempt is read with the data of another",
  },
  {
    name: "header-outside-of-the-checksum",
    engine: "unit",
    invariant: "run-file/detects-corruption",
    test: runs,
    edits: [
      {
        file: "src/mapreduce/engine/run-file.ts",
        find: "crc32(block.subarray(HEADER_BYTES), crc32(block.subarray(0, 16), seed))",
        replace: "crc32(block.subarray(HEADER_BYTES), seed)",
      },
    ],
    why: "a flipped bit in the number of records loses some of them",
  },
  {
    name: "winner-discarded-after-a-repeated-report",
    engine: "unit",
    invariant: "job/one-winner",
    test: master,
    edits: [
      {
        file: "src/mapreduce/master/job-machine.ts",
        find: "if (!isWinner) this.#effects.push",
        replace: "if (isWinner || !isWinner) this.#effects.push",
      },
    ],
    why: "an attempt that reports twice has its output removed, and the job fails when it is published",
  },
  {
    name: "reduce-outlives-the-map-that-it-has-read",
    engine: "unit",
    invariant: "job/same-map-attempt",
    test: master,
    edits: [
      {
        file: "src/mapreduce/master/job-machine.ts",
        find: 'lost.includes(task) || task.spec.phase === "reduce"',
        replace: "lost.includes(task)",
      },
    ],
    why: "half of the output comes from one attempt of a map, and half from another",
  },
  {
    name: "cancelled-while-it-is-published",
    engine: "unit",
    invariant: "job/publish-winners",
    test: master,
    edits: [
      {
        file: "src/mapreduce/master/job-machine.ts",
        find: 'if (this.#phase === "running") this.#end({ type: "cancelled" });',
        replace: 'this.#end({ type: "cancelled" });',
      },
    ],
    why: "a job reports no output, and the output appears",
  },
  {
    name: "attempts-outlive-their-job",
    engine: "unit",
    invariant: "job/clean-end",
    test: master,
    edits: [
      {
        file: "src/mapreduce/master/job-machine.ts",
        find: "for (const attempt of [...this.#attempts.values()]) this.#stop(attempt);",
        replace: "",
      },
    ],
    why: "tasks keep working for a job that has failed",
  },
  {
    name: "reduce-of-before-a-revocation-goes-on",
    engine: "unit",
    invariant: "job/master-failover",
    test: master,
    edits: [
      {
        file: "src/mapreduce/master/job-machine.ts",
        find: 'const isStale = isOld || (task.spec.phase === "reduce" && revision !== this.#revision);',
        replace: "const isStale = isOld || revision < 0;",
      },
    ],
    why: "a new master continues with a reduce that has read what a lost map had written, and mixes it with what the map writes now",
  },
  {
    name: "rows-before-all-records-were-seen",
    engine: "unit",
    invariant: "row-output/validate-first",
    test: "src/mapreduce/row-output.test.ts",
    edits: [
      {
        file: "src/mapreduce/row-output.ts",
        find: "isAtomic &&= isLast; // row-output/validate-first: keep checking to the end",
        replace: "isAtomic = isLast;\n    break;",
      },
    ],
    why: "a job fails because of its last record, and leaves half of its rows",
  },
  {
    name: "program-not-checked",
    engine: "unit",
    invariant: "job-program/as-submitted",
    test: "src/jobs/shipped-program.test.ts",
    edits: [
      {
        file: "src/jobs/shipped-program.ts",
        find: "if (hashOf(text) !== hash)",
        replace: "if (hash === text)",
      },
    ],
    why: "a user of S3 who may write to one bucket runs code on the nodes",
  },
  {
    name: "numbers-that-wait-are-lost",
    engine: "unit",
    invariant: "number-table/one-record-per-key",
    test: engine,
    edits: [
      {
        file: "src/mapreduce/engine/number-table.ts",
        find: "    this.takeSums();\n    this.#settle(undefined);",
        replace: "    this.takeSums();",
      },
    ],
    why: "the last words of each task are not counted",
  },
  {
    name: "long-keys-stay-behind",
    engine: "unit",
    invariant: "key-table/one-row-per-key",
    test: "src/mapreduce/kernel/key-table.test.ts",
    edits: [
      {
        file: "src/mapreduce/kernel/key-table.ts",
        find: "    this.bytes.copyWithin(keys, beforeKeys, beforeKeys + used);\n",
        replace: "",
      },
    ],
    why: "when the table grows, long keys are not found any more, and come again as new ones",
  },
  {
    name: "quotes-forgotten-at-a-split",
    engine: "unit",
    invariant: "job-input/row-end",
    test: formats,
    edits: [
      {
        file: "src/formats/text/quoted-rows.ts",
        find: "    this.#isOpen = isOpen;\n    return -1;",
        replace: "    return -1;",
      },
    ],
    why: "a split begins at a line end that is inside of a field",
  },
  {
    name: "ambiguous-date-is-guessed",
    engine: "unit",
    invariant: "text-file/no-guess",
    test: "src/server/saved-files.test.ts",
    edits: [
      {
        file: "src/formats/text/value-styles.ts",
        find: '(mark === "." ? "day" : undefined)',
        replace: '"day"',
      },
    ],
    why: "04/03/2024 from the United States becomes the 4th of March",
  },
  {
    name: "placeholder-makes-column-text",
    engine: "unit",
    invariant: "text-file/no-silent-text",
    test: "src/server/saved-files.test.ts",
    edits: [
      {
        file: "src/formats/text/column-types.ts",
        find: "codes + words >= typed + units",
        replace: "placeholders + codes + words > 0",
      },
    ],
    why: "one n/a makes 9.5 greater than 100",
  },
  {
    name: "header-skipped-as-title",
    engine: "unit",
    invariant: "text-file/certain-title",
    test: "src/server/saved-files.test.ts",
    edits: [
      {
        file: "src/formats/text/csv-layout.ts",
        find: "if (hasValues && titles.every(isTitle)) return count;",
        replace: "if (titles.every(isTitle)) return count;",
      },
    ],
    why: "a file of one column loses its header, and is split",
  },
  {
    name: "prefixes-stay-where-they-were",
    engine: "unit",
    invariant: "shuffle/stable-sort",
    test: "src/mapreduce/engine/sort.test.ts",
    edits: [
      {
        file: "src/mapreduce/engine/sort.ts",
        find: "    this.#prefix.set(prefix.subarray(from, to), from);\n",
        replace: "",
      },
    ],
    why: "keys that begin alike are not sorted by the rest, so a group comes in several parts",
  },
  {
    name: "last-bytes-of-a-record-not-copied",
    engine: "unit",
    invariant: "run-file/detects-corruption",
    test: "src/mapreduce/engine/reduce-task.test.ts",
    edits: [
      {
        file: "src/mapreduce/engine/arena.ts",
        find: "    target.setBigInt64(last + shift, source.getBigInt64(last, true), true); // some of its bytes were copied already\n",
        replace: "",
      },
    ],
    why: "records end in bytes of another record, and their checksum is right",
  },
  {
    name: "entry-of-another-partition",
    engine: "unit",
    invariant: "run-index/detects-corruption",
    test: "src/mapreduce/engine/run-index.test.ts",
    edits: [
      {
        file: "src/mapreduce/engine/run-index.ts",
        find: "crc32(bytes, crc32(utf8(`${attempt}/${partition}`)));",
        replace: "crc32(bytes, crc32(utf8(attempt)));",
      },
    ],
    why: "a reduce that reads the wrong place of an index gets the records of another one, and leaves out its own",
  },
  {
    name: "old-report-of-a-lost-disk",
    engine: "unit",
    invariant: "job/same-map-attempt",
    test: master,
    edits: [
      {
        file: "src/mapreduce/master/job-machine.ts",
        find: "if (!this.#attempts.has(event.reader)) break;",
        replace: "",
      },
    ],
    why: "maps that have run again are discarded, because a reduce that was stopped reports late of the node",
  },
  {
    name: "lost-outputs-for-ever",
    engine: "unit",
    invariant: "job/attempt-limit",
    test: master,
    edits: [
      {
        file: "src/mapreduce/master/job-machine.ts",
        find: "for (const task of lost) task.failures++;",
        replace: "",
      },
    ],
    why: "with a disk that loses files, a job runs the same maps again until an operator cancels it",
  },
  {
    name: "task-without-rows-outlives-its-master",
    engine: "unit",
    invariant: "job-master/own-executors",
    test: "test/sim/jobs.test.ts",
    edits: [
      { file: "src/mapreduce/cluster/job-worker.ts", find: "if (!hasEnded) this", replace: "if (hasEnded) this" },
    ],
    why: "the next master takes a busy executor for idle, and two tasks run in one process",
  },
  {
    name: "map-before-the-epoch-is-logged",
    engine: "unit",
    invariant: "job-stage/log-before-effect",
    test: "src/mapreduce/master/stage-execution.test.ts",
    edits: [{ file: "src/mapreduce/master/stage-execution.ts", find: "this.#appending = entries;", replace: "" }],
    why: "two masters give their attempts the same name",
  },
  {
    name: "named-records-of-a-bad-one",
    engine: "unit",
    invariant: "map/bad-record-emits-nothing",
    test: engine,
    edits: [
      {
        file: "src/mapreduce/engine/map-task.ts",
        find: "        stagedNamed.length = 0;\n",
        replace: "",
      },
    ],
    why: "a record that failed is in a named output, and those before it are there twice",
  },
  {
    name: "parts-of-a-run-out-of-order",
    engine: "unit",
    invariant: "shuffle-service/bytes-or-error",
    test: "src/node/jobs/shuffle-service.test.ts",
    edits: [
      {
        file: "src/node/jobs/shuffle-service.ts",
        find: "const next = ahead[0];",
        replace: "const next = ahead.at(-1);",
      },
    ],
    why: "a reduce gets the pieces of a run in another order",
  },
  {
    name: "rows-newer-than-their-snapshot",
    engine: "unit",
    invariant: "held-snapshot/rows-or-error",
    test: "src/database/held-snapshot.test.ts",
    edits: [
      {
        file: "src/database/held-snapshot.ts",
        find: "...(at === undefined ? {} : { at })",
        replace: "...{}",
      },
      {
        file: "src/database/held-snapshot.ts",
        find: "if (at === undefined || response.at === at) return response;",
        replace: "if (response.at >= 0) return response;",
      },
    ],
    why: "a job over all rows counts some twice and others not at all, because each task reads another snapshot",
  },
  {
    name: "held-versions-removed",
    engine: "unit",
    invariant: "safe-point/held-snapshot",
    test: "src/txn/gc-safe-point.test.ts",
    edits: [
      {
        file: "src/txn/gc-safe-point.ts",
        find: "Math.min(sample.now, held, ",
        replace: "Math.min(sample.now, ",
      },
    ],
    why: "a job that takes longer than ten minutes loses the rows that it has not read yet",
  },
  {
    name: "task-tried-again-where-it-has-failed",
    engine: "unit",
    invariant: "job/retry-elsewhere",
    test: master,
    edits: [{ file: "src/mapreduce/master/job-machine.ts", find: "    task.failedOn.add(node);\n", replace: "" }],
    why: "one node with a full disk uses up all attempts of a task",
  },
  {
    name: "duplicate-key-at-the-start-of-a-batch",
    engine: "unit",
    invariant: "row-output/validate-first",
    test: "src/mapreduce/row-output.test.ts",
    edits: [
      {
        file: "src/mapreduce/row-output.ts",
        find: "if (keys.has(name)) throw",
        replace: "if (keys.has(name) && rows.length < limit.rows) throw",
      },
    ],
    why: "a record silently replaces the last row of the previous batch",
  },
  {
    name: "only-one-batch-of-rows-withdrawn",
    engine: "unit",
    invariant: "row-output/cleanup",
    test: "src/mapreduce/row-output.test.ts",
    edits: [{ file: "src/mapreduce/row-output.ts", find: "prefix, PART.rows + 1)", replace: "prefix, PART.rows)" }],
    why: "a failed job removes only its first 500 rows",
  },
  {
    name: "run-of-a-map-removed-by-a-deep-merge",
    engine: "unit",
    invariant: "shuffle/stable-merge",
    test: "src/mapreduce/engine/reduce-task.test.ts",
    edits: [
      {
        file: "src/mapreduce/engine/merge.ts",
        find: "if (isOwned || !inputs.has(run))",
        replace: "if (isOwned || depth > 0 || !inputs.has(run))",
      },
    ],
    why: "a reduce deletes a map's run, which its next attempt needs",
  },
  {
    name: "only-one-page-skipped-in-a-frame",
    engine: "unit",
    invariant: "job-input/each-record-once",
    test: "src/jobs/record-starts.test.ts",
    edits: [{ file: "src/jobs/input-pages.ts", find: "left = Math.max(0, left - page.length);", replace: "left = 0;" }],
    why: "a split of a compressed file starts too early and repeats records",
  },
  {
    name: "partition-one-past-the-last",
    engine: "unit",
    invariant: "shuffle/partition-by-group",
    test: "src/mapreduce/inline.test.ts",
    edits: [
      { file: "src/mapreduce/engine/partitioner.ts", find: "partition < count)", replace: "partition <= count)" },
    ],
    why: "records go to a partition that no reduce reads",
  },
  {
    name: "field-ends-stale-after-a-wide-quoted-row",
    engine: "unit",
    invariant: "job-input/each-record-once",
    test: "src/mapreduce/formats/formats.test.ts",
    edits: [{ file: "src/mapreduce/formats/byte-csv.ts", find: "          ends = this.#ends;\n", replace: "" }],
    why: "a row after a wide quoted row gets the field boundaries of that row",
  },
  {
    name: "encoded-records-copied-as-bytes",
    engine: "unit",
    invariant: "reduce/one-group-per-record",
    test: "src/mapreduce/engine/reduce-task.test.ts",
    edits: [
      {
        file: "src/mapreduce/engine/reduce-task.ts",
        find: "(key === bytesCodec || key === slice) && (value === bytesCodec || value === slice)",
        replace: "key === bytesCodec || key === slice",
      },
    ],
    why: "the fast path writes encoded values that the plain path rejects",
  },
];
