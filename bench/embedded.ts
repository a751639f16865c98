/**
 * `npm run bench embedded`: a node inside an application, in its own thread and in the application's thread. See
 * `README.md`.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { tmpdir } from "node:os";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import type { EmbeddedJob, EmbeddedMeasure } from "./lib/embedded-jobs.ts";
import { isInMemory } from "./lib/hardware.ts";
import { median } from "./lib/stats.ts";

const jobs: readonly Omit<EmbeddedJob, "seconds">[] = [
  { type: "put", callers: 1 },
  { type: "get", callers: 1 },
  { type: "put", callers: 64 },
  { type: "get", callers: 64 },
  { type: "db-put", callers: 1 },
  { type: "db-get", callers: 1 },
  { type: "db-put", callers: 64 },
  { type: "db-get", callers: 64 },
];
const modes = ["thread", "local"] as const;

/** Fails if a response was wrong. */
export async function benchEmbedded(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      rounds: { type: "string", default: "5" },
      seconds: { type: "string", default: "2" },
      dir: { type: "string", default: tmpdir() },
    },
  });
  const rounds = Number(values.rounds);
  const seconds = Number(values.seconds);
  if (!(rounds >= 1 && seconds > 0)) throw new Error("Cannot use --rounds or --seconds: numbers above 0");
  const folder = resolve(values.dir);
  if (isInMemory(folder)) throw new Error(`Cannot measure in ${folder}: it is in memory`);
  const applications = {
    thread: await startApplication("thread", folder),
    local: await startApplication("local", folder),
  };
  try {
    say(
      "calls, callers: median µs, calls/s, µs of the application's thread per call; `thread: true` : `thread: false`",
    );
    const rows = jobs.map((job) => ({ job, thread: [] as EmbeddedMeasure[], local: [] as EmbeddedMeasure[] }));
    for (let round = 0; round <= rounds; round++) {
      for (const row of rows) {
        for (const mode of round % 2 === 0 ? modes : modes.toReversed()) {
          const measure = await order(applications[mode], { ...row.job, seconds });
          if (round > 0) row[mode].push(measure); // the first round warms up
        }
      }
    }
    for (const { job, thread, local } of rows) {
      const pair = (name: keyof EmbeddedMeasure, digits = 0): string => {
        const [ours, theirs] = [thread, local].map((measures) => median(measures.map((measure) => measure[name])));
        return `${(ours ?? 0).toFixed(digits)} : ${(theirs ?? 0).toFixed(digits)}`;
      };
      say(`${job.type}, ${job.callers}: ${pair("medianUs")} µs, ${pair("perSecond")}/s, ${pair("callerUs", 1)} µs`);
    }
  } finally {
    for (const application of Object.values(applications)) {
      const exit = once(application, "exit");
      application.disconnect();
      await exit;
    }
  }
}

async function startApplication(mode: (typeof modes)[number], folder: string): Promise<ChildProcess> {
  const child = fork(new URL("./lib/embedded-application.ts", import.meta.url), [mode, folder]);
  await answerOf(child);
  return child;
}

async function order(application: ChildProcess, job: EmbeddedJob): Promise<EmbeddedMeasure> {
  const answer = answerOf(application);
  application.send(job);
  return (await answer) as EmbeddedMeasure; // of embedded-application.ts
}

async function answerOf(child: ChildProcess): Promise<unknown> {
  const ended = new AbortController();
  const exit = once(child, "exit", { signal: ended.signal }).then(() => {
    throw new Error("Cannot measure: the application has ended");
  });
  try {
    const [answer] = (await Promise.race([
      once(child, "message", { signal: ended.signal }),
      exit,
    ])) as readonly unknown[];
    return answer;
  } finally {
    ended.abort();
    exit.catch(() => undefined);
  }
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
