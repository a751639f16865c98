/** The number of files of each package in a listing. */
import { job, lines, sum } from "../../../src/mapreduce.ts";

export default job({
  input: lines(),
  map: (line, emit) => emit(line.slice(line.indexOf("\t") + 1), 1),
  reduce: sum(),
});
