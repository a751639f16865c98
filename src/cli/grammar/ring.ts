/** The grammar of `ring`: data placement. */
import { type Command, Option } from "commander";
import { planAlgorithms } from "../choices.ts";
import { integerIn, memberId, positiveNumber } from "../parse.ts";
import { clientCommand, common, group, oneShot } from "./command.ts";

export function defineRing(program: Command): void {
  const ring = group(program, "ring", "show, change and plan the placement of data on nodes (consistent hashing)");
  clientCommand(ring.command("list"))
    .description("list the nodes with zone, weight and number of tablets")
    .action(oneShot(async () => (await import("../commands/ring.ts")).list));
  clientCommand(ring.command("place"))
    .description("set a node's zone and weight")
    .argument("<id>", "the node's id, as `member list` prints it", memberId)
    .option("--zone <name>", "the failure domain, for example a rack or data center")
    .option(
      "--weight <number>",
      "the node's relative share of the data; weight 2 gets twice as much as weight 1",
      positiveNumber,
    )
    .action(oneShot(async () => (await import("../commands/ring.ts")).place));
  common(ring.command("plan"))
    .description("compute what moves when nodes are added, removed or reweighted; changes nothing")
    .requiredOption("--current <list>", "the current nodes, as ID[=WEIGHT][@ZONE], for example a@east,b=2@west")
    .option("--add <list>", "nodes to add, in the same form")
    .option("--remove <list>", "ids of the nodes to remove")
    .option("--reweight <list>", "new weights, as ID=WEIGHT,ID=WEIGHT")
    .addOption(new Option("--algorithm <name>", "placement algorithm").choices(planAlgorithms).default("slot-table"))
    .option("--slots <count>", "number of slots in the table, a power of two (default: 4096)", integerIn(2, 65_536))
    .option(
      "--replicas <count>",
      "replicas of each slot or key (default: 3 with slot-table, otherwise 1)",
      integerIn(1, 16),
    )
    .option(
      "--zones <count>",
      "minimum number of zones for the replicas of a slot (default: as many as possible)",
      integerIn(1, 16),
    )
    .option(
      "--seed <number>",
      "seed of the hash function; another seed gives another placement (default: 0)",
      integerIn(0, 2 ** 32 - 1),
    )
    .option("--moves", "list every move")
    .action(oneShot(async () => (await import("../commands/ring-plan.ts")).ringPlan));
}
