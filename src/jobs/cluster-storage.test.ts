import { expect, test } from "vitest";
import { Files } from "../fs/files/files.ts";
import { StoredFiles } from "../fs/files/stored-files.ts";
import { inWorld } from "../fs/testing/inode-world.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { ClusterStorage } from "./cluster-storage.ts";

test("a symbolic link is not an empty input", () =>
  inWorld(async (world, paths) => {
    await world.put("d/empty.csv", "");
    await paths.create("d/link.txt", { type: "symlink", target: "YQ==" });
    const ports = { clock: world.store.parts.clock, kernels: nodeKernels, random: new NodeRandom() };
    const storage = new ClusterStorage(new Files(new StoredFiles(world.store, nodeKernels), ports));
    expect(await storage.list("photos/d/*.csv")).toMatchObject([{ path: "photos/d/empty.csv", size: 0 }]);
    for (const path of ["photos/d/link.txt", "photos/d/", "photos/d/*.txt"])
      await expect(storage.list(path)).rejects.toThrow("photos/d/link.txt: it is a symbolic link");
  }));
