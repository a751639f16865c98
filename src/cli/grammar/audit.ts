/** The grammar of `audit`. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { auditCategories, auditOutcomes } from "../../access/audit/audit-log.ts";
import { duration, integerIn } from "../parse.ts";
import { clientCommand, group, oneShot } from "./command.ts";

const DIR = "read the files in this data directory instead of connecting to a cluster";

export function defineAudit(program: Command): void {
  const audit = group(program, "audit", "read and verify the audit log");
  clientCommand(audit.command("list"))
    .description("list the newest records of all nodes")
    .option("--since <time>", "only records from this time on: 2026-12-24T18:00Z, or a duration such as 2h", time)
    .option("--until <time>", "only records before this time", time)
    .option("--user <name>", "only actions of this user, and failed logins with this name")
    .addOption(new Option("--category <category>", "only this category").choices(auditCategories))
    .addOption(new Option("--outcome <outcome>", "only this outcome").choices(auditOutcomes))
    .option("--limit <count>", "the maximum number of records", integerIn(1, 1_000), 100)
    .option("--dir <directory>", DIR)
    .action(oneShot(async () => (await import("../commands/audit.ts")).list));
  clientCommand(audit.command("verify"))
    .description("check the hash chains of all nodes")
    .option("--expect <hash>", "also require a record with this hash, from an earlier verification", hash)
    .option("--dir <directory>", DIR)
    .action(oneShot(async () => (await import("../commands/audit.ts")).verify));
}

/** Returns milliseconds since 1970. A duration counts back from now. */
function time(text: string): number {
  if (!/^\d{4}-/.test(text)) return Math.max(0, Date.now() - duration(text));
  const hasZone = /(?:Z|T.*[+-]\d\d:\d\d)$/.test(text) || !/[T ]/.test(text);
  const ms = Date.parse(hasZone ? text : `${text}Z`); // the table prints UTC
  if (!(ms >= 0)) throw new InvalidArgumentError("It must be a time like 2026-12-24T18:00Z, or a duration like 2h.");
  return ms;
}

function hash(text: string): string {
  if (!/^[0-9a-f]{64}$/.test(text)) throw new InvalidArgumentError("It must be 64 hexadecimal digits.");
  return text;
}
