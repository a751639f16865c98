/** Writes a job and the engine that it needs as one file, which runs wherever Node.js does. */
import { mkdir, mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { stripVTControlCharacters } from "node:util";
import type { Plugin } from "vite";
import { AlthingError, messageOf } from "../base/errors.ts";
import { siblingModule } from "../host/sibling-module.ts";
import { mapreduceModule } from "./mapreduce-module.ts";

/** The first version with rolldown. `package.json` accepts any, or npm would reject projects with an older one. */
const VITE_MIN = 8;
/** Runs before the job's modules. The records go to descriptor 1, so what the job prints must go elsewhere. */
const REDIRECT_STDOUT = `Object.defineProperty(process, "stdout", { get: () => process.stderr });
process.getBuiltinModule("node:module").syncBuiltinESMExports();`;

/** Bundles with `vite`, an optional peer. Fails with CONFIG_INVALID without a usable one, or with REQUEST_INVALID. */
export async function exportJob(file: string, output: string): Promise<void> {
  const vite = await import("vite").catch((cause: unknown) => {
    throw noVite("the package vite is missing, or cannot be loaded", cause);
  });
  if (Number.parseInt(vite.version, 10) < VITE_MIN) throw noVite(`vite ${vite.version} is too old`);
  const directory = await realpath(await mkdtemp(join(tmpdir(), "althing-export-")));
  try {
    // Both come from the library and not from the command's chunks: the engine compares codecs by identity.
    const own = fileURLToPath(mapreduceModule);
    const exported = fileURLToPath(siblingModule(import.meta.url, "exported-job"));
    const entry = join(directory, "entry.mjs");
    const run: keyof typeof import("./exported-job.ts") = "runExported";
    const lines = [
      `import { ${run} } from ${JSON.stringify(exported)};`,
      `import job from ${JSON.stringify(resolve(file))};`,
      `await ${run}(job, process.argv.slice(2));`,
    ];
    await writeFile(entry, lines.join("\n"));
    const replaced = await realpath(output).catch(() => undefined);
    const keepSources: Plugin = {
      name: "keep-sources",
      generateBundle() {
        if (replaced === undefined || ![...this.getModuleIds()].some((id) => resolve(id) === replaced)) return;
        this.error(`the output ${output} is a module of the job; choose another path`);
      },
    };
    const built = vite.build({
      root: directory,
      configFile: false,
      css: { postcss: {} }, // vite would search above `root`, and run a configuration that any user can put there
      publicDir: false,
      logLevel: "silent",
      plugins: [keepSources],
      resolve: { alias: { "althing/mapreduce": own } },
      ssr: { noExternal: true },
      build: {
        ssr: entry,
        target: "node26",
        write: false, // vite reports an unresolved import only after it has written the bundle
        minify: false,
        rolldownOptions: {
          // `run()` for whole jobs is not needed there, and would pull in the cluster client.
          external: (id, importer) => dirname(importer ?? "") === dirname(own) && basename(id).startsWith("run-job"),
          output: { entryFileNames: basename(output), codeSplitting: false, intro: REDIRECT_STDOUT },
        },
      },
    });
    const result = await built.catch((cause: unknown) => {
      const reason = stripVTControlCharacters(messageOf(cause));
      throw new AlthingError("REQUEST_INVALID", `Cannot export ${file}; nothing was written: ${reason}`, { cause });
    });
    const parent = dirname(resolve(output));
    for (const part of [result].flat().flatMap((one) => ("output" in one ? one.output : []))) {
      const path = join(parent, part.fileName);
      await mkdir(dirname(path), { recursive: true });
      await writeFile(path, part.type === "chunk" ? part.code : part.source);
    }
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

function noVite(reason: string, cause?: unknown): AlthingError {
  const next = `install it in the same project as althing with npm install --save-dev vite@${VITE_MIN}`;
  return new AlthingError("CONFIG_INVALID", `Cannot export the job: ${reason}; nothing was written; ${next}`, {
    cause,
  });
}
