// PageRank (Brin & Page 1998) over lines like `from to`: a chain of jobs, each reading the previous job's output.
// Run it:  npx althing job run examples/page-rank.ts --input links.txt --output /tmp/ranks
import { f64, iterate, job, json, jsonl, jsonlOutput, lines, str, text } from "althing/mapreduce";

interface Page {
  readonly key: string;
  readonly value: { readonly rank: number; readonly links: readonly string[] };
}

const ROUNDS = 10;
const DAMPING = 0.85;

const graph = job({
  name: "read the links",
  input: lines(),
  value: json<string | null>(),
  map(line, emit) {
    const [from = "", to = ""] = line.split(" ");
    emit(from, to);
    emit(to, null); // includes pages without outgoing links
  },
  reduce: (page, links, emit) => emit(page, { rank: 1, links: [...links].filter((link) => link !== null) }),
  output: jsonlOutput(),
});

const round = job({
  name: "pass the ranks on",
  input: jsonl<Page>(),
  value: json<{ readonly rank: number } | { readonly links: readonly string[] }>(),
  map({ key, value: { rank, links } }, emit) {
    emit(key, { links });
    for (const link of links) emit(link, { rank: rank / links.length });
  },
  reduce(page, parts, emit) {
    let sum = 0;
    let links: readonly string[] = [];
    for (const part of parts) {
      if ("links" in part) links = part.links;
      else sum += part.rank;
    }
    emit(page, { rank: 1 - DAMPING + DAMPING * sum, links });
  },
  output: jsonlOutput(),
});

const result = job({
  name: "sort by rank",
  input: jsonl<Page>(),
  key: f64,
  value: str,
  partition: "sorted",
  map: ({ key, value }, emit) => emit(-value.rank, key),
  reduce(rank, pages, emit) {
    for (const page of pages) emit(page, (-rank).toFixed(4));
  },
  output: text(),
});

export default [graph, ...iterate(round, { rounds: ROUNDS }), result];
