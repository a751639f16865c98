/** The grammar of `saga`: the runs of sagas. */
import { type Command, Option } from "commander";
import { collect, duration, integerIn, pointInTime } from "../parse.ts";
import { clientCommand, common, group, oneShot } from "./command.ts";
import { defineSagaSchedule } from "./saga-schedule.ts";

const statuses = ["queued", "running", "compensating", "stuck", "paused", "parked", "completed", "aborted"] as const;

export function defineSaga(program: Command): void {
  const saga = group(program, "saga", "start, inspect and manage saga runs (durable workflows)");
  const byId = (name: string): Command =>
    clientCommand(saga.command(name)).argument("<run>", "the id of the run, as `saga list` prints it");
  clientCommand(saga.command("list"))
    .description("list runs, ordered by id")
    .addOption(new Option("--status <status>", "only runs in this state").choices(statuses))
    .option("--saga <name>", "only runs of this saga")
    .option("--attribute <name=value>", "only runs that have set this attribute; repeatable", collect)
    .option("--since <time>", "only runs that were started at or after this time", pointInTime)
    .option("--until <time>", "only runs that were started before this time", pointInTime)
    .option("--limit <count>", "print at most this many runs", integerIn(1, 100_000), 100)
    .action(oneShot(async () => (await import("../commands/saga.ts")).list));
  byId("show")
    .description("show the steps of a run: completed, waiting, and to be compensated")
    .action(oneShot(async () => (await import("../commands/saga.ts")).show));
  byId("watch")
    .description("print the states and progress reports that a run publishes, until it ends")
    .option("--after <id>", "continue after the update with this id", integerIn(0))
    .action(oneShot(async () => (await import("../commands/saga.ts")).watch));
  byId("signal")
    .description("send a signal to a run")
    .argument("<name>", "the name that the saga waits for")
    .argument("[data]", "JSON, or a plain string")
    .option("--id <id>", "idempotency key: signals with the same id are delivered once")
    .action(oneShot(async () => (await import("../commands/saga.ts")).signal));
  const decision = (name: string, description: string, isApproved: boolean): void => {
    byId(name)
      .description(description)
      .argument("<name>", "the name that the saga waits for")
      .option("--request <step>", "the request, as `saga show` prints it; required once the name has recurred")
      .option("--by <person>", "the person who decided")
      .option("--note <text>", "a comment on the decision")
      .action(oneShot(async () => (await import("../commands/saga.ts")).decide.bind(undefined, isApproved)));
  };
  decision("approve", "approve a request that a run is waiting for", true);
  decision("reject", "reject a request that a run is waiting for", false);
  const byFilter = (name: string): Command =>
    clientCommand(saga.command(name))
      .argument("[run]", "the id of the run, as `saga list` prints it; or --all")
      .option("--all", "all runs that match --status and --saga")
      .addOption(new Option("--status <status>", "with --all: only runs in this state").choices(statuses))
      .option("--saga <name>", "with --all: only runs of this saga");
  byFilter("cancel")
    .alias("compensate")
    .description("cancel a run and compensate its steps, unless it has passed its pivot")
    .argument("[reason]", "the reason, which the journal records")
    .action(oneShot(async () => (await import("../commands/saga.ts")).cancel));
  byFilter("pause")
    .description("pause a run until it is resumed")
    .action(oneShot(async () => (await import("../commands/saga.ts")).pause));
  byFilter("resume")
    .description("resume a paused run, or a parked run whose cause is fixed")
    .action(oneShot(async () => (await import("../commands/saga.ts")).resume));
  byFilter("retry")
    .description("retry a failing step immediately, and resume a parked run")
    .action(oneShot(async () => (await import("../commands/saga.ts")).retry));
  byFilter("skip")
    .description("skip the compensation of a step that you have undone manually")
    .argument("[step]", "the step, as `saga show` prints it; with --all: in the runs where its compensation fails")
    .action(oneShot(async () => (await import("../commands/saga.ts")).skip));
  defineRunCommands(saga, byFilter);
  defineSagaSchedule(saga);
  for (const command of saga.commands) {
    if (command.options.some(({ long }) => long === "--endpoints"))
      command.option("--namespace <name>", "the namespace of the sagas (env ALTHING_SAGA_NAMESPACE)");
  }
}

/** Defines the commands that start or replay runs. */
function defineRunCommands(saga: Command, byFilter: (name: string) => Command): void {
  const withStartFlags = (command: Command): Command =>
    command
      .option("--id <id>", "the id of the run; starting the same id twice returns the same run")
      .option("--saga-version <version>", "the version of the saga", integerIn(1, Number.MAX_SAFE_INTEGER))
      .option("--queue <name>", "enqueue the run in this queue")
      .option("--concurrency-key <key>", "runs with the same key start in order")
      .option("--priority <number>", "its queue admits higher priorities first", Number)
      .option("--delay <duration>", "start the run after this time", duration)
      .option("--start-at <time>", 'start the run at this time, such as "2026-03-01 09:30:00" (UTC)', pointInTime);
  withStartFlags(clientCommand(saga.command("start")))
    .description("start a run, for a worker that has registered the saga")
    .argument("<saga>", "the name of the saga")
    .argument("[input]", "JSON, or a plain string")
    .action(oneShot(async () => (await import("../commands/saga-runs.ts")).start));
  withStartFlags(clientCommand(saga.command("run")))
    .description("execute a saga from a file in this process, and print its result")
    .argument("<file>", "a TypeScript or JavaScript file that exports sagas")
    .argument("[saga]", "its name, if the file has several")
    .argument("[input]", "JSON, or a plain string")
    .option("--allow-private", "allow HTTP steps to call loopback and private addresses")
    .action(oneShot(async () => (await import("../commands/saga-runs.ts")).run));
  byFilter("fork")
    .description("start a new run from the beginning of another run's history")
    .option("--before <step>", "the first step to execute again (default: the first that failed or was compensated)")
    .option("--id <id>", "the id of the new run")
    .action(oneShot(async () => (await import("../commands/saga-runs.ts")).fork));
  byFilter("export")
    .description("print journals for `saga replay`, one run per line")
    .action(oneShot(async () => (await import("../commands/saga-runs.ts")).exportRuns));
  common(saga.command("replay"))
    .description("replay exported runs against the sagas of a file, and fail if one is incompatible")
    .argument("<file>", "a TypeScript or JavaScript file that exports sagas")
    .argument("<journals>", "a file that `saga export` has written")
    .action(oneShot(async () => (await import("../commands/saga-runs.ts")).replay));
}
