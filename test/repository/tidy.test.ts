/**
 * The repository's own order, checked. Each check runs over the repository, and over a small planted tree in which it must
 * find the fault: a check that cannot fail proves nothing. Formatting, types and lint are checked by their own tools.
 */
import { describe, expect, it, test } from "vitest";
import { errorsPage, errorsPagePath } from "../../scripts/lib/errors-page.ts";
import { kernelCode, kernelCodePath, kernels } from "../../scripts/lib/kernel-code.ts";
import { s3Page, s3PagePath } from "../../scripts/lib/s3-page.ts";
import { sqlPage, sqlPagePath } from "../../scripts/lib/sql-page.ts";
import { errors } from "../../src/base/errors.ts";
import { operations } from "../../src/protocols/s3/operations.ts";
import { backoffFormulas } from "./lib/backoff.ts";
import { citationsWithoutTarget } from "./lib/citations.ts";
import { misnamedInvariants, missingHeaders, missingSources, unknownInvariants } from "./lib/headers.ts";
import { brokenLinks } from "./lib/links.ts";
import { builtAhead, deadModules } from "./lib/reach.ts";
import { existsInRepository, repositoryTree, type Tree } from "./lib/tree.ts";
import { longComments, longLines, nonStandardTerms } from "./lib/wording.ts";
import { bannedWords } from "./lib/words.ts";

const repository = repositoryTree();
const tree = (files: Readonly<Record<string, string>>): Tree => new Map(Object.entries(files));
const nowhere = (): boolean => false;

describe("missingHeaders()", () => {
  it("finds none in the repository", () => expect(missingHeaders(repository)).toEqual([]));
  it("finds a module that does not say what it is", () => {
    const planted = tree({
      "src/base/a.ts": "export const a = 1;\n",
      "src/base/b.ts": 'import { a } from "./a.ts";\n\n/** Twice a. */\nexport const b = 2 * a;\n',
      "src/base/c.ts": '#!/usr/bin/env node\n/** Starts. */\nimport { a } from "./a.ts";\nexport const c = a;\n',
    });
    expect(missingHeaders(planted)).toEqual([expect.stringMatching(/^src\/base\/a\.ts/)]);
  });
});

describe("missingSources()", () => {
  it("finds none in the repository", () => expect(missingSources(repository)).toEqual([]));
  it("finds a protocol module without a source", () => {
    const planted = tree({
      "src/consensus/raft/log.ts": "/** The log. */\nexport const log = [];\n",
      "src/consensus/raft/vote.ts":
        "/** Votes. Source: Ongaro & Ousterhout 2014, section 5.2. */\nexport const vote = 1;\n",
      "src/host/timer.ts": "/** Timers. */\nexport const timer = 1;\n",
    });
    expect(missingSources(planted)).toEqual([expect.stringMatching(/^src\/consensus\/raft\/log\.ts/)]);
  });
});

describe("unknownInvariants()", () => {
  it("finds none in the repository", () => expect(unknownInvariants(repository)).toEqual([]));
  it("finds an assert that cites what no header states", () => {
    const planted = tree({
      "src/txn/a.ts":
        '/**\n * txn/final. A vote is final.\n */\nassert(ok, "txn/final: a vote is final");\nassert(ok, "txn/other: unheard of");\n',
    });
    expect(unknownInvariants(planted)).toEqual([expect.stringContaining("txn/other")]);
  });
});

describe("misnamedInvariants()", () => {
  it("finds none in the repository", () => expect(misnamedInvariants(repository)).toEqual([]));
  it("finds a numbered label, and a name that is defined twice", () => {
    const planted = tree({
      "src/txn/a.ts": "/**\n * txn/final. A vote is final.\n * R1. One leader.\n * T1 waits for T2.\n */\n",
      "src/txn/b.ts": "/**\n * txn/final. A decision is final.\n * txn/once. See txn/final.\n */\n",
    });
    expect(misnamedInvariants(planted)).toEqual([
      "src/txn/a.ts: invariant R1 needs a name of the form area/name",
      "src/txn/b.ts: invariant txn/final is already defined in src/txn/a.ts",
    ]);
  });
});

describe("citationsWithoutTarget()", () => {
  it("finds none in the repository", () => expect(citationsWithoutTarget(repository)).toEqual([]));
  it("finds what no reader can open", () => {
    const planted = tree({
      "docs/internals/two-phase-commit.md": "### Trap 1. Reads\n",
      "test/scenario/README.md": "### Class 12. Votes\n",
      "src/txn/a.ts": "// trap 1, and trap 2\n// bug class 12, and bug class 3\n",
      "src/txn/b.ts": `// by ${"the design"}'s rules; reference/nowhere.md\n`,
    });
    expect(citationsWithoutTarget(planted)).toEqual([
      expect.stringMatching(/^src\/txn\/a\.ts:1: cites "trap 2"/),
      expect.stringMatching(/^src\/txn\/a\.ts:2: cites "bug class 3"/),
      expect.stringMatching(/^src\/txn\/b\.ts:1: cites "the design's"/),
      expect.stringMatching(/^src\/txn\/b\.ts:1: cites "reference\/nowhere\.md"/),
    ]);
  });
});

describe("backoffFormulas()", () => {
  it("finds none in the repository", () => expect(backoffFormulas(repository)).toEqual([]));
  it.each([
    "await sleep(clock, Math.min(MAX_MS, RETRY_MS * 2 ** (attempt - 1)));",
    "const delayMs = 2 ** failures * initialDelayMs;",
    "const delay = 100 * Math.pow(2, attempt);",
    "this.#pauseMs = Math.min(this.#pauseMs * 1.5, MAX_MS);",
    "peer.delayMs = Math.min(MAX_MS, 2 * peer.delayMs);",
    "delayMs *= 2;",
    "const DELAYS_MS: readonly number[] = [20, 100, 400];",
  ])("finds %s", (line) => expect(backoffFormulas(tree({ "src/txn/a.ts": line }))).toHaveLength(1));
  it("accepts other arithmetic", () => {
    const text = "const MAX_DELAY_MS = 2 ** 31 - 1;\nconst leaseMs = 2 * electionMs;\nconst size = 2 ** bits;";
    expect(backoffFormulas(tree({ "src/txn/a.ts": text }))).toEqual([]);
  });
});

describe("bannedWords()", () => {
  it("finds none in the repository", () => expect(bannedWords(repository)).toEqual([]));
  it.each([
    ["an unfinished place", "src/a.ts", `// ${"FIX"}ME later`],
    ["a test that is switched off or alone", "src/a.test.ts", `${"it"}.${"only"}("x", () => {});`],
    ["a test that is switched off or alone", "src/a.test.ts", `${"describe"}.${"skip"}("x", () => {});`],
    ["a test that is switched off or alone", "src/a.test.ts", `${"it"}.concurrent.${"skip"}("x", () => {});`],
    ["a lint rule switched off without a reason (-- why)", "src/a.ts", `// oxlint-${"disable"}-next-line no-cycle`],
    ["a path of one machine", "docs/a.md", `see /${"work"}/main/x`],
    ["a path of one machine", "bench/results/a.json", `{"dir":"/${"root"}/x"}`],
    ["the host of a package registry", "package-lock.json", `"resolved": "https://registry.${"npmjs"}.org/x"`],
  ])("finds %s in %s: %s", (what, path, line) => {
    expect(bannedWords(tree({ [path]: `first\n${line}\n` }))).toEqual([`${path}:2: ${what}`]);
  });
  it("lets an ordinary line pass", () => {
    expect(
      bannedWords(
        tree({
          "src/a.ts": `import { a } from "./network/rooted/a.ts"; // oxlint-${"disable"}-line no-cycle -- rooted, skipped, only\n`,
        }),
      ),
    ).toEqual([]);
  });
});

describe("nonStandardTerms()", () => {
  it("finds none in the repository", () => expect(nonStandardTerms(repository)).toEqual([]));
  it("finds paraphrases in user documentation and messages, and not in code or internal pages", () => {
    const planted = tree({
      "docs/guide/a.md": "The node refuses writes.\n`refused` and connection refused\n```\ngo on\n```\n",
      "docs/design/consensus.md#pure-cores": "Somebody decided.",
      "src/a.ts": 'fail(`Cannot use the data folder ${path}`);\nconst type = "refused";\n',
    });
    expect(nonStandardTerms(planted)).toEqual([
      'docs/guide/a.md:1: "refuses": write "reject"',
      'src/a.ts:1: "data folder": write "data directory"',
    ]);
  });
  it("finds paraphrases in the comments of src/, and not in names, examples or tests", () => {
    const lines = [
      "/**",
      " * Nobody waits for a `refused` call.",
      " * ```ts",
      " * const refused = true;",
      " * ```",
      " */",
      "// Begins anew.",
      'const refused = "a // refusal"; // the scan goes on',
    ];
    expect(nonStandardTerms(tree({ "src/a.ts": lines.join("\n"), "src/a.test.ts": "// Nobody waits." }))).toEqual([
      'src/a.ts:2: "Nobody": name the actor',
      'src/a.ts:7: "anew": write "again"',
      'src/a.ts:8: "goes on": write "continue"',
    ]);
  });
});

describe("longComments()", () => {
  it("finds none in the repository", () => expect(longComments(repository)).toEqual([]));
  it("finds comments beyond column 120, and accepts long strings, lint directives and tests", () => {
    const lines = [
      "// ".padEnd(120, "x"),
      "// ".padEnd(121, "x"),
      " * ".padEnd(121, "x"),
      "run(); // ".padEnd(121, "x"),
      `run("${"a // b ".repeat(20)}");`,
      `// oxlint-${"disable"}-next-line no-cycle -- `.padEnd(121, "x"),
    ].join("\n");
    expect(longComments(tree({ "src/a.ts": lines, "src/a.test.ts": lines }))).toEqual(
      [2, 3, 4].map((number) => `src/a.ts:${number}: longer than 120 columns`),
    );
  });
});

describe("longLines()", () => {
  it("finds none in the repository", () => expect(longLines(repository)).toEqual([]));
  it("finds long prose, and accepts long table rows", () => {
    const long = "word ".repeat(25);
    expect(longLines(tree({ "README.md": `| ${long} |\n${long}\n` }))).toEqual([
      "README.md:2: longer than 120 columns",
    ]);
  });
});

describe("brokenLinks()", () => {
  it("finds none in the repository", () => expect(brokenLinks(repository, existsInRepository)).toEqual([]));
  it("finds links to a missing file, to a missing heading, and out of the repository", () => {
    const planted = tree({
      "README.md":
        "# Top\n\n[a](docs/A.md) [b](docs/A.md#the-part) [c](gone.md) [d](docs/A.md#no) [e](#top) `[f](code.md)` [g](https://e.org/x)\n",
      "docs/A.md": "# A\n\n## The part!\n\n[up](../README.md) [out](../../x.md)\n\n```\n[code](never.md)\n```\n",
    });
    expect(brokenLinks(planted, nowhere)).toEqual([
      "README.md: link gone.md leads nowhere",
      "README.md: link docs/A.md#no has no such heading",
      "docs/A.md: link ../../x.md leaves the repository",
    ]);
  });
});

describe("deadModules()", () => {
  it("finds none in the repository", () => expect(deadModules(repository, builtAhead)).toEqual([]));
  it("finds a module that only its test imports, and a helper that nothing imports", () => {
    const planted = tree({
      "package.json": '{"scripts":{"check":"node scripts/check.ts"}}',
      "src/althing.ts": 'export { a } from "./base/a.ts";\n',
      "src/cli/main.ts":
        'const lazy = await import("./late.ts");\nnew Worker(new URL("./worker.ts", import.meta.url));\n',
      "src/cli/late.ts": "",
      "src/cli/worker.ts": "",
      "src/base/a.ts": "",
      "src/base/dead.ts": "",
      "src/base/dead.test.ts": 'import { dead } from "./dead.ts";\n',
      "src/base/testing/used.ts": "",
      "src/base/used.test.ts": 'import { used } from "./testing/used.ts";\n',
      "scripts/check.ts": 'import { x } from "./lib/x.ts";\n',
      "scripts/lib/x.ts": "",
      "scripts/lib/lost.ts": "",
    });
    expect(deadModules(planted)).toEqual([
      "src/base/dead.ts: nothing reaches it from the published entries or the command line",
      "scripts/lib/lost.ts: nothing reaches it",
    ]);
    expect(deadModules(planted, ["src/base/dead.ts", "src/base/a.ts"])).toEqual([
      "scripts/lib/lost.ts: nothing reaches it",
      "src/base/a.ts: is in use, so take it out of builtAhead",
    ]);
  });
});

test.each(kernels)("the code of the kernel %s is what its source makes it", (kernel) => {
  expect(repository.get(kernelCodePath(kernel)), "run: npm run generate").toBe(kernelCode(kernel));
});

test("docs/reference/sql.md is what the list of features makes it", () => {
  expect(repository.get(sqlPagePath), "run: npm run generate").toBe(sqlPage());
});

describe("docs/reference/s3.md", () => {
  it("is what the table of operations makes it", () => {
    expect(repository.get(s3PagePath), "run: npm run generate").toBe(s3Page());
  });
  it("has only operations that a test sends with an unmodified client", () => {
    const tests = [...repository].filter(([path]) => /^src\/protocols\/s3\/.*\.test\.ts$/.test(path));
    const sent = new Set(
      tests.flatMap(([, text]) => [...text.matchAll(/new s3\.(\w+)Command\(/g)].map((match) => match[1])),
    );
    const byForm = "PostObject"; // no SDK sends it: the test "a form" does
    expect(operations.map(({ name }) => name).filter((name) => !sent.has(name))).toEqual([byForm]);
  });
});

describe("docs/reference/errors.md", () => {
  it("is what the table of errors makes it", () => {
    expect(repository.get(errorsPagePath), "run: npm run generate").toBe(errorsPage());
  });
  it("has each code once", () => {
    const page = repository.get(errorsPagePath) ?? "";
    for (const code of Object.keys(errors)) expect(page.split(`| \`${code}\` |`)).toHaveLength(2);
  });
});
