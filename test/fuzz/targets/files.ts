/** The files that jobs and COPY read: Parquet, CSV, JSON Lines and bzip2. */
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import type { Prng } from "../../../src/base/prng.ts";
import { unpackBzip2 } from "../../../src/formats/bzip2.ts";
import { parquetCodecs } from "../../../src/formats/parquet/parquet.ts";
import { fileOf, opened, sampleColumns, sampleRows } from "../../../src/formats/testing/parquet-files.ts";
import { type Encoding, encodings } from "../../../src/formats/text/encoding.ts";
import { type RecordReader, type RecordSink, WHOLE_FILE } from "../../../src/formats/text/record-reader.ts";
import { csv } from "../../../src/mapreduce/formats/csv.ts";
import { jsonl } from "../../../src/mapreduce/formats/jsonl.ts";
import { mutateBytes, mutateText } from "../lib/mutate.ts";
import { outcomeOfParser, type Probe, type Target } from "../lib/target.ts";

/** A target whose inputs are mutations of `samples`. `read` may reject them only with a `FormatError`. */
function fileTarget(
  probe: Probe,
  samples: readonly Uint8Array[],
  read: (bytes: Uint8Array) => Promise<unknown>,
): Awaited<ReturnType<Target>> {
  return {
    run: (random) => {
      const sample = random.pick(samples);
      const bytes = random.chance(0.08) ? sample : mutateBytes(random, sample);
      probe.sending(bytes);
      return outcomeOfParser(["JOB_FAILED"], () => read(bytes));
    },
    check: async () => {
      await read(samples[0] ?? new Uint8Array(0));
    },
    close: () => Promise.resolve(),
  };
}

/** Files with the encodings and types that our writer does not use. */
async function duckDbFiles(): Promise<readonly Uint8Array[]> {
  const { DuckDBInstance } = await import("@duckdb/node-api");
  const instance = await DuckDBInstance.create(":memory:", { threads: "1" });
  const connection = await instance.connect();
  const directory = await mkdtemp(join(tmpdir(), "althing-fuzz-"));
  const path = join(directory, "sample.parquet");
  const selections = [
    "i::int a, i * 1000003 b, i / 7 c, 'é' || i d, nullif(i % 3, 0)::utinyint e, i % 2 = 0 f",
    "[[i, null], []] a, {'x': 'a' || i % 2, 'y': map([i], [i / 2])} b, (i / 8)::decimal(20, 3) c",
    "make_timestamp(i * 99999999)::timestamp_ns a, date '2000-01-01' + i::int b, time '01:02:03' c, i::ubigint d",
  ];
  const files: Uint8Array[] = [];
  for (const selection of selections) {
    for (const options of ["v2, compression uncompressed", "v1, compression uncompressed", "v2, compression lz4_raw"]) {
      await connection.run(`copy (select ${selection} from range(40) t(i)) to '${path}' (parquet_version ${options})`);
      files.push(await readFile(path));
    }
  }
  connection.closeSync();
  instance.closeSync();
  await rm(directory, { recursive: true });
  return files;
}

let parquetFiles: readonly Uint8Array[] | undefined;
/** A small file may have any number of rows. */
const ROWS_MAX = 100_000;

export const parquet: Target = async (probe) => {
  const rows = sampleRows(12);
  parquetFiles ??= [
    ...parquetCodecs.map((codec) => fileOf(sampleColumns, rows, { codec })),
    ...sampleColumns.map((column, i) =>
      fileOf(
        [column],
        rows.map((row) => [row[i]]),
        { codec: i % 3 === 0 ? "snappy" : "none" },
      ),
    ),
    ...(await duckDbFiles()),
  ];
  return fileTarget(probe, parquetFiles, async (bytes) => {
    const file = await opened(bytes, { memoryBytes: 64 * 1024 * 1024 });
    const names = file.columns.map(({ name }) => name);
    let count = 0;
    for (const group of file.rowGroups.keys()) {
      for (const { name, type } of file.columns)
        file.mayMatch(group, [{ column: name, operator: "<", value: /int|float|double/.test(type.type) ? 1 : "1" }]);
      for await (const { rowCount } of file.read(group, names)) if ((count += rowCount) > ROWS_MAX) return;
    }
  });
};

/** Output of `bzip2`: lines of text, and long runs. */
const streams = [
  "QlpoMTFBWSZTWSidMt8AAGlbFHwQQAB/4AAQIACACAgAIACIElQP9VAB6gCRVP/VEmQDI07hDEslt1+CoKqoKqsVXKqqvQIZ9aaaOPec3pjHwXcXgXsLsLtvrrqqsgqyCrIKqoqKiorwBDiEM0pS2WyQttpbYQsCfQIcgQ5Ah/F3JFOFCQKJ0y3w",
  "QlpoMTFBWSZTWYARFWEAAAXBCMAAMAAAAIAIIAAwzQCaqMaWfpXig3aQZThdyRThQkIARFWE",
].map((base64) => Buffer.from(base64, "base64"));

/** bzip2/checked-blocks */
export const bzip2: Target = (probe) =>
  Promise.resolve(
    fileTarget(probe, [...streams, Buffer.concat(streams)], async (bytes) => {
      for await (const _ of unpackBzip2("sample.bz2", Readable.from([bytes.subarray(0, 50), bytes.subarray(50)])));
    }),
  );

const CSV = '\ufeffid,name,name,__proto__\r\n1,"Zoë ""Z""",,"a,b"\r\n\r\n2,"two\nlines","",😀\n3,a,b,c';
const JSONL = '{"id":1,"a":[1.5e3,null,{"__proto__":"é\\u00e9\\n"}]}\r\n\n"😀"\n12345678901234567890\n[true]';

const exact = (_: string, value: unknown): unknown => (typeof value === "bigint" ? `${value}n` : value);

function recordsOf(open: (sink: RecordSink<unknown>) => RecordReader, pieces: readonly Uint8Array[]): string[] {
  const records: string[] = [];
  // An oversized row counts once for each line of the part that was retained.
  const bad = (): unknown => records.at(-1) === "bad" || records.push("bad");
  const reader = open({ record: (one) => records.push(JSON.stringify(one, exact)), bad });
  for (const piece of pieces) if (!reader.push(piece)) break;
  reader.end();
  return records;
}

function readerOf(random: Prng, isCsv: boolean, encoding: Encoding): Parameters<typeof recordsOf>[0] {
  const options = { path: "sample", head: new Uint8Array(0), recordBytesMax: random.pick([30, 100_000, 100_000]) };
  const separator = random.pick([{}, { separator: "," }, { separator: encoding.startsWith("utf") ? "ë" : ";" }]);
  const flags = { header: random.chance(0.5), raw: random.chance(0.3), quotedNewlines: random.chance(0.7) };
  const { format } = isCsv ? csv([], { ...flags, ...separator, encoding }) : jsonl([], { encoding });
  return (sink) => format.open(WHOLE_FILE, sink, options);
}

/** The records must also be the same for any division of the file into pieces. */
export const text: Target = (probe) =>
  Promise.resolve({
    run: async (random) => {
      const isCsv = random.chance(0.6);
      const encoding = random.chance(0.7) ? "utf-8" : random.pick(encodings);
      const valid = Buffer.from(
        mutateText(random, isCsv ? CSV : JSONL),
        encoding.startsWith("utf-16") ? "utf16le" : "utf8",
      );
      if (encoding === "utf-16be") valid.swap16();
      const bytes = random.chance(0.4) ? mutateBytes(random, valid) : valid;
      const open = readerOf(random, isCsv, encoding);
      const size = random.between(1, 20);
      const pieces = Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) =>
        bytes.subarray(i * size, (i + 1) * size),
      );
      probe.sending(Buffer.concat([Buffer.from(`${encoding} in pieces of ${size}: `), bytes]));
      let records: readonly string[] = [];
      const outcome = await outcomeOfParser(["JOB_FAILED"], () => {
        records = recordsOf(open, [bytes]);
        const other = recordsOf(open, pieces);
        if (other.join() !== records.join())
          throw new Error(`the records depend on the pieces: ${records.join()} or ${other.join()}`);
      });
      return {
        ...outcome,
        name: `${isCsv ? "CSV" : "JSONL"} ${encoding} ${records.includes("bad") ? "bad records" : outcome.name}`,
        isAccepted: outcome.isAccepted && !records.includes("bad"),
      };
    },
    check: () => {
      const records = recordsOf(
        (sink) => jsonl().format.open(WHOLE_FILE, sink, { path: "", head: new Uint8Array(0), recordBytesMax: 1_000 }),
        [Buffer.from("[1]\n")],
      );
      return records.join() === "[1]" ? Promise.resolve() : Promise.reject(new Error(`read ${records.join()}`));
    },
    close: () => Promise.resolve(),
  });
