/** The number of files of each package, and the length of their paths. Without a combiner, every record is shuffled. */
import { job, lines } from "../../../src/mapreduce.ts";

export default job({
  input: lines(),
  map(line, emit) {
    const tab = line.indexOf("\t");
    emit(line.slice(tab + 1), tab);
  },
  reduce(name, lengths, emit) {
    let [count, total] = [0, 0];
    for (const length of lengths) {
      count++;
      total += length;
    }
    emit(name, [count, total]);
  },
});
