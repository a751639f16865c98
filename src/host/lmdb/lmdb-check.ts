/**
 * Opens and verifies one LMDB environment in a separate process, because LMDB can crash the process when it opens a
 * damaged file. `lmdb-probe.ts` starts it. Exit code 0: the file is intact. 3: it is damaged, with the reason on
 * stdout. A signal after `OPENING_LINE`: it is damaged.
 */
import { writeSync } from "node:fs";
import { access } from "node:fs/promises";
import { hasCode } from "../../base/errors.ts";
import { lmdbError } from "./lmdb-error.ts";
import { openLmdb } from "./lmdb-native.ts";
import { OPENING_LINE } from "./lmdb-probe.ts";
import { verifyLmdb, verifyModeOf } from "./lmdb-verify.ts";

const [directory = "", bytesMax = "0"] = process.argv.slice(2);
try {
  await access(directory); // starts the thread pool, which aborts the process at a limit on tasks
  writeSync(1, OPENING_LINE);
  const store = await openLmdb(directory);
  if (verifyModeOf(store, directory, Number(bytesMax)) !== "skip") verifyLmdb(store, directory);
  await store.close();
} catch (error) {
  const failure = lmdbError(`open ${directory}`, error);
  process.stdout.write(`${failure.message}\n`);
  process.exitCode = hasCode(failure, "DATA_CORRUPT") ? 3 : 1;
}
// A module that NODE_OPTIONS has preloaded may keep the process alive, and the node waits for its end.
setTimeout(() => process.exit(), 1_000).unref();
