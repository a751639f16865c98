/**
 * paxos/acceptor-trim and paxos/stop-entry-keeps-state as pure functions: which slots acceptors may drop, and which
 * configurations may follow.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { type LogIndex, logIndex, nodeId, term } from "../../base/ids.ts";
import { type Configuration, configurationQuorums, type Member } from "../contract/configuration.ts";
import { acceptorTrimIndex, hasSameVoting, isStateRetained, type RecoverableChosen } from "./acceptor-trim.ts";
import type { OfferStart } from "./messages.ts";
import { Offers } from "./offers.ts";

const member = (id: number, parts: Partial<Member> = {}): Member => ({
  id: nodeId(id),
  incarnation: 2,
  role: "voter",
  promote: false,
  name: `n${id}`,
  address: `n${id}:1`,
  clientUrls: [],
  ...parts,
});
/** Each letter is a member. `F`: with a state, `A`: an acceptor, `f` and `a`: the same without a vote. */
const group = (kinds: string): Configuration => ({
  members: Array.from(kinds).map((kind, i) =>
    member(i + 1, {
      ...(kind.toUpperCase() === "A" ? { acceptor: true } : {}),
      ...(kind === kind.toLowerCase() ? { role: "learner" } : {}),
    }),
  ),
  outgoing: [],
});
const holding =
  (...indexes: readonly number[]): RecoverableChosen =>
  (id) =>
    logIndex(indexes[id - 1] ?? 0);

function trimIndex(configuration: Configuration, holds: RecoverableChosen): number | undefined {
  const verdict = configurationQuorums(configuration);
  if (verdict.type === "rejected") throw new Error(verdict.fault.why);
  return acceptorTrimIndex(verdict.system, configuration, holds);
}

describe("acceptorTrimIndex()", () => {
  test.each([
    ["FFA", [9, 5, 0], 5], // each full voter may be in a majority with only the acceptor
    ["FFA", [9, 0, 0], undefined],
    ["FFA", [9, 9, 3], 9],
    ["FFA", [0, 0, 9], undefined],
    ["FFFAA", [9, 7, 5, 9, 9], 5],
    ["FFFA", [9, 7, 5, 9], 7], // a majority has three of four, so two full voters
    ["FA", [9, 0], 9],
    ["FFFa", [9, 7, 5, 9], 7],
    ["Ffa", [9, 0, 0], 9],
  ] as const)("%s, holding %j: %s", (kinds, indexes, upTo) => {
    expect(trimIndex(group(kinds), holding(...indexes))).toBe(upTo);
  });

  test("does not count a voter without a recorded data directory", () => {
    const { members } = group("FFA");
    const loose = members.map((m) => (m.id === 2 ? { ...m, incarnation: 0 } : m));
    expect(trimIndex({ members: loose, outgoing: [] }, holding(9, 9, 0))).toBeUndefined();
  });

  test("is the highest index that a full voter in every phase-1 quorum holds", async () => {
    const kinds = fc.constantFrom("FFA", "FFFAA", "FFFFAAA", "FFFA", "FFFFA", "FA");
    await fc.assert(
      fc.property(kinds, fc.array(fc.nat(6), { minLength: 7, maxLength: 7 }), (text, indexes) => {
        const configuration = group(text);
        const upTo = trimIndex(configuration, holding(...indexes)) ?? 0;
        const full = (index: number): readonly number[] =>
          Array.from(text).flatMap((kind, i) => (kind === "F" && (indexes[i] ?? 0) >= index ? [i] : []));
        const isMet = (index: number): boolean => {
          const enough = Math.floor(text.length / 2) + 1;
          for (let mask = 0; mask < 1 << text.length; mask++) {
            const members = Array.from(text).flatMap((_, i) => ((mask & (1 << i)) === 0 ? [] : [i]));
            if (members.length >= enough && !members.some((i) => full(index).includes(i))) return false;
          }
          return true;
        };
        expect(upTo === 0 || isMet(upTo)).toBe(true);
        expect(Math.max(...indexes) > upTo && isMet(upTo + 1)).toBe(false);
      }),
    );
  });
});

describe("isStateKept()", () => {
  const kept = (now: string, next: string, indexes: readonly number[]): boolean =>
    isStateRetained(group(now), group(next), logIndex(9), holding(...indexes));

  test.each([
    ["FFA", "FfA", [9, 0, 0], true], // the remaining full voter is in every quorum
    ["FfA", "FFA", [9, 9, 0], true],
    ["FfA", "FFA", [9, 8, 0], false], // nodes 2 and 3 would be a majority without the state
    ["FFFAA", "fFFAA", [0, 9, 0, 0, 0], true], // the missing voters could be in old majorities too
    ["FFFAa", "FFFAA", [9, 9, 0, 0, 0], false], // nodes 3, 4 and 5 would be a new majority without the state
    ["FFFAa", "FFFAA", [9, 9, 9, 0, 0], true],
    ["FAf", "FAF", [9, 0, 0], false],
  ] as const)("from %s to %s, holding %j of 9: %s", (now, next, indexes, isKept) => {
    expect(kept(now, next, indexes)).toBe(isKept);
  });

  test("is false if the next configuration has no safe quorums", () => {
    expect(kept("FFA", "FfAAA", [9, 9, 9])).toBe(false);
  });

  test("a voter with a new data directory does not count as the old one", () => {
    const now = group("FFFAA");
    const members = now.members.map((m) => (m.id === 3 ? { ...m, incarnation: 7 } : m));
    const same = { ...now, members: now.members.map((m) => (m.id === 1 ? { ...m, address: "elsewhere:1" } : m)) };
    expect(isStateRetained(now, same, logIndex(9), holding(9, 9))).toBe(true);
    expect(isStateRetained(now, { ...now, members }, logIndex(9), holding(9, 9))).toBe(false);
  });
});

test("hasSameVoting() compares voters, acceptors and quorums, and nothing else", () => {
  expect(hasSameVoting(group("FFA"), group("FFAf"))).toBe(true);
  expect(hasSameVoting(group("FFA"), group("FFF"))).toBe(false);
  expect(hasSameVoting(group("FFA"), group("FfA"))).toBe(false);
  expect(hasSameVoting(group("FFA"), { ...group("FFA"), quorums: { type: "sizes", phase1: 2, phase2: 2 } })).toBe(
    false,
  );
});

describe("Offers", () => {
  const offer = (index: number, parts: Partial<OfferStart> = {}, kinds = "FFA"): OfferStart => ({
    type: "offer-start",
    directory: 2,
    fromAcceptor: false,
    start: { index: logIndex(index), term: term(1), chain: index, configuration: group(kinds) },
    ...parts,
  });
  const n = nodeId;
  const at = (start: { readonly index: LogIndex } | undefined): number | undefined => start?.index;

  test("add() waits until every phase-1 quorum has a full voter that has responded, and returns the lower start", () => {
    const offers = new Offers();
    expect(offers.add(n(1), offer(9))).toBeUndefined();
    expect(offers.nextAfter(n(1))).toBe(2);
    expect(at(offers.add(n(2), offer(5)))).toBe(5);
  });

  test("add() accepts the start of another acceptor immediately", () => {
    expect(at(new Offers().add(n(4), offer(9, { fromAcceptor: true })))).toBe(9);
  });

  test("add() ignores a data directory that the configuration does not name", () => {
    const offers = new Offers();
    expect(offers.add(n(1), offer(9))).toBeUndefined();
    expect(offers.add(n(2), offer(9, { directory: 3 }))).toBeUndefined();
    expect(at(offers.add(n(2), offer(9)))).toBe(9);
  });
});
