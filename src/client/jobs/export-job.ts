/** Writes a job and the engine that it needs as one file, which runs wherever Node.js does. */
import { mkdtemp, realpath, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, extname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { AlthingError } from "../../base/errors.ts";
import { mapreduceModule } from "./mapreduce-module.ts";

/** The first that has rolldown. `package.json` accepts any, or npm would refuse to install Althing beside an older one. */
const VITE_MIN = 8;

/** Needs `vite`, an optional peer dependency, which bundles. Fails with CONFIG_INVALID if it is missing or too old. */
export async function exportJob(file: string, output: string): Promise<void> {
  const vite = await import("vite").catch((cause: unknown) => {
    throw noVite("the package vite is missing, or cannot be loaded", cause);
  });
  if (Number.parseInt(vite.version, 10) < VITE_MIN) throw noVite(`vite ${vite.version} is too old`);
  const folder = await realpath(await mkdtemp(join(tmpdir(), "althing-export-")));
  try {
    // Both come from the modules and not from the command's bundle: the engine compares codecs by identity.
    const own = fileURLToPath(mapreduceModule);
    const exported = join(dirname(own), "client/jobs", `exported-job${extname(own)}`);
    const entry = join(folder, "entry.mjs");
    const run: keyof typeof import("./exported-job.ts") = "runExported";
    const lines = [
      `import { ${run} } from ${JSON.stringify(exported)};`,
      `import job from ${JSON.stringify(resolve(file))};`,
      `${run}(job, process.argv.slice(2));`,
    ];
    await writeFile(entry, lines.join("\n"));
    await vite.build({
      root: folder,
      configFile: false,
      publicDir: false,
      logLevel: "error",
      resolve: { alias: { "althing/mapreduce": own } },
      ssr: { noExternal: true },
      build: {
        ssr: entry,
        target: "node22",
        outDir: dirname(resolve(output)),
        emptyOutDir: false,
        minify: false,
        rolldownOptions: {
          // `run()` for whole jobs is not needed there, and would bring the cluster's client along.
          external: [/client[/\\]jobs[/\\]run-job/],
          output: { entryFileNames: basename(output), codeSplitting: false },
        },
      },
    });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

function noVite(why: string, cause?: unknown): AlthingError {
  const next = `install it beside althing with npm install --save-dev vite@${VITE_MIN}`;
  return new AlthingError("CONFIG_INVALID", `Cannot export the job: ${why}; nothing was written; ${next}`, { cause });
}
