/** With chunks as the bundler writes them. The real ones: `test/repository/package.test.ts`. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { ChunkLoader } from "./chunk-loader.ts";

const chunks = {
  "shared.mjs": "class Shared {}\nexport { Shared as t };\n",
  "base.js": 'var word = "one";\nvar count = {};\nexport { word as as, count };\n',
  "late.js": 'import { count } from "./base.js";\nexport { count as t };\n',
  "main.js": `import "./base.js";
import { as as word, count } from "./base.js";
import { t as Shared } from "./shared.mjs";
import path, { sep } from "node:path";
import * as zlib from "node:zlib";
var late = () => import("./late.js").then((n) => n.t);
var found = [word, path.sep === sep, typeof zlib.crc32, import.meta.url, new Error().stack];
export { found, late, count as n, Shared };
`,
};

function bundle() {
  const folder = mkdtempSync(join(tmpdir(), "althing-chunks-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const cache = join(folder, "cache");
  mkdirSync(cache);
  for (const [name, text] of Object.entries(chunks)) writeFileSync(join(folder, name), text);
  writeFileSync(join(folder, "node-chunks.json"), JSON.stringify(["base.js", "late.js", "main.js"]));
  const load = async (name: string) => {
    const loader = new ChunkLoader(cache, pathToFileURL(`${folder}/`));
    const exports = await loader.import(name);
    loader.save();
    return exports;
  };
  return { folder, cache, load };
}

test("chunk-loader/one-copy chunks are linked as modules are, and keep their URLs and lines", async () => {
  const { folder, load } = bundle();
  const { found, late, n, Shared } = await load("./main.js");
  const url = pathToFileURL(join(folder, "main.js")).href;
  expect(found).toEqual(["one", true, "function", url, expect.stringContaining(`${url}:7:`)]);
  expect(await (late as () => Promise<unknown>)()).toBe(n);
  expect(Shared).toBe(((await import(join(folder, "shared.mjs"))) as { readonly t: unknown }).t);
});

test("chunk-loader/same-source the cache is used, but not after damage or a change of the same length", async () => {
  const { folder, cache, load } = bundle();
  await load("./base.js");
  const entry = join(cache, readdirSync(cache)[0] ?? "");
  const written = statSync(entry).ino;
  await load("./base.js");
  expect(statSync(entry).ino).toBe(written);
  writeFileSync(entry, readFileSync(entry, "latin1").replace("one", "bad"), "latin1");
  expect(await load("./base.js")).toMatchObject({ as: "one" });
  expect(statSync(entry).ino).not.toBe(written);
  writeFileSync(join(folder, "base.js"), chunks["base.js"].replace("one", "two"));
  expect(await load("./base.js")).toMatchObject({ as: "two" });
});

test("a chunk that could not be read is read again, and a cache that cannot be written is no error", async () => {
  const { folder, cache } = bundle();
  const loader = new ChunkLoader(cache, pathToFileURL(`${folder}/`));
  for (const path of [cache, join(folder, "base.js")]) rmSync(path, { recursive: true });
  await expect(loader.import("./late.js")).rejects.toMatchObject({ code: "ENOENT" });
  writeFileSync(join(folder, "base.js"), chunks["base.js"]);
  expect(await loader.import("./late.js")).toEqual({ t: {} });
  loader.save();
});
