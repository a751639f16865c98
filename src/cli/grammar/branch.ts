/** The grammar of `branch`: writable copies of all rows, files and sagas. */
import type { Command } from "commander";
import { clientCommand, group, oneShot } from "./command.ts";

const commands = () => import("../commands/branch.ts");
const NAME = "the branch's name";
const AT = "a past time of the parent, such as -5m or 2027-01-08T12:00:00Z (default: now)";

export function defineBranch(program: Command): void {
  const branch = group(program, "branch", "manage writable copies of all rows, files and sagas");
  clientCommand(branch.command("create"))
    .description("create a branch; its schedules and its unfinished saga runs are paused")
    .argument("<name>", "lower-case letters, digits and . _ -")
    .option("--from <branch>", "the parent (default: main)")
    .option("--at <time>", AT)
    .option("--ttl <duration>", "delete the branch after this time, such as 12h or 7d (default: never)")
    .option("--no-files", "without files, so that --at may be older than the setting gc.file_history")
    .option("--resume-runs", "continue the unfinished saga runs, with the parent's idempotency keys")
    .option("--resume-schedules", "let schedules start runs")
    .action(oneShot(async () => (await commands()).create));
  clientCommand(branch.command("list"))
    .description("list the branches with their ages, and the space that only each one uses")
    .action(oneShot(async () => (await commands()).list));
  clientCommand(branch.command("show"))
    .description("show one branch")
    .argument("<name>", NAME)
    .action(oneShot(async () => (await commands()).show));
  clientCommand(branch.command("env"))
    .description("print the variables with which an application, psql or an S3 client reaches only this branch")
    .argument("<name>", NAME)
    .addHelpText("after", "\nFor example: env $(althing branch env pr-142) node app.js")
    .action(oneShot(async () => (await commands()).env));
  clientCommand(branch.command("diff"))
    .description(
      "print the SQL that turns one branch's schema into another's, and count the rows and files that differ",
    )
    .argument("<from>", "a branch, or main")
    .argument("<to>", "a branch, or main")
    .action(oneShot(async () => (await import("../commands/branch-diff.ts")).diff));
  clientCommand(branch.command("reset"))
    .description("discard the branch's changes, and copy its parent again; its credentials stay valid")
    .argument("<name>", NAME)
    .option("--at <time>", AT)
    .action(oneShot(async () => (await commands()).reset));
  clientCommand(branch.command("delete"))
    .description("delete a branch; its own branches stay whole")
    .argument("<name>", NAME)
    .action(oneShot(async () => (await commands()).remove));
}
