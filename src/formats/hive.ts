/** Hive-style partitioning: directories named `column=value` give a column to all rows of the files below them. */

const NULL_VALUE = "__HIVE_DEFAULT_PARTITION__";

/** The values of a file's directories, outermost first. Hive, Spark and DuckDB percent-encode special characters. */
export function partitionValues(path: string): ReadonlyMap<string, string | null> {
  const values = new Map<string, string | null>();
  for (const directory of path.split("/").slice(0, -1)) {
    const at = directory.indexOf("=");
    const value = directory.slice(at + 1);
    if (at > 0) values.set(decoded(directory.slice(0, at)), value === NULL_VALUE ? null : decoded(value));
  }
  return values;
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text; // a literal percent sign
  }
}
