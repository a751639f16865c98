// Sorts 100-byte records by their first ten bytes, as in the Sort Benchmark. The concatenated output is sorted.
// Run it:  npx althing job run examples/sort-records.ts --input records.bin --output /tmp/sorted --partitions 4
// sort-data.ts generates such records and validates the output.
import { binaryOutput, byteRecords, identityReduce, job, slice } from "althing/mapreduce";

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
