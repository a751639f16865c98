/** Statements of all kinds by topic, in `test/sql/statements/`, one after the other in one session. Their results are PostgreSQL's. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { playLogicTest } from "../query/testing/logic-test.ts";
import { MemoryServer } from "./testing/memory-server.ts";

const folder = join(import.meta.dirname, "../../../test/sql/statements");

describe("statements", () => {
  it.each(readdirSync(folder))("%s", async (name) => {
    const session = await new MemoryServer().connect();
    expect(await playLogicTest(name, readFileSync(join(folder, name), "utf8"), (sql) => session.rows(sql))).toBe("");
  });
});
