/** A service's database for tests: effects and rows of the barrier are committed together. */
import type { Branch, BranchOp } from "../../http/branch-protocol.ts";
import { type Barrier, type Passed, passBarrier } from "../barrier.ts";

interface Row {
  readonly by: string;
  readonly result: string | null;
}

/** The connection is the list of effects. */
export class MemoryBarrier implements Barrier<string[]> {
  committed: readonly string[] = [];
  #rows: ReadonlyMap<string, Row> = new Map();

  async pass({ run, branch, op }: Branch, work: (effects: string[]) => unknown): Promise<Passed> {
    const rows = new Map(this.#rows);
    const effects = [...this.committed];
    const keyOf = (of: BranchOp): string => `${run} ${branch} ${of}`;
    const passed = await passBarrier(
      {
        insert: (of, by, result) => {
          const isNew = !rows.has(keyOf(of));
          if (isNew) rows.set(keyOf(of), { by, result });
          return Promise.resolve(isNew);
        },
        find: (of) => Promise.resolve(rows.get(keyOf(of))),
        save: (of, result) => Promise.resolve(void rows.set(keyOf(of), { by: of, result })),
      },
      op,
      () => work(effects),
    );
    this.#rows = rows;
    this.committed = effects;
    return passed;
  }
}
