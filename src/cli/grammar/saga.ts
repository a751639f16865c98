/** The grammar of `saga`: the runs of sagas. */
import { type Command, Option } from "commander";
import type { SagaLsOptions } from "../commands/saga.ts";
import type { SagaForkOptions, SagaRunOptions, SagaStartOptions } from "../commands/saga-programs.ts";
import type { ClientOptions, GlobalOptions } from "../context.ts";
import { wholeNumber } from "../parse.ts";
import type { RunFilter } from "../sagas/chosen-runs.ts";
import { calling, common, oneShot } from "./command.ts";

const statuses = ["queued", "running", "compensating", "stuck", "paused", "parked", "completed", "aborted"] as const;

export function defineSaga(program: Command): void {
  const saga = program
    .command("saga")
    .helpCommand(false)
    .description("start the runs of sagas, show them, and decide about them");
  const one = (name: string): Command =>
    calling(saga.command(name)).argument("<run>", "the id of the run, as `saga ls` prints it");
  calling(saga.command("ls"))
    .description("list runs, in the order of their ids")
    .addOption(new Option("--status <status>", "only runs in this state").choices(statuses))
    .option("--saga <name>", "only runs of this saga")
    .option("--limit <count>", "runs at most", wholeNumber(1, 100_000), 100)
    .action((options: SagaLsOptions) =>
      oneShot(options, async (context) => (await import("../commands/saga.ts")).ls(context, options)),
    );
  one("show")
    .description("show the steps of a run: what was done, what it waits for, what is to be undone")
    .action((run: string, options: ClientOptions) =>
      oneShot(options, async (context) => (await import("../commands/saga.ts")).show(context, run, options)),
    );
  one("signal")
    .description("send a signal to a run")
    .argument("<name>", "the name that the saga waits for")
    .argument("[data]", "JSON, or text")
    .option("--id <id>", "two signals with one id count once")
    .action((run: string, name: string, data: string | undefined, options: ClientOptions & { readonly id?: string }) =>
      oneShot(options, async (context) =>
        (await import("../commands/saga.ts")).signal(context, run, name, data, options),
      ),
    );
  const decision = (name: string, does: string, isApproved: boolean): void => {
    one(name)
      .description(does)
      .argument("<name>", "the name that the saga waits for")
      .option("--by <person>", "who has decided")
      .option("--note <text>", "why")
      .action((run: string, asked: string, options: ClientOptions & { readonly by?: string; readonly note?: string }) =>
        oneShot(options, async (context) =>
          (await import("../commands/saga.ts")).decide(context, run, asked, isApproved, options),
        ),
      );
  };
  decision("approve", "say yes to a saga that waits for an approval", true);
  decision("reject", "say no to a saga that waits for an approval", false);
  const many = (name: string): Command =>
    calling(saga.command(name))
      .argument("[run]", "the id of the run, as `saga ls` prints it; or --all")
      .option("--all", "all runs, or those of --status and --saga")
      .addOption(new Option("--status <status>", "with --all: only runs in this state").choices(statuses))
      .option("--saga <name>", "with --all: only runs of this saga");
  many("cancel")
    .alias("compensate")
    .description("undo what a run has done, unless it has passed its pivot")
    .argument("[reason]", "why")
    .action((run: string | undefined, reason: string | undefined, options: ClientOptions & RunFilter) =>
      oneShot(options, async (context) => (await import("../commands/saga.ts")).cancel(context, run, reason, options)),
    );
  many("pause")
    .description("stop a run until somebody resumes it")
    .action((run: string | undefined, options: ClientOptions & RunFilter) =>
      oneShot(options, async (context) => (await import("../commands/saga.ts")).pause(context, run, options)),
    );
  many("resume")
    .description("go on with a run that is paused, or parked and its cause was repaired")
    .action((run: string | undefined, options: ClientOptions & RunFilter) =>
      oneShot(options, async (context) => (await import("../commands/saga.ts")).resume(context, run, options)),
    );
  many("retry")
    .description("do not wait for the next attempt of what fails, and go on with a parked run")
    .action((run: string | undefined, options: ClientOptions & RunFilter) =>
      oneShot(options, async (context) => (await import("../commands/saga.ts")).retry(context, run, options)),
    );
  many("skip")
    .description("say that the compensation of a step is not needed, because you have made it by hand")
    .argument("[step]", "the step, as `saga show` prints it; with --all: in the runs where its compensation fails")
    .action((run: string | undefined, step: string | undefined, options: ClientOptions & RunFilter) =>
      oneShot(options, async (context) => (await import("../commands/saga.ts")).skip(context, run, step, options)),
    );
  definePrograms(saga, many);
}

/** Commands that begin runs, or try programs. */
function definePrograms(saga: Command, many: (name: string) => Command): void {
  const starting = (command: Command): Command =>
    command
      .option("--id <id>", "starting twice under one id gives the same run")
      .option("--saga-version <version>", "the version of the saga", wholeNumber(1, Number.MAX_SAFE_INTEGER))
      .option("--queue <name>", "begin when it is the run's turn in this queue");
  starting(calling(saga.command("start")))
    .description("start a run, which a process that has registered the saga executes")
    .argument("<saga>", "the name of the saga")
    .argument("[input]", "JSON, or text")
    .action((name: string, input: string | undefined, options: SagaStartOptions) =>
      oneShot(options, async (context) =>
        (await import("../commands/saga-programs.ts")).start(context, name, input, options),
      ),
    );
  starting(calling(saga.command("run")))
    .description("execute a saga of a file here, and print its result")
    .argument("<file>", "a TypeScript or JavaScript file that exports sagas")
    .argument("[saga]", "its name, if the file has several")
    .argument("[input]", "JSON, or text")
    .option("--allow-private", "let it call services on this machine and in its network")
    .action((file: string, name: string | undefined, input: string | undefined, options: SagaRunOptions) =>
      oneShot(options, async (context) =>
        (await import("../commands/saga-programs.ts")).run(context, file, name, input, options),
      ),
    );
  many("fork")
    .description("start a new run with the first part of another one's history")
    .option("--before <step>", "the first step that is done anew (default: the first that failed or was undone)")
    .option("--id <id>", "the id of the new run")
    .action((run: string | undefined, options: SagaForkOptions) =>
      oneShot(options, async (context) => (await import("../commands/saga-programs.ts")).fork(context, run, options)),
    );
  many("export")
    .description("print journals, one run a line, for `saga replay`")
    .action((run: string | undefined, options: ClientOptions & RunFilter) =>
      oneShot(options, async (context) =>
        (await import("../commands/saga-programs.ts")).exportRuns(context, run, options),
      ),
    );
  common(saga.command("replay"))
    .description("try exported runs with the sagas of a file, and fail if one of them could not go on")
    .argument("<file>", "a TypeScript or JavaScript file that exports sagas")
    .argument("<journals>", "a file that `saga export` has written")
    .action((file: string, journals: string, options: GlobalOptions) =>
      oneShot(options, async (context) =>
        (await import("../commands/saga-programs.ts")).replay(context, file, journals, options),
      ),
    );
}
