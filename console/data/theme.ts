/** The light or dark theme. It follows the system setting until the user selects one. */
import { Observable } from "./observable.ts";

export type Theme = "light" | "dark";

const KEY = "althing-theme";
const dark = matchMedia("(prefers-color-scheme: dark)");

export const theme: Observable<Theme> = new Observable(storedTheme() ?? systemTheme());

export function startTheme(): void {
  apply(theme.value);
  dark.addEventListener("change", () => {
    if (storedTheme() === undefined) apply(systemTheme());
  });
}

export function switchTheme(): void {
  const next = theme.value === "dark" ? "light" : "dark";
  try {
    localStorage.setItem(KEY, next);
  } catch {
    // localStorage is blocked: the selection lasts until the tab is closed
  }
  apply(next);
}

function apply(next: Theme): void {
  document.documentElement.dataset["theme"] = next;
  theme.set(next);
}

function systemTheme(): Theme {
  return dark.matches ? "dark" : "light";
}

function storedTheme(): Theme | undefined {
  try {
    const stored = localStorage.getItem(KEY);
    return stored === "light" || stored === "dark" ? stored : undefined;
  } catch {
    return undefined; // storage is blocked
  }
}
