/**
 * The mutants do not rot: what each replaces is still there, once; what it makes can still be read; the invariant that it
 * breaks is still stated. `npm run mutants` checks that they are detected.
 */
import { stripTypeScriptTypes } from "node:module";
import { describe, expect, it } from "vitest";
import { modulesWithInvariants } from "../../scripts/lib/invariants-page.ts";
import { mutants } from "../mutants/catalogue.ts";
import { edited, type Mutant, mutatedFiles } from "../mutants/mutant.ts";
import { type Problems, repositoryTree, type Tree } from "./lib/tree.ts";

const repository = repositoryTree();

/** Mutants that cannot be made any more, one line each. */
function rotten(tree: Tree, of: readonly Mutant[]): Problems {
  return of.flatMap((mutant) => {
    try {
      const files = mutatedFiles(mutant, (file) => tree.get(file) ?? "");
      for (const text of files.values()) stripTypeScriptTypes(text);
      return [];
    } catch (error) {
      return [`${mutant.name}: ${error instanceof Error ? error.message : String(error)}`];
    }
  });
}

/** Mutants whose invariant no header states. */
function unstated(tree: Tree, of: readonly Mutant[]): Problems {
  const stated = new Set([...modulesWithInvariants(tree).values()].flat().map(({ name }) => name));
  return of
    .filter(({ invariant }) => !stated.has(invariant))
    .map(({ name, invariant }) => `${name}: nothing states ${invariant}`);
}

describe("the mutants", () => {
  it("can all be made", () => expect(rotten(repository, mutants)).toEqual([]));
  it("break invariants that headers state", () => expect(unstated(repository, mutants)).toEqual([]));
  it("have a name each", () => expect(new Set(mutants.map(({ name }) => name)).size).toBe(mutants.length));
  it.each(["raft", "paxos", "wal"])("are at least 30 of %s", (engine) => {
    expect(mutants.filter((mutant) => mutant.engine === engine).length).toBeGreaterThanOrEqual(30);
  });
  it("are at least 30 in the code that drives a core, across all engines", () => {
    const isHunted = ({ engine, edits }: Mutant): boolean =>
      engine === "host" || (engine === "unit" && edits.every(({ file }) => file.startsWith("src/group/")));
    expect(mutants.filter(isHunted).length).toBeGreaterThanOrEqual(30);
  });
});

describe("rotten()", () => {
  const mutant = (find: string, replace: string): Mutant => ({
    name: "m",
    engine: "raft",
    invariant: "raft/one-leader",
    edits: [{ file: "a.ts", find, replace }],
    why: "",
  });
  const tree: Tree = new Map([["a.ts", "const a = 1;\nconst b = 1;\n"]]);

  it("finds a missing string, an ambiguous one, and an edit that does not parse", () => {
    const planted = [
      mutant("c = 1", "c = 2"),
      mutant("= 1", "= 2"),
      mutant("a = 1", "a = ;"),
      mutant("a = 1", "a = 2"),
    ];
    expect(rotten(tree, planted)).toEqual([
      expect.stringContaining("does not contain"),
      expect.stringContaining("twice"),
      expect.stringMatching(/^m: /),
    ]);
  });
  it("takes one edit after the other", () => {
    expect(edited("a b a", { file: "a.ts", find: "b", replace: "c" })).toBe("a c a");
  });
});

describe("unstated()", () => {
  it("finds an invariant that no header states", () => {
    const tree: Tree = new Map([["src/consensus/raft/a.ts", "/**\n * raft/one-leader. One leader.\n */\n"]]);
    const of = (invariant: string): Mutant => ({ name: "m", engine: "raft", invariant, edits: [], why: "" });
    expect(unstated(tree, [of("raft/one-leader"), of("raft/other"), of("moon/one-leader")])).toHaveLength(2);
  });
});
