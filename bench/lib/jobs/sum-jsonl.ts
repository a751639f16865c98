/** The sales of each city, from JSON lines. */
import { job, jsonl, sum } from "../../../src/mapreduce.ts";

export default job({
  input: jsonl<{ readonly city: string; readonly cents: number }>(),
  map: (row, emit) => emit(row.city, row.cents),
  reduce: sum(),
});
