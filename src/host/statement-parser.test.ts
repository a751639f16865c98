import { describe, expect, test } from "vitest";
import { openStatements } from "../sql/syntax/packed-statements.ts";
import { ThreadStatementParser } from "./statement-parser.ts";

const { signal } = new AbortController();
/** A good part of a second of parsing, and a tree of some sixty megabytes. */
const long = `select ${"1,".repeat(200_000)}1`;

describe("ThreadStatementParser", () => {
  test("parses, and answers PostgreSQL's errors with their positions", async () => {
    const parser = new ThreadStatementParser();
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

  test("gives up a text alone, whether it runs or waits (Q1)", async () => {
    const parser = new ThreadStatementParser();
    const [running, waiting] = [new AbortController(), new AbortController()];
    const answers = [parser.parse(long, running.signal), parser.parse("select 1", waiting.signal)];
    const last = parser.parse("select 1", signal);
    waiting.abort();
    running.abort();
    for (const answer of answers) await expect(answer).rejects.toMatchObject({ sqlState: "57014" });
    expect((await last).firsts).toHaveLength(1);
  });

  test("ends a thread that hangs, and replaces one that has died (Q1, Q2)", async () => {
    const impatient = new ThreadStatementParser({ parseMs: 1 });
    await expect(impatient.parse(long, signal)).rejects.toMatchObject({ sqlState: "57014" });
    const small = new ThreadStatementParser({ heapMbMax: 24 });
    const answers = [small.parse(long, signal), small.parse("select 1", signal)];
    await expect(answers[0]).rejects.toMatchObject({ sqlState: "53200" });
    expect((await answers[1])?.firsts).toHaveLength(1);
  });
});
