/**
 * ON CONFLICT DO UPDATE must not find a row that its statement has inserted or updated. Recent rows are in a set. The
 * others are sorted, and checked when the statement ends.
 */
import { EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { keyName } from "../../txn/key-name.ts";
import { SqlError } from "../sql-error.ts";
import { ExternalSort, type SortContext } from "../storage/external-sort.ts";

const [FOUND, WRITTEN] = [0, 1];
const PAUSE_ROWS = 2_048;

export const affectedTwice = (): SqlError =>
  new SqlError("21000", "ON CONFLICT DO UPDATE command cannot affect row a second time", {
    hint: "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
  });

export class AffectedRows {
  readonly #written = new Set<string>();
  readonly #events: (readonly [event: number, key: Uint8Array])[] = [];
  #sort: ExternalSort | undefined;

  get hasSpilled(): boolean {
    return this.#sort !== undefined;
  }

  /** A conflict has led to the row with this key. Fails with 21000. */
  found(key: Uint8Array): void {
    if (this.#written.has(keyName(key))) throw affectedTwice();
    if (this.#sort !== undefined) this.#events.push([FOUND, key]);
  }

  written(key: Uint8Array): void {
    this.#written.add(keyName(key));
    this.#events.push([WRITTEN, key]);
  }

  async spill(context: SortContext): Promise<ExternalSort> {
    const sort = (this.#sort ??= new ExternalSort(context));
    for (const [event, key] of this.#events.splice(0)) sort.buffer.add(event, key, 0, key.length, EMPTY_BYTES, 0, 0);
    this.#written.clear();
    await sort.spillIfFull();
    return sort;
  }

  /** Fails with 21000. The events of a key are in their original order (external-sort/stable). */
  async verify(context: SortContext): Promise<void> {
    const sort = await this.spill(context);
    try {
      const events = await sort.sorted();
      let written: Uint8Array = EMPTY_BYTES;
      for (let count = 1; await events.next(); count++) {
        if (events.tag === WRITTEN) written = events.key;
        else if (equalBytes(events.key, written)) throw affectedTwice();
        if (count % PAUSE_ROWS === 0) await context.pause();
      }
    } finally {
      sort.close();
    }
  }
}
