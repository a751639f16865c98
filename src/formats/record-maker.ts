/** Creates the objects for the rows of a file. A generated object literal is faster than setting properties. */

/** V8 stores larger objects as dictionaries anyway. */
const GENERATED_COLUMNS_MAX = 127;

export type RecordMaker<Source> = (source: Source, row: number) => Record<string, unknown>;

/** A larger cache is emptied. */
const MAKERS_MAX = 16;
/** V8 inlines a maker only if it is the same function for all files and splits. */
const makers = new Map<string, unknown>();

function cached<Maker>(kind: string, names: readonly string[], create: () => Maker): Maker {
  if (names.length > GENERATED_COLUMNS_MAX) return create();
  if (makers.size > MAKERS_MAX) makers.clear();
  return makers.getOrInsertComputed(kind + JSON.stringify(names), create) as Maker; // the kind decides the type
}

/** For the values of one row. */
export function recordOfFields(names: readonly string[]): RecordMaker<readonly unknown[]> {
  return generated(names, "") ?? ((fields) => Object.fromEntries(names.map((name, i) => [name, fields[i]])));
}

/**
 * As `recordOfFields`, but a column such as `Price` can also be read as `price`, as in SQL. These names are getters of
 * the prototype, so they cost nothing for a row and are not among its keys.
 */
export function recordOfHeader(names: readonly string[]): RecordMaker<readonly unknown[]> {
  return cached("header", names, () => withAliases(names));
}

function withAliases(names: readonly string[]): RecordMaker<readonly unknown[]> {
  const members: PropertyDescriptorMap = {};
  const taken = new Set(names);
  for (const name of names) {
    const alias = name.toLowerCase();
    if (taken.has(alias) || alias in Object.prototype) continue;
    taken.add(alias);
    members[alias] = {
      get(this: Readonly<Record<string, unknown>>) {
        return this[name];
      },
      set(value: unknown) {
        Object.defineProperty(this, alias, { value, writable: true, enumerable: true, configurable: true });
      },
    };
  }
  if (Object.keys(members).length === 0) return recordOfFields(names);
  // It replaces the root prototype instead of extending it, so that `isPlain` holds for the records.
  const prototype: unknown = Object.create(null, { ...Object.getOwnPropertyDescriptors(Object.prototype), ...members });
  const assignments = names.map((name, i) => `this[${JSON.stringify(name)}] = source[${i}];`).join(" ");
  const code = `function Row(source) { ${assignments} } Row.prototype = prototype; return (source) => new Row(source);`;
  const makerOf = names.includes("__proto__") ? undefined : compiled(names, ["prototype"], code);
  if (makerOf !== undefined) return makerOf(prototype) as RecordMaker<readonly unknown[]>; // see `code`
  const make = recordOfFields(names);
  return (fields) => Object.setPrototypeOf(make(fields, 0), prototype as object) as Record<string, unknown>;
}

/** For a row of a batch, which has an array for each column. */
export function recordOfColumns(names: readonly string[]): RecordMaker<readonly ArrayLike<unknown>[]> {
  return (
    generated(names, "[row]") ??
    ((columns, row) => Object.fromEntries(names.map((name, i) => [name, columns[i]?.[row]])))
  );
}

function generated<Source>(names: readonly string[], index: string): RecordMaker<Source> | undefined {
  // Without brackets, `__proto__` would set the prototype.
  const keys = names.map((name) => (name === "__proto__" ? '["__proto__"]' : JSON.stringify(name)));
  const code = `return { ${keys.map((key, i) => `${key}: source[${i}]${index}`).join(", ")} };`;
  return cached(index, names, () => compiled(names, ["source", "row"], code)) as RecordMaker<Source> | undefined;
}

/** The names come from files, and must enter the code only as string literals. */
function compiled(
  names: readonly string[],
  parameters: readonly string[],
  code: string,
): ((...values: readonly unknown[]) => unknown) | undefined {
  if (names.length > GENERATED_COLUMNS_MAX) return undefined;
  try {
    // oxlint-disable-next-line typescript/no-implied-eval -- see above
    return new Function(...parameters, code) as () => unknown;
  } catch {
    return undefined; // the process forbids generated code
  }
}
