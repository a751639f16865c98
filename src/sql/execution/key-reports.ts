/**
 * Names the table and row of a stored key, for lock chains. It uses only the catalogs that this node has cached, so it
 * also works without a quorum. The node of a waiting session has the catalog of that session's database.
 */
import { Budget, textUnlessTooLong } from "../budget/budget.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { StoredIndex, Table } from "../catalog/relation.ts";
import { keyColumnsOf } from "../catalog/table-entries.ts";
import type { KeyName } from "../contract/activity.ts";
import { withCurrentColumns } from "../query/bind/stored-expressions.ts";
import { advisoryNameOf } from "../services/advisory-claims.ts";
import { CATALOG_STORAGE, columnsOf, isSqlKey, PREFIX_BYTES, storageOfKey } from "../storage/row-keys.ts";
import { leadingKeyValues } from "../values/key-values.ts";
import { defaultEnvironment } from "./default-environment.ts";
import type { SharedServices } from "./session-context.ts";

const VALUE_LENGTH_MAX = 100;

/** Undefined: the key does not belong to SQL, or to no table that this node knows. */
export function nameOfKey(services: SharedServices, key: Uint8Array): KeyName | undefined {
  if (!isSqlKey(key)) return undefined;
  const storage = storageOfKey(key);
  if (storage === CATALOG_STORAGE) {
    const advisory = advisoryNameOf(key);
    if (advisory === undefined) return { object: "the system catalog" };
    const [kind, lock] = advisory.split(" ");
    return { object: kind === "queue" || kind === "claims" ? `advisory lock ${lock}` : "an advisory lock" };
  }
  for (const catalog of services.store.allNewest().values()) {
    for (const table of catalog.tables()) {
      const isRow = table.rows.storage === storage;
      const index = isRow ? undefined : table.indexes.find((it) => it.storage === storage);
      if (!isRow && index === undefined) continue;
      const name = `table ${catalog.schemaOf(table.schema)?.name ?? "pg_temp"}.${table.name}`;
      const object = index === undefined ? name : `index ${index.name} of ${name}`;
      if (key.length === PREFIX_BYTES) return { object };
      return { object, row: rowOf(services, catalog, { table, index: index ?? table.rows }, columnsOf(key)) };
    }
  }
  return undefined;
}

function rowOf(
  services: SharedServices,
  catalog: CatalogVersion,
  { table, index }: { readonly table: Table; readonly index: StoredIndex },
  encoded: Uint8Array,
): string {
  if (index.key.length === 0) return "without a primary key";
  const columns = keyColumnsOf(index, catalog.types);
  const values = leadingKeyValues(encoded, columns);
  const environment = defaultEnvironment(services, catalog, new Budget());
  const texts = columns.map(({ type }, i) => {
    const value = values[i];
    if (value === undefined) return "…";
    const text =
      value === null
        ? "null"
        : textUnlessTooLong(environment.budget, encoded.length + VALUE_LENGTH_MAX, () =>
            type.textOf(value, environment),
          );
    if (text === undefined) return "…";
    return text.length > VALUE_LENGTH_MAX ? `${text.slice(0, VALUE_LENGTH_MAX).toWellFormed()}…` : text;
  });
  const names = index.key.map(
    ({ column, expression }) =>
      table.columns.find(({ number }) => number === column)?.name ?? (expression && withCurrentColumns(expression)),
  );
  return `(${names.join(", ")})=(${texts.join(", ")})`;
}
