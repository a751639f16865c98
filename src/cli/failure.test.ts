import { readFile } from "node:fs/promises";
import path from "node:path";
import { describe, expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { toFailure } from "./failure.ts";

describe("toFailure() of a missing file", () => {
  const failureOf = async (file: string): Promise<object> =>
    toFailure(await readFile(file).catch((error: unknown) => error));

  test("says where relative paths start, because npm may have changed the directory", async () => {
    expect(await failureOf("no/such/file")).toMatchObject({
      exit: "notFound",
      message: "Cannot use no/such/file: it does not exist",
      next: `check the name; relative paths start in ${process.cwd()}`,
    });
  });

  test("needs no such word for an absolute path", async () => {
    expect(await failureOf(path.resolve("no/such/file"))).toMatchObject({ exit: "notFound", next: undefined });
  });
});

test("toFailure() does not advise a client to empty a node's directory", () => {
  const message = "Cannot read blob 7-1: every copy is damaged; restore the file from a backup";
  expect(toFailure(new AlthingError("DATA_CORRUPT", message)).line).toBe(message);
});
