/** Tables in memory with rows as keys: for grouping, joining and removing duplicates. Null equals null here. */
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";

export type RowKey = boolean | number | bigint | string | null;

/** One value that is the same for equal rows only. */
export function keyMaker(types: readonly SqlType[]): (values: readonly SqlValue[]) => RowKey {
  const [first] = types;
  if (first !== undefined && types.length === 1) {
    return (values) => {
      const value = values[0] as SqlValue;
      return value === null ? null : first.keyOf(value);
    };
  }
  return (values) => {
    let key = "";
    for (let i = 0; i < types.length; i++) {
      const value = values[i] as SqlValue;
      if (value === null) {
        key += "-";
        continue;
      }
      const part = (types[i] as SqlType).keyOf(value);
      // the length keeps ("a", "bc") and ("ab", "c") apart
      if (typeof part === "string") key += `${part.length}:${part}`;
      else key += `${String(part)};`;
    }
    return key;
  };
}

/** As a `Map` compares them: NaN equals NaN. */
export const isSameKey = (a: RowKey | undefined, b: RowKey | undefined): boolean => a === b || Object.is(a, b);
