import { expect, test } from "vitest";
import { joinFrame } from "./borrowed-frame.ts";
import { decodeStreamFrame } from "./stream-frames.ts";
import { StreamWriter } from "./stream-writer.ts";

test.each<[string, (writer: StreamWriter) => void]>([
  ["its writer", (writer) => writer.abort("too slow")],
  ["its reader", (writer) => writer.ended({ type: "aborted", reason: "the disk is full" })],
])("borrowed-frame/not-after-close: a queued frame keeps its bytes when %s aborts the stream", (_, abort) => {
  const writer = new StreamWriter(1, { mayHaveData: () => undefined, abort: () => undefined });
  const page = Uint8Array.of(1, 2, 3);
  writer.write(page);
  writer.credited(0, 100);
  const queued = writer.next(100);
  abort(writer);
  page.fill(0);
  expect(queued && decodeStreamFrame(joinFrame(queued))).toEqual({
    type: "data",
    id: 1,
    bytes: Uint8Array.of(1, 2, 3),
  });
});
