import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { nodeFailure } from "./node.ts";

test("nodeFailure() advises an empty directory only if the other nodes have all data", () => {
  const error = new AlthingError("DATA_CORRUPT", "Cannot rebuild tablet 7: it has become the only copy");
  expect(nodeFailure(error).next).toMatch(/^if .*status shows .*no unavailable data, .*otherwise keep the directory/);
});
