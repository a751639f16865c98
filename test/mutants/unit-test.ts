/**
 * One test file of the `unit` or `sim` project as an attempt against a mutant. It runs in this process, with threads,
 * so that the CPU time counts for the hunt.
 */
import { startVitest } from "vitest/node";

/** Rejects with the first test that fails. `file` starts at the root, which is the working directory. */
export async function runUnitTest(file: string): Promise<void> {
  const vitest = await startVitest([file], {
    project: file.startsWith("test/sim/") ? "sim" : "unit",
    watch: false,
    bail: 1,
    reporters: [{}],
    pool: "threads",
  });
  const modules = vitest.state.getTestModules();
  const broken = modules.flatMap((module) => module.errors());
  const failed = modules.flatMap((module) => [...module.children.allTests("failed")]);
  const passed = modules.flatMap((module) => [...module.children.allTests("passed")]).length;
  await vitest.close();
  process.exitCode = 0; // a test that fails has done its work
  const [test] = failed;
  if (test !== undefined) throw new Error(test.name);
  if (passed === 0) throw new SyntaxError(`Cannot run ${file}: ${broken[0]?.message ?? "it has no tests"}`);
}
