// Counts the words in input of any size.
// Run it:  npx althing job run examples/word-count.ts --input README.md --output /tmp/words
import { job, lines, sum, words } from "althing/mapreduce";

export default job({
  name: "word count",
  input: lines(),
  map(line, emit) {
    for (const word of words(line)) emit(word, 1);
  },
  reduce: sum(),
});
