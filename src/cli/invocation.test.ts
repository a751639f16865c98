import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { shellWord } from "../base/shell-word.ts";
import { cloneInvocation, clusterHint, hint, installedInvocation, setConnectionFlags } from "./invocation.ts";

describe("cloneInvocation()", () => {
  let directory = "";
  const at = (...parts: readonly string[]): string => path.join(directory, ...parts);
  beforeAll(async () => {
    directory = await mkdtemp(path.join(os.tmpdir(), "althing-invocation-"));
    await mkdir(at("clone", "src"), { recursive: true });
    await mkdir(at("app"));
    await Promise.all([writeFile(at("clone", "package.json"), "{}"), writeFile(at("app", "package.json"), "{}")]);
  });
  afterAll(() => rm(directory, { recursive: true }));

  test("is npx in the clone and below it", () => {
    expect(cloneInvocation(at("clone"), at("clone"), "/bin/node")).toBe("npx althing");
    expect(cloneInvocation(at("clone"), at("clone", "src"), "/bin/node")).toBe("npx althing");
  });

  test("names the clone's entry point outside of it, also in another package", () => {
    const direct = `/bin/node ${at("clone", "bin", "althing.js")}`;
    expect(cloneInvocation(at("clone"), directory, "/bin/node")).toBe(direct);
    expect(cloneInvocation(at("clone"), at("app"), "/bin/node")).toBe(direct);
    expect(cloneInvocation("/my clone", directory, "/bin/node")).toBe("/bin/node '/my clone/bin/althing.js'");
  });
});

describe("installedInvocation()", () => {
  test("is althing if the shell finds it, else npx", () => {
    const PATH = ["/usr/bin", "/opt/bin"].join(path.delimiter);
    expect(installedInvocation("/opt/bin/althing", { PATH })).toBe("althing");
    expect(installedInvocation("/app/node_modules/.bin/althing", { PATH })).toBe("npx althing");
    expect(installedInvocation("/opt/bin/althing", { PATH, npm_command: "exec" })).toBe("npx althing");
    expect(installedInvocation("/opt/bin/main.js", { PATH })).toBe("npx althing");
    expect(installedInvocation(undefined, { PATH })).toBe("npx althing");
  });
});

test("shellWord() leaves plain words alone and quotes the rest", () => {
  expect(["a-b_1", "127.0.0.1:7400", "a b", "it's", ""].map(shellWord)).toEqual([
    "a-b_1",
    "127.0.0.1:7400",
    "'a b'",
    "'it'\\''s'",
    "''",
  ]);
});

test("clusterHint() repeats the connection flags, without the secrets of a URL", () => {
  setConnectionFlags({ tokenFile: "t", keyFile: "k", certFile: "c", caFile: "my ca", profile: "p", endpoints: "a,b" });
  const flags = "--endpoints a,b --profile p --ca-file 'my ca' --cert-file c --key-file k --token-file t";
  expect(clusterHint("status")).toBe(hint(`status ${flags}`));
  setConnectionFlags({ endpoints: "postgres://anna:secret@db/shop?password=secret" });
  expect(clusterHint("saga list")).toBe(hint("saga list --endpoints 'postgres://***@db/shop'"));
  setConnectionFlags({});
  expect(clusterHint("status")).toBe(hint("status"));
});
