/** One JSON value per line. Blank lines are skipped. */
import { messageOf } from "../../base/errors.ts";
import { LineReader } from "./line-reader.ts";
import type { Range, RecordReader, RecordSink } from "./record-reader.ts";
import type { Encoding } from "./transcode.ts";

export function jsonLinesReader(
  range: Range,
  recordBytesMax: number,
  sink: RecordSink<unknown>,
  encoding: Encoding = "utf-8",
): RecordReader {
  return new LineReader(
    range,
    recordBytesMax,
    {
      bad: (reason, raw) => sink.bad(reason, raw),
      record(line) {
        let value: unknown;
        try {
          value = JSON.parse(line);
        } catch (error) {
          if (line.trim() !== "") sink.bad(messageOf(error), line);
          return;
        }
        sink.record(value);
      },
    },
    { encoding },
  );
}
