/** In the package, this module reads the tables from one file at their first use (`scripts/lib/bundle.ts`). */
import { icuTables, libcTables, type RecordedTable } from "./recorded-tables.ts";

export const loadTables = (): Readonly<Record<"icu" | "libc", readonly RecordedTable[]>> => ({
  icu: icuTables,
  libc: libcTables,
});
