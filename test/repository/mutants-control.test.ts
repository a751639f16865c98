// @slow
import { afterAll, describe, expect, it } from "vitest";
import { root } from "../../scripts/lib/repository.ts";
import { Control } from "../mutants/control.ts";

describe("Control", () => {
  const control = new Control(root);
  afterAll(() => control.close());

  it("attempt() reports a failure in unmodified code, and continues with the next", async () => {
    const found = await Promise.all(
      ["raft/fuzz:3:1", "raft/nothing:3:1", "raft/fuzz:3:1"].map((n) => control.attempt(n)),
    );
    expect(found).toEqual([undefined, expect.stringContaining("no such attempt"), undefined]);
  });
});
