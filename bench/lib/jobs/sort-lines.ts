/** Sorts a listing by path, with strings as keys and values. */
import { identityReduce, job, lines, str } from "../../../src/mapreduce.ts";

export default job({
  input: lines(),
  value: str,
  map(line, emit) {
    const tab = line.indexOf("\t");
    emit(line.slice(0, tab), line.slice(tab + 1));
  },
  reduce: identityReduce,
  partition: "sorted",
});
