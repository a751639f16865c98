/** The sales of each city, from CSV. */
import { csv, job, sum } from "../../../src/mapreduce.ts";

export default job({
  input: csv(),
  map: (row, emit) => emit(row["city"] ?? "", Number(row["cents"])),
  reduce: sum(),
});
