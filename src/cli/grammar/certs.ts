/** The grammar of `init` and `cert`. */
import type { Command } from "commander";
import { CLUSTER_DIRECTORY } from "../choices.ts";
import { commaList, integerIn } from "../parse.ts";
import { common, group, oneShot } from "./command.ts";

const withDays = (command: Command, byDefault = "730"): Command =>
  command.option("--days <count>", `how long certificates are valid (default: ${byDefault})`, integerIn(1, 3_650));

export function defineInit(program: Command): void {
  withDays(common(program.command("init")))
    .description("create the CA, certificates, configuration files and first administrator of a new cluster")
    .argument("<addresses...>", "the public address of each node, as HOST or HOST:PORT (default port: 7400)")
    .option("--dir <directory>", "the directory to create", CLUSTER_DIRECTORY)
    .option("--cluster <name>", "the cluster's name (default: althing)")
    .option("--user <name>", "the name of the first administrator", "admin")
    .option("--password-file <file>", "a file with that user's password (default: prompt on a terminal, else none)")
    .option("--node-zones <list>", "the zone of each node, in the order of the addresses", commaList)
    .option("--alt-names <list>", "further host names or addresses of all nodes, such as a load balancer's", commaList)
    .action(oneShot(async () => (await import("../commands/init.ts")).init));
}

export function defineCert(program: Command): void {
  const cert = group(program, "cert", "issue, list and renew certificates");
  const subcommand = (name: string): Command =>
    common(cert.command(name)).option(
      "--dir <directory>",
      `the directory of \`althing init\` (default: that of ALTHING_PROFILE, else ${CLUSTER_DIRECTORY})`,
    );
  withDays(subcommand("issue"))
    .description("issue a client certificate for a user, or the certificate of a node")
    .option("--user <name>", "the user that the certificate identifies")
    .option("--id <id>", "the id of the node, in decimal", integerIn(1))
    .option("--alt-names <list>", "with --id: its host names and addresses", commaList)
    .option("--force", "replace an existing certificate")
    .action(oneShot(async () => (await import("../commands/cert.ts")).issue));
  subcommand("list")
    .description("list the certificates and their expiry")
    .action(oneShot(async () => (await import("../commands/cert.ts")).list));
  withDays(subcommand("renew"), "730 for a node, and as before for a user")
    .description("renew all certificates, or that of one user or node")
    .option("--user <name>", "only the certificate of this user")
    .option("--id <id>", "only the certificate of this node", integerIn(1))
    .option("--new-key", "also replace the private keys")
    .action(oneShot(async () => (await import("../commands/cert.ts")).renew));
  subcommand("rotate-ca")
    .description("create a new CA, and trust both it and the old one")
    .option("--finish", "stop trusting the old CA, after `cert renew`")
    .action(oneShot(async () => (await import("../commands/cert.ts")).rotateCa));
}
