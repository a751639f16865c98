/** The parts that all command definitions share: common flags, and how a command is run. */
import { type Command, Option } from "commander";
import { consensusEngines } from "../../config/consensus-engine.ts";
import type { CommandContext, CommandResult, GlobalOptions } from "../context.ts";
import { duration } from "../parse.ts";

/** Imports a command's function, whose parameters are the context, the command's arguments, and its options. */
type Loader = () => Promise<(context: CommandContext, ...args: never[]) => Promise<CommandResult>>;
type Action = (...args: readonly unknown[]) => Promise<void>;

/** Adds a command that only has subcommands. */
export function group(parent: Command, name: string, description: string): Command {
  return parent.command(name).helpCommand(false).description(description);
}

/** Adds the flags that every command has. */
export function common(command: Command): Command {
  return command
    .option("--json", "print JSON on stdout, one object per line")
    .option("-q, --quiet", "print only results, no messages");
}

/** Adds the flags of the commands that connect to a cluster. */
export function clientCommand(command: Command): Command {
  const connecting = common(command)
    .option(
      "--endpoints <list>",
      "nodes to connect to, as host:port,host:port (env ALTHING_ENDPOINTS, ETCDCTL_ENDPOINTS)",
    )
    .option(
      "--timeout <duration>",
      "request timeout, for example 500ms, 10s or 2m (default: 5s; longer for some commands)",
      duration,
    );
  return credentialFlags(connecting);
}

/** Adds the flags for the CA and the credentials. */
export function credentialFlags(command: Command): Command {
  return command
    .option("--profile <file>", "endpoints, CA and credentials, as `althing init` writes them (env ALTHING_PROFILE)")
    .option("--ca-file <file>", "the CA certificate that verifies the nodes (env ALTHING_CA_FILE)")
    .option("--cert-file <file>", "a client certificate (env ALTHING_CERT_FILE)")
    .option("--key-file <file>", "the private key of the client certificate (env ALTHING_KEY_FILE)")
    .option("--token-file <file>", "a file with a token (env ALTHING_TOKEN_FILE, or the token in ALTHING_TOKEN)");
}

export const consensusOption = (description: string): Option =>
  new Option("--consensus <engine>", description).choices(consensusEngines);

/** The action of a command that exits when it is done; Ctrl-C interrupts it. */
export const oneShot = (load: Loader): Action => action("one-shot", load);

/** The action of a command that serves until it is stopped; Ctrl-C shuts it down gracefully. */
export const server = (load: Loader): Action => action("server", load);

function action(kind: "one-shot" | "server", load: Loader): Action {
  return async (...all) => {
    const args = all.slice(0, -1) as never[]; // commander passes the arguments, the options, and the command itself
    const { runCommand } = await import("../context.ts");
    await runCommand(kind, all.at(-2) as GlobalOptions, async (context) => (await load())(context, ...args));
  };
}
