import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { nodeId } from "../../base/ids.ts";
import { nextVoterChange, type VoterCandidate } from "./voter-choice.ts";

/** One word per member, from id 1: its zone, in upper case for a voter; `!` dead, `?` late, `-` drained. */
function membersOf(text: string): VoterCandidate[] {
  return text.split(" ").map((word, i) => ({
    id: nodeId(i + 1),
    isVoter: /[A-Z]/.test(word),
    zone: word.slice(0, 1).toLowerCase(),
    isDrained: word.includes("-"),
    health: word.includes("!") ? "dead" : word.includes("?") ? "late" : "ready",
  }));
}

const options = { leader: nodeId(1), votersMax: 5 };

describe("nextVoterChange()", () => {
  test.each([
    ["keeps voters that are as good as any", "A A A A A a", undefined],
    ["waits for a voter that is late", "A A A A A? a", undefined],
    ["replaces a dead voter, even if a zone loses its only one", "A A B B C! a", [5, 6]],
    ["prefers the zone of the dead voter", "A A B B C! a c", [5, 7]],
    ["replaces a dead voter before a drained one", "A A- A A! A a", [4, 6]],
    ["promotes no member that is late, dead or drained", "A A A A A! a? a! a-", undefined],
    ["balances the zones, and spares the leader", "A A A B B c", [2, 6]],
    ["demotes a late voter before one that responds", "A A A? B B c", [3, 6]],
    ["demotes a drained leader", "A- A A A A a", [1, 6]],
    ["demotes no voter that the quorum needs (voters/keep-quorum)", "A- A A A? A? a", undefined],
    ["demotes a surplus voter", "A A A B B C", [2, undefined]],
    ["demotes a dead one of four voters (voters/no-dead-fourth)", "A A A! A", [3, undefined]],
    ["waits for a late one of four voters", "A A A? A", undefined],
    ["keeps a dead one of four voters while another is late", "A A! A? A", undefined],
    ["leaves free seats to the core", "A A A! b", undefined],
  ])("%s", (_, members, expected) => {
    const change = nextVoterChange(membersOf(members), options);
    expect(change && [change.demote, change.promote]).toEqual(expected);
  });

  test("ends with as many zones as the healthy members allow (voters/converge)", async () => {
    await fc.assert(
      fc.property(fc.array(fc.constantFrom("a", "b", "c", "d", "e", "f"), { minLength: 5, maxLength: 20 }), (zones) => {
        let members = membersOf(zones.map((zone, i) => (i < 5 ? zone.toUpperCase() : zone)).join(" "));
        for (let steps = 0; ; steps++) {
          const change = nextVoterChange(members, options);
          if (change === undefined) break;
          expect(steps).toBeLessThan(5);
          const { demote, promote } = change;
          members = members.map((m) => ({ ...m, isVoter: m.id === promote || (m.isVoter && m.id !== demote) }));
        }
        const covered = new Set(members.filter(({ isVoter }) => isVoter).map(({ zone }) => zone));
        expect(covered.size).toBe(Math.min(5, new Set(zones).size));
      }),
    );
  });
});
