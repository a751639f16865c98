import { expect, test } from "vitest";
import { firstSettings } from "../../fs/objects/bucket-table.ts";
import { isAllowed } from "./permission.ts";

test("R3: a file that a policy denies is denied in every snapshot", async () => {
  const rights = [{ actions: ["read"] as const, bucket: "photos", prefix: "" }];
  const deny = { Effect: "Deny", Principal: "*", Action: "s3:GetObject", Resource: "arn:aws:s3:::photos/a/secret/*" };
  const policy = JSON.stringify({ Version: "2012-10-17", Statement: [deny] });
  const mayRead = (key: string): boolean | Promise<boolean> =>
    isAllowed({
      caller: { type: "user", user: { name: "ada", isAdmin: false, rights } },
      action: "s3:GetObject",
      right: "read",
      bucket: "photos",
      key,
      facts: () => new Map(),
      settings: { ...firstSettings, documents: { policy } },
    });
  const paths = ["a/secret/b", ".snapshot/x/a/secret/b", "a/.snapshot/x/secret/b", "a/secret/.snapshot/x/b"];
  for (const path of [...paths, ".snapshot/.snapshot/a/secret/b"]) expect(await mayRead(path), path).toBe(false);
  for (const path of ["a/b", ".snapshot/x/a/b", "a/.snapshot/secret/b"]) expect(await mayRead(path), path).toBe(true);
});
