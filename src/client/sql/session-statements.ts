/**
 * Rejects a call of a pool that does nothing but change its session. The pool would undo it at once
 * (sql-pool/no-shared-state), and the caller would continue without the setting, the table or the lock.
 */

import { tokensOf } from "../../database/transaction-control.ts";
import { SqlError } from "../../sql/sql-error.ts";

const CANDIDATE = /^\s*(?:--|\/\*|set|prepare|declare|create(?!\s+(?:table|index|unique)\b))|set_config|advisory_lock/i;
/** Each matches the words of a statement, and captures the name for the message. */
const PATTERNS = [
  /^(SET|PREPARE|DECLARE|CREATE (?:OR REPLACE |GLOBAL |LOCAL )?TEMP(?:ORARY)?)\b/,
  /^SELECT (?:PG_CATALOG )?(SET_CONFIG)(?: \d+| TEXT)* (?:TRUE|FALSE)(?: AS \w+)?$/,
  /^(?:SELECT|WITH)\b.*(?<! AS) (PG_(?:TRY_)?ADVISORY_LOCK(?:_SHARED)?)\b/,
];

/** Throws SqlError 0A000. A script with any other statement passes: its state lasts until it ends. */
export function checkNotSessionOnly(script: string): void {
  if (!CANDIDATE.test(script)) return;
  let first: string | undefined;
  const words: string[] = [];
  for (const token of tokensOf(script)) {
    if (token !== ";") words.push(token);
    else if (words.length > 0) {
      const statement = words.splice(0).join(" ");
      const [name] = PATTERNS.flatMap((pattern) => pattern.exec(statement)?.[1] ?? []);
      if (name === undefined) return;
      first ??= name;
    }
  }
  if (first === undefined) return;
  throw new SqlError("0A000", `the effect of ${first} would end with this call, because the pool resets its sessions`, {
    hint: "Nothing was changed. Run it in sql.transaction, where it lasts until the transaction ends, or use a pg.Client.",
  });
}
