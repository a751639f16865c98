/** Halves numbers with an async map until none is above 1, and appends a dot to the key in each round. */
import { iterate, job, jsonl, jsonlOutput } from "../../mapreduce.ts";

const round = job({
  input: jsonl<{ readonly key: string; readonly value: number }>(),
  setup: () => Promise.resolve(2),
  async map({ key, value }, emit, { state: divisor, count }) {
    if (value > 1) count("changed");
    emit(`${key}.`, await Promise.resolve(Math.max(1, value / divisor)));
  },
  output: jsonlOutput(),
});

export default iterate(round, { rounds: 9, whileCounted: "changed" });
