/** The work functions of a reader thread in tests: it reads, or fails in several ways. */
import { utf8 } from "../../../base/bytes.ts";
import type { ReaderWorks } from "../../../storage/engine/reader-work.ts";
import { serveReader } from "../lmdb-reader-thread.ts";

const works: ReaderWorks = {
  *values(_, { rows, meter }) {
    for (const [, value] of rows.range({ from: utf8("a"), to: undefined })) {
      meter.spend(Number.POSITIVE_INFINITY); // a slice has one row
      yield value.slice();
    }
  },
  *hang(input) {
    while (input.length === 0);
    yield undefined;
  },
  *fail(input) {
    if (input.length === 0) throw new Error("a bug in a work");
    yield undefined;
  },
  *"fill the heap"() {
    const held: number[][] = [];
    for (;;) {
      held.push(new Array<number>(1_000_000).fill(held.length));
      if (held.length === 0) yield undefined;
    }
  },
};

await serveReader(works);
