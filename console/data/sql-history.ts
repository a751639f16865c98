/**
 * The text of the SQL editor, and the history of what was run, newest first.
 *
 * console/sql-stays-private. Statements can contain passwords and data. They stay in the page's memory, never in its
 *     URL or in the browser's storage, and are forgotten when another user logs in.
 */
import { session } from "./session.ts";

const COUNT_MAX = 30;
const CHARACTERS_MAX = 10_000;

interface SqlMemory {
  draft: string;
  history: readonly string[];
}

let memory: SqlMemory & { readonly user: string | undefined } = { user: undefined, draft: "", history: [] };

export function sqlMemory(): SqlMemory {
  const now = session.value;
  if (now.type === "active" && now.identity.user !== memory.user)
    memory = { user: now.identity.user, draft: "", history: [] };
  return memory;
}

export function addToHistory(text: string): void {
  const own = sqlMemory();
  if (text.length > CHARACTERS_MAX) return;
  own.history = [text, ...own.history.filter((other) => other !== text)].slice(0, COUNT_MAX);
}

/** The console of 0.1.0 has left its history in the browser, where every later user can read it. */
export function deleteStoredHistory(): void {
  try {
    localStorage.removeItem("althing-statements");
  } catch {
    // localStorage is blocked, so nothing was stored.
  }
}
