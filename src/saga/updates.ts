/**
 * What a run publishes for its readers: its state, and progress reports. Together they form its stream of updates.
 *
 * saga-updates/numbered. The updates of a run have the ids 1, 2, 3 and so on. Each is written atomically with the
 *     journal entry that records it, so an id never refers to two values, and a reader can resume after any id.
 * saga-updates/bounded. A journal retains the newest `UPDATES_RETAINED` updates of a run, and its newest state.
 */
import { AlthingError } from "../base/errors.ts";
import type { JsonValue } from "./entry.ts";
import { parseStored } from "./stored-data.ts";

export interface StoredUpdate {
  readonly id: number;
  readonly type: "state" | "progress";
  readonly data: JsonValue;
}

/** The id after which a reader continues, or `state` for the newest update of that type. */
export type UpdatesQuery = number | "state";

export const UPDATE_CHARS_MAX = 65_536;
export const UPDATES_RETAINED = 10_000;
/** The maximum number of updates per read. */
const UPDATES_PAGE = 64;
/** A journal stores an update in the slot of its id, and a copy of the newest state in this one. */
const STATE_SLOT = 0;

/** PostgreSQL's `integer`. */
const SLOTS_MAX = 2 ** 31 - 1;

/** The changes to the slots of one run: the new contents, or undefined for a deletion. */
export function slotChanges(updates: readonly StoredUpdate[]): ReadonlyMap<number, StoredUpdate | undefined> {
  const slots = new Map<number, StoredUpdate | undefined>();
  for (const update of updates) {
    slots.set(update.id, update);
    if (update.type === "state") slots.set(STATE_SLOT, update);
    if (update.id > UPDATES_RETAINED) slots.set(update.id - UPDATES_RETAINED, undefined); // saga-updates/bounded
  }
  return slots;
}

/** The slots that a query reads. `to` is exclusive. */
export const slotsOf = (query: UpdatesQuery): { readonly from: number; readonly to: number; readonly limit: number } =>
  query === "state"
    ? { from: STATE_SLOT, to: STATE_SLOT + 1, limit: 1 }
    : { from: Math.min(query + 1, SLOTS_MAX), to: SLOTS_MAX, limit: UPDATES_PAGE };

export const encodeUpdate = ({ id, type, data }: StoredUpdate): string => `${id} ${type} ${data ?? ""}`;

/** Fails with AlthingError DATA_CORRUPT. */
export function decodeUpdate(run: string, slot: number, text: string): StoredUpdate {
  const [, digits, type, data = ""] = /^([1-9]\d{0,14}) (state|progress) ([^]*)$/.exec(text) ?? [];
  const id = Number(digits);
  const isInSlot = slot === STATE_SLOT ? type === "state" : id === slot;
  if (isInSlot && data.length <= UPDATE_CHARS_MAX && (data === "" || parseStored(data, () => true) !== undefined)) {
    return { id, type: type === "state" ? type : "progress", data: data === "" ? undefined : data };
  }
  const what = slot === STATE_SLOT ? "its state is corrupt" : `its update ${slot} is corrupt; continue after that id`;
  throw new AlthingError("DATA_CORRUPT", `Cannot read the run ${run}: ${what}`, { details: { run } });
}
