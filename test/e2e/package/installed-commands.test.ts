/**
 * With `ALTHING_LONG=1`, the shell, SQL and Python blocks of each page run in order against the packed tarball, and
 * each command must succeed. `guide-settings.ts` has what the text around them provides, and the reason for each block
 * that cannot run.
 */
import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { testedNode } from "../../../src/cli/testing/run-cli.ts";
import { fuse, namespaces } from "../lib/faults/machine.ts";
import { describeWithNeeds, whenLong } from "../lib/faults/needs.ts";
import { InstalledProject } from "../lib/installed-project.ts";
import { pageBlocks } from "../lib/page-blocks.ts";
import { cannotRun, settings } from "./guide-settings.ts";

const paths = ["README.md", ...readdirSync(join(root, "docs/guide")).map((name) => `docs/guide/${name}`)];
const pages = paths.map((path) => {
  const blocks = pageBlocks(readFileSync(join(root, path), "utf8"));
  const runnable = blocks.filter(({ text }) => !Object.keys(cannotRun).some((piece) => text.includes(piece)));
  return { name: path.replace("docs/guide/", ""), blocks, code: runnable.map(({ script }) => script).join("") };
});

function scriptOf(name: string, code: string): string {
  const { nodes = 1, before = "", edits = {} } = settings[name] ?? {};
  const edited = Object.entries(edits).reduce((text, [from, to]) => {
    expect(text, `the edit of ${name} in guide-settings.ts`).toContain(from);
    return text.replaceAll(from, to);
  }, code);
  const commands = [nodes === 0 ? "" : `npx althing dev --nodes ${nodes}`, before, edited]
    .join("\n")
    .replace(/ &(?= +#|$)/gm, "") // `npx` starts servers in the background
    .replaceAll(" && echo", "; echo") // `set -e` ignores a failure before `&&`
    .replace(/(?<=[ ,=])\/(?=mnt\/|etc\/althing|var\/lib\/althing)/g, "$HOME/");
  return `${readFileSync(join(import.meta.dirname, "guide-shell.sh"), "utf8")}\n${commands}`;
}

test("pageBlocks() keeps commands and SQL, and omits output", () => {
  const page = "```\n$ a '1\n2' \\\n  b\nout\n$ c\n```\n```\nerror: x\n```\n```\nSELECT 1;\n```\n```ts\nd\n```\n";
  expect(pageBlocks(page).map(({ script }) => script)).toEqual([
    "a '1\n2' \\\n  b\nc\n",
    "sql <<'BLOCK'\nSELECT 1;\nBLOCK\n",
  ]);
});

whenLong(() =>
  describeWithNeeds("the blocks of a page", [namespaces, fuse], () => {
    let project: InstalledProject;
    beforeAll(async () => {
      project = await InstalledProject.create(["vite", "drizzle-orm", "valibot"]);
    });
    afterAll(() => project.close());

    test("each listed exception exists", () => {
      const texts = pages.flatMap(({ blocks }) => blocks.map(({ text }) => text));
      expect(Object.keys(cannotRun).filter((piece) => !texts.some((text) => text.includes(piece)))).toEqual([]);
    });

    test.each(pages.filter(({ code }) => code !== ""))("$name runs", async ({ name, code }) => {
      await project.write({ [`${name}/page.sh`]: scriptOf(name, code) });
      const isolated = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child", "bash", "page.sh"];
      const env = { LANG: "C.UTF-8", NODE: testedNode, PACKAGE: join(project.directory, "node_modules/althing") };
      const options = { cwd: join(project.directory, name), env, timeout: 240_000, killSignal: "SIGKILL" } as const;
      // The output also shows a failure that does not end the script, as in `export $(…)`.
      const failure = await new Promise((resolve) => {
        execFile("unshare", isolated, options, (error, stdout, stderr) =>
          resolve(
            error === null && !stderr.includes("FAILED with") ? "" : `${stdout.slice(-1000)}\n${stderr.slice(-2000)}`,
          ),
        ).stdin?.end();
      });
      expect(failure).toBe("");
    });
  }),
);
