/** The grammar of the commands that run nodes: `dev`, `node` and `demo`. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { type DemoSystem, demoSystems } from "../choices.ts";
import { commaList, duration, integerIn } from "../parse.ts";
import { common, consensusOption, oneShot, server } from "./command.ts";

export function defineDev(program: Command): void {
  common(program.command("dev"))
    .description("start a local cluster; its data survives a restart")
    .option("--nodes <count>", "number of nodes (default: that of the existing cluster, otherwise 3)", integerIn(1, 9))
    .option(
      "--port <port>",
      "public port of the first node; the next ones use port + 10, port + 20, … (default: 7400)",
      integerIn(1, 65_535),
    )
    .option("--dir <directory>", "the data directory", ".althing")
    .addOption(consensusOption("consensus engine (default: that of the existing cluster, otherwise raft)"))
    .option("--quorums <spec>", "with Paxos: the quorums, for example sizes:3,2 (default: majority)")
    .action(server(async () => (await import("../commands/dev.ts")).dev));
}

export function defineNode(program: Command): void {
  common(program.command("node"))
    .description("run one node of a cluster in this process")
    .option("--config <file>", "a .json, .ts or .js file; flags and ALTHING_* variables override it")
    .option("--id <id>", "the node's id; it must be unique in the cluster and never reused", integerIn(1))
    .option("--name <name>", "the node's name (default: node-ID)")
    .option("--cluster <name>", "the cluster's name; nodes of another cluster are rejected (default: althing)")
    .option("--zone <name>", "the node's failure domain, for example a rack or an availability zone")
    .option("--dir <directory>", "the node's data directory")
    .option("--blob-dirs <list>", "further directories for the contents of files, one on each disk", commaList)
    .option("--listen <address>", "public address, host:port (default: 127.0.0.1:7400)")
    .option("--peer-listen <address>", "address for the other nodes (default: the public port + 1)")
    .option("--advertise <address>", "public address to announce to clients (default: --listen)")
    .option("--peer-advertise <address>", "address to announce to the other nodes; set it when the address changes")
    .option("--initial-cluster <list>", "the initial members, as 1=HOST:PEERPORT,2=HOST:PEERPORT[+acceptor]")
    .option("--join", "join a running cluster, after `althing member add` (its token goes into ALTHING_JOIN_TOKEN)")
    .addOption(consensusOption("consensus engine (default: raft)"))
    .option(
      "--quorums <spec>",
      "with Paxos: the quorums of the initial members, for example sizes:3,2 (default: majority)",
    )
    .option("--acceptor", "with Paxos: this node votes and stores the log, but no data")
    .addOption(
      new Option("--log-level <level>", "lowest level to log (default: info)").choices([
        "debug",
        "info",
        "warn",
        "error",
      ]),
    )
    .option("--certs-dir <directory>", "the directory with ca.crt, tls.crt and tls.key; non-loopback addresses need it")
    .option("--public-cert-file <file>", "another certificate for the public port (default: the node's own)")
    .option("--public-key-file <file>", "the private key of --public-cert-file")
    .option("--client-ca-file <file>", "the CAs whose client certificates identify users (default: ca.crt)")
    .option("--insecure", "accept clients without TLS from other machines")
    .option("--domains <list>", "domains for virtual-hosted-style S3 requests", commaList)
    .option(
      "--guest-access <level>",
      "what any local user may do without credentials: none, data or all (default: data, for the node's own user)",
    )
    .option("--master-key-file <file>", "the master keys of server-side encryption, outside the data directory")
    .option("--admin-password-file <file>", "a file with the password of the administrator that a new cluster creates")
    .option("--admin-token-file <file>", "the administrator's token (default: admin.token in the data directory)")
    .option(
      "--trusted-proxies <list>",
      "addresses or networks of proxies whose X-Forwarded-* headers are trusted",
      commaList,
    )
    .option(
      "--job-slots <count>",
      "number of concurrent MapReduce tasks (default: 1, or 0 if the node listens on a non-loopback address)",
      integerIn(0, 64),
    )
    .option("--job-confinement <mode>", "auto: run tasks in a sandbox if this machine can (default); off: never")
    .option(
      "--shutdown-delay-ms <ms>",
      "after SIGTERM, fail readyz for this long while still serving clients (default: 5000, or 0 on loopback)",
      integerIn(0, 3_600_000),
    )
    .option(
      "--shutdown-grace-ms <ms>",
      "then wait at most this long for open transactions and requests (default: 15000)",
      integerIn(0, 3_600_000),
    )
    .addOption(new Option("--local-tls", "offer TLS to clients with a certificate from the local CA").hideHelp())
    .addOption(new Option("--exit-with-parent", "exit when stdin closes").hideHelp())
    .action(server(async () => (await import("../commands/node.ts")).node));
}

function systemList(text: string, previous: readonly DemoSystem[] = []): readonly DemoSystem[] {
  const named = commaList(text).map((name) => {
    const system = demoSystems.find((candidate) => candidate === name);
    if (system === undefined) throw new InvalidArgumentError(`Allowed choices are ${demoSystems.join(", ")}.`);
    return system;
  });
  return [...previous, ...named];
}

export function defineDemo(program: Command): void {
  common(program.command("demo"))
    .description("run all eight systems on real input, kill nodes, and verify the results")
    .option("--input <path>", "a text file or a directory of text files (default: Althing's documentation)")
    .option("--only <list>", `run only these systems: ${demoSystems.join(", ")}`, systemList)
    .option("--port <port>", "public port of the first node (default: a free port)", integerIn(1, 65_535))
    .option("--timeout <duration>", "time limit for each system (default: 5m)", duration)
    .option("--corrupt", "change a stored value before each check, to show that the checks can fail")
    .option("--keep", "keep the data directories and logs")
    .action(oneShot(async () => (await import("../commands/demo.ts")).demo));
}
