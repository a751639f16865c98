/**
 * The header and the state of a run in Althing's keyspace.
 *
 * The cost of a short run grows with its number of rows. So a run that a worker starts has no state row until its state
 * changes: it is implicitly running, and its header names the owner. The final entries of a run, which no worker will
 * claim or trim, are stored in its final state row.
 */
import { flowOf, flowShape } from "../admission/start-options.ts";
import { isAttributes } from "../attributes.ts";
import type { JsonValue } from "../entry.ts";
import type { RunHeader, RunState } from "../journal.ts";
import { NAME_MAX } from "../saga.ts";
import {
  arrayOf,
  isCount,
  isId,
  isNumber,
  isString,
  nullable,
  objectOf,
  optional,
  parseStored,
} from "../stored-data.ts";
import { isTraceparent } from "../tracing.ts";
import { key, OUT_OF_LINE, putText, type RowReader, type RowWriter, type Stored } from "./journal-rows.ts";
import { BRIEF_CHARS_MAX, begun, corruptState, isStatus } from "./journal-rules.ts";

interface RunLocation {
  /** The worker that began the run. */
  readonly owner?: string;
  /** The nodes of all workers that have owned the run. Its entries may be in their homes. */
  readonly homes?: readonly number[];
}

export interface StoredRun {
  readonly header: RunHeader;
  readonly state: RunState;
  readonly homes: readonly number[];
  /** The entries that were written when the run ended, or "" if they have their own row. */
  readonly last: string;
}

type Counters = Pick<RunState, "wakeMs" | "crashes" | "isolation" | "attributes">;
type StoredState = Stored<Omit<RunState, keyof Counters>> & Counters & { readonly last?: string };

export function putHeader(tx: RowWriter, header: RunHeader, location: RunLocation = {}): void {
  const { id, saga, version, seed, createdMs, queue, startedBy } = header;
  const { owner, homes } = location;
  const { isUnchecked, traceparent } = header;
  const input = shortened(tx, id, "input", header.input);
  const stored = { id, saga, version, input, seed, createdMs, queue, startedBy, owner, homes };
  tx.put(key("run", id), JSON.stringify({ ...stored, isUnchecked, traceparent, ...flowOf(header) }));
}

export function putState(tx: RowWriter, id: string, state: RunState, last = ""): void {
  const data = shortened(tx, id, "data", state.data);
  const { status, note = null, owner, wakeMs, crashes, isolation, attributes } = state;
  tx.put(
    key("state", id),
    JSON.stringify({
      status,
      data,
      note,
      owner,
      wakeMs,
      crashes,
      isolation,
      attributes,
      last: last === "" ? undefined : last,
    }),
  );
}

export function setFree(tx: RowWriter, { id, saga, version }: RunHeader, state: RunState): void {
  putState(tx, id, { ...state, owner: "" });
  tx.put(key("dispatch", "free", saga, version, id), "");
}

function shortened(tx: RowWriter, id: string, part: string, text: JsonValue): string | null {
  if (text === undefined || text.length <= BRIEF_CHARS_MAX) return text ?? null;
  putText(tx, key("history", id, part, 0), text);
  return OUT_OF_LINE;
}

/** The header key and state key of each run. */
export const rowsOfRuns = (ids: readonly string[]): ReturnType<typeof key>[] =>
  ids.flatMap((id) => [key("run", id), key("state", id)]);

/** `values`: the values of `rowsOfRuns(ids)`. Undefined: there is no such run. */
export const runsIn = (
  ids: readonly string[],
  values: readonly (string | undefined)[],
): readonly (StoredRun | undefined)[] => ids.map((id, index) => runOf(id, values[2 * index], values[2 * index + 1]));

export async function readRuns(reader: RowReader, ids: readonly string[]): Promise<readonly (StoredRun | undefined)[]> {
  return ids.length === 0 ? [] : runsIn(ids, await reader.getMany(rowsOfRuns(ids)));
}

const HOMES_MAX = 1_000;
const isHomes = arrayOf(isCount);
const isOwner = (owner: unknown): boolean => owner === "" || isId(owner);
const isHeader = objectOf({
  saga: (saga) => isId(saga) && saga.length <= NAME_MAX,
  version: isCount,
  input: nullable(isString),
  seed: isId,
  createdMs: isNumber,
  queue: nullable(isId),
  ...flowShape,
  startedBy: optional(isString),
  isUnchecked: optional((flag) => flag === true),
  owner: optional(isOwner),
  homes: optional((homes) => isHomes(homes) && (homes as readonly number[]).length <= HOMES_MAX),
});
const isState = objectOf({
  status: isStatus,
  data: nullable(isString),
  note: nullable(isString),
  owner: isOwner,
  wakeMs: optional(isCount),
  crashes: optional(isCount),
  isolation: optional(isCount),
  attributes: optional(isAttributes),
  last: optional(isString),
});

export const isCorrupt = (run: StoredRun | undefined): boolean => run?.state === corruptState;

/** If `stateText` is undefined, the run has its initial state. */
export function runOf(id: string, headerText: string | undefined, stateText?: string): StoredRun | undefined {
  if (headerText === undefined) return undefined;
  const found = parseStored<Stored<RunHeader> & RunLocation>(headerText, isHeader);
  if (found === undefined) {
    const unknown = { id, saga: "?", version: 0, input: undefined, seed: "", createdMs: 0 };
    return { header: unknown, state: corruptState, homes: [], last: "" };
  }
  const { saga, version, input, seed, createdMs, queue, owner = "", homes = [] } = found;
  const fixed = { id, saga, version, input: input ?? undefined, seed, createdMs, queue: queue ?? undefined };
  Object.assign(fixed, flowOf(found), found.isUnchecked === true && { isUnchecked: true });
  if (isTraceparent(found.traceparent)) Object.assign(fixed, { traceparent: found.traceparent });
  const header = typeof found.startedBy === "string" ? { ...fixed, startedBy: found.startedBy } : fixed;
  if (stateText === undefined) return { header, state: { ...begun, owner }, homes, last: "" };
  const stored = parseStored<StoredState>(stateText, isState);
  if (stored === undefined) return { header, state: corruptState, homes, last: "" };
  const { last = "", status, data, note, crashes, isolation } = stored;
  const counters = crashes === undefined && isolation === undefined ? undefined : { crashes, isolation };
  const state = { status, data: data ?? undefined, note: note ?? undefined, owner: stored.owner, ...counters };
  if (stored.wakeMs !== undefined) Object.assign(state, { wakeMs: stored.wakeMs });
  const { attributes } = stored;
  return { header, state: attributes === undefined ? state : { ...state, attributes }, homes, last };
}
