/**
 * Takes the user's work along when the page fails over. Another node is another origin with its own storage, so the
 * work travels as the token does: in the fragment, which the new page removes before it renders.
 */
import { SqlRun } from "./sql-api.ts";
import { forgetSql, hasUnsavedSql, sqlMemory } from "./sql-history.ts";
import { withoutPasswords } from "./sql-text.ts";
import { switchTheme, theme } from "./theme.ts";

const PARAMETER = "handover";
const OTHER = "draft:";
/** Firefox rejects a URL of more than 1 MiB. */
const LENGTH_MAX = 900_000;

let isHandedOver = false;

/** Adds the work to the query of the next page's fragment. The oldest history is omitted if it does not fit. */
export function handOver(search: URLSearchParams): void {
  const { user = "", database, draft, history, drafts, runs } = sqlMemory();
  const unknown = [...runs].filter(([, { value }]) => value.isBusy || value.isUnknown === true).map(([key]) => key);
  const carried = new URLSearchParams({ user, theme: theme.value });
  if (database !== undefined) carried.set("database", database);
  for (const key of unknown) carried.append("unknown", key);
  const texts: readonly (readonly [string, string])[] = [
    ["draft", withoutPasswords(draft)],
    ...Array.from(drafts, ([name, text]) => [OTHER + name, text] as const),
    ...history.map((text) => ["history", text] as const),
  ];
  let length = 0;
  for (const [name, text] of texts) {
    const more = 2 * encodeURIComponent((name + text).toWellFormed()).length; // it is encoded twice
    if (length + more > LENGTH_MAX) continue;
    length += more;
    carried.append(name, text);
  }
  search.set(PARAMETER, carried.toString());
  isHandedOver = carried.has("draft"); // otherwise the browser asks before the text is lost
}

/** Call it once, after `startTheme` and before anything reads the route. Anyone can write such a link. */
export function takeHandover(): void {
  addEventListener("beforeunload", (event) => {
    if (!isHandedOver && hasUnsavedSql()) event.preventDefault();
  });
  const [place = "", query = ""] = location.hash.split("?", 2);
  const search = new URLSearchParams(query);
  if (!search.has(PARAMETER)) return;
  const carried = new URLSearchParams(search.get(PARAMETER) ?? "");
  search.delete(PARAMETER);
  history.replaceState(null, "", `${place}?${search.toString()}`);
  if (carried.get("theme") !== theme.value) switchTheme();
  forgetSql(carried.get("user") ?? "");
  const memory = sqlMemory();
  memory.database = carried.get("database") ?? undefined;
  const [draft, entries] = [carried.get("draft") ?? "", carried.getAll("history")];
  for (const [name, text] of carried) if (name.startsWith(OTHER)) memory.drafts.set(name.slice(OTHER.length), text);
  Object.assign(memory, { draft, history: entries, lastRun: draft === entries[0] ? draft : "" });
  for (const key of carried.getAll("unknown")) {
    const run = new SqlRun();
    run.set({ isBusy: false, isUnknown: true, error: "The node became unreachable before it responded" });
    memory.runs.set(key, run);
  }
}
