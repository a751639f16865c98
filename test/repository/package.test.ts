/** What npm would publish: the built files that package.json points at, all of them and nothing else. Needs `npm run build` first. */
// @slow
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { isBuiltin } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { gunzipSync } from "node:zlib";
import { beforeAll, describe, expect, it, test } from "vitest";
import { bundledName, bundleFolder, libraryEntries, programEntries } from "../../scripts/lib/bundle.ts";
import { consoleFolder } from "../../scripts/lib/console.ts";
import { dependencyFiles, INSTALLED_BYTES_MAX, INSTALLED_FILES_MAX, sizeOf } from "../../scripts/lib/installed-size.ts";
import { entryPoints, type Manifest, manifest } from "../../scripts/lib/manifest.ts";
import { filesBelow, root } from "../../scripts/lib/repository.ts";
import { freePorts } from "../e2e/lib/free-ports.ts";
import { brokenLinks } from "./lib/links.ts";

const read = (path: string): string => readFileSync(join(root, path), "utf8");
const namedFiles = [...programEntries, ...libraryEntries].map(bundledName);

/** Runs an ES module that imports the built package. Returns its output. */
function runProgram(program: string): string {
  const done = spawnSync(process.execPath, ["--input-type=module", "--eval", program], { cwd: root, encoding: "utf8" });
  return done.stdout + done.stderr;
}

describe("the tarball", () => {
  let packed: readonly string[] = [];
  beforeAll(() => {
    const options = { cwd: root, encoding: "utf8", maxBuffer: 16 * 2 ** 20 } as const;
    const done = spawnSync("npm", ["pack", "--dry-run", "--json", "--ignore-scripts"], options);
    // npm's own format; newer versions key the list by package name
    const report = JSON.parse(done.stdout) as Readonly<
      Record<string, { readonly files: readonly { readonly path: string }[] }>
    >;
    packed = Object.values(report)[0]?.files.map((file) => file.path) ?? [];
  }, 120_000);

  it("has what package.json points at and what the program loads by name, but no tests (else run: npm run build)", () => {
    const needed = [
      ...entryPoints().flatMap(({ code, types }) => [code, types]),
      ...[...namedFiles, "licenses.txt"].map((name) => `${bundleFolder}/${name}`),
      ...readdirSync(join(root, consoleFolder))
        .filter((name) => name.includes("."))
        .map((name) => `${consoleFolder}/${name}`),
      ...["monitoring/alerts.yml", "monitoring/dashboard.json", "systemd/althing.service"].map((it) => `deploy/${it}`),
    ];
    expect(needed.filter((path) => !packed.includes(path))).toEqual([]);
    expect(
      packed.filter((path) => /\.(?:node-)?test\.|^(?:src|test)\/|\/testing\/|\.map$|invariants\.md/.test(path)),
    ).toEqual([]);
  });

  it("has examples that import only the package, each other and dependencies", () => {
    const examples = packed.filter((path) => path.startsWith("examples/"));
    expect(examples).toContain("examples/embedded.ts");
    expect(examples).not.toContain("examples/package.json"); // it would hide the package from a copy of the examples
    expect(examples.filter((path) => /from "\.\.\//.test(readFileSync(join(root, path), "utf8")))).toEqual([]);
  });

  it("has a command that starts with the line that makes it executable", () => {
    expect(read(manifest().bin.althing)).toMatch(/^#!\/usr\/bin\/env node\n/); // all that BusyBox accepts
  });

  it("installs at most 3,000 files and 70 MB, with its dependencies", () => {
    const dependencies = dependencyFiles(root);
    expect(dependencies.filter((path) => /lmdb.*\.node$/.test(path))).not.toEqual([]);
    const { files, bytes } = sizeOf([...packed.map((path) => join(root, path)), ...dependencies]);
    expect(files).toBeLessThanOrEqual(INSTALLED_FILES_MAX);
    expect(bytes).toBeLessThanOrEqual(INSTALLED_BYTES_MAX);
  });

  it("depends on the binaries of the lmdb that it contains, and on no package with an install script", () => {
    const { optionalDependencies } = JSON.parse(read("node_modules/lmdb/package.json")) as Manifest;
    expect(manifest().optionalDependencies).toEqual(optionalDependencies);
    const manifests = dependencyFiles(root).filter((path) =>
      /node_modules\/(?:@[^/]+\/)?[^/]+\/package\.json$/.test(path),
    );
    expect(manifests.filter((path) => /"(?:pre|post)?install": /.test(readFileSync(path, "utf8")))).toEqual([]);
  });

  it("has the target of every link in the pages for users; they name a source or a test in a code span", () => {
    const pages = new Map(packed.filter((path) => path.endsWith(".md")).map((path) => [path, read(path)]));
    const exists = (target: string): boolean => packed.some((path) => `${path}/`.startsWith(join(target, "/")));
    const forUsers = /^(?:README|CHANGELOG|SECURITY|docs\/(?:guide\/|reference\/|README|comparison))/;
    expect(brokenLinks(pages, exists).filter((problem) => forUsers.test(problem))).toEqual([]);
  });

  it("imports only its dependencies and peers, and has the licenses of the packages that it contains", () => {
    const { dependencies, peerDependencies } = manifest();
    const code = packed.filter((path) => /^dist\/bundle\/.*\.js$/.test(path)).map(read);
    const namesIn = (pattern: RegExp): readonly string[] => [
      ...new Set(code.flatMap((text) => [...text.matchAll(pattern)].map(([, name = ""]) => name))),
    ];
    const imported = namesIn(/(?:^(?:import|export) (?:[^;\n]* from )?|\bimport\()"((?:@[\w-]+\/)?\w[\w:-]*)[/"]/gm);
    const declared = Object.keys({ ...dependencies, ...peerDependencies });
    expect(imported).toEqual(expect.arrayContaining(["pg", "@opentelemetry/api"]));
    expect(imported.filter((name) => !isBuiltin(name) && !declared.includes(name))).toEqual([]);
    const licensed = read(`${bundleFolder}/licenses.txt`).split("\n");
    expect(licensed).toEqual(expect.arrayContaining(["valibot", "prom-client", "tdigest", "@noble/hashes"]));
  });
});

test("`npx althing` runs the sources of a clone, also from a subdirectory", () => {
  const cache = mkdtempSync(join(tmpdir(), "althing-npx-"));
  const env = { ...process.env, npm_config_cache: cache, NODE_DEBUG: "esm" };
  const args = ["--offline", "althing", "sql", "--help"];
  const done = spawnSync("npx", args, { cwd: join(root, "docs"), env, encoding: "utf8", maxBuffer: 2 ** 28 });
  rmSync(cache, { recursive: true, force: true });
  expect(done.stdout).toContain("Usage: althing sql");
  expect(done.stderr.includes("src/cli/program.ts")).toBe(true);
  expect(done.stderr.includes("dist/bundle/")).toBe(false);
});

describe("the console", () => {
  /** Without its template, which only stores the hashes of later chunks: a browser loads nothing from there. */
  const firstPage = (): string =>
    gunzipSync(readFileSync(join(root, consoleFolder, "index.html.gz")))
      .toString()
      .replace(/<template>.*?<\/template>/, "");

  it("is packed, and its first page loads at most 150 KB", () => {
    const folder = join(root, consoleFolder);
    const names = readdirSync(folder);
    const loaded = [...firstPage().matchAll(/(?:src|href)="\.\/([^"]+)"/g)].map(([, name]) => `${name}.gz`);
    expect(loaded.length).toBeGreaterThan(1);
    expect(names).toEqual(expect.arrayContaining([...loaded, "licenses.txt"]));
    const bytes = ["index.html.gz", ...loaded].reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
    expect(bytes).toBeLessThanOrEqual(150_000);
  });

  it("has the SQL editor in a separate chunk, and includes its licenses", () => {
    expect(readdirSync(join(root, consoleFolder)).join()).toMatch(/sql-editor-[\w-]{8}\.js\.gz/);
    expect(firstPage()).not.toContain("sql-editor");
    expect(read(`${consoleFolder}/licenses.txt`)).toMatch(/^@codemirror\/view\n\nMIT License/m);
  });
});

describe("the bundle", () => {
  it("has every file that the program starts by its name", () => {
    const started = filesBelow("src", (path) => path.endsWith(".ts")).flatMap((path) =>
      [...readFileSync(join(root, path), "utf8").matchAll(/siblingModule\(import\.meta\.url, "([^"]+)"\)/g)].map(
        ([, name]) => `${name}.js`,
      ),
    );
    expect(started.length).toBeGreaterThan(0);
    expect(namedFiles).toEqual(expect.arrayContaining(started));
  });

  /** The files that `start` imports, directly or not, and itself. */
  const filesOf = (start: string): ReadonlySet<string> => {
    const found = new Set([start]);
    for (const file of found) for (const name of importsOf(file)) found.add(name);
    return found;
  };
  const importsOf = (file: string): readonly string[] =>
    [...read(`${bundleFolder}/${file}`).matchAll(/^(?:import|export) [^;]*?"\.\/([^"]+)"/gm)].map(
      ([, name = ""]) => name,
    );
  const scripts = (): readonly string[] => readdirSync(join(root, bundleFolder)).filter((name) => name.endsWith(".js"));
  const filesWith = (source: string): readonly string[] =>
    scripts().filter((name) => read(`${bundleFolder}/${name}`).includes(`// ${source}\n`));

  it("has one file for each thread and each child process without user code, and few for the frequent starts", () => {
    for (const file of [...programEntries.map(bundledName), "main.js"]) expect([...filesOf(file)]).toEqual([file]);
    const limits = { "src/cli/program.ts": 6, "src/althing.ts": 14, "src/cli/server.ts": 55 };
    for (const [source, limit] of Object.entries(limits)) {
      const counts = filesWith(source).map((file) => filesOf(file).size);
      expect(counts, source).toHaveLength(1);
      expect(counts[0], source).toBeLessThanOrEqual(limit);
    }
  });

  it("has one node and one SQL server for the library and the command, and one for the node's thread", () => {
    expect(filesWith("src/node/node.ts")).toHaveLength(2);
    expect(filesWith("src/sql/session/sql-server.ts")).toHaveLength(2);
  });

  it("has no files that import each other (merge-chunks/acyclic)", () => {
    const waiting = new Map(scripts().map((file) => [file, importsOf(file)]));
    for (let before = 0; before !== waiting.size;) {
      before = waiting.size;
      for (const [file, imports] of waiting) if (!imports.some((name) => waiting.has(name))) waiting.delete(file);
    }
    expect([...waiting.keys()]).toEqual([]);
  });

  it("gives a program a node in memory, whose errors are of the classes that the program has imported", () => {
    const program = `
      import { AlthingError, EtcdError, SqlError, start } from "althing";
      const node = await start({ memory: true });
      const calls = [node.files.text("no/file"), node.kv.put("", ""), node.sql\`select * from nothing\`];
      const errors = await Promise.all(calls.map((call) => call.catch((error) => error)));
      await node.close();
      console.log([AlthingError, EtcdError, SqlError].map((type, i) => errors[i] instanceof type).join());
    `;
    expect(runProgram(program)).toBe("true,true,true\n");
  }, 120_000);

  it("caches the code of a node in memory without the compile cache of the process (chunk-loader/one-copy)", () => {
    const folder = mkdtempSync(join(tmpdir(), "althing-code-cache-"));
    const program = `
      import { readdirSync } from "node:fs";
      import { getCompileCacheDir } from "node:module";
      import { SqlError, start } from "althing";
      process.env.TMPDIR = ${JSON.stringify(folder)};
      const node = await start({ memory: true });
      const error = await node.sql\`select * from nothing\`.catch((error) => error);
      await node.close();
      const cached = readdirSync(process.env.TMPDIR, { recursive: true }).filter((name) => name.includes("sql-server"));
      console.log([error instanceof SqlError, cached.length, getCompileCacheDir()].join());
    `;
    const env = { PATH: process.env["PATH"] };
    const run = (): string =>
      spawnSync(process.execPath, ["--input-type=module", "--eval", program], { cwd: root, env, encoding: "utf8" })
        .stdout;
    const printed = [run(), run()];
    rmSync(folder, { recursive: true });
    expect(printed).toEqual(["true,1,\n", "true,1,\n"]);
  }, 120_000);

  it("runs the current source of a job that it has packed before (packed-cache/same-source)", () => {
    const folder = mkdtempSync(join(tmpdir(), "althing-packed-"));
    const program = `
      import { readdirSync, readFileSync, writeFileSync } from "node:fs";
      import { start } from "althing";
      import { run } from "althing/mapreduce";
      process.chdir((process.env.TMPDIR = ${JSON.stringify(folder)}));
      await using node = await start({ memory: true });
      writeFileSync("in", "line");
      for (const [i, word] of ["old", "old", "new"].entries()) {
        writeFileSync("job.mjs", \`import { job, lines } from "althing/mapreduce";
          export default job({ input: lines(), map: (line, emit) => emit(line, "\${word}") });\`);
        await run("job.mjs", { input: "in", output: "out" + i, endpoints: [node.address] });
        process.stdout.write(readFileSync("out" + i + "/part-00000"));
      }
      console.log(readdirSync(".", { recursive: true }).filter((name) => /job-\\w{64}$/.test(name)).length);
    `;
    const printed = runProgram(program);
    rmSync(folder, { recursive: true });
    expect(printed).toBe("line\told\nline\told\nline\tnew\n2\n");
  }, 120_000);

  it("has the tables of the collations once, and sorts by them", () => {
    const program = `
      import { start } from "althing";
      await using node = await start({ memory: true });
      const rows = await node.sql\`select unnest('{Zoe,adam,Émile}'::text[]) collate "en_US" as name order by 1\`;
      console.log(rows.map(({ name }) => name).join());
    `;
    expect(runProgram(program)).toBe("adam,Émile,Zoe\n");
    const files = readdirSync(join(root, bundleFolder)).filter((name) => /\.js(on)?$/.test(name));
    const withTables = files.filter((name) => read(`${bundleFolder}/${name}`).includes("und ca de de-at"));
    expect(withTables).toEqual(["collation-tables.json"]);
  }, 120_000);

  it("has one copy of each class that two entry points export (bundle/one-copy)", () => {
    const program = `
      const modules = await Promise.all(${JSON.stringify(entryPoints().map((it) => it.specifier))}.map((it) => import(it)));
      const exported = modules.flatMap(Object.entries).filter(([, value]) => /^class\\b/.test(String(value)));
      const classes = Map.groupBy(exported, ([name]) => name);
      const twice = [...classes].filter(([, all]) => all.some(([, value]) => value !== all[0][1])).map(([name]) => name);
      const renamed = exported.filter(([, value]) => value.name.includes("$")).map(([name]) => name);
      console.log(JSON.stringify({ isShared: classes.get("AlthingError").length > 1, twice, renamed }));
    `;
    expect(runProgram(program)).toBe('{"isShared":true,"twice":[],"renamed":[]}\n');
  });

  it("gives CommonJS the same modules, so none may have a top-level await", () => {
    const program = `const require = process.getBuiltinModule("node:module").createRequire(import.meta.url);
      for (const name of ${JSON.stringify(entryPoints().map((it) => it.specifier))})
        if (Object.values(require(name))[0] !== Object.values(await import(name))[0]) console.log(name);`;
    expect(runProgram(program)).toBe("");
  });

  it("names its functions in a stack trace", () => {
    const program = `import { restorePlacement } from "althing/ring";
      try { restorePlacement({}); } catch (error) { console.log(error.stack); }`;
    expect(runProgram(program)).toMatch(/at restorePlacement \(.*\/dist\/bundle\/ring\.js:\d{2,}:/);
  });

  it("fails with a clear error when an older Node.js imports it", () => {
    const program = `Object.defineProperty(process.versions, "node", { value: "24.21.0" });
      for (const name of ${JSON.stringify(entryPoints().map((it) => it.specifier))})
        console.log(await import(name).catch((error) => error.message));`;
    const error = /^Cannot load althing: it needs Node\.js 26 or newer, this is 24\.21\.0\. Next: /gm;
    expect(runProgram(program).match(error)).toHaveLength(entryPoints().length);
  });

  it.each([`${bundleFolder}/main.js`, "src/cli/main.ts"])(
    "%s answers --version, and runs a node with its threads",
    async (path) => {
      const program = join(root, path);
      const version = spawnSync(process.execPath, [program, "--version"], { encoding: "utf8" });
      expect(version.stdout).toBe("0.2.0\n");

      const folder = mkdtempSync(join(tmpdir(), "althing-bundle-"));
      const [port, peerPort] = await freePorts(2);
      const addresses = ["--listen", `127.0.0.1:${port}`, "--peer-listen", `127.0.0.1:${peerPort}`];
      const node = spawn(process.execPath, [program, "node", "--json", "--dir", join(folder, "data"), ...addresses]);
      const exit = once(node, "exit");
      const events: string[] = [];
      for await (const line of createInterface({ input: node.stdout })) {
        events.push(line);
        if (line.includes('"ready"')) node.kill("SIGTERM");
      }
      expect(await exit, events.join("\n")).toEqual([0, null]);
      expect(events.join("\n")).toContain('"event":"ready"');
      rmSync(folder, { recursive: true, force: true });
    },
    60_000,
  );
});
