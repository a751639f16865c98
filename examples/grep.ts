// Finds the lines that match a pattern, with their file names. The job is map-only: the map output is the result.
// Run it:  npx althing job run examples/grep.ts --input docs --output /tmp/found --param pattern=quorum
import { job, lines } from "althing/mapreduce";

let pattern = { text: "", compiled: /(?:)/ };

export default job({
  name: "grep",
  input: lines(),
  map(line, emit, { params, path, offset }) {
    const text = params["pattern"] ?? "";
    if (text !== pattern.text) pattern = { text, compiled: new RegExp(text) };
    if (pattern.compiled.test(line)) emit(`${path}:${offset}:${line}`, 1);
  },
});
