/**
 * `npm run docs` builds the documentation site into `site/dist`; `npm run docs -- --serve` also serves it.
 * VitePress and TypeDoc are installed in `site/`, separately from the root package (design/package.md#bundles).
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { invariantsPage, invariantsPagePath } from "./lib/invariants-page.ts";
import { entryPoints } from "./lib/manifest.ts";
import { filesBelow, root } from "./lib/repository.ts";
import { sidebarOf, sitePage, sitePath } from "./lib/site-pages.ts";

const { values } = parseArgs({ options: { serve: { type: "boolean" } } });
const site = join(root, "site");
const staging = join(site, "tmp");

const read = (path: string): string => readFileSync(join(root, path), "utf8");

function run(directory: string, tool: string, ...args: readonly string[]): void {
  execFileSync(join(directory, "node_modules/.bin", tool), args, { cwd: directory, stdio: "inherit" });
}

function stage(path: string, content: string | Uint8Array): void {
  mkdirSync(dirname(join(staging, path)), { recursive: true });
  writeFileSync(join(staging, path), content);
}

function stagePages(): void {
  const isPage = (path: string): boolean => path.endsWith(".md");
  const pages = new Map(
    ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "test/README.md", "bench/README.md"]
      .concat(filesBelow("docs", isPage))
      .map((path) => [path, read(path)]),
  );

  const sources = filesBelow(".", (path) => /^(src|test)\/.*\.(ts|txt)$/.test(path));
  pages.set(invariantsPagePath, invariantsPage(new Map(sources.map((path) => [path, read(path)]))));

  const images = filesBelow("docs/images");
  const published = new Set([...pages.keys(), ...images]);
  for (const path of images) stage(`pages/${sitePath(path)}`, readFileSync(join(root, path)));
  for (const [path, markdown] of pages) stage(`pages/${sitePath(path)}`, sitePage(path, markdown, published));
  stage("sidebar.json", JSON.stringify(sidebarOf(readFileSync(join(staging, "pages/index.md"), "utf8"))));
}

/**
 * Writes one page per entry point of the package. TypeDoc cannot run on TypeScript 7, so it reads the `.d.ts` files.
 */
function stageApiReference(): void {
  const files = entryPoints().map(({ specifier, source }, index) => {
    const target = join("../../..", source.replace(/^src(.*)\.ts$/, "dist$1.js"));
    stage(`entries/${index}.ts`, `/** @module ${specifier} */\nexport * from "${target}";\n`);
    return `entries/${index}.ts`;
  });
  const compilerOptions = {
    target: "esnext",
    module: "nodenext",
    strict: true,
    skipLibCheck: true,
    types: ["node"],
    typeRoots: [join(root, "node_modules/@types")],
  };
  stage("tsconfig.json", JSON.stringify({ compilerOptions, files }));
  const options = {
    name: "API reference",
    entryPoints: files,
    tsconfig: "tsconfig.json",
    out: "pages/api",
    plugin: ["typedoc-plugin-markdown"],
    router: "module",
    groupOrder: ["Functions", "Classes", "Interfaces", "*"],
    entryFileName: "index",
    readme: "none",
    disableSources: true,
    excludeExternals: true,
    excludeInternal: true,
    hidePageHeader: true,
    hideBreadcrumbs: true,
    useCodeBlocks: true,
    parametersFormat: "table",
    validation: { notExported: false },
  };
  stage("typedoc.json", JSON.stringify(options));
  run(site, "typedoc", "--options", "tmp/typedoc.json");
}

execFileSync("npm", ["ci", "--ignore-scripts", "--no-audit", "--no-fund"], { cwd: site, stdio: "inherit" });
run(root, "tsc", "-b", "tsconfig.entries.json");
rmSync(staging, { recursive: true, force: true });
stagePages();
stageApiReference();
run(site, "vitepress", "build");
if (values.serve === true) run(site, "vitepress", "preview");
else process.stdout.write("The site is in site/dist. To build and serve it: npm run docs -- --serve\n");
