/**
 * The engine under a load that creates many free pages and then deletes in small batches. With lmdb's original handling
 * of the list of free pages (see `lmdb-native.ts`) this always ended in an abort: `mdb_freelist_save`, Assertion
 * 'freelist_written_start >= mop_len'. It runs in its own process, because an abort ends the whole process.
 */
import { spawnSync } from "node:child_process";
import { resolve } from "node:path";
import { expect, test } from "vitest";

const KEYS = 200_000;

test("the engine survives many small deletions after large writes", () => {
  const { status, signal, stdout, stderr } = spawnSync(
    process.execPath,
    [resolve(import.meta.dirname, "../../../bench/tablet-store.ts"), String(KEYS)],
    { encoding: "utf8", timeout: 170_000 },
  );
  expect({ status, signal, stderr }).toEqual({ status: 0, signal: null, stderr: "" });
  expect(stdout).toContain("collected in");
}, 180_000);
