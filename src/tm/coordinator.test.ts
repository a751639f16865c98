import { describe, expect, it } from "vitest";
import { Coordinator } from "./coordinator.ts";

function working(onePhase: boolean): Coordinator {
  const coordinator = new Coordinator();
  for (const branch of [0, 1]) expect(coordinator.step({ type: "enlist", branch, onePhase })).toEqual([]);
  coordinator.step({ type: "worked", needsRecord: false });
  return coordinator;
}

describe("Coordinator", () => {
  it("tm/all-prepared: decides after the last vote, and only for the prepared branches", () => {
    const coordinator = working(false);
    for (const _ of [1, 2]) expect(coordinator.step({ type: "voted", branch: 1, vote: "prepared" })).toEqual([]);
    expect(coordinator.step({ type: "voted", branch: 0, vote: "read-only" })).toEqual([
      { type: "decide", branches: [1] },
    ]);
  });

  it("tm/final-decision: ignores an abort once the decision was sent, and leaves an unknown one alone", () => {
    const coordinator = working(false);
    for (const branch of [0, 1]) coordinator.step({ type: "voted", branch, vote: "prepared" });
    expect(coordinator.step({ type: "abort" })).toEqual([]);
    expect(coordinator.step({ type: "decided", decision: "unknown" })).toMatchObject([{ type: "end" }]);
    expect(() => coordinator.step({ type: "decided", decision: "commit" })).toThrow("tm/final-decision");
  });

  it("tm/late-read-only: takes no branch after the work has ended", () => {
    expect(() => working(true).step({ type: "enlist", branch: 2, onePhase: true })).toThrow("tm/late-read-only");
  });

  it("uses two phases if a branch that seemed read-only votes prepared", () => {
    const coordinator = working(true);
    expect(coordinator.step({ type: "probed", readOnly: [0] })).toEqual([{ type: "prepare", branch: 0 }]);
    expect(coordinator.step({ type: "voted", branch: 0, vote: "prepared" })).toEqual([{ type: "prepare", branch: 1 }]);
    expect(coordinator.step({ type: "voted", branch: 1, vote: "prepared" })).toMatchObject([{ branches: [0, 1] }]);
  });
});
