/**
 * The shared rows of the runs that a branch has inherited and paused (`inherited-runs.ts`).
 *
 *     inherited/<run>                   its seed. The run has left its delay, key and queue
 *     inherited-lock/<run>/<name>       it held this lock in the parent: the steps that requested it
 *
 * saga-branch/readmitted. An inherited run holds nothing that a new run could wait for. When it is resumed, it passes
 *     its delay, key and queue again, and gets its locks back. It stays paused while another run has one of them.
 */
import { AlthingError } from "../../base/errors.ts";
import { ownerOf, requestRow, waitQueueOf } from "../engine/locks.ts";
import { enter } from "../engine/queue-slots.ts";
import type { Resumption, RunHeader, RunState } from "../journal.ts";
import { enqueue, headOf, type SharedRows } from "../shared-rows.ts";

export const inheritedRow = (run: string): string => `inherited/${run}`;
export const inheritedLockRow = (owner: string, name: string): string => `inherited-lock/${owner}/${name}`;

const LOCKS_MAX = 100_000;

/**
 * Returns the state of a suspended run that is resumed (saga-branch/readmitted). Undefined: the `Resumption` decides,
 * because the run is not inherited, or is cancelled and so needs no admission. Fails with CONFLICT.
 */
export async function readmit(
  rows: SharedRows,
  header: RunHeader,
  reason: Resumption["reason"],
): Promise<Omit<RunState, "owner"> | undefined> {
  const { id: run, seed } = header;
  if ((await rows.get(inheritedRow(run))) !== seed) return undefined;
  rows.delete(inheritedRow(run));
  const owner = ownerOf(run);
  const prefix = inheritedLockRow(owner, "");
  for (const [row, steps] of await rows.scan(prefix, LOCKS_MAX)) {
    const name = row.slice(prefix.length);
    const [holder = owner] = await headOf(rows, waitQueueOf(name), 1);
    if (holder !== owner) {
      const why = `it needs its lock ${name}, which the run ${holder} holds in this branch; retry when that has ended`;
      throw new AlthingError("CONFLICT", `Cannot resume the run ${run}: ${why}`, { details: { run } });
    }
    await enqueue(rows, waitQueueOf(name), owner);
    rows.put(requestRow(owner, name), steps);
    rows.delete(row);
  }
  return reason === "cancel" ? undefined : await enter(rows, header);
}
