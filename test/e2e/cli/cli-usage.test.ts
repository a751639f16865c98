/**
 * Tests that need no cluster: help, wrong usage, the doctor.
 * Every wrong use gives one line with the cause and the next step, and exit code 2.
 */
import { spawnSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import os from "node:os";
import path from "node:path";
import { describe, expect, test } from "vitest";
import { CLI, INVOCATION, jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";

describe("--help", () => {
  test("lists the commands and the exit codes on stdout", async () => {
    const { code, stdout, stderr } = await runCli(["--help"]);
    expect([code, stderr]).toEqual([0, ""]);
    for (const word of ["dev", "node", "status", "doctor", "member", "backup", "restore", "kv", "demo", "sim"])
      expect(stdout).toMatch(new RegExp(`^  ${word}\\b`, "m"));
    for (const exit of [0, 1, 2, 3, 4, 5, 6, 7, 8, 130, 141])
      expect(stdout).toMatch(new RegExp(`^ +${exit}  \\w`, "m"));
  });

  // Start-up time can only be measured on a quiet machine. The number of loaded files can be checked on any.
  test("loads commander and a handful of small files, neither a storage engine nor a protocol nor any command", () => {
    const probe = `
      import { registerHooks } from "node:module";
      registerHooks({ load: (url, context, next) => { if (!url.startsWith("node:")) console.error(url); return next(url, context); } });
      process.argv = [process.argv[0], ${JSON.stringify(CLI)}, "--help"];
      await import(${JSON.stringify(CLI)});
    `;
    const { stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", probe], { encoding: "utf8" });
    const loaded = stderr.split("\n").filter((line) => line.startsWith("file:"));
    expect(loaded.length).toBeGreaterThan(1); // the bundle contains the small packages
    expect(loaded.filter((url) => !url.includes("/cli/grammar/")).length).toBeLessThan(20); // each group of commands has a grammar
    expect(
      loaded.filter((url) => /lmdb|prom-client|valibot|grpc|\/commands\/|coordination|\/node\/|\/sim\//.test(url)),
    ).toEqual([]);
  });

  test.each([["kv"], ["member"], ["kv", "lease"]])(
    "%s %s without a command prints its help on stderr, exit 2",
    async (...args) => {
      const { code, stdout, stderr } = await runCli(args.filter((word) => word !== undefined));
      expect([code, stdout]).toEqual([2, ""]);
      expect(stderr).toContain("Usage: althing");
    },
  );
});

describe("help", () => {
  test.each([[[]], [["kv"]], [["kv", "get"]], [["member", "add"]]])("help %j is its --help", async (words) => {
    const asked = await runCli(["help", ...words]);
    expect(asked.code).toBe(0);
    expect(asked).toEqual(await runCli([...words, "--help"]));
  });

  test.each([
    [["kv", "help"], ["kv"]],
    [
      ["kv", "help", "get"],
      ["kv", "get"],
    ],
    [
      ["kv", "lease", "help"],
      ["kv", "lease"],
    ],
  ])("%j is the help of %j", async (words, meant) => {
    expect(await runCli(words)).toEqual(await runCli([...meant, "--help"]));
  });

  test("is an ordinary argument where no command is possible", async () => {
    const { code, stderr } = await runCli(["kv", "get", "help", "--endpoints", "127.0.0.1:1"]);
    expect([code, stderr]).toEqual([7, expect.stringContaining("connection refused")]);
  });
});

describe("wrong usage", () => {
  test.each<[name: string, args: readonly string[], message: RegExp | string, input?: string]>([
    [
      "an unknown flag",
      ["dev", "--nods", "3"],
      `unknown option '--nods' (Did you mean --nodes?). Next: ${INVOCATION} dev --help`,
    ],
    ["--version after a command", ["saga", "start", "x", "--version", "2"], "unknown option '--version'"],
    ["an unknown command", ["stauts"], `unknown command 'stauts' (Did you mean status?). Next: ${INVOCATION} --help`],
    [
      "an unknown command of a group",
      ["kv", "gett", "a"],
      `unknown command 'gett' (Did you mean get?). Next: ${INVOCATION} kv --help`,
    ],
    ["a missing argument", ["kv", "get"], /missing required argument 'key'/],
    ["one argument too many", ["kv", "get", "a", "b", "c"], /too many arguments/],
    ["a number out of range", ["dev", "--nodes", "99"], /--nodes <count>.* integer from 1 to 9/],
    ["an unknown engine", ["dev", "--consensus", "zab"], /--consensus <engine>.*zab.*Allowed choices are raft/],
    ["a number below its range", ["kv", "lease", "grant", "0"], `integer from 1. Next: ${INVOCATION} kv lease grant`],
    ["help for what is no command", ["help", "stauts"], /unknown command 'stauts' \(Did you mean status\?\)/],
    ["a bad duration", ["status", "--timeout", "soon"], /duration like 500ms/],
    ["a bad endpoint", ["status", "--endpoints", "ftp://a"], /Cannot use the endpoint ftp:\/\/a of --endpoints/],
    ["an end and a prefix at once", ["kv", "get", "a", "b", "--prefix"], /specify only one of/],
    ["an empty key", ["kv", "get", ""], /empty key/],
    ["a campaign without a value", ["kv", "elect", "e"], /without a value to publish/],
    ["a bad lease id", ["kv", "lease", "ttl", "xyz"], /hexadecimal/],
    ["a bad peer address", ["member", "add", "n", "--peer", "nowhere"], /it must be host:port/],
    ["a broken transaction", ["kv", "txn"], /Cannot read the transaction/, "nonsense"],
    ["a missing configuration file", ["node", "--config", "/nowhere/a.json"], /the file does not exist/],
    ["an invalid node address", ["node", "--listen", "7400"], /listen must be host:port/],
    ["an empty directory name", ["node", "--dir", ""], /--dir must be a non-empty string/],
    ["an empty directory name for a new cluster", ["init", "a", "--dir", ""], /--dir must be a non-empty string/],
    ["invalid initial members", ["node", "--initial-cluster", "a,b"], /"a" is not ID=HOST:PEERPORT/],
  ])("%s", async (_, args, message, input = "") => {
    const { code, stdout, stderr } = await runCli(args, { input });
    expect(stderr.trimEnd()).toMatch(message);
    expect([code, stdout, stderr.split("\n").length]).toEqual([2, "", 2]);
  });

  test("an unknown key of a configuration file is named with the nearest known one", async () => {
    const folder = await mkdtemp(path.join(os.tmpdir(), "althing-usage-"));
    try {
      const file = path.join(folder, "node.json");
      await writeFile(file, JSON.stringify({ id: 1, limits: { conectionsMax: 1 } }));
      const { code, stderr } = await runCli(["node", "--config", file]);
      expect([code, stderr]).toEqual([
        2,
        `error: Cannot use the configuration: ${file}: there is no option limits.conectionsMax (did you mean limits.connectionsMax?)\n`,
      ]);
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  test("with --json the error is one JSON object, wherever the flag stands", async () => {
    for (const args of [
      ["--json", "kv", "gett"],
      ["kv", "gett", "--json"],
    ]) {
      const { code, stdout, stderr } = await runCli(args);
      expect([code, stdout]).toEqual([2, ""]);
      expect(jsonLines(stderr)).toMatchObject([{ error: { code: "USAGE", next: `${INVOCATION} kv --help`, exit: 2 } }]);
    }
  });
});

describe("doctor", () => {
  test("reports no failure on a healthy machine, and a warning with the process name for a port in use", async () => {
    const folder = await mkdtemp(path.join(os.tmpdir(), "althing-doctor-test-"));
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const address = server.address();
    const port = typeof address === "object" && address !== null ? address.port : 0;
    try {
      const { code, stdout } = await runCli(["doctor", "--dir", folder, "--port", String(port), "--json"]);
      const [report] = jsonLines(stdout);
      const checks = report?.["checks"] as readonly {
        readonly name: string;
        readonly result: string;
        readonly text: string;
      }[]; // as documented
      expect(checks.map((check) => check.name)).toEqual([
        "node",
        "engine",
        "data directory",
        "disk space",
        "disk sync",
        "port",
        "open files",
        "memory",
        "clock",
        "job sandbox",
      ]);
      const held = checks.find((check) => check.name === "port");
      expect(held).toMatchObject({ result: "warn", text: expect.stringContaining(`(pid ${process.pid})`) });
      expect([code, report?.["healthy"]]).toEqual([0, checks.every((check) => check.result !== "fail")]);
    } finally {
      server.close();
      await rm(folder, { recursive: true });
    }
  });

  test("exit 3: an invalid data directory", async () => {
    const folder = await mkdtemp(path.join(os.tmpdir(), "althing-doctor-test-"));
    try {
      await writeFile(path.join(folder, "cluster.json"), "not json");
      const { code, stdout } = await runCli(["doctor", "--dir", folder]);
      expect(code).toBe(3);
      expect(stdout).toMatch(/^FAIL {2}data directory.*it is not JSON.*Next: /m);
    } finally {
      await rm(folder, { recursive: true });
    }
  });
});
