import { expect, test } from "vitest";
import { nodeId } from "../../base/ids.ts";
import type { CheckResult } from "../tablets/scrub-call.ts";
import { verdictOf } from "./scrub-verdict.ts";

const resultOf = (letter: string): CheckResult =>
  letter === "!" ? { type: "corrupt" } : letter === "?" ? { type: "pending" } : { type: "digest", digest: letter };

// One character for each node: its digest, ! if it is corrupt, or ? without a result. Further nodes are learners.
test.for([
  ["aaa", 3, [], "complete"],
  ["aba", 3, [2], "complete"],
  ["!aa", 3, [1], "complete"],
  ["aa?", 3, [], "incomplete"],
  ["a??", 3, [], "incomplete"],
  ["aab!a", 5, [3, 4], "complete"],
  ["aaab", 3, [4], "complete"],
  ["abc", 3, [], "complete inconsistent"],
  ["a!!", 3, [], "complete inconsistent"],
  ["ab?", 3, [], "incomplete inconsistent"],
  ["ab?a", 3, [], "incomplete inconsistent"],
  ["ab", 2, [], "complete inconsistent"],
  ["!", 1, [], "complete inconsistent"],
] as const)(
  "verdictOf() %s with %i voters rebuilds %j (scrub/majority-decides)",
  ([letters, count, outvoted, state]) => {
    const voters = Array.from({ length: count }, (_, i) => nodeId(i + 1));
    const results = new Map(letters.split("").map((letter, i) => [nodeId(i + 1), resultOf(letter)]));
    expect(verdictOf(voters, results)).toEqual({
      outvoted,
      isComplete: state.startsWith("complete"),
      isInconsistent: state.endsWith("inconsistent"),
    });
  },
);
