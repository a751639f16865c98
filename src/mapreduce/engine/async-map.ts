/** Calls an async `map`. Formats deliver the records of a page synchronously, so they wait here for their calls. */
import type { RecordSink } from "../../formats/text/record-reader.ts";
import type { AnyJob, MapContext } from "../job.ts";
import { copyOf, Slice } from "../slice.ts";
import { type Call, CallOutput, OrderedCalls } from "./ordered-calls.ts";

/** Receives the outcome of each record of a split, in input order. */
export interface MapOutcomes {
  mapped(output: CallOutput, offset: number): void;
  failed(error: unknown, record: unknown, offset: number): void;
  unreadable(reason: string, raw: string, offset: number): void;
}

export class AsyncMap {
  readonly #job: AnyJob;
  readonly #calls: OrderedCalls;
  #waiting: Call[] = [];

  constructor(job: AnyJob, heartbeat: (() => void) | undefined) {
    this.#job = job;
    this.#calls = new OrderedCalls(job, heartbeat);
  }

  /** `context.offset` must be that of the record being delivered. */
  sink(context: MapContext, outcomes: MapOutcomes): RecordSink<unknown> {
    return {
      bad: (reason, raw) => {
        const { offset } = context;
        this.#waiting.push(() => Promise.resolve(() => outcomes.unreadable(reason, raw, offset)));
      },
      record: (delivered) => {
        const record = delivered instanceof Slice || delivered instanceof Uint8Array ? copyOf(delivered) : delivered;
        const own = { ...context };
        this.#waiting.push(() => this.#call(record, own, outcomes));
      },
    };
  }

  /** Resolves when the calls for all records so far have started. */
  async settle(): Promise<void> {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const call of waiting) await this.#calls.start(call);
  }

  async drain(): Promise<void> {
    await this.settle();
    await this.#calls.drain();
  }

  async #call(record: unknown, context: MapContext, outcomes: MapOutcomes): ReturnType<Call> {
    const output = new CallOutput("map", this.#calls);
    try {
      await this.#job.map(record, output.emit, { ...context, write: output.write });
      return () => outcomes.mapped(output, context.offset);
    } catch (error) {
      return () => outcomes.failed(error, record, context.offset); // map/bad-record-emits-nothing
    } finally {
      output.close();
    }
  }
}
