/** What a job on Spark decides before anything is started: whether its options are valid, and where it stages. */
import { AlthingError } from "../../base/errors.ts";
import type { StorageLocation } from "../../mapreduce/job-storage.ts";
import { isStaged, type JobInputs } from "../job-locations.ts";
import type { RunJobOptions } from "../job-options.ts";

/** The options of Althing's own scheduler, and what replaces them on Spark. */
const replaced: Readonly<Partial<Record<keyof RunJobOptions, string>>> = {
  detach: "the command publishes the output, so it must keep running",
  executors: "set spark.cores.max or spark.executor.instances",
  priority: "use Spark's scheduler pools or your cluster manager's queues",
  queue: "set spark.yarn.queue",
  network: "Spark's tasks have no sandbox",
  sendKey: "Spark's tasks always get the credentials that they need",
};

/** Fails with REQUEST_INVALID. */
export function checkEngine(options: RunJobOptions): void {
  const { engine = "althing", master, sparkConf = {}, where = "auto" } = options;
  if (engine === "althing") {
    if (master !== undefined || Object.keys(sparkConf).length > 0)
      throw invalid("--master and --spark-conf need --engine spark");
    return;
  }
  if (engine !== "spark") throw invalid(`the engine is "${String(engine)}", and must be "althing" or "spark"`);
  if (master === undefined) throw invalid("Spark needs --master, such as local[2], spark://HOST:7077 or yarn");
  if (!/^(?:local(?:\[.+\])?|yarn|spark:\/\/.+|k8s:\/\/.+)$/.test(master))
    throw invalid(`the master ${master} is not local[N], spark://…, yarn or k8s://…; Spark Connect has no RDDs`);
  if (where !== "auto") throw invalid("--here and `where` cannot be used with Spark; for this machine use local[N]");
  for (const [name, next] of Object.entries(replaced)) {
    const value = options[name as keyof RunJobOptions]; // `entries` widens the type of the keys
    const flag = name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    if (value !== undefined && value !== false) throw invalid(`--${flag} cannot be used with Spark: ${next}`);
  }
  for (const [key, value] of Object.entries(sparkConf)) {
    if (!key.startsWith("spark.")) throw invalid(`the Spark setting ${key} does not start with "spark."`);
    if (key === "spark.master" || key === "spark.remote") throw invalid(`${key} cannot be set; use --master`);
    if (key === "spark.submit.deployMode" && value !== "client")
      throw invalid("Spark's cluster deploy mode is not supported, because the driver talks to this command");
  }
}

/**
 * Remote executors cannot write to the command's temporary directory. So output for a table, rows or another S3 is
 * staged in the bucket of an input, in the folder `name`. Undefined: the job stages as a local one does.
 */
export function bucketStaging(
  { inputs, output }: { readonly inputs: JobInputs; readonly output: StorageLocation },
  { master }: RunJobOptions,
  name: string,
): { readonly target: StorageLocation; readonly staging: StorageLocation } | undefined {
  if (master === undefined || master.startsWith("local") || !isStaged(output)) return undefined;
  const input = inputs.flat(2).find((location) => location?.type === "cluster");
  if (input === undefined || input === null) return undefined;
  const path = `${input.path.split("/")[0]}/${name}`;
  return { staging: { type: "cluster", path }, target: { type: "cluster", path: `${path}/rows` } };
}

const invalid = (reason: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot run the job: ${reason}; nothing was started`);
