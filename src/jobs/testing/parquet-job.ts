/** The sales of each city and year since 2025, from Parquet to Parquet. */
import { job, parquet, parquetOutput, str, sum, tuple } from "../../mapreduce.ts";

export default job({
  input: parquet<{ readonly city: string; readonly cents: number; readonly year: string }>([], {
    columns: ["city", "cents"],
    where: { year: { gte: 2025 }, id: { lt: 50_000 } },
  }),
  key: tuple(str, str),
  map: (sale, emit) => emit([sale.year, sale.city], sale.cents),
  reduce: sum(),
  partition: "sorted",
  output: parquetOutput(undefined, {
    columns: { year: "string", city: "string", cents: "int64" },
    compression: "zstd",
  }),
});
