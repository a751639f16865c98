/** A saga file for tests of `althing saga run` on a node that serves SQL. */
import { saga } from "../../saga.ts";

export const sum = saga("sum", (ctx) => ctx.sql("add", async (sql) => (await sql.query("SELECT 1 + 2 AS sum"))[0]));
