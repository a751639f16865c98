import { expect, test } from "vitest";
import type { Authorizer } from "../access/authorizer.ts";
import { inWorld } from "../fs/testing/inode-world.ts";
import { SessionBuckets } from "./session-buckets.ts";

test("a symbolic link is not read as an empty file", () =>
  inWorld(async (world, paths) => {
    await world.put("d/empty.csv", "");
    await paths.create("d/link.csv", { type: "symlink", target: "YQ==" });
    const buckets = new SessionBuckets(world.store, {} as Authorizer, {}); // without permissions, nothing is checked
    const read = async (path: string) => await buckets.read(await buckets.stat(path), 0, 0);
    expect(await read("photos/d/empty.csv")).toHaveLength(0);
    await expect(read("photos/d/link.csv")).rejects.toThrow("it is a symbolic link");
  }));
