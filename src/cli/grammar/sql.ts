/** The grammar of `sql`. */
import { type Command, Option } from "commander";
import { collect as add, integerIn } from "../parse.ts";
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
  const sql = clientCommand(program.command("sql"))
    .helpCommand(false)
    .description("run SQL statements or files, or open an interactive shell")
    .option("-c, --command <sql>", "run this SQL and exit; repeatable", collect)
    .option("-f, --file <path>", "run the statements in a file and exit; repeatable", collect)
    .option("--csv", "print rows as CSV, with a header");
  sessionFlags(sql).action(oneShot(async () => (await import("../commands/sql.ts")).sql));
  defineImport(sql);
}

const sessionFlags = (command: Command): Command =>
  command
    .option(
      "-U, --user <name>",
      "the user (default: that of the client certificate, else althing); the password is read from PGPASSWORD",
    )
    .option("-d, --database <name>", "the database name (default: PGDATABASE, else althing)");

function defineImport(sql: Command): void {
  const command = clientCommand(sql.command("import"))
    .description("create or fill a table from a CSV or JSON file, completely or not at all")
    .argument("<file>", "a local file; .gz, .zst and .bz2 are decompressed")
    .option("--table <name>", "the table, which is created if it does not exist (default: named after the file)")
    .addOption(
      new Option("--file-format <format>", "the format (default: by the suffix, else csv)").choices(["csv", "json"]),
    )
    .option("--header", "the first row names the columns (default: detected)")
    .option("--no-header", "the first row is data")
    .option("--delimiter <character>", "the delimiter of fields (default: detected)")
    .option("--skip <lines>", "the number of lines above the table (default: detected)", integerIn(0))
    .option("--skip-totals", "skip totals and subtotals")
    .option("--no-skip-totals", "import such rows")
    .addOption(new Option("--decimal-separator <character>", "that of numbers (default: detected)").choices([".", ","]))
    .option("--date-format <format>", "for example %d/%m/%Y (default: detected)")
    .option("--null <text>", "a value that stands for NULL; repeatable", add)
    .option("--text <column>", "a column of a new table that is text, whatever its values; repeatable", add)
    .option("--encoding <name>", "for example windows-1252 (default: by the byte order mark, else utf-8)");
  sessionFlags(command)
    .hook("preAction", () => {
      // The parent takes the flags that both have, wherever they stand.
      for (const [name, value] of Object.entries(sql.opts())) {
        if (["command", "file", "csv"].includes(name)) command.error(`error: sql import has no option '--${name}'`);
        command.setOptionValue(name, value);
      }
    })
    .action(oneShot(async () => (await import("../commands/sql-import.ts")).sqlImport));
}
