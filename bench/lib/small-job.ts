/** The part of `npm run bench mapreduce` about the latency of small jobs on three idle nodes. */
import { fileURLToPath } from "node:url";
import { openHttpFiles } from "../../src/client/http-files.ts";
import type { JobRunEvent } from "../../src/jobs/job-options.ts";
import { althingSpec } from "../../test/e2e/lib/althing-spec.ts";
import { Cluster } from "../../test/e2e/lib/cluster.ts";
import { freePorts } from "../../test/e2e/lib/free-ports.ts";
import type { JobRunner } from "./job-runner.ts";
import { median } from "./stats.ts";

const ROUNDS = 7;
const COUNT_LINES = fileURLToPath(new URL("./jobs/count-lines.ts", import.meta.url));
const INPUT = "a\tZürich\nb\tKöln\n".repeat(5_000);

/** From the call until the output is published. The first job also starts the nodes' workers. */
export async function measureSmallJob(runner: JobRunner): Promise<void> {
  const published = new URL("../../dist/bundle/mapreduce.js", import.meta.url);
  const { run } = (await import(published.href)) as typeof import("../../src/mapreduce.ts");
  const file = runner.asUserJob(COUNT_LINES);
  const cluster = await Cluster.start(althingSpec({ preferBuilt: true }), { ports: await freePorts(6) });
  const files = openHttpFiles(cluster.endpoints.map((endpoint) => `http://${endpoint}`));
  let jobs = 0;
  const secondsOf = async (tasks: number): Promise<number> => {
    const output = `small/${jobs++}`;
    const splitMb = Math.ceil(Buffer.byteLength(INPUT) / (tasks - 1)) / 2 ** 20;
    let planned = 0;
    const onEvent = (event: JobRunEvent): void => {
      if (event.type === "stage") planned = event.maps + event.reduces;
    };
    const { endpoints } = cluster;
    const startedMs = performance.now();
    await run(file, { input: "small/files.tsv", output, endpoints, where: "nodes", splitMb, partitions: 1, onEvent });
    const seconds = (performance.now() - startedMs) / 1_000;
    runner.mustBe(String(tasks), String(planned), "the tasks of the small job");
    runner.mustBe(
      "Köln\t5000\nZürich\t5000\n",
      await files.text(`${output}/part-00000`),
      "the counts of the small job",
    );
    return seconds;
  };
  const note = (who: string, seconds: number): void =>
    runner.note({ what: "small job on a cluster", who: `Althing, ${who}`, megabytes: 0, cpuSeconds: 0, seconds });
  try {
    await files.createBucket("small");
    await files.write("small/files.tsv", INPUT);
    note("first job of 10 tasks", await secondsOf(10));
    for (const tasks of [10, 2]) {
      const seconds: number[] = [];
      for (let round = 0; round < ROUNDS; round++) seconds.push(await secondsOf(tasks));
      note(`later jobs of ${tasks} tasks`, median(seconds));
    }
  } finally {
    files.close();
    await cluster.close();
  }
}
