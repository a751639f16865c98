/** Clients with a single-byte encoding receive the same bytes as from PostgreSQL. */
import { connect, type Socket } from "node:net";
import { expect, test } from "vitest";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { encodingNumbers } from "../../sql/values/client-encodings.ts";
import { query, startup, TestPort } from "./testing/raw-client.ts";
import { ServerPair } from "./testing/server-pair.ts";

/** Here a string has one character for each byte. */
const int32 = (value: number): string => String.fromCharCode(...[24, 16, 8, 0].map((bits) => (value >> bits) & 0xff));
const sized = (bytes: string): string => int32(bytes.length) + bytes;
const message = (type: string, body = ""): string => type + int32(body.length + 4) + body;
const simple = (sql: string): string => message("Q", `${sql}\0`);

const call = (sql: string, format: 0 | 1, value: string): string =>
  message("P", `\0${sql}\0\0\0`) +
  message(
    "B",
    `\0\0\0\x01\0${String.fromCharCode(format)}\0\x01${sized(value)}\0\x01\0${String.fromCharCode(format)}`,
  ) +
  message("E", `\0${int32(0)}`) +
  message("S");

/** Returns the rows, the column names, the messages of notices and the codes of errors, up to ReadyForQuery. */
function exchange(socket: Socket, sent: string | Uint8Array): Promise<readonly string[]> {
  const { promise, resolve } = Promise.withResolvers<readonly string[]>();
  const parts = { T: /^..([^\0]*)/s, E: /\0C(\w+)/, N: /\0M([^\0]*)/, D: /(.*)/s, d: /(.*)/s };
  const found: string[] = [];
  let pending = Buffer.alloc(0);
  socket.removeAllListeners("data").on("data", (chunk: Buffer) => {
    pending = Buffer.concat([pending, chunk]);
    while (pending.length >= 5 && pending.length > pending.readInt32BE(1)) {
      const text = pending.toString("latin1", 0, 1 + pending.readInt32BE(1));
      pending = pending.subarray(text.length);
      if (text.startsWith("Z")) resolve(found);
      for (const [type, part] of Object.entries(parts))
        if (text.startsWith(type)) found.push(type + part.exec(text.slice(5))?.[1]);
    }
  });
  socket.write(typeof sent === "string" ? Buffer.from(sent, "latin1") : sent);
  return promise;
}

const ARRAY = [1, 1, 25, 2, 1].map(int32).join("") + sized("é\x80") + int32(-1);
const EXCHANGES = [
  simple(`select 'é\x80' as "ñ", length('é\x80'), ascii('\x80'), upper('é' collate "en-x-icu")`),
  simple("select chr(20013)"),
  simple("select '\x81'"),
  simple("do $$ begin raise notice 'é%', chr(8364); end $$"),
  simple("select length(v), v from repeat('é', 3000000) v"),
  simple(`select length('${"é".repeat(1_100_000)}')`),
  call("select $1::text, ascii($1)", 0, "\x80é"),
  call("select length($1)", 0, "é".repeat(1_100_000)),
  call("select $1::text, ascii($1), to_jsonb($1), row($1::text, 1), convert_to($1, 'UTF8')", 1, "\x80é"),
  call("select $1::text[], ascii(($1::text[])[1])", 1, ARRAY),
  call("select $1::bytea", 1, "\x81é"),
  simple("create temp table t (v text)"),
  simple("copy t from stdin") + message("d", "\x80é\n") + message("c"),
  simple("copy (select v, ascii(v) from t) to stdout; copy t to stdout (encoding 'UTF8')"),
  simple("copy t from stdin (format binary)") +
    message("d", `PGCOPY\n\xff\r\n\0${int32(0)}${int32(0)}\0\x01${sized("é\x80")}\xff\xff`) +
    message("c"),
  simple("copy (select v, ascii(v), array[v], null from t) to stdout (format binary)"),
  simple("copy (select chr(20013)) to stdout (format binary)"),
  simple("set client_encoding = 'iso-8859-15'; select v, pg_client_encoding() from t"),
  simple("begin; set local client_encoding = 'UTF8'; table t; commit; table t"),
  simple("reset client_encoding; table t"),
  // Without a Sync in between, the second statement is already in the new encoding.
  call("select set_config('client_encoding', $1, false)", 0, "KOI8R").slice(0, -message("S").length) +
    call("select ascii('é'), ascii($1)", 0, "é"),
];

whenInstalled(postgresBinDirectory !== undefined, "client encodings (PostgreSQL 17)", () => {
  test("statements, parameters, rows, notices and COPY in WIN1252", async () => {
    await using port = new TestPort();
    const control = new URL((await sharedPostgres()).url);
    const sockets = [connect(await port.address()), connect({ host: control.hostname, port: Number(control.port) })];
    const logins = ["althing", "postgres"].map((database) =>
      startup({ user: "althing", database, client_encoding: "WIN1252" }),
    );
    await Promise.all(sockets.map((socket, i) => exchange(socket, logins[i] ?? "")));
    for (const sent of EXCHANGES) {
      const [own, expected] = await Promise.all(sockets.map((socket) => exchange(socket, sent)));
      expect.soft(own, sent.slice(0, 80)).toEqual(expected);
    }
    for (const socket of sockets) socket.destroy();
  });

  test("each byte of each encoding", async () => {
    await using pair = await ServerPair.open();
    await pair.prepare(`create function point_of(byte int, encoding name) returns int language plpgsql as $$
      declare own text;
      begin
        own := convert_from(set_byte('a', 0, byte), encoding);
        return ascii(own) * 1000 + get_byte(convert_to(own, encoding), 0);
      exception when untranslatable_character then return null; end $$`);
    for (const [name, number] of [...encodingNumbers].slice(2)) {
      const names = `pg_encoding_to_char(${number}), pg_char_to_encoding('${name}')`;
      const { althing, postgres } = await pair.send(
        query(`select g, point_of(g, '${name}'), ${names} from generate_series(127, 255) g`),
      );
      expect(postgres).toContain("SELECT 129");
      expect.soft(althing.split("\n"), name).toEqual(postgres.split("\n"));
    }
  });
});
