/** Every job of `examples/`, with an input that takes several tasks and is made from a seed. */
import { Prng } from "../../../src/base/prng.ts";

export interface ExampleJob {
  /** The file in `examples/`. */
  readonly file: string;
  /** By name, for the input folder of this job. */
  readonly inputs: Readonly<Record<string, string>>;
  readonly params?: Readonly<Record<string, string>>;
  /** Such a job rejects `partitions`. */
  readonly isMapOnly?: boolean;
}

/** Names that sort differently from their numbers. Some are not ASCII. */
const name = (i: number): string => `${"abcdeß語h"[i % 8]}${i.toString(36)}`;

/** `lines`: of the longest input. An input of 30,000 lines is more than one megabyte, which is two tasks. */
export function exampleJobs(seed: number, lines: number): readonly ExampleJob[] {
  const random = new Prng(seed);
  const text = (lineOf: (i: number) => string, count = lines): string =>
    Array.from({ length: count }, (_, i) => `${lineOf(i)}\n`).join("");
  const word = (): string => name(Math.floor(5_000 ** random.unit()));
  const prose = (): string => Array.from({ length: 9 }, word).join(" ");
  const record = (): string => `${random.u32().toString(36).padStart(10, "0")}${"x".repeat(89)}`;
  const users = Math.ceil(lines / 20);
  return [
    { file: "word-count.ts", inputs: { a: text(prose), b: text(prose) } },
    { file: "grep.ts", inputs: { a: text(prose), b: text(prose) }, params: { pattern: "b1 c2" }, isMapOnly: true },
    { file: "inverted-index.ts", inputs: { a: text(prose), b: text(prose), c: text(prose, 100) } },
    {
      file: "sessions.ts",
      inputs: { log: text((i) => `${name(random.below(users))} ${random.below(900) * 60 + i} /${word()}`) },
    },
    { file: "sort-records.ts", inputs: { records: text(record) } },
    {
      file: "join.ts",
      inputs: {
        "users.csv": `id,name\n${text((i) => `${i},${name(i)}`, users)}`,
        "visits.jsonl": text(() => JSON.stringify({ user: `${random.below(users + 9)}`, page: `/${word()}` })),
      },
    },
    { file: "page-rank.ts", inputs: { links: text(() => `${word()} ${word()}`, Math.ceil(lines / 10)) } },
  ];
}
