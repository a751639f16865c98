/** Creates the objects for the rows of a file. A generated object literal is faster than setting properties. */

/** V8 stores larger objects as dictionaries anyway. */
const GENERATED_COLUMNS_MAX = 127;

export type RecordMaker<Source> = (source: Source, row: number) => Record<string, unknown>;

/** For the values of one row. */
export function recordOfFields(names: readonly string[]): RecordMaker<readonly unknown[]> {
  return generated(names, "") ?? ((fields) => Object.fromEntries(names.map((name, i) => [name, fields[i]])));
}

/** For a row of a batch, which has an array for each column. */
export function recordOfColumns(names: readonly string[]): RecordMaker<readonly ArrayLike<unknown>[]> {
  return (
    generated(names, "[row]") ??
    ((columns, row) => Object.fromEntries(names.map((name, i) => [name, columns[i]?.[row]])))
  );
}

/** The names come from files, and enter the code only as string literals. */
function generated<Source>(names: readonly string[], index: string): RecordMaker<Source> | undefined {
  if (names.length > GENERATED_COLUMNS_MAX) return undefined;
  // Without brackets, `__proto__` would set the prototype.
  const keys = names.map((name) => (name === "__proto__" ? '["__proto__"]' : JSON.stringify(name)));
  const code = `return { ${keys.map((key, i) => `${key}: source[${i}]${index}`).join(", ")} };`;
  try {
    // oxlint-disable-next-line typescript/no-implied-eval -- see above
    return new Function("source", "row", code) as RecordMaker<Source>;
  } catch {
    return undefined; // the process forbids generated code
  }
}
