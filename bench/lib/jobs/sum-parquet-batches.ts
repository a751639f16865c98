/** The sum of one column of Parquet files, with one call of `map` for many rows. */
import { job, parquetBatches, sum } from "../../../src/mapreduce.ts";

export default job({
  input: parquetBatches<{ readonly cents: number }>([], { columns: ["cents"] }),
  map({ columns }, emit) {
    let total = 0;
    for (const cents of columns.cents) total += cents;
    emit("cents", total);
  },
  reduce: sum(),
});
