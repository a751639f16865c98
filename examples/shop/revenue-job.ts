// The nightly report: the revenue of each item, in cents.
import { job, jsonl, sum } from "althing/mapreduce";

export default job({
  name: "revenue",
  input: jsonl<{ item: string; cents: number }>(),
  map: (invoice, emit) => emit(invoice.item, invoice.cents),
  reduce: sum(),
});
