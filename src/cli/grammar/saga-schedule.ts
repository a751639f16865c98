/** The grammar of `saga schedule`. */
import { type Command, Option } from "commander";
import { period } from "../parse.ts";
import { clientCommand, group, oneShot } from "./command.ts";

const CRON = 'a cron expression, such as "0 8 * * mon-fri"; an optional leading field is the second';
const INPUT = "the input of each run: JSON, or a plain string";

export function defineSagaSchedule(saga: Command): void {
  const schedule = group(saga, "schedule", "start runs at the times of a cron expression");
  const command = (name: string): Command =>
    clientCommand(schedule.command(name)).option(
      "--namespace <name>",
      "the namespace of the sagas (env ALTHING_SAGA_NAMESPACE)",
    );
  const byId = (name: string): Command => command(name).argument("<id>", "the id of the schedule");
  const withPolicy = (one: Command): Command =>
    one
      .option("--time-zone <zone>", "an IANA time zone, such as Atlantic/Reykjavik (initially UTC)")
      .option("--queue <name>", "enqueue the runs in this queue")
      .addOption(
        new Option("--overlap <policy>", "what happens while the previous run has not ended (initially allow)").choices(
          ["allow", "skip", "buffer", "cancel"],
        ),
      )
      .option("--catchup-window <duration>", "how late a run may still start (initially 1m)", period);
  const commands = () => import("../commands/saga-schedules.ts");
  command("list")
    .description("list the schedules, with their next times and missed starts")
    .action(oneShot(async () => (await commands()).list));
  withPolicy(byId("create"))
    .description("create a schedule for a saga that a worker has registered")
    .argument("<cron>", CRON)
    .argument("<saga>", "the name of the saga")
    .argument("[input]", INPUT)
    .option("--paused", "start no runs until it is resumed")
    .action(oneShot(async () => (await commands()).create));
  withPolicy(byId("update"))
    .description("change a schedule; what is not given stays as it is")
    .option("--no-queue", "start the runs without a queue")
    .option("--cron <pattern>", CRON)
    .option("--saga <name>", "the name of the saga")
    .option("--saga-input <input>", INPUT)
    .action(oneShot(async () => (await commands()).update));
  byId("trigger")
    .description("start a run now, even if the schedule is paused")
    .action(oneShot(async () => (await commands()).trigger));
  byId("pause")
    .description("start no runs until the schedule is resumed")
    .action(oneShot(async () => (await commands()).pause));
  byId("resume")
    .description("resume a schedule at its next time")
    .action(oneShot(async () => (await commands()).resume));
  byId("delete")
    .description("delete a schedule; its runs continue")
    .action(oneShot(async () => (await commands()).remove));
}
