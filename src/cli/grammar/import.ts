/** The grammar of `import`: moving a database in from PostgreSQL. */
import type { Command } from "commander";
import { integerIn } from "../parse.ts";
import { clientCommand, group, oneShot } from "./command.ts";

const commands = () => import("../commands/import.ts");
const DATABASE = "the database in this cluster";

export function defineImport(program: Command): void {
  const imports = group(program, "import", "move a database in from PostgreSQL, while it is in use");
  clientCommand(imports.command("start", { isDefault: true }))
    .description("copy the schema, roles and rows; `althing import URL` does the same")
    .argument("<url>", "the source, as postgres://user@host:5432/database (the password: env PGPASSWORD)")
    .option("--check", "list every incompatibility, and change nothing")
    .option("--follow", "then apply the source's changes until the cutover, and show the lag")
    .option("--verify", "without --follow: compare checksums after the copy, as a cutover does")
    .option("--database <name>", `${DATABASE}, which must not exist (default: as on the source)`)
    .option("--locale <name>", "its locale, such as C or en_US.UTF-8 (default: as on the source)")
    .option("--jobs <count>", "how many tables are copied at once (default: 2)", integerIn(1, 16))
    .option("--pg-dump <program>", "a pg_dump of the source's version or a later one (default: pg_dump)")
    .option("--schema <file>", "use this output of `pg_dump --schema-only`, which you may have edited")
    .option("--detach", "do not wait for the import")
    .action(oneShot(async () => (await commands()).start));
  clientCommand(imports.command("status"))
    .description("show the progress and the lag of one import, or of all imports and subscriptions")
    .argument("[database]", DATABASE)
    .option("--wait", "keep showing them until the import ends")
    .action(oneShot(async () => (await commands()).status));
  clientCommand(imports.command("cutover"))
    .description("wait for the last change, compare checksums, set the sequences, and drop the slot")
    .argument("<database>", DATABASE)
    .action(oneShot(async () => (await commands()).cutover));
  clientCommand(imports.command("cancel"))
    .description("stop an import, and drop its slot")
    .argument("<database>", DATABASE)
    .option("--force", "do not wait for the source, on which the slot may then remain")
    .action(oneShot(async () => (await commands()).cancel));
}
