/** The entry point `althing/mapreduce`. Jobs in real processes: `src/jobs/run-job.test.ts`. */

import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { run } from "./mapreduce.ts";

test("run() keeps its options and relative paths when the application changes them and its working directory", async () => {
  const [folder, before] = [mkdtempSync(join(tmpdir(), "althing-run-")), process.cwd()];
  onTestFinished(() => {
    process.chdir(before);
    rmSync(folder, { recursive: true, force: true });
  });
  for (const name of ["home", "elsewhere"]) {
    const files = {
      "job.ts": `import { readFileSync } from "node:fs";
        import { job, lines } from "althing/mapreduce";
        export default job({
          input: lines(),
          sideFiles: { side: "side.txt" },
          map: (line, emit, { sideFile }) => emit("${name}", [line, readFileSync(sideFile("side"), "utf8")]),
        });`,
      "input.txt": name,
      "side.txt": name,
      "profile.json": JSON.stringify({ endpoints: [], [name]: "" }),
    };
    mkdirSync(join(folder, name));
    for (const [file, text] of Object.entries(files)) writeFileSync(join(folder, name, file), text);
  }

  process.chdir(join(folder, "home"));
  const options = { input: ["input.txt"], output: "out", executors: 1 };
  const result = run("job.ts", options);
  options.input[0] = "missing.txt";
  options.output = "other";
  const withProfile = run("job.ts", { profile: "profile.json" });
  process.chdir(join(folder, "elsewhere"));

  await expect.soft(withProfile).rejects.toThrow("there is no field home");
  await result;
  expect(readdirSync(join(folder, "elsewhere"))).not.toContain("out");
  expect(readFileSync(join(folder, "home", "out", "part-00000"), "utf8")).toBe("home\thome\thome\n");
}, 180_000);
