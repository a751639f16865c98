/** Bugs in files that commit with SQL transactions, and in events. */
import type { Mutant } from "./mutant.ts";

const staged = { engine: "unit", test: "src/fs/files/staged-files.test.ts" } as const;
const simulated = { engine: "unit", test: "test/sim/events.test.ts" } as const;

export const eventMutants: readonly Mutant[] = [
  {
    ...staged,
    name: "joined-reads-not-compared",
    invariant: "joined-txn/locked-reads",
    edits: [
      {
        file: "src/database/joined-transaction.ts",
        find: "if (!(await attempt.validate())) continue;",
        replace: "await attempt.validate();",
      },
    ],
    why: "two transactions create the same folder, and the files of the first become unreachable",
  },
  {
    ...staged,
    name: "host-removes-its-empty-folder",
    invariant: "joined-write/no-phantoms",
    edits: [
      {
        file: "src/fs/objects/joined-writes.ts",
        find: "        const isEmptied =",
        replace: "        await parts.names.prune(rows, emptied);\n        const isEmptied =",
      },
    ],
    why: "a PUT into a folder whose last file a SQL transaction is deleting is acknowledged and lost",
  },
  {
    ...staged,
    name: "host-without-a-counter",
    invariant: "joined-write/no-phantoms",
    edits: [
      {
        file: "src/fs/objects/joined-writes.ts",
        find: ".length > 0) throw new Needs",
        replace: ".length > 9) throw new Needs",
      },
    ],
    why: "a SQL transaction and the first PUT of another node together exceed the quota",
  },
  {
    ...staged,
    name: "replaced-blobs-released-by-a-rollback",
    invariant: "joined-write/with-commit",
    edits: [
      { file: "src/fs/objects/joined-writes.ts", find: '    if (outcome !== "committed") return;\n', replace: "" },
    ],
    why: "a commit that fails deletes the bytes of the file that it would have replaced",
  },
  {
    name: "folder-renamed-without-events",
    engine: "unit",
    invariant: "object-event/every-path",
    test: "src/fs/objects/object-events.test.ts",
    edits: [
      {
        file: "src/fs/objects/object-events.ts",
        find: "folder.startsWith(prefix) || prefix.startsWith(folder)",
        replace: "prefix.startsWith(folder)",
      },
    ],
    why: "files that are moved with their folder into a watched prefix start no run",
  },
  {
    ...simulated,
    name: "batch-acknowledged-but-for-its-last",
    invariant: "event-run/exactly-once",
    edits: [
      {
        file: "src/node/events/event-runs.ts",
        find: "      end = entry.position;",
        replace: "      if (entry !== entries.at(-1) || entries.length === 1) end = entry.position;",
      },
    ],
    why: "the last event of a backlog starts two runs",
  },
  {
    ...simulated,
    name: "staged-blobs-kept-after-a-rollback",
    invariant: "staged-file/settled",
    edits: [
      {
        file: "src/sql/storage/sql-transaction.ts",
        find: '    if (!this.#isInDoubt) void this.#notify("rolled-back");\n',
        replace: "",
      },
    ],
    why: "the bytes of a transaction that has rolled back stay on the disks until the node restarts",
  },
];
