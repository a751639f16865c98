/** The packed tarball in a user's project: the README's code, and each system through the installed command. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import type { CliResult } from "../../../src/cli/testing/run-cli.ts";
import { freePorts } from "../lib/free-ports.ts";
import { InstalledProject } from "../lib/installed-project.ts";
import { codeBlocks, surroundings } from "../lib/page-code.ts";

let project: InstalledProject;
let endpoint = "";

beforeAll(async () => {
  project = await InstalledProject.create(["vite"]);
  endpoint = await project.startNode();
  await althing("fs", "mkdir", "buecher");
});
afterAll(() => project.close());

async function outputOf(running: Promise<CliResult>): Promise<string> {
  const { code, stdout, stderr } = await running;
  expect(code, stdout + stderr).toBe(0);
  return stdout;
}

const althing = (...args: readonly string[]): Promise<string> =>
  outputOf(project.althing(...args, "--endpoints", endpoint));

test("the code of the README runs", async () => {
  const [program = "", ...others] = codeBlocks("README.md");
  expect(others).toEqual([]);
  await project.write({ "readme/app.ts": program });
  expect(await outputOf(project.program("readme/app.ts"))).toBe("Tea, 4 EUR [ { saga: 'ship' } ]\n");
});

test("the tutorial uses each service of an embedded node", async () => {
  await project.write({ "tutorial/app.ts": codeBlocks("docs/guide/getting-started.md").at(-1) ?? "" });
  expect(await outputOf(project.program("tutorial/app.ts"))).toBe(
    "hello\n0\nreports/2026/sales.txt\nreserved tea\nshipped tea\n",
  );
});

test("a copy of a shipped example runs", async () => {
  const shipped = join(project.directory, "node_modules/althing/examples/embedded.ts");
  await project.write({ "examples/embedded.ts": await readFile(shipped, "utf8") });
  expect(await outputOf(project.program("examples/embedded.ts"))).toContain("after a restart: hello");
});

test("althing/raft replicates the state machine of its guide", async () => {
  const counter = /^class Counter .*?^}$/ms.exec(codeBlocks("docs/guide/replicate-your-own.md")[0] ?? "")?.[0];
  const [port] = await freePorts(1);
  await project.write({
    "raft/surroundings.ts": surroundings,
    "raft/app.ts": `import "./surroundings.ts";
      import { replicate } from "althing/raft";
      ${counter}
      const peers = [{ id: 1, address: "127.0.0.1:${port}" }];
      await using node = await replicate({ id: 1, dir: "data-1", peers, machine: new Counter() });
      const outcome = await node.group.propose(new ByteWriter().f64(14).finish());
      console.log(outcome.type, outcome.result);`,
  });
  expect(await outputOf(project.program("raft/app.ts"))).toBe("committed 14\n");
});

test("keys, SQL and sagas work through the command, which knows the error classes that a saga imports", async () => {
  await althing("kv", "put", "größe", "😀");
  expect(await althing("kv", "get", "größe")).toContain("😀");
  expect(await althing("sql", "--csv", "-c", "create table t as select upper('é') as e; select e from t")).toMatch(
    /^[Éé]$/m,
  );
  const example = await readFile(join(root, "examples/trip-saga.ts"), "utf8");
  await project.write({ "trip.ts": example });
  const trip = await project.althing("saga", "run", "trip.ts", "holiday", "1", "--id", "rome", "--endpoints", endpoint);
  expect(trip.stdout, trip.stderr).toContain("the flight is given back");
  expect(await althing("saga", "show", "rome")).toMatch(/^holiday, version 1: aborted/);
});

test("a job with CommonJS and ES module dependencies gives the same output here and on the node", async () => {
  await project.write({
    "node_modules/shout/package.json": '{"name":"shout","main":"index.js"}',
    "node_modules/shout/index.js": 'module.exports = require("./lib/upper");',
    "node_modules/shout/lib/upper.js":
      'const { name } = require("../package.json"); exports.shout = (s) => s.toUpperCase() + name.length;',
    "node_modules/trim/package.json": '{"name":"trim","type":"module","exports":"./index.js"}',
    "node_modules/trim/index.js": "export default (text) => text.trim();",
    "loud.ts": `import { job, lines, sum } from "althing/mapreduce";
      import { shout } from "shout";
      import trim from "trim";
      export default job({ input: lines(), map: (line, emit) => emit(shout(trim(line)), 1), reduce: sum() });`,
    "trees.txt": " érable\nérable\n",
  });
  await althing("fs", "put", "trees.txt", "buecher/trees.txt");
  for (const [output, ...flags] of [["here", "--here"], ["nodes"]] as const) {
    const args = ["--input", "buecher/trees.txt", "--output", `buecher/${output}`, "--endpoints", endpoint, ...flags];
    const { code, stdout, stderr } = await project.althing("job", "run", "loud.ts", ...args);
    expect([code, (stdout + stderr).includes("runs on the nodes")], stderr).toEqual([0, output === "nodes"]);
    expect(await althing("fs", "cat", `buecher/${output}/part-00000`)).toBe("ÉRABLE5\t2\n");
  }
});

test("the executor and the job share one engine, so slices that a map emits are copied", async () => {
  await project.write({
    "slices.ts": `import { byteLines, job, slice, sum } from "althing/mapreduce";
      export default job({
        input: byteLines(), key: slice, map: (line, emit) => line.eachWord(emit, 1), reduce: sum(), badRecords: { max: 1 },
      });`,
    "words.txt": "oak elm oak\nash\n",
  });
  await outputOf(project.althing("job", "run", "slices.ts", "--input", "./words.txt", "--output", "./counted"));
  expect(await readFile(join(project.directory, "counted/part-00000"), "utf8")).toBe("ash\t1\nelm\t1\noak\t2\n");
});

test("a failed job names the line of its own file, not one of the package", async () => {
  await project.write({
    "map.ts": `import { job, lines } from "althing/mapreduce";
      export default job({ input: lines(), map: (line, emit) => emit(line, new Map([[1, Symbol()]])) });`,
    "line.txt": "oak\n",
  });
  const { code, stderr } = await project.althing("job", "run", "map.ts", "--input", "./line.txt", "--output", "./none");
  expect([code, stderr]).toEqual([1, expect.stringContaining("map.ts:2:")]);
});

test("an exported job runs without the package, and its reduce rejects input that is not sorted", async () => {
  await project.write({
    "tally.ts": `import { job, lines, sum } from "althing/mapreduce";
      export default job({ input: lines(), map: (line, emit) => emit(line, 1), reduce: sum() });`,
  });
  await outputOf(project.althing("job", "export", "tally.ts", "--output", "tally.mjs"));
  expect(await readFile(join(project.directory, "tally.mjs"), "utf8")).not.toMatch(/^import .* from "(?!node:)/m);
  const reduce = (input: string): Promise<CliResult> => project.program("tally.mjs", ["reduce"], input);
  expect(await outputOf(project.program("tally.mjs", ["map"], "é\na\n"))).toBe("é\t1\na\t1\n");
  // In UTF-8, which `sort` and Hadoop compare, U+FF21 precedes U+1F600; in UTF-16 it follows.
  expect(await outputOf(reduce("a\t1\na\t1\nＡ\t1\n😀\t1\n"))).toBe("a\t2\nＡ\t1\n😀\t1\n");
  for (const sorted of ["a\t1\na\x01\t1\n", "a\x01\t1\na\t1\n"]) expect(await outputOf(reduce(sorted))).toBe(sorted);
  for (const unsorted of ["a\t1\nb\t1\na\t1\n", "a\t1\na\x01\t1\na\t1\n"])
    expect(await reduce(unsorted)).toMatchObject({ code: 1, stderr: expect.stringContaining("not sorted by key") });
  for (const foreign of ["a\n", "a\tmany\n", "a\t1\t2\n"])
    expect(await reduce(foreign)).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("is not output of this job"),
    });
});
