import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { userAccount } from "../../base/ledger.ts";
import { type ClientMessage, MessageReader } from "./client-messages.ts";
import { ClientStream } from "./client-stream.ts";
import { PgLoad } from "./pg-load.ts";
import { message, parse, query } from "./testing/raw-client.ts";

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

test("MessageReader does not decode a huge name", () => {
  const reader = new MessageReader();
  reader.isTrusted = true;
  reader.push(Buffer.concat([parse("select 1", "x".repeat(2_000_000)), query("select 2")]));
  expect(reader.next()).toMatchObject({ type: "invalid", error: { sqlState: "42622" }, isLast: false });
  expect(reader.next()).toEqual({ type: "query", text: "select 2" });
});

test("a long message stays charged while it is processed, even if it was read ahead", async () => {
  const [socket, load] = [new PassThrough(), new PgLoad()];
  const stream = new ClientStream(socket, load, () => undefined);
  stream.trust(userAccount("ada"));
  socket.emit("data", message("d", Buffer.alloc(4_000_000)));
  expect(stream.needsMore).toBe(false);
  expect([(await stream.next())?.type, load.received.used]).toEqual(["copy-data", 4_000_005]);
  socket.emit("data", message("c"));
  expect([(await stream.next())?.type, load.received.used]).toEqual(["copy-done", 5]);
  socket.destroy();
});
