import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { chmod, mkdir, mkdtemp, readFile, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { hashOf, unpackProgram } from "./shipped-program.ts";

test("job-program/as-submitted a program is unpacked as it was submitted, or not at all", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-shipped-"));
  const program = (name: string): string =>
    JSON.stringify([{ name, source: "export default 1;", imports: { "althing/mapreduce": null } }]);
  try {
    const hash = hashOf(program("job.ts"));
    expect(() => unpackProgram(program("job.ts").replace("1;", "2;"), hash, directory)).toThrow(
      /its program was changed/,
    );
    expect(existsSync(join(directory, "0"))).toBe(false);
    unpackProgram(program("job.ts"), hash, directory);
    expect(await readFile(join(directory, "0", "job.ts"), "utf8")).toBe("export default 1;");
    // A name leads nowhere else.
    unpackProgram(program("../../job.ts"), hashOf(program("../../job.ts")), directory);
    expect(existsSync(join(directory, "..", "job.ts"))).toBe(false);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});

test("a program runs without its sources, however its CommonJS modules require each other", async () => {
  const root = await realpath(await mkdtemp(join(tmpdir(), "althing-shipped-")));
  const files = {
    "job.mjs": 'import run from "pä"; export default run;',
    "node_modules/pä/index.js": `const early = [require("./a"), require("./b"), require("./c"), require("./sub/a")];
      module.exports = () => [...early, require("./late")(), require('./données.json').word].join();
      module.exports.optional = (name) => { try { return require(name); } catch (error) { return error.code; } };
      exports.unused = () => [require("./native.node"), require("not-installed"), require("node:os")];`,
    "node_modules/pä/a.js": 'module.exports = "a" + require("./shared");',
    "node_modules/pä/b.js": 'module.exports = "b" + require("./shared");',
    "node_modules/pä/c.js": 'module.exports = "c" + require("./sha" + "red");',
    "node_modules/pä/shared.js": "module.exports = 1;",
    "node_modules/pä/sub/a.js": 'module.exports = "d" + require("./shared");',
    "node_modules/pä/sub/shared.js": "module.exports = 2;",
    "node_modules/pä/late.js": 'module.exports = () => "e" + require("./later") + require("./shared");',
    "node_modules/pä/later.js": "module.exports = 3;",
    "node_modules/pä/données.json": '{"word":"é"}',
    "node_modules/pä/native.node": "",
  };
  const inProcess = (code: string): string => {
    const head = `import * as shipped from ${JSON.stringify(new URL("./shipped-program.ts", import.meta.url).href)};
      import { pathToFileURL } from "node:url";`;
    return execFileSync(process.execPath, ["--input-type=module", "-e", head + code], { cwd: root, encoding: "utf8" });
  };
  try {
    for (const [name, source] of Object.entries(files)) {
      await mkdir(dirname(join(root, "source", name)), { recursive: true });
      await writeFile(join(root, "source", name), source);
    }
    const text =
      inProcess(`const recorder = new shipped.ImportRecorder("own"), main = pathToFileURL("source/job.mjs").href;
      await import(main);
      process.stdout.write(recorder.pack(main));`);
    await rm(join(root, "source"), { recursive: true });
    const program = unpackProgram(text, hashOf(text), join(root, "node"));
    const output = inProcess(`const main = shipped.useShipped(${JSON.stringify(program)}, "own");
      process.stdout.write((await import(pathToFileURL(main).href)).default());`);
    expect(output).toBe("a1,b1,c1,d2,e31,é");

    // job-program/no-shared-packages
    await mkdir(join(root, "node_modules"));
    await writeFile(join(root, "node_modules", "planted.js"), 'module.exports = "planted";');
    await chmod(root, 0o1777);
    const names = ["planted", join(root, "node_modules", "planted.js")]; // `require.resolve` of Node.js 22 finds the path
    const optional = inProcess(`const main = shipped.useShipped(${JSON.stringify(program)}, "own");
      const { optional } = (await import(pathToFileURL(main).href)).default;
      process.stdout.write(${JSON.stringify(names)}.map(optional).join());`);
    expect(optional).toBe("MODULE_NOT_FOUND,MODULE_NOT_FOUND");
  } finally {
    await rm(root, { recursive: true, force: true });
  }
});
