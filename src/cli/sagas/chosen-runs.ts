/** Selects one run by id, or all runs that match a filter. */
import type { SagaEngine } from "../../saga/engine/saga-engine.ts";
import type { RunView } from "../../saga/journal.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";
import { CliFailure } from "../failure.ts";

export interface RunFilter {
  readonly all?: boolean;
  readonly status?: RunStatus;
  readonly saga?: string;
}

const PAGE = 100;

export async function* chosenRuns(
  engine: SagaEngine,
  id: string | undefined,
  { all = false, status, saga }: RunFilter,
): AsyncGenerator<RunView> {
  if ((id === undefined) !== all) {
    throw new CliFailure("usage", "Cannot select runs: give a run id, or --all with an optional --status and --saga");
  }
  if (id !== undefined) {
    yield await engine.run(id).status();
    return;
  }
  for (let from: string | undefined; ; ) {
    const page = await engine.list({ limit: PAGE, ...(from === undefined ? {} : { from }) });
    for (const run of page) if ((status ?? run.status) === run.status && (saga ?? run.saga) === run.saga) yield run;
    from = page.at(-1)?.id;
    if (page.length < PAGE) return;
  }
}

/** Parses an argument as JSON, or otherwise as a plain string. */
export function jsonOrText(typed: string | undefined): string | object | undefined {
  if (typed === undefined) return undefined;
  try {
    return JSON.parse(typed) as string | object; // the type is that of JSON
  } catch {
    return typed;
  }
}
