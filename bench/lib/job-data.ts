/**
 * The inputs of `npm run bench mapreduce`, made from a seed. Everything is put together as bytes, because a gigabyte of
 * strings would take longer than the jobs.
 */
import { closeSync, openSync, writeFileSync, writeSync } from "node:fs";
import { Prng } from "../../src/base/prng.ts";

const MB = 1_000_000;
const PAGE_BYTES = 4 * MB;
/** Longer than any record below. */
const ROOM = 1_000;
const NEWLINE = 10;
const SPACE = 32;
const TAB = 9;
const SLASH = 47;
const COMMA = 44;

export interface DataFile {
  readonly path: string;
  readonly megabytes: number;
  readonly seed: number;
}

/** The first `count` made-up words, each with the number that it is for. About one word in four is not ASCII. */
const wordsOf = (count: number): readonly Uint8Array[] => {
  const syllables = ["ka", "lo", "mi", "ter", "ün", "ves", "dra", "in", "po", "sel"];
  return Array.from({ length: count }, (_, i) =>
    Buffer.from(Array.from(String(i), (digit) => syllables[Number(digit)]).join("")),
  );
};

/**
 * Lines of some 80 characters. Of 100,000 words the n-th is drawn about 1/n as often as the first (Zipf 1949), as in
 * real text.
 */
export function writeText(file: DataFile): void {
  const words = wordsOf(100_000);
  write(file, (page, from, random) => {
    let at = from;
    while (at < from + 80) {
      at = append(page, at, words[Math.floor(words.length ** random.unit()) - 1] ?? FIRST);
      page[at++] = SPACE;
    }
    page[at - 1] = NEWLINE;
    return at;
  });
}

/** Sales: number, day, city (one of 1,000), kind of payment, cents. */
export function writeSales(file: DataFile): void {
  const cities = wordsOf(1_000);
  const payments = [Buffer.from("card"), Buffer.from("cash"), Buffer.from("transfer")];
  let count = 0;
  const day = Buffer.from("2026-01-01");
  write(
    file,
    (page, from, random) => {
      let at = digits(page, from, ++count);
      page[at++] = COMMA;
      day[6] = 49 + random.below(9);
      day[9] = 49 + random.below(9);
      at = append(page, at, day);
      page[at++] = COMMA;
      at = append(page, at, random.pick(cities));
      page[at++] = COMMA;
      at = append(page, at, random.pick(payments));
      page[at++] = COMMA;
      at = digits(page, at, 1 + random.below(100_000));
      page[at++] = NEWLINE;
      return at;
    },
    "number,day,city,payment,cents\n",
  );
}

/** The number of packages in `writeListing`. */
const PACKAGES = 50_000;

/** As Debian's Contents: a path, a TAB and a package. `hotShare` of the lines have the same package. */
export function writeListing(file: DataFile, hotShare = 0): void {
  const words = wordsOf(PACKAGES);
  const tops = ["usr/share/doc", "usr/lib/x86_64-linux-gnu", "usr/include", "usr/share/locale"].map((top) =>
    Buffer.from(top),
  );
  write(file, (page, from, random) => {
    let at = append(page, from, random.pick(tops));
    for (let depth = 0; depth < 4; depth++) {
      page[at++] = SLASH;
      at = append(page, at, words[random.below(10 ** (depth + 1))] ?? FIRST);
    }
    page[at++] = TAB;
    at = append(page, at, random.unit() < hotShare ? FIRST : random.pick(words));
    page[at++] = NEWLINE;
    return at;
  });
}

/** The packages of `writeListing`, with their sections and sizes. */
export function writePackages(path: string): void {
  const rows = wordsOf(PACKAGES).map((name, i) => `${Buffer.from(name).toString()}\tsección${i % 60}\t${i % 997}\n`);
  writeFileSync(path, rows.join(""));
}

/** For the compiler: each number that is drawn has a word. */
const FIRST = Buffer.from("ka");

/** `put` writes one record at an offset, and returns where it ends. */
function write(
  { path, megabytes, seed }: DataFile,
  put: (page: Uint8Array, from: number, random: Prng) => number,
  head = "",
): void {
  const fd = openSync(path, "w");
  const random = new Prng(seed);
  const page = new Uint8Array(PAGE_BYTES + ROOM);
  let at = append(page, 0, Buffer.from(head));
  for (let written = 0; written < megabytes * MB; at = 0) {
    const wanted = Math.min(PAGE_BYTES, megabytes * MB - written);
    while (at < wanted) at = put(page, at, random);
    for (let done = 0; done < at;) done += writeSync(fd, page, done, at - done);
    written += at;
  }
  closeSync(fd);
}

function append(page: Uint8Array, at: number, bytes: Uint8Array): number {
  for (let i = 0; i < bytes.length; i++) page[at + i] = bytes[i] ?? 0;
  return at + bytes.length;
}

function digits(page: Uint8Array, at: number, value: number): number {
  let length = 1;
  for (let rest = value; rest >= 10; rest = Math.floor(rest / 10)) length++;
  for (let i = at + length - 1, rest = value; i >= at; i--, rest = Math.floor(rest / 10)) page[i] = 48 + (rest % 10);
  return at + length;
}
