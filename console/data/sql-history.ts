/** The history of SQL text run in this browser, newest first. */

const KEY = "althing-statements";
const COUNT_MAX = 30;
const CHARACTERS_MAX = 10_000;

let entries: readonly string[] = read();

export const sqlHistory = (): readonly string[] => entries;

export function addToHistory(text: string): void {
  if (text.length > CHARACTERS_MAX) return;
  entries = [text, ...entries.filter((other) => other !== text)].slice(0, COUNT_MAX);
  try {
    localStorage.setItem(KEY, JSON.stringify(entries));
  } catch {
    // localStorage is blocked: the history lasts until the tab is closed
  }
}

function read(): readonly string[] {
  try {
    const found: unknown = JSON.parse(localStorage.getItem(KEY) ?? "[]");
    return Array.isArray(found) ? found.filter((text) => typeof text === "string").slice(0, COUNT_MAX) : [];
  } catch {
    return []; // localStorage is blocked or contains invalid JSON
  }
}
