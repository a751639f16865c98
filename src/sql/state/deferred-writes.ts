/** The changes of saga journals that a transaction makes when it commits. */
import type { DeferredWrite } from "../contract/sql-sagas.ts";

/** Immutable, so that a savepoint can keep an instance. Instances share one list, as `PendingNotifications` do. */
export class DeferredWrites {
  readonly #length: number;
  readonly #list: DeferredWrite[];
  /** The position of each name in the list. */
  readonly #positions: Map<string, number>;

  constructor(list: DeferredWrite[] = [], positions: Map<string, number> = new Map()) {
    this.#length = list.length;
    this.#list = list;
    this.#positions = positions;
  }

  /** Invalidates the instances that were derived from this one before: they were rolled back. */
  with(write: DeferredWrite): DeferredWrites {
    for (const { name } of this.#list.splice(this.#length)) this.#positions.delete(name);
    this.#positions.set(write.name, this.#list.push(write) - 1);
    return new DeferredWrites(this.#list, this.#positions);
  }

  get(name: string): DeferredWrite | undefined {
    const position = this.#positions.get(name) ?? this.#length;
    return position < this.#length ? this.#list[position] : undefined;
  }

  /** In the order in which they are applied. */
  sorted(): readonly DeferredWrite[] {
    return this.#list.slice(0, this.#length).sort(({ order: a }, { order: b }) => (a < b ? -1 : a > b ? 1 : 0));
  }
}
