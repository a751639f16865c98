/**
 * Statements of all kinds by topic, in `test/sql/statements/`, one after the other in one session. Their results are
 * PostgreSQL's.
 */
// @slow
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { runLogicTest } from "../query/testing/logic-test.ts";
import { MemoryServer, withBatchesOf } from "./testing/memory-server.ts";

const folder = join(import.meta.dirname, "../../../test/sql/statements");

describe("statements", () => {
  const counts = { synchronous: 0, suspended: 0, fromTemplate: 0 };
  it.each(readdirSync(folder))("%s", async (name) => {
    const server = new MemoryServer();
    const session = await server.connect(server.newServer(2, { counts }, "short"));
    const script = readFileSync(join(folder, name), "utf8");
    expect(await runLogicTest(name, script, (sql) => session.rows(sql))).toBe("");
  });

  it("have taken the short path", () => {
    expect(counts.synchronous).toBeGreaterThan(50);
    expect(counts.fromTemplate).toBeGreaterThan(300);
  });

  const isLong = process.env["ALTHING_LONG"] === "1";
  // This script has thousands of rows.
  const scripts = readdirSync(folder).filter((name) => isLong || name !== "deferrable-keys.slt");
  describe.each(isLong ? [1, 2, 3, 7] : [1])("on the general path, in batches of %i", (size) => {
    it.each(scripts)("%s", async (name) => {
      const server = new MemoryServer();
      const session = await server.connect(server.newServer(2, withBatchesOf(size), "general"));
      expect(await runLogicTest(name, readFileSync(join(folder, name), "utf8"), (sql) => session.rows(sql))).toBe("");
    });
  });
});
