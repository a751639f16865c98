/** Our queries by topic, in `test/sql/`. Their results are PostgreSQL's: `scripts/record-sql-corpus.ts` writes them. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { SqlError } from "../sql-error.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { loopCache } from "./loops/generated-code.ts";
import { loopOptions } from "./loops/loop-options.ts";
import { type LogicOutcome, runLogicTest } from "./testing/logic-test.ts";
import { TestDatabase } from "./testing/test-database.ts";

const folder = join(import.meta.dirname, "../../../test/sql");

beforeAll(loadParser);

describe.each([
  ["closures", loopOptions.off],
  ["generated loops", { ...loopOptions.on, batchRows: 2 }],
])("the corpus of queries, with %s", (_, loops) => {
  let generatedBefore = 0;
  beforeAll(() => {
    generatedBefore = loopCache.rows.generated;
  });
  afterAll(() => expect(loopCache.rows.generated > generatedBefore).toBe(loops !== loopOptions.off));

  it.each(readdirSync(folder).filter((name) => name.endsWith(".slt")))("%s", async (name) => {
    const database = new TestDatabase({ loops });
    const run = async (sql: string): Promise<LogicOutcome> => {
      try {
        return (await database.run(sql))?.rows ?? [];
      } catch (error) {
        if (!(error instanceof SqlError)) throw error;
        const position = error.fields.position === undefined ? "" : ` @${error.fields.position}`;
        return `${error.sqlState} ${error.message}${position}`;
      }
    };
    expect(await runLogicTest(name, readFileSync(join(folder, name), "utf8"), run)).toBe("");
  });
});
