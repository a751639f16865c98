/** Transactions that share a commit. On whole nodes: `test/sim/shared-commits.test.ts`. */
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { defaultCoordinatorOptions } from "../gateway/coordinator.ts";
import { Gateway } from "../gateway/gateway.ts";
import { type LocalFault, MemoryLink } from "../testing/memory-link.ts";
import type { PlainTransaction, PlainTransactionOptions, TransactionOutcome } from "../transaction-service.ts";

type Commit = readonly [transaction: PlainTransaction, keys: string];

/** Each key is one letter. Those from a, from m and from t on are in three tablets. */
function rig() {
  const link = new MemoryLink(["m", "t"]);
  link.startRecovery();
  const transaction = { commit: { ...defaultCoordinatorOptions, form: "staged" } } as const;
  const gateway = new Gateway({ process: 1, link, timestamps: link, clock: link.clock, transaction });
  const keysOf = (keys: string): Uint8Array[] => keys.split("").map((key) => utf8(key));
  const begin = (options: Partial<PlainTransactionOptions> = {}) =>
    gateway.begin({ level: "serializable", ...options });
  const reading = async (keys: string): Promise<PlainTransaction> => {
    const reader = begin();
    await link.until(reader.run([], { type: "read", keys: keysOf(keys) }));
    return reader;
  };
  const start = ([writer, keys]: Commit): Promise<TransactionOutcome> =>
    writer.commit(keysOf(keys).map((key) => ({ key, value: utf8(keys) })));
  /** The first commit of an iteration does not wait, so one precedes these. */
  const startTogether = (...commits: readonly Commit[]): Promise<TransactionOutcome[]> => {
    void start([begin(), "sz"]);
    return Promise.all(commits.map(start));
  };
  /** The outcomes. For a commit, the number of the first one with its timestamp. */
  const together = async (...commits: readonly Commit[]): Promise<(number | string)[]> => {
    const outcomes = await link.until(startTogether(...commits));
    const times = outcomes.map((outcome) => (outcome.type === "committed" ? outcome.at : outcome.type));
    await link.clock.advance(200);
    return times.map((time) => (typeof time === "string" ? time : times.indexOf(time)));
  };
  const read = async (keys: string): Promise<(string | undefined)[]> => {
    const reader = begin();
    const result = await link.until(reader.run([], { type: "read", keys: keysOf(keys) }));
    reader.abort();
    return result.type === "values" ? result.values.map((value) => value && fromUtf8(value)) : [];
  };
  /** Applies to the first prepare with several writes. */
  const inject = (fault: () => LocalFault): void => {
    link.onLocalCommit = (command) => {
      if (command.type !== "prepare" || command.work.writes.length < 2) return undefined;
      link.onLocalCommit = () => undefined;
      return fault();
    };
  };
  return { link, gateway, begin, reading, start, startTogether, together, read, inject };
}

test("concurrent transactions share their commands, and each counts as one commit", async () => {
  const { link, gateway, begin, reading, together, read } = rig();
  expect(await together([begin(), "cm"], [await reading("bo"), "bo"], [begin(), "an"])).toEqual([0, 0, 0]);
  expect([link.localCommits, gateway.outcomes.committed, gateway.open, link.busy]).toEqual([8, 4, 0, 0]);
  expect(await read("abcmno")).toEqual(["an", "bo", "cm", "cm", "an", "bo"]);
});

test("shared-commit/each-checked: one whose read has changed fails alone", async () => {
  const { begin, reading, together, read } = rig();
  const outdated = await reading("d");
  await together([begin(), "d"]);
  expect(await together([begin(), "am"], [outdated, "bn"], [begin(), "co"])).toEqual([0, "retry", 0]);
  expect(await read("abc")).toEqual(["am", undefined, "co"]);
});

test("shared-commit/each-checked: one that holds a lock commits alone, and releases it", async () => {
  const { link, begin, together } = rig();
  const holder = begin();
  await link.until(holder.run([], { type: "lock", keys: [utf8("d")], strength: "update" }));
  expect(await together([begin(), "am"], [holder, "bn"], [begin(), "co"])).toEqual([0, 1, 0]);
  expect(link.busy).toBe(0);
});

test("shared-commit/independent: one that depends on an earlier member is not a member", async () => {
  const { link, begin, reading, together } = rig();
  const second = async (first: Commit, other: Commit): Promise<unknown> => (await together(first, other))[1];
  expect(await second([begin(), "am"], [begin(), "an"])).not.toBe(0);
  expect(await second([begin(), "am"], [await reading("a"), "bn"])).toBe("retry");
  expect(await second([await reading("b"), "am"], [begin(), "bn"])).not.toBe(0);
  const scanner = begin();
  const range = { from: utf8("c"), to: utf8("f") };
  await link.until(scanner.run([], { type: "scan", range, reverse: false, limit: 10 }));
  expect(await second([begin(), "dm"], [scanner, "bn"])).toBe("retry");
});

test("shared-commit/same-tablets: only those with the same tablets share a commit", async () => {
  const { begin, together } = rig();
  const commits = ["am", "bt", "cnu", "do", "ev"].map((keys): Commit => [begin(), keys]);
  expect(await together(...commits)).toEqual([0, 1, 2, 0, 1]);
});

test("one that needs its own timestamp has it", async () => {
  const { begin, together } = rig();
  expect(await together([begin(), "am"], [begin({ hasOwnTimestamp: true }), "bn"], [begin(), "co"])).toEqual([0, 1, 0]);
});

test("shared-commit/one-attempt: after a failed prepare, the reads of each member are validated again", async () => {
  const { begin, reading, start, together, read, inject } = rig();
  inject(() => {
    queueMicrotask(() => void start([begin(), "d"]));
    return "rejected";
  });
  expect(await together([await reading("d"), "am"], [begin(), "bn"])).toEqual(["retry", 1]);
  expect(await read("amb")).toEqual([undefined, undefined, "bn"]);
});

test("the members commit with the carrier if the response to a prepare is lost", async () => {
  const { link, gateway, begin, together, read, inject } = rig();
  inject(() => "lost-response");
  expect(await together([begin(), "am"], [begin(), "bn"])).toEqual([0, 0]);
  expect([gateway.open, link.busy, await read("an")]).toEqual([0, 0, ["am", "bn"]]);
});

test("shared-commit/one-attempt: an unknown outcome of the carrier is that of its members", async () => {
  const { link, begin, together, inject } = rig();
  inject(() => {
    link.send = () => () => undefined;
    return "lost-response";
  });
  expect(await together([begin(), "am"], [begin(), "bn"])).toEqual(["unknown", "unknown"]);
});

test("a member that stops waiting does not affect the others", async () => {
  const { link, begin, startTogether, inject } = rig();
  const [early, late] = [begin(), begin()];
  inject(() => {
    queueMicrotask(() => late.abort());
    return undefined;
  });
  const outcomes = startTogether([early, "am"], [late, "bn"], [begin(), "co"]);
  early.abort();
  expect((await link.until(outcomes)).map(({ type }) => type)).toEqual(["unknown", "unknown", "committed"]);
});
