/** Which steps of a stored run have begun and have no outcome. Their children and jobs must not be deleted. */
import { decodeEntries } from "../entry.ts";
import { instanceOf, type RunStore } from "../journal.ts";
import { corruptState, hasEnded } from "../journals/journal-rules.ts";
import { beginningOf } from "./beginning.ts";
import { RunRecord } from "./run-record.ts";

/** Whether a run has yet to record the outcome of the step at `path`, which has begun in this instance of it. */
export type AwaitsStep = (instance: string, path: string) => boolean;

/** A run whose state is corrupt awaits every step. Fails as the journal does, and with DATA_CORRUPT. */
export async function awaitedSteps(journal: Pick<RunStore, "views" | "entries">, run: string): Promise<AwaitsStep> {
  const [view] = await journal.views([run], true);
  if (view === undefined || hasEnded(view.status)) return () => false;
  if (view.note === corruptState.note) return () => true;
  const record = new RunRecord();
  const { entries } = beginningOf((await journal.entries(run)).flatMap(decodeEntries), undefined);
  for (const entry of entries) record.apply(entry);
  const [own, open] = [instanceOf(view.seed), new Set([...record.open].map(({ path }) => path))];
  return (instance, path) => instance === own && open.has(path);
}
