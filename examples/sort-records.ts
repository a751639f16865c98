// Sorts records of 100 bytes by their first ten, as the Sort Benchmark does. The output files are in order one after the other.
// Run it:  npx althing job run examples/sort-records.ts --input records.bin --output /tmp/sorted --partitions 4
// sort-data.ts makes such records, and checks the output.
import { binaryOutput, byteRecords, identityReduce, job, slice } from "../src/mapreduce.ts"; // in your project: "althing/mapreduce"

export default job({
  name: "sort",
  input: byteRecords(100),
  key: slice,
  value: slice,
  partition: "sorted",
  map: (record, emit) => emit(record.part(0, 10), record.part(10)),
  reduce: identityReduce,
  output: binaryOutput(),
});
