/** The part of `npm run bench mapreduce` about the latency of small jobs on three idle nodes. */
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { openHttpFiles } from "../../src/client/http-files.ts";
import type { JobRunEvent } from "../../src/jobs/job-options.ts";
import { althingSpec } from "../../test/e2e/lib/althing-spec.ts";
import { Cluster } from "../../test/e2e/lib/cluster.ts";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import type { JobRunner } from "./job-runner.ts";
import type { PlainJob } from "./plain-small-job.ts";

export const SMALL_WHAT = "ten tasks on a cluster";
const ROUNDS = 5;
const MAPS = 9;
/** Long enough for a worker to start the executor of the next job. */
const PAUSE_MS = 1_000;
const PLAIN_JOB = fileURLToPath(new URL("./plain-small-job.ts", import.meta.url));
const COUNT_LINES = fileURLToPath(new URL("./jobs/count-lines.ts", import.meta.url));
const INPUT = "a\tZürich\nb\tKöln\n".repeat(5_000);

/** From the call until the output is published. The first job also starts the nodes' workers. */
export async function measureSmallJob(runner: JobRunner): Promise<void> {
  const published = new URL("../../dist/bundle/mapreduce.js", import.meta.url);
  const { run } = (await import(published.href)) as typeof import("../../src/mapreduce.ts");
  const file = runner.asUserJob(COUNT_LINES);
  const cluster = await Cluster.start(althingSpec({ preferBuilt: true }), { ports: await freePorts(6) });
  const files = openHttpFiles(cluster.endpoints.map((endpoint) => `http://${endpoint}`));
  const { endpoints } = cluster;
  const [input, bytes] = ["small/files.tsv", Buffer.byteLength(INPUT)];
  let jobs = 0;
  const measure = async (who: string, job: (output: string) => Promise<unknown>): Promise<void> => {
    const output = `small/${jobs++}`;
    const startedMs = performance.now();
    await job(output);
    const seconds = (performance.now() - startedMs) / 1_000;
    runner.mustBe("Köln\t5000\nZürich\t5000\n", await files.text(`${output}/part-00000`), `the counts of ${who}`);
    runner.note({ what: SMALL_WHAT, who, megabytes: 0, cpuSeconds: 0, seconds });
  };
  const ours = async (output: string): Promise<void> => {
    const splitMb = Math.ceil(bytes / MAPS) / 2 ** 20;
    let planned = 0;
    const onEvent = (event: JobRunEvent): void => {
      if (event.type === "stage") planned = event.maps + event.reduces;
    };
    await run(file, { input, output, endpoints, where: "nodes", splitMb, partitions: 1, onEvent });
    runner.mustBe(String(MAPS + 1), String(planned), "the tasks of the small job");
  };
  const measureFloor = async (): Promise<void> => {
    const child = fork(PLAIN_JOB, endpoints);
    const exited = once(child, "exit");
    const next = (): Promise<unknown> =>
      Promise.race([once(child, "message"), exited.then(() => Promise.reject(new Error("Cannot run the plain job")))]);
    await next();
    await measure("floor: only its requests", (output) => {
      child.send({ input, output, bytes, maps: MAPS } satisfies PlainJob);
      return next();
    });
    child.kill();
    await exited;
  };
  try {
    await files.createBucket("small");
    await files.write(input, INPUT);
    await measure("Althing, first job", ours);
    for (let round = 0; round < ROUNDS; round++) await measure("Althing, right after another", ours);
    for (let round = 0; round < ROUNDS; round++) {
      await sleep(PAUSE_MS);
      await measureFloor();
      await measure("Althing, on idle nodes", ours);
    }
  } finally {
    files.close();
    await cluster.close();
  }
}
