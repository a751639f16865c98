/** Two stages: how often each word occurs, and then how many words have each count. */
import { job, jsonl, jsonlOutput, lines, sum, text, u32, words } from "../../mapreduce.ts";

export default [
  job({
    name: "words",
    input: lines(),
    map(line, emit) {
      for (const word of words(line)) emit(word, 1);
    },
    reduce: sum(),
    output: jsonlOutput(),
  }),
  job({
    name: "frequencies",
    input: jsonl<{ readonly key: string; readonly value: number }>(),
    key: u32,
    map: ({ value }, emit) => emit(value, 1),
    reduce: sum(),
    output: text(),
  }),
];
