/** The grammar of `sql`. */
import type { Command } from "commander";
import { clientCommand, oneShot } from "./command.ts";

/** A value of `-c` or `-f`, with its position among the values of both. */
export interface SqlArgument {
  readonly value: string;
  readonly position: number;
}

export function defineSql(program: Command): void {
  let position = 0;
  const collect = (value: string, earlier: readonly SqlArgument[] = []): readonly SqlArgument[] => [
    ...earlier,
    { value, position: position++ },
  ];
  clientCommand(program.command("sql"))
    .description("run SQL statements or files, or open an interactive shell")
    .option("-c, --command <sql>", "run this SQL and exit; repeatable", collect)
    .option("-f, --file <path>", "run the statements in a file and exit; repeatable", collect)
    .option("--csv", "print rows as CSV, with a header")
    .option(
      "-U, --user <name>",
      "the user (default: that of the client certificate, else althing); the password is read from PGPASSWORD",
    )
    .option("-d, --database <name>", "the database name (default: PGDATABASE, else althing)")
    .action(oneShot(async () => (await import("../commands/sql.ts")).sql));
}
