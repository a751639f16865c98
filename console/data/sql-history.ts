/**
 * What the SQL page keeps while other pages are open: the database, the editor's text and history, and the requests
 * that may write.
 *
 * console/sql-stays-private. Statements can contain passwords and data. They stay in the page's memory, never in its
 *     address bar or in the browser's storage, and are forgotten when another user logs in. Passwords are removed from
 *     the history, and from what a failover takes along (`handover.ts`).
 */
import { route } from "./route.ts";
import { session } from "./session.ts";
import { SqlRun } from "./sql-api.ts";
import { withoutPasswords } from "./sql-text.ts";

const COUNT_MAX = 30;
const CHARACTERS_MAX = 200_000;

interface SqlMemory {
  readonly user: string | undefined;
  /** The last one that the page has shown. The draft is meant for it. */
  database?: string | undefined;
  draft: string;
  /** The text of the last run, which may have a password. */
  lastRun: string;
  /** Newest first. */
  history: readonly string[];
  /** The unsaved texts of other pages, by a name of their choice. A failover takes them along too. */
  readonly drafts: Map<string, string>;
  /** By purpose and branch. */
  readonly runs: Map<string, SqlRun<unknown>>;
}

const emptyMemory = (user?: string): SqlMemory => ({
  user,
  draft: "",
  lastRun: "",
  history: [],
  drafts: new Map(),
  runs: new Map(),
});

let memory = emptyMemory();

export function sqlMemory(): SqlMemory {
  const now = session.value;
  if (now.type === "active" && now.identity.user !== memory.user) forgetSql(now.identity.user);
  return memory;
}

/** Starts the memory of `user`. */
export function forgetSql(user?: string): void {
  for (const run of memory.runs.values()) run.abandon();
  memory = emptyMemory(user);
}

/** The current branch's request for a purpose. It continues on other pages. Each purpose has one type of outcome. */
export function lastingRun<T>(purpose: "editor" | "import" | "row"): SqlRun<T> {
  const { runs } = sqlMemory();
  const key = `${purpose} ${route.value.branch}`;
  if (!runs.has(key)) runs.set(key, new SqlRun());
  return runs.get(key) as SqlRun<T>;
}

export function addToHistory(text: string): void {
  if (text.trim() === "" || text.length > CHARACTERS_MAX) return;
  const own = sqlMemory();
  const entry = withoutPasswords(text);
  own.history = [entry, ...own.history.filter((other) => other !== entry)].slice(0, COUNT_MAX);
}

/** Whether closing the page would lose text that was not run, or the outcome of a request. */
export function hasUnsavedSql(): boolean {
  const { draft, lastRun, runs } = sqlMemory();
  return (draft.trim() !== "" && draft !== lastRun) || [...runs.values()].some((run) => run.value.isBusy);
}

/** The console of 0.1.0 has left its history in the browser, where every later user can read it. */
export function deleteStoredHistory(): void {
  try {
    localStorage.removeItem("althing-statements");
  } catch {
    // localStorage is blocked, so nothing was stored.
  }
}
