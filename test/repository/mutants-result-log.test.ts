import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { root } from "../../scripts/lib/repository.ts";
import { codeOf, loadedBy } from "../mutants/code.ts";
import type { HuntVerdict } from "../mutants/hunt.ts";
import { engines } from "../mutants/mutant.ts";
import { ResultLog } from "../mutants/result-log.ts";

const killed: HuntVerdict = {
  type: "killed",
  attempts: 3,
  cpuSeconds: 1.5,
  attempt: "raft/fuzz:3:1",
  caught: "raft/one-vote-per-term: two votes",
};

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "althing-ledger-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

describe("Ledger", () => {
  const open = (budgetSeconds = 60): ResultLog => new ResultLog(join(folder, "ledger.jsonl"), budgetSeconds);

  it("find() returns what an earlier run of the same code noted", () => {
    open().note({ of: "m1", verdict: killed }, "code");
    expect(open().find("m1", "code")).toMatchObject({ verdict: killed });
    expect(open().find("m2", "code")).toBeUndefined();
  });
  it("find() passes over results of other code, which are hints", () => {
    open().note({ of: "m1", verdict: killed }, "code");
    expect(open().find("m1", "other")).toBeUndefined();
    expect(open().hint("m1")).toMatchObject({ verdict: killed });
    expect(open().hint("m2")).toBeUndefined();
  });
  it("find() takes what another budget covers, and no more", () => {
    const survived: HuntVerdict = { type: "survived", attempts: 9, cpuSeconds: 60 };
    open().note({ of: "m1", verdict: killed }, "code");
    open().note({ of: "m2", verdict: survived }, "code");
    expect(open(2).find("m1", "code")).toBeDefined();
    expect(open(1).find("m1", "code")).toBeUndefined();
    expect(open(30).find("m2", "code")).toBeDefined();
    expect(open(61).find("m2", "code")).toBeUndefined();
  });
  it("find() knows results of several states of the code, as when a change is taken back", () => {
    open().note({ of: "m1", verdict: killed }, "before");
    open().note({ of: "m1", verdict: { type: "survived", attempts: 9, cpuSeconds: 60 } }, "after");
    expect(open().find("m1", "before")).toMatchObject({ verdict: killed });
    expect(open().hint("m1")).toMatchObject({ verdict: { type: "survived" } });
  });
  it("find() knows what stands around a line that was cut off", () => {
    open().note({ of: "m1", verdict: killed }, "code");
    appendFileSync(join(folder, "ledger.jsonl"), '\n{"of":"m2","verdict":{"type":"killed"}');
    open().note({ of: "m3", verdict: killed }, "code");
    expect(open().find("m1", "code")).toBeDefined();
    expect(open().find("m2", "code")).toBeUndefined();
    expect(open().find("m3", "code")).toBeDefined();
  });
});

describe("loadedBy()", () => {
  it("follows what a process loads at its start: no types, nothing that is loaded later", () => {
    mkdirSync(join(folder, "a"));
    writeFileSync(
      join(folder, "a", "start.ts"),
      [
        'import { readFileSync } from "node:fs";',
        'import type { T } from "./types.ts";',
        'import {\n  one,\n  type Two,\n} from "../one.ts";',
        'export { three } from "./three.ts";',
        'import "./four.ts";',
        'const late = await import("./late.ts");',
      ].join("\n"),
    );
    writeFileSync(join(folder, "one.ts"), 'import { three } from "./a/three.ts";');
    for (const name of ["three", "four"]) writeFileSync(join(folder, "a", `${name}.ts`), "");
    expect([...loadedBy(folder, ["a/start.ts"]).keys()]).toEqual(["a/four.ts", "a/start.ts", "a/three.ts", "one.ts"]);
  });
  it("finds the cores, their host and the log behind a hunt, and nothing that stands above them", () => {
    const paths = [...loadedBy(root, ["test/mutants/hunt.ts"]).keys()];
    for (const part of ["consensus/raft/raft", "consensus/paxos/paxos", "group/group", "storage/wal/wal"]) {
      expect(paths).toContain(`src/${part}.ts`);
    }
    expect(paths.filter((path) => /^src\/(txn|sql|keyspace|coordination|protocols|cli|host)\//.test(path))).toEqual([]);
  });
});

describe("codeOf()", () => {
  it("differs by the edits, and for each engine that brings modules of its own", () => {
    const edit = { file: "src/a.ts", find: "a", replace: "b" };
    expect(codeOf(root, "raft", [edit])).not.toBe(codeOf(root, "raft"));
    expect(new Set(engines.map((engine) => codeOf(root, engine))).size).toBe(5); // oracle, txn, node, saga, and all others
  });
});
