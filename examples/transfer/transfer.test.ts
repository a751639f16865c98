import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { describeWithNeeds } from "../../test/e2e/lib/faults/needs.ts";
import { bankNeeds } from "../../test/e2e/lib/two-phase/banks.ts";

describeWithNeeds("the transfer between PostgreSQL and MariaDB", bankNeeds, () => {
  test("commits in both although its coordinator is killed between the phases", async () => {
    const main = join(import.meta.dirname, "main.ts");
    const { stdout } = await promisify(execFile)(process.execPath, [main], { timeout: 240_000 });
    expect(stdout.trimEnd().split("\n")).toEqual([
      "at the start: PostgreSQL 100, MariaDB 0, 0 branches prepared",
      "the coordinator has died of SIGKILL: PostgreSQL 100, MariaDB 0, 2 branches prepared",
      "another manager has finished the transfer: PostgreSQL 70, MariaDB 30, 0 branches prepared",
      expect.stringMatching(/^a transfer of 500 fails: .*violates check constraint/),
      "at the end: PostgreSQL 70, MariaDB 30, 0 branches prepared",
    ]);
  });
});
