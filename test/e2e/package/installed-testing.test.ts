/** docs/guide/testing.md and `althing/testing`, in a project that has installed the packed tarball. */
import { execFile } from "node:child_process";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { InstalledProject } from "../lib/installed-project.ts";
import { codeBlocks } from "../lib/page-code.ts";

/** Each block begins with its path. */
const guide = Object.fromEntries(
  codeBlocks("docs/guide/testing.md").map((code) => [/^\/\/ (.*)/.exec(code)?.[1] ?? "", code]),
);

let project: InstalledProject;

beforeAll(async () => {
  project = await InstalledProject.create(["vitest", "@types/node"]);
  await project.write({ ...guide, "vitest.js": 'await import("./node_modules/vitest/vitest.mjs");' });
});
afterAll(() => project.close());

async function outputOf(path: string, ...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await project.program(path, args);
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

test("the code of the guide has types, which find a wrong use of the fixture", async () => {
  const compilerOptions = { strict: true, noEmit: true, skipLibCheck: true, module: "nodenext", types: ["node"] };
  await project.write({
    "tsconfig.json": JSON.stringify({ compilerOptions, files: [...Object.keys(guide), "wrong.ts"] }),
    "wrong.ts": `${guide["users.test.ts"]}test("wrong", ({ node }) => node.missing);`,
  });
  const checking = promisify(execFile)(join(root, "node_modules/.bin/tsc"), [], { cwd: project.directory });
  const { stdout } = await checking.catch((error: { readonly stdout: string }) => error);
  expect(stdout.trim().split("\n")).toEqual([expect.stringMatching(/^wrong\.ts.*'missing'.*'EmbeddedNode'/)]);
});

test.for(["forks", "threads"])("the global seed runs once, and each test has its own node: %s", async (pool) => {
  await project.write({
    "counted.ts": `import { appendFileSync } from "node:fs";
      ${guide["seed.ts"]?.replace("await files", 'appendFileSync("seeds.txt", "global ");\n await files')}`,
    "counted.config.ts": 'export default { test: { globalSetup: "counted.ts", testTimeout: 300_000 } };',
    "further.test.ts": `import { appendFileSync } from "node:fs";
      import { nodeFixtures } from "althing/testing";
      import { expect, test as base } from "vitest";
      const seed = (node) => (appendFileSync("seeds.txt", "further "), node.files.write("uploads/a", "seeded"));
      const test = base.extend(nodeFixtures({ seed, node: { listen: false } }));
      test.concurrent.for([1, 2, 3])("removes the file %i", async (_, { node }) => {
        expect(await node.files.stat("uploads/a")).toMatchObject({ size: 6 });
        await node.files.remove("uploads/a");
        expect([node.endpoints, await node.sql\`delete from users returning name\`]).toEqual([[], [{ name: "Ada" }]]);
      });`,
  });
  await rm(join(project.directory, "seeds.txt"), { force: true });
  const output = await outputOf("vitest.js", "run", "--no-color", "--config", "counted.config.ts", "--pool", pool);
  expect(output).toContain("5 passed (5)");
  expect(await readFile(join(project.directory, "seeds.txt"), "utf8")).toBe("global further ");
});

test("the guide's tests pass, and its image opens in another process, without vitest", async () => {
  expect(await outputOf("vitest.js", "run", "--no-color", "--testTimeout=300000", "users")).toContain("2 passed (2)");
  await rm(join(project.directory, "node_modules/vitest"));
  expect(await outputOf("image.ts")).toBe("hello\n");
  const second = guide["image.ts"]?.replace(/^await using seeded.*?\n\n/ms, "");
  await project.write({ "second.ts": `import "althing/testing";\n${second}` });
  expect([second?.includes("seeded"), await outputOf("second.ts")]).toEqual([false, "hello\n"]);
});
