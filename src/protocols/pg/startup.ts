/** What the parameters of a StartupMessage request: replication, and settings. */

import { SqlError } from "../../sql/sql-error.ts";
import { booleanOf } from "../../sql/values/number-types.ts";
import { GENERATION_PARAMETER, POOLED_PARAMETER, TOKEN_PARAMETER } from "../../wire/pg-startup.ts";
import { physicalReplication } from "./replication-commands.ts";

const NOT_SETTINGS = [
  "user",
  "database",
  "options",
  "replication",
  TOKEN_PARAMETER,
  POOLED_PARAMETER,
  GENERATION_PARAMETER,
];

/** Whether the client requests a connection for logical replication. Fails with 0A000 for physical replication. */
export function isReplication(parameters: ReadonlyMap<string, string>): boolean {
  const value = parameters.get("replication") ?? "false";
  if (value !== "database" && booleanOf(value) !== false) throw physicalReplication();
  return value === "database";
}

/** `-c search_path=app -c statement_timeout=5s`, as psql sends PGOPTIONS. */
export function settingsOf(parameters: ReadonlyMap<string, string>): ReadonlyMap<string, string> {
  const settings = new Map<string, string>();
  for (const [name, value] of parameters) {
    if (NOT_SETTINGS.includes(name) || name.startsWith("_pq_.")) continue;
    settings.set(name, value);
  }
  const words = [...(parameters.get("options") ?? "").matchAll(/((?:\\.|[^ \t-\r\\])+)/g)].map(([word]) =>
    word.replace(/\\(.)/g, "$1"),
  );
  for (let i = 0; i < words.length; i++) {
    const word = words[i] ?? "";
    const setting = word === "-c" ? (words[++i] ?? "") : /^-[c-]/.test(word) ? word.slice(2) : undefined;
    const at = setting?.indexOf("=") ?? -1;
    if (setting === undefined || at < 0)
      throw new SqlError("42601", `invalid command-line argument for server process: ${word}`);
    settings.set(setting.slice(0, at).replaceAll("-", "_"), setting.slice(at + 1));
  }
  return settings;
}
