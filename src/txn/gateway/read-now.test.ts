import { describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { EVERY_KEY, type KeyRange } from "../../keyspace/key-range.ts";
import type { PlainRead, PlainWrite, ReadResponse } from "../transaction-service.ts";

const put = (key: string, value: string | undefined): PlainWrite => ({
  key: utf8(key),
  value: value === undefined ? undefined : utf8(value),
});
const read = (...keys: readonly string[]): PlainRead => ({ type: "read", keys: keys.map(utf8) });

function textOf(response: ReadResponse | undefined): string {
  if (response === undefined) return "ask";
  if (response.type === "values")
    return response.values.map((value) => (value === undefined ? "" : fromUtf8(value))).join();
  const pages = response.type === "rows" ? [response] : response.pages;
  return pages.flatMap((page) => page?.rows.map(([key]) => fromUtf8(key))).join();
}

async function filled(splits: readonly string[], keys: string, pageRowsMax?: number): Promise<MemoryCluster> {
  const cluster = new MemoryCluster(splits, pageRowsMax === undefined ? {} : { transaction: { pageRowsMax } });
  const writes = keys.split("").map((key) => put(key, key.toUpperCase()));
  expect((await cluster.until(cluster.gateway.begin({ level: "read-committed" }).commit(writes))).type).toBe(
    "committed",
  );
  await cluster.link.clock.advance(50); // intents are removed after the client has its response
  return cluster;
}

describe("Gateway.readNow()", () => {
  it("read-now/timestamp-first: reads several tablets at one timestamp, without a message", async () => {
    const cluster = await filled(["m"], "az");
    const sent = cluster.link.sent.length;
    expect(textOf(cluster.gateway.readNow(read("a", "b", "z")))).toBe("A,,Z");
    expect(textOf(cluster.gateway.readNow(read()))).toBe("");
    expect(cluster.link.sent).toHaveLength(sent);
  });

  it("read-now/timestamp-first: nothing is written at or below the timestamp of the read afterwards", async () => {
    const cluster = await filled([], "a");
    const early = cluster.gateway.begin({ level: "read-committed" });
    await cluster.until(early.run([], { type: "read", keys: [utf8("b")] }));
    const response = cluster.gateway.readNow(read("a"));
    const outcome = await cluster.until(early.commit([put("a", "new")]));
    expect(outcome).toMatchObject({ type: "committed" });
    expect(outcome.type === "committed" && response !== undefined && outcome.at > response.at).toBe(true);
    expect(textOf(cluster.gateway.readNow({ ...read("a"), at: response?.at }))).toBe("A");
  });

  it("leaves reads to transactions while a transaction writes the key, or another process has to be called", async () => {
    const cluster = await filled([], "a");
    const commit = cluster.gateway.begin({ level: "read-committed" }).commit([put("a", "new")]);
    // A read between the commit's timestamp and its arrival at the tablet would make it begin again.
    for (let i = 0; i < 200 && cluster.link.busy === 0; i++) await Promise.resolve();
    expect(textOf(cluster.gateway.readNow(read("a")))).toBe("ask");
    expect((await cluster.until(commit)).type).toBe("committed");
    expect(textOf(cluster.gateway.readNow(read("a")))).toBe("new");
    cluster.link.readsNow = false;
    expect(textOf(cluster.gateway.readNow(read("a")))).toBe("ask");
  });

  it("scans in both directions, whatever the tablets and their pages are", async () => {
    for (const [splits, pageRowsMax] of [
      [[], undefined],
      [["c"], 2],
      [["b", "c", "f"], 1],
    ] as const) {
      const cluster = await filled(splits, "abcdefg", pageRowsMax);
      for (const reverse of [false, true]) {
        for (const limit of [1, 2, 3, 100]) {
          let found = "";
          let rest: KeyRange | undefined = EVERY_KEY;
          while (rest !== undefined) {
            const response: ReadResponse | undefined = cluster.gateway.readNow({
              type: "scan",
              range: rest,
              reverse,
              limit,
            });
            expect(response?.type).toBe("rows");
            found += textOf(response).replaceAll(",", "");
            rest = response?.type === "rows" ? response.rest : undefined;
          }
          expect(found, `${splits.join()} ${limit} ${reverse}`).toBe(reverse ? "gfedcba" : "abcdefg");
        }
      }
    }
  });

  it("gateway/bounded-scans: a turn ends after some thousand rows", async () => {
    const cluster = await filled([], "abcdefg");
    const scan = (): string =>
      textOf(cluster.gateway.readNow({ type: "scan", range: EVERY_KEY, reverse: false, limit: 9 }));
    for (let i = 0; i < 600; i++) scan();
    expect(scan()).toBe("ask");
    expect(textOf(cluster.gateway.readNow(read("a")))).toBe("A");
    await cluster.link.clock.advance(1);
    expect(scan()).toBe("a,b,c,d,e,f,g");
  });
});
