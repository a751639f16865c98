/**
 * LMDB in the test suite that every engine must pass. `lmdb-engine.test.ts` and `lmdb-damage.test.ts` test what is
 * special about it.
 */
// @slow
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it } from "vitest";
import { engineCases } from "../../storage/engine/testing/engine-conformance.ts";
import { lmdbOpener } from "./lmdb-engine.ts";

describe("LmdbEngine conforms to the interface of an engine", () => {
  for (const { name, run } of engineCases) {
    it(name, async () => {
      const directory = mkdtempSync(join(tmpdir(), "althing-lmdb-"));
      try {
        await run(lmdbOpener(directory));
      } finally {
        rmSync(directory, { recursive: true, force: true });
      }
    });
  }
});
