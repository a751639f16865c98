/** `althing sql` with a node that stops responding. */
import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { CANCEL_MS } from "../../client/sql/pg-session.ts";
import type { CommandContext } from "../context.ts";
import { LineReader } from "../sql/line-reader.ts";
import { sql } from "./sql.ts";

const READY = "Z\0\0\0\x05I";
const UNKNOWN = { message: expect.stringContaining("the outcome is unknown") as unknown };

/** Starts the command, and returns when its login has arrived. */
async function start(statement?: string) {
  const server = createServer((socket) => socket.on("error", () => undefined).resume());
  await once(server.listen(0, "127.0.0.1"), "listening");
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const stop = new AbortController();
  const output = { note: vi.fn(), failure: vi.fn() };
  const context = { output, env: {}, signal: stop.signal } as unknown as CommandContext;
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
  return { stop, output, ended, respond, logIn: () => respond(`R\0\0\0\x08\0\0\0\0${READY}`) };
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
