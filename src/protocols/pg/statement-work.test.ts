/**
 * The work of SQL and of the protocol for a short statement (design/sql.md#point-programs). The counts do not depend on
 * the machine. The limits are about a tenth above them: raise one only for work that every such statement needs.
 */
// @slow
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { Work } from "./testing/count-work.ts";

const limits: Readonly<Record<string, Work>> = {
  select: { functions: 240, calls: 330, promises: 0, writes: 1 },
  "unnamed select": { functions: 250, calls: 355, promises: 0, writes: 1 },
  "simple select": { functions: 230, calls: 340, promises: 0, writes: 1 },
  "insert and commit": { functions: 350, calls: 480, promises: 12, writes: 1 },
  begin: { functions: 120, calls: 165, promises: 0, writes: 1 },
  update: { functions: 255, calls: 350, promises: 0, writes: 1 },
  commit: { functions: 155, calls: 215, promises: 12, writes: 1 },
};

test("a short statement touches little code, and needs a promise only for its commit", { timeout: 60_000 }, () => {
  const script = join(import.meta.dirname, "testing/count-work.ts");
  // The script prints this type.
  const found = JSON.parse(execFileSync(process.execPath, [script], { encoding: "utf8" })) as Record<string, Work>;
  for (const [name, limit] of Object.entries(limits)) {
    for (const count of ["functions", "calls", "promises", "writes"] as const)
      expect.soft(found[name]?.[count], `${name}: ${count}`).toBeLessThanOrEqual(limit[count]);
    expect(found[name]?.functions, name).toBeGreaterThan(limit.functions / 2);
  }
});
