// Builds an inverted index: for each word, the files that contain it.
// Run it:  npx althing job run examples/inverted-index.ts --input docs --output /tmp/index
import { job, lines, str, words } from "althing/mapreduce";

export default job({
  name: "inverted index",
  input: lines(),
  value: str,
  map(line, emit, { path }) {
    for (const word of new Set(words(line.toLowerCase()))) emit(word, path);
  },
  reduce(word, paths, emit) {
    emit(word, [...new Set(paths)].sort());
  },
});
