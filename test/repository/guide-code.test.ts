/**
 * The code of the guide to the simulator compiles as it stands there, with every type that it needs. A reader who copies it should not have to look
 * for the rest.
 */
// @slow
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";

const root = fileURLToPath(new URL("../../", import.meta.url));

/** The TypeScript between two headings, as one module. */
function codeOf(guide: string, from: string, to: string): string {
  const part = guide.slice(guide.indexOf(`\n## ${from}\n`), guide.indexOf(`\n## ${to}\n`));
  const blocks = [...part.matchAll(/```ts\n(.*?)```/gs)].map(([, code = ""]) => code);
  expect(blocks.length, from).toBeGreaterThan(1);
  return blocks.join("\n");
}

test("the code in docs/guide/simulate.md compiles", async () => {
  const folder = await mkdtemp(join(tmpdir(), "althing-guide-"));
  try {
    const guide = await readFile(join(root, "docs/guide/simulate.md"), "utf8");
    const machine = await readFile(join(root, "examples/lock-service/lock-machine.ts"), "utf8");
    await writeFile(join(folder, "lock-machine.ts"), machine);
    await writeFile(join(folder, "own-machine.ts"), codeOf(guide, "Your own state machine", "Any code"));
    await writeFile(join(folder, "any-code.ts"), codeOf(guide, "Any code", "What can go wrong"));
    const compilerOptions = {
      noEmit: true,
      composite: false,
      declarationMap: false,
      incremental: false,
      isolatedDeclarations: false,
      noUnusedLocals: false,
      allowImportingTsExtensions: true,
      types: ["node"],
      typeRoots: [join(root, "node_modules/@types")],
      paths: { "althing/sim": [join(root, "src/sim.ts")], vitest: [join(root, "node_modules/vitest/dist/index.d.ts")] },
    };
    const settings = { extends: join(root, "tsconfig.base.json"), compilerOptions, include: ["*.ts"] };
    await writeFile(join(folder, "tsconfig.json"), JSON.stringify(settings));
    await writeFile(join(folder, "package.json"), '{"type":"module"}');
    await writeFile(join(folder, "broken.ts"), "export const seen: Missing = 1;\n"); // so that the check is seen to find something
    const run = promisify(execFile)(join(root, "node_modules/.bin/tsc"), ["-p", folder], { cwd: folder });
    const { stdout } = await run.catch((error: { readonly stdout: string }) => error);
    const own = stdout.split("\n").filter((line) => /^[\w-]+\.(ts|json)/.test(line)); // others are about this repository
    expect(own).toEqual([expect.stringMatching(/^broken\.ts.*Cannot find name 'Missing'/)]);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});
