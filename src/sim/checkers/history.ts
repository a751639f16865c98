/**
 * The history that clients observed: one operation per call, with the order of all calls and responses. The simulator
 * runs one event at a time, so a simple counter gives their exact order. Elsewhere it may be a clock that all clients
 * share.
 */
import { assert } from "../../base/assert.ts";

export interface Operation<Input, Output> {
  readonly client: number;
  readonly input: Input;
  /** Increases over all calls and responses of a history. */
  readonly call: number;
  /** Infinity: it is unknown whether and when the operation took effect. */
  readonly end: number;
  /** undefined exactly if `end` is Infinity. */
  readonly output: Output | undefined;
}

interface Open<Input> {
  readonly client: number;
  readonly input: Input;
  readonly call: number;
}

/** Records a history while clients run. */
export class History<Input, Output> {
  #order = 0;
  readonly #open = new Map<number, Open<Input>>();
  readonly #done: Operation<Input, Output>[] = [];

  /** Records the start of a call. Returns its id. */
  begin(client: number, input: Input): number {
    const id = this.#order++;
    this.#open.set(id, { client, input, call: id });
    return id;
  }

  /** Records the response to a call. `output` must not be undefined, which models take for an unknown outcome. */
  end(id: number, output: Output): void {
    if (output === undefined) throw new RangeError("Cannot record undefined as a response: use null, or unknown(id)");
    this.#done.push({ ...this.#removeOpen(id), end: this.#order++, output });
  }

  /** The call certainly had no effect and never will have one. It is omitted from the history. */
  rejected(id: number): void {
    this.#removeOpen(id);
  }

  /** The call may have taken effect, may do so later, or never. */
  unknown(id: number): void {
    this.#done.push({ ...this.#removeOpen(id), end: Number.POSITIVE_INFINITY, output: undefined });
  }

  /** All operations in the order of their calls. A call that has not ended counts as unknown. */
  operations(): readonly Operation<Input, Output>[] {
    const open = [...this.#open.values()].map((o) => ({ ...o, end: Number.POSITIVE_INFINITY, output: undefined }));
    return [...this.#done, ...open].sort((a, b) => a.call - b.call);
  }

  #removeOpen(id: number): Open<Input> {
    const open = this.#open.get(id);
    assert(open !== undefined, "an operation can end only once", { id });
    this.#open.delete(id);
    return open;
  }
}
