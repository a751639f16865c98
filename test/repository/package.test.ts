/** What npm would publish: the built files that package.json points at, all of them and nothing else. Needs `npm run build` first. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { gunzipSync } from "node:zlib";
import { describe, expect, it, test } from "vitest";
import { bundleEntries, bundleFolder } from "../../scripts/lib/bundle.ts";
import { consoleFolder } from "../../scripts/lib/console.ts";
import { filesBelow, root } from "../../scripts/lib/repository.ts";
import { freePorts } from "../e2e/lib/free-ports.ts";
import { packageJson, publishedFiles, sourceOf } from "./lib/publish.ts";
import { existsInRepository } from "./lib/tree.ts";

describe("package.json", () => {
  it.each(publishedFiles())("%s has its source and is built (else run: npm run build)", (built) => {
    expect(existsInRepository(sourceOf(built)), sourceOf(built)).toBe(true);
    expect(existsInRepository(built), built).toBe(true);
  });

  it("names commands that start with the line that makes them executable", () => {
    for (const target of Object.values(packageJson().bin)) {
      expect(readFileSync(join(root, target), "utf8")).toMatch(/^#!\/usr\/bin\/env (?:-S )?node(?: --[a-z0-9=-]+)*\n/);
    }
  });

  it("packs what it points at and the sources of its source maps, but no tests and no generated pages for developers", () => {
    const options = { cwd: root, encoding: "utf8", maxBuffer: 16 * 2 ** 20 } as const;
    const done = spawnSync("npm", ["pack", "--dry-run", "--json", "--ignore-scripts"], options);
    // npm's own format; newer versions key the list by package name
    const report = JSON.parse(done.stdout) as Readonly<
      Record<string, { readonly files: readonly { readonly path: string }[] }>
    >;
    const packed = new Set(Object.values(report)[0]?.files.map((file) => file.path));
    for (const built of publishedFiles()) expect([...packed]).toContain(built);
    for (const file of ["monitoring/alerts.yml", "monitoring/dashboard.json", "systemd/althing.service"])
      expect([...packed]).toContain(`deploy/${file}`);
    expect(
      [...packed].filter((path) => /\.test\.|^test\/|\/testing\/|tsbuildinfo|invariants\.md|mutants\.md/.test(path)),
    ).toEqual([]);
    for (const name of readdirSync(join(root, consoleFolder)).filter((one) => one.includes("."))) {
      expect([...packed]).toContain(`${consoleFolder}/${name}`);
    }
    for (const entry of Object.keys(bundleEntries)) expect([...packed]).toContain(`${bundleFolder}/${entry}.js`);
    const maps = [...packed].filter((path) => /^dist\/.*\.js\.map$/.test(path));
    const sources = maps.map((path) => path.replace("dist/", "src/").replace(".js.map", ".ts"));
    expect(sources.filter((path) => !packed.has(path))).toEqual([]);
    expect(maps.length).toBeGreaterThan(100);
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
}, 60_000);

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
    const read = (name: string): Buffer => readFileSync(join(root, consoleFolder, name));
    expect(readdirSync(join(root, consoleFolder)).join()).toMatch(/sql-editor-[\w-]{8}\.js\.gz/);
    expect(firstPage()).not.toContain("sql-editor");
    expect(read("licenses.txt").toString()).toMatch(/^@codemirror\/view\n\nMIT License/m);
  });
});

describe("the bundle", () => {
  it("has every file that the program starts by its name", () => {
    const started = filesBelow("src", (path) => path.endsWith(".ts") && !path.startsWith("src/embedded/")).flatMap(
      (path) =>
        [...readFileSync(join(root, path), "utf8").matchAll(/siblingModule\(import\.meta\.url, "([^"]+)"\)/g)].map(
          ([, name]) => name,
        ),
    );
    expect(started.length).toBeGreaterThan(0);
    expect(Object.keys(bundleEntries)).toEqual(expect.arrayContaining(started));
  });

  it("has one file for each thread and each child process, and five for a node", () => {
    const filesOf = (start: string): ReadonlySet<string> => {
      const found = new Set([start]);
      for (const file of found) {
        const text = readFileSync(join(root, bundleFolder, file), "utf8");
        for (const [, name] of text.matchAll(/^(?:import|export) [^;]*?"\.\/([^"]+)"/gm)) found.add(name ?? "");
      }
      return found;
    };
    for (const entry of Object.keys(bundleEntries)) expect([...filesOf(`${entry}.js`)]).toEqual([`${entry}.js`]);
    const node = readdirSync(join(root, bundleFolder)).filter((name) => /^node-[^-]+\.js$/.test(name));
    expect(node).toHaveLength(1);
    expect(filesOf(node[0] ?? "").size).toBeLessThanOrEqual(4); // the fifth is main.js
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
    const done = spawnSync(process.execPath, ["--input-type=module", "--eval", program], {
      cwd: root,
      encoding: "utf8",
    });
    expect(done.stdout, done.stderr).toBe("true,true,true\n");
    const own = readFileSync(join(root, bundleFolder, "local-node.js"), "utf8");
    expect(own).not.toMatch(/\bclass AlthingError\b|\bAlthingError = class\b/);
  }, 120_000);

  it.each([`${bundleFolder}/main.js`, "src/cli/main.ts"])(
    "%s answers --version, and runs a node with its threads",
    async (path) => {
      const program = join(root, path);
      const version = spawnSync(process.execPath, [program, "--version"], { encoding: "utf8" });
      expect(version.stdout).toBe("0.1.0\n");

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
