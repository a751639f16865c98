/** A job's additional outputs, written by name. Each task has one file per output, and all are published together. */
import type { AnyJob } from "../job.ts";
import { type ByteTarget, counterNames, OutputWriter, type TaskCounters } from "./task.ts";

export interface OutputOptions {
  /** Opens the file of a named output. Absent if the runtime supports only one output. */
  readonly openOutput?: ((name: string) => ByteTarget) | undefined;
}

export class NamedOutputs {
  readonly #job: AnyJob;
  readonly #open: OutputOptions["openOutput"];
  readonly #writers = new Map<string, OutputWriter>();

  constructor(job: AnyJob, { openOutput }: OutputOptions) {
    this.#job = job;
    this.#open = openOutput;
  }

  write(name: string, key: unknown, value: unknown): void {
    this.of(name).write(key, value);
  }

  /** Throws if the job has no such output. */
  of(name: string): OutputWriter {
    const known = this.#writers.get(name);
    if (known !== undefined) return known;
    const { outputs } = this.#job;
    const format = Object.hasOwn(outputs, name) ? outputs[name] : undefined;
    if (format === undefined)
      throw new RangeError(`Cannot write to "${name}": the job has no such output. Name it in \`outputs: { … }\``);
    if (this.#open === undefined) throw new RangeError(`Cannot write to "${name}": here, a job has one output`);
    const writer = new OutputWriter(format, this.#open(name));
    this.#writers.set(name, writer);
    return writer;
  }

  finish(counters: TaskCounters): void {
    for (const [name, writer] of this.#writers) {
      writer.finish();
      counters.add(`${counterNames.recordsOut} to ${name}`, writer.recordCount);
    }
  }
}
