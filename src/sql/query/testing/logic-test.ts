/**
 * The sqllogictest format: records separated by empty lines.
 * Source  sqlite.org/sqllogictest, "About SQLLogicTest"
 *
 *     statement ok                 query IT rowsort        statement error 42703
 *     CREATE TABLE t (a int)       SELECT a, b FROM t      SELECT nothing FROM t
 *                                  ----
 *                                  1 x
 *
 * Here a row is one line, with one space between values. NULL is NULL, an empty string is `(empty)`, and a space in a
 * string is `␣`. `statement error` is followed by the SQLSTATE and, optionally, part of the message.
 */
export type LogicRecord =
  | { readonly type: "statement"; readonly sql: string; readonly error: string | undefined; readonly line: number }
  | {
      readonly type: "query";
      readonly sql: string;
      readonly isSorted: boolean;
      /** As in the file, one string per row. */
      readonly rows: readonly string[];
      readonly line: number;
    };

export function parseLogicTest(text: string): readonly LogicRecord[] {
  const records: LogicRecord[] = [];
  const lines = text.split("\n");
  for (let i = 0; i < lines.length;) {
    const start = i;
    const header = lines[i] ?? "";
    if (header === "" || header.startsWith("#")) {
      i++;
      continue;
    }
    const body: string[] = [];
    for (i++; i < lines.length && lines[i] !== ""; i++) body.push(lines[i] as string);
    const line = start + 1;
    const [kind, ...words] = header.split(" ");
    if (kind === "statement") {
      const error = words[0] === "error" ? words.slice(1).join(" ") : undefined;
      records.push({ type: "statement", sql: body.join("\n"), error, line });
    } else if (kind === "query") {
      const end = body.indexOf("----");
      const sql = body.slice(0, end < 0 ? undefined : end).join("\n");
      records.push({
        type: "query",
        sql,
        isSorted: words.includes("rowsort"),
        rows: end < 0 ? [] : body.slice(end + 1),
        line,
      });
    } else throw new Error(`line ${line}: ${header}`);
  }
  return records;
}

export function formatRow(row: readonly (string | null)[]): string {
  return row
    .map((value) =>
      value === null ? "NULL" : value === "" ? "(empty)" : value.replaceAll(" ", "␣").replaceAll("\n", "⏎"),
    )
    .join(" ");
}

/** Rows of strings, or an error as `SQLSTATE message @position`. */
export type LogicOutcome = readonly (readonly (string | null)[])[] | string;

/** Runs a file and reports each record whose result differs. Empty if all match. */
export async function runLogicTest(
  name: string,
  text: string,
  run: (sql: string) => Promise<LogicOutcome>,
): Promise<string> {
  const differences: string[] = [];
  for (const record of parseLogicTest(text)) {
    const location = `${name}:${record.line}: ${record.sql}`;
    const result = await run(record.sql).catch((cause: unknown) => {
      throw new Error(location, { cause });
    });
    const expected = record.type === "query" ? record.rows.join("\n") : (record.error ?? "ok");
    let outcome = typeof result === "string" ? result : "ok";
    if (typeof result !== "string" && record.type === "query") {
      const rows = result.map(formatRow);
      outcome = (record.isSorted ? rows.sort() : rows).join("\n");
    }
    if (outcome !== expected) differences.push(`${location}\nwanted ${expected}\nactual   ${outcome}`);
  }
  return differences.join("\n\n");
}
