import { expect, test } from "vitest";
import { type ClientMessage, MessageReader } from "./client-messages.ts";
import { message, query } from "./testing/raw-client.ts";

test("MessageReader frees the chunks of a huge message, and not the messages before and behind it", () => {
  const [text, data] = ["x".repeat(2_000_000), Buffer.alloc(1_500_000, 7)];
  const copied = message("d", data);
  const sent = Buffer.concat([message("d", Buffer.from("ab")), query(text), copied, query(text), query("select 1")]);
  const reader = new MessageReader();
  reader.isTrusted = true;
  const [pieces, found]: [Buffer[], ClientMessage[]] = [[], []];
  for (let at = 0; at < sent.length; at += 65_536) {
    const piece = Buffer.from(sent.subarray(at, at + 65_536));
    pieces.push(piece);
    reader.push(piece);
    for (let next = reader.next(); next !== undefined; next = reader.next()) found.push(next);
  }
  const texts = found.map((one) =>
    one.type === "query" ? one.text : "bytes" in one ? Buffer.from(one.bytes).toString() : one.type,
  );
  const wanted = ["ab", text, data.toString(), text, "select 1"];
  expect(texts.map((one, i) => one === wanted[i])).toEqual(wanted.map(() => true));
  expect(pieces.filter(({ length }) => length > 0).length).toBeLessThan(4);
});
