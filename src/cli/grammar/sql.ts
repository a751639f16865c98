/** The grammar of `sql`. */
import type { Command } from "commander";
import { collect } from "../parse.ts";
import { clientCommand, oneShot } from "./command.ts";

export function defineSql(program: Command): void {
  clientCommand(program.command("sql"))
    .description("run SQL statements or files, or open an interactive shell")
    .option("-c, --command <sql>", "run this SQL and exit; repeatable", collect)
    .option("-f, --file <path>", "run the statements in a file and exit; repeatable", collect)
    .option("--csv", "print rows as CSV, with a header")
    .option(
      "-U, --user <name>",
      "the user (default: that of the client certificate, else althing); the password is read from PGPASSWORD",
    )
    .option("-d, --database <name>", "the database name", "althing")
    .action(oneShot(async () => (await import("../commands/sql.ts")).sql));
}
