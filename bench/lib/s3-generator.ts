/** Starts the load generator of `s3-load.ts`, and gives it jobs. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import type { S3Job, S3Measure, S3Report } from "./s3-jobs.ts";

export class S3Generator {
  readonly #child: ChildProcess = fork(new URL("./s3-load.ts", import.meta.url), { serialization: "advanced" });

  /** Requests that were handled with 500 or 503 and sent again, by the endpoints of the system. */
  readonly repeated: Map<readonly string[], number> = new Map();

  /** Runs a job. `onStart` is called when all requests are ready, just before the first one is sent. */
  async run(job: S3Job, onStart: () => void = () => undefined): Promise<S3Measure> {
    await this.#tell(job);
    onStart();
    const report = await this.#tell("go");
    if (report.type !== "done") throw new Error(`Cannot measure: the load generator is ${report.type}`);
    if ("endpoints" in job) {
      this.repeated.set(job.endpoints, (this.repeated.get(job.endpoints) ?? 0) + report.repeated);
    }
    return report.measure;
  }

  async close(): Promise<void> {
    if (this.#child.exitCode !== null) return;
    const exit = once(this.#child, "exit");
    this.#child.kill();
    await exit;
  }

  #tell(message: S3Job | "go"): Promise<Exclude<S3Report, { readonly type: "failed" }>> {
    return new Promise((resolve, reject) => {
      const onExit = (): void => reject(new Error("Cannot measure: the load generator has ended"));
      this.#child.once("exit", onExit);
      this.#child.once("message", (report: S3Report) => {
        this.#child.off("exit", onExit);
        if (report.type === "failed") reject(new Error(`Cannot use the run: ${report.message}`));
        else resolve(report);
      });
      this.#child.send(message);
    });
  }
}
