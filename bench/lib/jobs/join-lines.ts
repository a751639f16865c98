/** A reduce-side join of a listing with its packages, without a combiner: the section and weight of each package. */
import { job, lines, str, tuple, u32 } from "../../../src/mapreduce.ts";

export default job({
  input: lines(),
  key: tuple(str, u32),
  value: str,
  groupBy: 1,
  map(line, emit, { path }) {
    const tab = line.indexOf("\t");
    if (path.endsWith("packages.tsv")) emit([line.slice(0, tab), 0], line.slice(tab + 1));
    else emit([line.slice(tab + 1), 1], "");
  },
  reduce([name], values, emit) {
    let [details, files] = ["", 0];
    for (const value of values) {
      if (value === "") files++;
      else details = value;
    }
    const [section, size] = details.split("\t");
    if (files > 0) emit(name, [section, files * Number(size)]);
  },
});
