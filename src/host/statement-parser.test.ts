// @slow
import { ChildProcess } from "node:child_process";
import { describe, expect, test, vi } from "vitest";
import { openStatements } from "../sql/syntax/packed-statements.ts";
import { ChildStatementParser } from "./statement-parser.ts";

const { signal } = new AbortController();
/** A good part of a second of parsing, and a tree of some sixty megabytes. */
const long = `select ${"1,".repeat(200_000)}1`;

describe("ChildStatementParser", () => {
  test("parses, and returns PostgreSQL's errors with their positions", async () => {
    const parser = new ChildStatementParser();
    const text = "select 1; select 2";
    expect(openStatements(await parser.parse(text, signal), text).count).toBe(2);
    await expect(parser.parse("select 'é' a b c", signal)).rejects.toMatchObject({
      sqlState: "42601",
      fields: { position: 14 },
    });
    const nested = `select ${"(".repeat(100_000)}1${")".repeat(100_000)}`;
    await expect(parser.parse(nested, signal)).rejects.toMatchObject({ sqlState: "42601" });
    expect(openStatements(await parser.parse("select 1", signal), "select 1").count).toBe(1);
  });

  test("cancels only one SQL text, whether it runs or waits (parser-process/isolated-failure)", async () => {
    const parser = new ChildStatementParser();
    const [running, waiting] = [new AbortController(), new AbortController()];
    const answers = [parser.parse(long, running.signal), parser.parse("select 1", waiting.signal)];
    const last = parser.parse("select 1", signal);
    waiting.abort();
    running.abort();
    for (const answer of answers) await expect(answer).rejects.toMatchObject({ sqlState: "57014" });
    expect((await last).firstChunks).toHaveLength(1);
  });

  test("ends its process after a huge text, and when it is closed (parser-process/bounded-memory)", async () => {
    using kill = vi.spyOn(ChildProcess.prototype, "kill");
    const parser = new ChildStatementParser();
    await parser.parse("select 1", signal);
    expect(kill).not.toHaveBeenCalled();
    const answers = [parser.parse(`select '${"x".repeat(5e6)}'`, signal), parser.parse("select 1", signal)];
    for (const answer of answers) expect((await answer).firstChunks).toHaveLength(1);
    expect(kill).toHaveBeenCalledOnce();
    const last = parser.parse(long, signal);
    await Promise.all([parser.close(), expect(last).rejects.toMatchObject({ sqlState: "57P01" })]);
    expect(kill.mock.contexts.at(-1)).toMatchObject({ signalCode: "SIGKILL" });
  });

  test("ends a process that hangs, and replaces one that has died (parser-process/isolated-failure, parser-process/bounded-memory)", async () => {
    const impatient = new ChildStatementParser({ parseMs: 1 });
    await expect(impatient.parse(long, signal)).rejects.toMatchObject({ sqlState: "57014" });
    const small = new ChildStatementParser({ heapMbMax: 24 });
    const answers = [small.parse(long, signal), small.parse("select 1", signal)];
    await expect(answers[0]).rejects.toMatchObject({ sqlState: "53200" });
    expect((await answers[1])?.firstChunks).toHaveLength(1);
  });
});
