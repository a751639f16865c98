/**
 * Builds `console/` and the laboratory into static files with hashed names, compressed at build time. The node
 * decompresses them for browsers that do not accept gzip, so there is only one copy of each.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { constants, gzipSync } from "node:zlib";
import { build } from "vite";
import { collectPackages, writeLicenses } from "./bundle.ts";
import { manifest } from "./manifest.ts";
import { root } from "./repository.ts";

export const consoleFolder = "dist/console";

/** Replaces the output directory in one step, because a running node may be reading it. */
export async function buildConsole(): Promise<void> {
  const folder = join(root, consoleFolder);
  const fresh = `${folder}.new`;
  const packages = new Set<string>();
  rmSync(fresh, { recursive: true, force: true });
  await build({
    root: join(root, "console"),
    base: "./",
    configFile: false,
    publicDir: false,
    logLevel: "warn",
    // Without the lock file, as under Yarn 1, a package may have several versions. CodeMirror works with only one.
    resolve: { dedupe: Object.keys(manifest().devDependencies) },
    plugins: [collectPackages(packages)],
    build: {
      outDir: fresh,
      emptyOutDir: true,
      target: "es2022",
      assetsDir: ".",
      assetsInlineLimit: 0, // the content security policy forbids inline images
      modulePreload: { polyfill: false },
      reportCompressedSize: false,
    },
  });
  listLazyChunks(fresh);
  execFileSync(process.execPath, [join(root, "lab/build.ts"), join(fresh, "lab")]);
  for (const name of readdirSync(fresh, { recursive: true, encoding: "utf8" })) {
    const path = join(fresh, name);
    if (!statSync(path).isFile()) continue;
    writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: constants.Z_BEST_COMPRESSION }));
    rmSync(path);
  }
  mkdirSync(join(root, "dist"), { recursive: true });
  rmSync(folder, { recursive: true, force: true });
  renameSync(fresh, folder);
  writeLicenses(consoleFolder, packages);
}

/** Adds the scripts that the page does not name to it, with their hashes. See `console/data/lazy-chunks.ts`. */
function listLazyChunks(directory: string): void {
  const file = join(directory, "index.html");
  const page = readFileSync(file, "utf8");
  const chunks = readdirSync(directory).filter((name) => name.endsWith(".js") && !page.includes(name));
  const links = chunks.map((name) => {
    const hash = createHash("sha256")
      .update(readFileSync(join(directory, name)))
      .digest("base64");
    return `<link rel="modulepreload" href="./${name}" integrity="sha256-${hash}">`;
  });
  writeFileSync(file, page.replace("</head>", `<template>${links.join("")}</template></head>`));
}
