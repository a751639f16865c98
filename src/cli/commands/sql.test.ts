/** `althing sql` with a scripted node, which may stop responding. */
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { CANCEL_MS } from "../../client/sql/pg-session.ts";
import type { CommandContext } from "../context.ts";
import { Output } from "../output.ts";
import { LineReader } from "../sql/line-reader.ts";
import { sql } from "./sql.ts";

const READY = "Z\0\0\0\x05I";
const UNKNOWN = { message: expect.stringContaining("the outcome is unknown") as unknown };

/** Starts the command, and returns when its login has arrived. */
async function start(statement?: string, printer?: Output) {
  const server = createServer((socket) => socket.on("error", () => undefined).resume());
  await once(server.listen(0, "127.0.0.1"), "listening");
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const stop = new AbortController();
  const output = { note: vi.fn(), failure: vi.fn() };
  const context = { output: printer ?? output, env: {}, signal: stop.signal } as unknown as CommandContext;
  const endpoints = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const command = statement === undefined ? [] : [{ value: statement, position: 0 }];
  const ended = sql(context, { endpoints, database: "althing", command }).catch((error: unknown) => error);
  const [socket] = (await once(server, "connection")) as [Socket];
  onTestFinished(() => {
    vi.useRealTimers();
    socket.destroy();
    server.close();
  });
  /** Returns when the next request has arrived. */
  const respond = async (bytes: string): Promise<void> => {
    socket.write(bytes);
    await once(socket, "data");
  };
  await once(socket, "data");
  return { socket, stop, output, ended, respond, logIn: () => respond(`R\0\0\0\x08\0\0\0\0${READY}`) };
}

test("a signal ends a login that gets no response", async () => {
  const { stop, ended } = await start("select 1");
  stop.abort(new Error("interrupted"));
  expect(await ended).toBe(stop.signal.reason);
});

test("a signal ends a statement that gets no response", async () => {
  const { stop, output, ended, logIn } = await start("select 1");
  await logIn();
  stop.abort();
  await vi.advanceTimersByTimeAsync(CANCEL_MS);
  await ended;
  expect(output.failure.mock.calls).toMatchObject([[UNKNOWN]]);
});

test("Ctrl-C ends the shell only if the statement gets no response", async () => {
  const lines = ["select 1;", "select 2;", "\\q"];
  const reader = { next: async () => ({ type: "line", text: lines.shift() }), addHistory: vi.fn(), close: vi.fn() };
  const open = vi.spyOn(LineReader, "open").mockResolvedValue(reader as unknown as LineReader);
  const { isTTY } = process.stdin;
  process.stdin.isTTY = true;
  onTestFinished(() => {
    process.stdin.isTTY = isTTY;
    open.mockRestore();
  });
  const { ended, logIn, respond } = await start();
  await logIn();
  const pressCtrlC = (): void => open.mock.calls[0]?.[1]();
  pressCtrlC();
  await vi.advanceTimersByTimeAsync(CANCEL_MS - 1);
  await respond(READY);
  expect(vi.getTimerCount()).toBe(0);
  pressCtrlC();
  await vi.advanceTimersByTimeAsync(CANCEL_MS);
  expect(await ended).toMatchObject({ ...UNKNOWN, exit: "unreachable" });
});

/** What the command prints if the node sends `chunks` for COPY TO STDOUT. Each character stands for one byte. */
async function copied(chunks: readonly string[], { json = false, isTTY = false } = {}): Promise<string> {
  const written: Buffer[] = [];
  const stdout = { isTTY, write: (data: string | Uint8Array) => written.push(Buffer.from(data)) };
  const printer = new Output({ json, quiet: true, env: {}, stdout, stderr: stdout });
  const { socket, ended, logIn } = await start("copy t to stdout", printer);
  await logIn();
  const message = (type: string, body: string): string => `${type}\0\0\0${String.fromCharCode(4 + body.length)}${body}`;
  const data = chunks.map((chunk) => message("d", chunk)).join("");
  socket.write(`${message("H", "\0\0\0")}${data}${message("c", "")}${message("C", "COPY 2\0")}${READY}`, "latin1");
  expect(await ended).toBe("completed");
  return Buffer.concat(written).toString("latin1");
}

test("COPY TO STDOUT prints binary data unchanged", async () => {
  const chunks = ["PGCOPY\n\xff\r\n\0", "\0\x01\x80\n", "\xff\xff"];
  expect(await copied(chunks)).toBe(chunks.join(""));
});

test("COPY TO STDOUT sends no control characters to a terminal", async () => {
  expect(await copied(["a\u001b]0;b\n"], { isTTY: true })).not.toContain("\u001b");
});

test.each([
  [["1\ta\n", "2\tb\n"], { data: "1\ta\n2\tb\n" }],
  [["\0", "\xff\xff"], { dataBase64: "AP//" }],
])("COPY TO STDOUT prints its data with --json: %j", async (chunks, fields) => {
  expect(JSON.parse(await copied(chunks, { json: true }))).toEqual({ tag: "COPY 2", ...fields });
});
