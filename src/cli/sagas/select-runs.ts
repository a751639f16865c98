/** Selects one run by id, or all runs that match a filter. */
import { parseJsonWith } from "../../formats/text/json-lines.ts";
import { attributesIn } from "../../saga/engine/run-filter.ts";
import type { SagaEngine } from "../../saga/engine/saga-engine.ts";
import type { RunView } from "../../saga/journal.ts";
import { containsTagged } from "../../saga/payload.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";
import { CliFailure } from "../failure.ts";
import { parseJson } from "../json.ts";

export interface RunFilter {
  readonly all?: boolean;
  readonly status?: RunStatus;
  readonly saga?: string;
  /** Each is `NAME=VALUE`. */
  readonly attribute?: readonly string[];
  readonly since?: number;
  readonly until?: number;
}

const PAGE = 100;

export async function* selectRuns(
  engine: SagaEngine,
  id: string | undefined,
  filter: RunFilter,
): AsyncGenerator<RunView> {
  if ((id === undefined) !== (filter.all === true)) {
    throw new CliFailure(
      "usage",
      "Cannot select runs: specify a run id, or --all with an optional --status and --saga",
    );
  }
  if (id !== undefined && (filter.status ?? filter.saga) !== undefined)
    throw new CliFailure("usage", "Cannot select runs: --status and --saga apply only with --all; nothing was changed");
  if (id === undefined) yield* matchingRuns(engine, filter);
  else yield await engine.run(id).status();
}

export async function* matchingRuns(engine: SagaEngine, given: RunFilter): AsyncGenerator<RunView> {
  const { status, saga, attribute = [], since: sinceMs, until: untilMs } = given;
  const filter = { status, saga, attributes: attributesIn(attribute), sinceMs, untilMs };
  for (let from: string | undefined; ;) {
    const page = await engine.list({ ...filter, limit: PAGE, ...(from === undefined ? {} : { from }) });
    yield* page;
    from = page.at(-1)?.id;
    if (page.length < PAGE) return;
  }
}

/** Parses an argument as JSON, or otherwise as a plain string. */
export function jsonOrText(arg: string | undefined): string | object | undefined {
  if (arg === undefined) return undefined;
  if (parseJson(arg) === undefined) return arg;
  const value = parseJsonWith(arg, rejectLarge) as string | object; // the type is that of JSON
  if (!containsTagged(value)) return value;
  const reason = "an object with $type and value is the stored form of a type that JSON lacks, such as bigint or Date";
  throw new CliFailure("usage", `Cannot use the argument: ${reason}`, {
    next: "write plain JSON, or pass the value from a program; nothing was changed",
  });
}

/** A rounded id would name something else. */
function rejectLarge(source: string): never {
  throw new CliFailure("usage", `Cannot use the number ${source}: it is too large for JavaScript to keep its digits`, {
    next: "write it as a JSON string, in double quotes; nothing was changed",
  });
}
