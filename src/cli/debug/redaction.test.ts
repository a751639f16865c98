import { expect, test } from "vitest";
import { redacted } from "./redaction.ts";

test("redacted() removes what messages quote, and keeps what identifies a fault (bundle/no-secrets)", () => {
  const kept = {
    why: "the node's disk is full: GROUP_NO_LEADER_ANYWHERE at /var/lib/althing",
    transaction: "000662de5bbe39d80001a8387f000005",
    statement: 'select $1 from "T"',
    job: "20260301T093000Z-1855ef",
    keys: 3,
  };
  expect(redacted(kept)).toEqual(kept);
  const secrets = {
    messages: [
      'invalid input "a" secret',
      `token secret${"0f".repeat(32)}`,
      "near 'secret",
      "https://ann:secret@host/a",
      "/a?X-Amz-Signature=secret&b=secret",
      "Bearer Qm9yaW5nsecretT2tlbjEyMzQ1",
    ],
    keys: [{ text: "secret" }, { tuple: ["secret"] }],
    target: { secretAccessKey: "secret", key: "secret", row: "(id)=(secret)" },
  };
  expect(JSON.stringify(redacted(secrets)).replace("secretAccessKey", "")).not.toContain("secret");
});
