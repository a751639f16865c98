/** The accepted differences from PostgreSQL. The table in `README.md` is the only list. */
import { createHash } from "node:crypto";

export const knownDifferencesPage = "test/regress/README.md";

/** `file:hash`. Unlike a line number, the hash is the same in every minor version of the suite. */
export const statementId = (file: string, sql: string): string =>
  `${file}:${createHash("sha256").update(sql.replace(/\s+/g, " ")).digest("hex").slice(0, 6)}`;

/** The statement ids in the table rows of the page that give a reason. */
export function knownDifferences(page: string): ReadonlySet<string> {
  const rows = [...page.matchAll(/^\|([^|]+)\| *[^| ].*\|$/gm)];
  return new Set(rows.flatMap(([, ids = ""]) => ids.match(/\w+:[0-9a-f]{6}\b/g) ?? []));
}
