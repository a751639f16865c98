/**
 * The command line: combines the grammars of all commands (`grammar/`), parses the arguments and reports usage errors.
 *
 * `--help` must be fast, so a command's own module (`commands/`) is imported only when the command runs. This file and
 * the grammars import only commander, the flag values, and the code that reports errors.
 */
import { Argument, Command, CommanderError } from "commander";
import { shells } from "./choices.ts";
import { endOnClosedPipe } from "./closed-pipe.ts";
import { exitCodes, exitCodesHelp } from "./exit-codes.ts";
import { defineAudit } from "./grammar/audit.ts";
import { defineBackup, defineRecover, defineRestore } from "./grammar/backup.ts";
import { defineBranch } from "./grammar/branch.ts";
import { defineCert, defineInit } from "./grammar/certs.ts";
import { defineDoctor, defineMember, defineStatus } from "./grammar/cluster.ts";
import { common, oneShot } from "./grammar/command.ts";
import { defineDebug, defineSession } from "./grammar/diagnostics.ts";
import { defineEvents } from "./grammar/events.ts";
import { defineFs } from "./grammar/files.ts";
import { defineImport } from "./grammar/import.ts";
import { defineJob } from "./grammar/job.ts";
import { defineDb, defineTablet, defineTx } from "./grammar/keyspace.ts";
import { defineKv } from "./grammar/kv.ts";
import { defineMount } from "./grammar/mount.ts";
import { defineEncryption, defineScrub, defineSetting, defineUpgrade } from "./grammar/operations.ts";
import { defineRing } from "./grammar/ring.ts";
import { defineDemo, defineDev, defineNode } from "./grammar/run.ts";
import { defineSaga } from "./grammar/saga.ts";
import { defineSim } from "./grammar/sim.ts";
import { defineSql } from "./grammar/sql.ts";
import { defineAuth, defineKey, defineRole, defineToken, defineUser } from "./grammar/users.ts";
import { hint } from "./invocation.ts";
import { rejectRepeatedFlags } from "./repeated-flags.ts";
import { addVerbAliases, childOf } from "./verbs.ts";
import { VERSION } from "./version.ts";

/** After a timeout, the time that a command has to release what it holds. */
const EXIT_GRACE_MS = 1_000;

/** Parses the arguments (without `node` and the script), runs the command, and sets the exit code of the process. */
export async function main(argv: readonly string[]): Promise<void> {
  endOnClosedPipe();
  const words = commonFlagsLast(argv);
  const program = programFor(words[0]);
  try {
    if (lacksSeparator(words)) program.error("the command to run must follow --, or althing would take its flags");
    await program.parseAsync(helpAsFlag(program, words), { from: "user" });
    // A request that has timed out may still be pending, and must not keep the process alive.
    if (process.exitCode === exitCodes.timeout) setTimeout(exitAfterOutput, EXIT_GRACE_MS).unref();
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return; // --help, --version
    process.exitCode = exitCodes.usage;
    if (error.code === "commander.help") return; // the help of the group is already on stderr
    const { reportUsageError } = await import("./usage-error.ts");
    reportUsageError(program, argv, error);
  }
}

/** `process.exit` discards the output that the reader of a pipe has not taken yet. */
function exitAfterOutput(): void {
  process.stdout.write("", () => process.stderr.write("", () => process.exit()));
}

const LEADING_FLAG = /^(?:--json|-q|--quiet|--(?:endpoints|timeout|profile|(?:ca|cert|key|token)-file)(?:=.*)?)$/s;
const FLAG_WITH_VALUE = /^--(?:endpoints|timeout|profile|(?:ca|cert|key|token)-file)$/;

/** `althing --json status` means `althing status --json`. Flags after a `--` stay there. */
export function commonFlagsLast(argv: readonly string[]): string[] {
  const first = argv.findIndex((word, i) => !LEADING_FLAG.test(word) && !FLAG_WITH_VALUE.test(argv[i - 1] ?? ""));
  if (first <= 0) return [...argv];
  const rest = argv.slice(first);
  const end = rest.indexOf("--");
  rest.splice(end === -1 ? rest.length : end, 0, ...argv.slice(0, first));
  return rest;
}

/** Without a `--`, `kv lock NAME pg_dump -h HOST` would print this program's help, and exit with 0. */
export function lacksSeparator([group, name, ...rest]: readonly string[]): boolean {
  if (group !== "kv" || name !== "lock") return false;
  const own = rest.includes("--") ? rest.slice(0, rest.indexOf("--")) : rest;
  const isValue = (i: number): boolean => own[i - 1] === "--ttl" || FLAG_WITH_VALUE.test(own[i - 1] ?? "");
  return own.filter((word, i) => !word.startsWith("-") && !isValue(i)).length > 1;
}

/**
 * `althing help kv get` and `althing kv help get` mean `althing kv get --help`. If a word names no command, the
 * arguments keep it and get no flag, so commander reports the unknown command.
 */
export function helpAsFlag(program: Command, argv: readonly string[]): string[] {
  const at = argv.indexOf("help");
  if (at === -1) return [...argv];
  const before = argv.slice(0, at);
  const group = before.reduce<Command | undefined>((parent, word) => childOf(parent, word), program);
  // An argument that happens to be the word "help".
  if (group === undefined || group.commands.length === 0) return [...argv];
  const path = [...before];
  let command = group;
  for (const word of argv.slice(at + 1)) {
    if (word.startsWith("-") || command.commands.length === 0) break;
    path.push(word);
    const found = childOf(command, word);
    if (found === undefined) return path;
    command = found;
  }
  return [...path, "--help"];
}

/** The grammar for a node's process, which starts faster without the other commands. */
function createNodeProgram(): Command {
  const program = emptyProgram();
  defineNode(program);
  rejectRepeatedFlags(program);
  return program.enablePositionalOptions();
}

function programFor(first: string | undefined): Command {
  if (first === "--version") return emptyProgram(); // it needs no command
  return first === "node" ? createNodeProgram() : createProgram();
}

function emptyProgram(): Command {
  return new Command("althing")
    .description(
      "A distributed data platform in one package: PostgreSQL-compatible SQL, S3-compatible object storage, an etcd-compatible key-value store, transactions, sagas and MapReduce.",
    )
    .version(VERSION, "-V, --version", "print the version")
    .helpOption("-h, --help", "print this help")
    .helpCommand("help [command...]", "print the help of a command") // `helpAsFlag` runs it
    .exitOverride()
    .configureOutput({ outputError: () => undefined }) // `main` prints errors itself, on one line
    .addHelpText("after", `\n${exitCodesHelp()}\n\nStart here: ${hint("dev")}`);
}

export function createProgram(): Command {
  const program = emptyProgram();
  program.commandsGroup("Run a cluster:");
  defineDev(program);
  defineInit(program);
  defineNode(program);
  defineDemo(program);
  program.commandsGroup("Operate a cluster:");
  defineStatus(program);
  defineDoctor(program);
  defineMember(program);
  defineSetting(program);
  defineUpgrade(program);
  defineCert(program);
  defineTablet(program);
  defineScrub(program);
  defineEncryption(program);
  defineTx(program);
  defineSession(program);
  defineDebug(program);
  defineUser(program);
  defineRole(program);
  defineKey(program);
  defineToken(program);
  defineAuth(program);
  defineAudit(program);
  defineBackup(program);
  defineRestore(program);
  defineRecover(program);
  program.commandsGroup("Use a cluster:");
  defineFs(program);
  defineMount(program);
  defineDb(program);
  defineKv(program);
  defineSql(program);
  defineJob(program);
  defineSaga(program);
  defineEvents(program);
  defineBranch(program);
  defineImport(program);
  defineRing(program);
  program.commandsGroup("Test:");
  defineSim(program);
  program.commandsGroup("Shell:");
  common(program.command("completion"))
    .description("print a completion script for bash, zsh or fish")
    .addArgument(new Argument("<shell>").choices(shells))
    .addHelpText("after", "\nFor example, add this line to ~/.bashrc: source <(althing completion bash)")
    .action(oneShot(async () => (await import("./commands/completion.ts")).completion.bind(undefined, program)));
  addVerbAliases(program);
  rejectRepeatedFlags(program);
  // Otherwise `--version` after a command would skip it, and exit with 0. Set last, so that commands do not inherit it.
  return program.enablePositionalOptions();
}
