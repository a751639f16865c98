/** Bugs of change logs and of the change feed. */
import type { Mutant } from "./mutant.ts";

const logTest = "src/database/changes/change-logs.test.ts";
const feedTest = "src/sql/feed/feed.test.ts";

export const changeFeedMutants: readonly Mutant[] = [
  {
    name: "changes-counted-in-one-page",
    engine: "unit",
    invariant: "feed/own-lsn",
    test: feedTest,
    edits: [
      {
        file: "src/sql/feed/change-counter.ts",
        find: "this.#beyond = { at, count };",
        replace: "this.#beyond = { at, count: 0 * count };",
      },
    ],
    why: "the changes of a transaction that spans pages get LSNs beyond its commit",
  },
  {
    name: "log-ordered-by-read-time",
    engine: "unit",
    invariant: "changes/commit-order",
    test: logTest,
    edits: [
      {
        file: "src/database/changes/log-sequencer.ts",
        find: "const at = page.timestamps?.[i];",
        replace: "const at = i < 0 ? undefined : page.at;",
      },
    ],
    why: "transactions are delivered in the order of their first write instead of their commit",
  },
  {
    name: "log-resolved-after-one-page",
    engine: "unit",
    invariant: "changes/resolved",
    test: logTest,
    edits: [
      {
        file: "src/database/changes/log-sequencer.ts",
        find: "for (let { page } = first; page.hasMore;) {",
        replace: "for (let { page } = first; page.rows.length < 0; ) {",
      },
    ],
    why: "a reader passes entries that are still in the inbox, and never receives them",
  },
  {
    name: "slot-created-without-table-locks",
    engine: "unit",
    invariant: "feed/no-missed-writer",
    test: feedTest,
    edits: [{ file: "src/sql/feed/subscribers.ts", find: "await lockNewlyCaptured(begun, before);", replace: "" }],
    why: "a transaction that is open while the slot is created is neither in its snapshot nor in its feed",
  },
  {
    name: "large-delete-not-captured",
    engine: "unit",
    invariant: "feed/every-write",
    test: feedTest,
    edits: [{ file: "src/sql/dml/target-stream.ts", find: "plan.writer.capture !== undefined ||", replace: "" }],
    why: "subscribers keep the rows of a large DELETE",
  },
  {
    name: "swapped-keys-stay-updates",
    engine: "unit",
    invariant: "feed/applicable-order",
    test: feedTest,
    edits: [
      {
        file: "src/sql/execution/captured-changes.ts",
        find: "this.#splitsMoves ||= this.#hasDependentMoves();",
        replace: "",
      },
    ],
    why: "a subscriber finds a duplicate key when a statement has swapped two primary keys",
  },
];
