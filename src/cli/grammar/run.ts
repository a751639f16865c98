/** The grammar of the commands that run nodes: `dev`, `node` and `demo`. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { consensusEngines } from "../../config/consensus-engine.ts";
import { type DemoSystem, demoSystems } from "../choices.ts";
import type { DemoOptions } from "../commands/demo.ts";
import type { DevOptions } from "../commands/dev.ts";
import type { NodeFlags } from "../commands/node.ts";
import { duration, wholeNumber } from "../parse.ts";
import { common, oneShot, server } from "./command.ts";

export function defineDev(program: Command): void {
  common(program.command("dev"))
    .description("start a local cluster; its data survive a restart")
    .option("--nodes <count>", "number of nodes (default: as the folder has, else 3)", wholeNumber(1, 9))
    .option(
      "--port <port>",
      "public port of the first node; the next ones use port + 10, port + 20, … (default: 7400)",
      wholeNumber(1, 65_535),
    )
    .option("--dir <folder>", "the data folder", ".althing")
    .addOption(
      new Option("--consensus <engine>", "consensus engine (default: as the folder has, else raft)").choices(
        consensusEngines,
      ),
    )
    .option("--quorums <spec>", "with Paxos: the quorums, for example sizes:3,2 (default: majority)")
    .action((options: DevOptions) =>
      server(options, async (context) => (await import("../commands/dev.ts")).dev(context, options)),
    );
}

/** A flag that may be repeated, or have several values separated by commas. */
function commaList(text: string, earlier: readonly string[] = []): readonly string[] {
  return [...earlier, ...text.split(",").map((one) => one.trim())];
}

export function defineNode(program: Command): void {
  common(program.command("node"))
    .description("run one node of a cluster in this process")
    .option("--config <file>", "a .json, .ts or .js file; flags and ALTHING_* variables override it")
    .option("--id <id>", "the node's id; no other node of the cluster may ever use it", wholeNumber(1))
    .option("--name <name>", "the node's name (default: node-ID)")
    .option("--cluster <name>", "the cluster's name; nodes of another cluster are refused (default: althing)")
    .option(
      "--cluster-secret-file <file>",
      "the cluster's secret, the same for every node (default: they agree on one)",
    )
    .option("--dir <folder>", "the node's data folder")
    .option("--listen <address>", "public address, host:port (default: 127.0.0.1:7400)")
    .option("--peer-listen <address>", "address for the other nodes (default: the public port + 1)")
    .option("--advertise <address>", "public address to announce to clients (default: --listen)")
    .option("--peer-advertise <address>", "address to announce to the other nodes (default: --peer-listen)")
    .option("--initial-cluster <list>", "the initial members, as 1=HOST:PEERPORT,2=HOST:PEERPORT[+acceptor]")
    .option("--join", "join a running cluster, after `althing member add`")
    .addOption(new Option("--consensus <engine>", "consensus engine (default: raft)").choices(consensusEngines))
    .option(
      "--quorums <spec>",
      "with Paxos: the quorums of the initial members, for example sizes:3,2 (default: majority)",
    )
    .option("--acceptor", "with Paxos: this node votes and keeps the log, but no copy of the data")
    .addOption(
      new Option("--log-level <level>", "lowest level to log (default: info)").choices([
        "debug",
        "info",
        "warn",
        "error",
      ]),
    )
    .option("--insecure", "allow non-loopback addresses although there is no TLS and no authentication")
    .option("--domains <list>", "domains under which S3 clients may put the bucket into the host name", commaList)
    .option("--trusted-proxies <list>", "addresses or networks of proxies whose X-Forwarded-* headers count", commaList)
    .option(
      "--job-slots <count>",
      "tasks of jobs that run here at once; 0: none (default: 1, or 0 if other machines can reach the node)",
      wholeNumber(0, 64),
    )
    .addOption(new Option("--exit-with-parent", "end when stdin closes").hideHelp())
    .action((options: NodeFlags) =>
      server(options, async (context) => (await import("../commands/node.ts")).node(context, options)),
    );
}

function systemList(text: string, earlier: readonly DemoSystem[] = []): readonly DemoSystem[] {
  const named = commaList(text).map((name) => {
    const system = demoSystems.find((candidate) => candidate === name);
    if (system === undefined) throw new InvalidArgumentError(`Allowed choices are ${demoSystems.join(", ")}.`);
    return system;
  });
  return [...earlier, ...named];
}

export function defineDemo(program: Command): void {
  common(program.command("demo"))
    .description("run all eight systems on real input, kill nodes, and verify the results")
    .option("--input <path>", "a text file or a directory of text files (default: Althing's documentation)")
    .option("--only <list>", `run only these systems: ${demoSystems.join(", ")}`, systemList)
    .option("--port <port>", "public port of the first node (default: a free port)", wholeNumber(1, 65_535))
    .option("--timeout <duration>", "time limit for each system (default: 2m)", duration)
    .option("--corrupt", "change a stored value before each check, to show that the checks can fail")
    .option("--keep", "keep the data directories and logs")
    .action((options: DemoOptions) =>
      oneShot(options, async (context) => (await import("../commands/demo.ts")).demo(context, options)),
    );
}
