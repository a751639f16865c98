/** The sum of one column of Parquet files. */
import { job, parquet, sum } from "../../../src/mapreduce.ts";

export default job({
  input: parquet<{ readonly cents: number }>([], { columns: ["cents"] }),
  map: (row, emit) => emit("cents", row.cents),
  reduce: sum(),
});
