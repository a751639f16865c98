/** The sales of each city, from all columns of Parquet files. */
import { job, parquet, sum } from "../../../src/mapreduce.ts";

export default job({
  input: parquet<{ readonly city: string; readonly cents: number }>(),
  map: (row, emit) => emit(row.city, row.cents),
  reduce: sum(),
});
