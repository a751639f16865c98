/** The parts of the commands that need no cluster. The rest: `test/e2e/cli-*.test.ts`. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { fromValidUtf8 } from "../../base/bytes.ts";
import { AlthingError, type ErrorCode, errors } from "../../base/errors.ts";
import { formatId, formatMemberId } from "../../client/etcd/format-id.ts";
import { GrpcError } from "../../client/grpc/status.ts";
import { CompareResult, CompareTarget } from "../../coordination/messages.ts";
import { failureReason } from "../call-failure.ts";
import { keyRange, prefixEnd } from "../etcd/range.ts";
import { jsonBytes, showBytesOf } from "../etcd/text.ts";
import { exitCodes, exitCodesHelp } from "../exit-codes.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { duration, hexId, integerIn, memberId } from "../parse.ts";
import { commonFlagsLast, createProgram, helpAsFlag, lacksSeparator } from "../program.ts";
import { showBytes, showDuration } from "../show.ts";
import { parseTxn } from "./kv-txn.ts";
import { joinCommand } from "./member.ts";

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

describe("keyRange()", () => {
  test("one key, a range, a prefix, from a key on", () => {
    expect(keyRange("a", undefined, {})).toEqual({ key: bytes("a"), rangeEnd: bytes("") });
    expect(keyRange("a", "c", {})).toEqual({ key: bytes("a"), rangeEnd: bytes("c") });
    expect(keyRange("ab", undefined, { prefix: true })).toEqual({ key: bytes("ab"), rangeEnd: bytes("ac") });
    expect(keyRange("a", undefined, { fromKey: true })).toEqual({ key: bytes("a"), rangeEnd: Uint8Array.of(0) });
    expect(keyRange("", undefined, { prefix: true })).toEqual({ key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) });
  });

  test("rejects an empty key, and two ends together", () => {
    expect(() => keyRange("", undefined, {})).toThrow("empty key");
    expect(() => keyRange("a", "b", { prefix: true })).toThrow("specify only one of");
  });

  test("prefixEnd() is the first key after every key with the prefix", async () => {
    expect(prefixEnd(Uint8Array.of(1, 0xff, 0xff))).toEqual(Uint8Array.of(2));
    expect(prefixEnd(Uint8Array.of(0xff))).toEqual(Uint8Array.of(0));
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 1, maxLength: 4 }), fc.uint8Array({ maxLength: 4 }), (prefix, rest) => {
        const end = prefixEnd(prefix);
        const inside = Buffer.concat([prefix, rest]);
        const toTheEnd = end.length === 1 && end[0] === 0;
        expect(toTheEnd || Buffer.compare(inside, end) < 0).toBe(true);
        if (!toTheEnd) expect(Buffer.from(end).subarray(0, prefix.length).equals(Buffer.from(prefix))).toBe(false);
      }),
    );
  });
});

test.each([
  ["kv lock x pg_dump -h db", true],
  ["kv lock x echo -- a", true],
  ["kv lock --ttl 5 x --timeout 3s --json", false],
  ["kv lock x -- pg_dump -h db", false],
  ["kv put x y", false],
])("lacksSeparator() of %s is %s", (line, expected) => expect(lacksSeparator(line.split(" "))).toBe(expected));

describe("parseTxn()", () => {
  test("reads compares and both lists of operations", () => {
    const request = parseTxn('mod("a b") > "3"\nvalue("x") != "y \\" z"\n\nput a "two words"\nget a c\n\ndel a\n');
    expect(request).toEqual({
      compare: [
        {
          key: bytes("a b"),
          result: CompareResult.GREATER,
          target: CompareTarget.MOD,
          targetUnion: { type: "modRevision", value: 3 },
        },
        {
          key: bytes("x"),
          result: CompareResult.NOT_EQUAL,
          target: CompareTarget.VALUE,
          targetUnion: { type: "value", value: bytes('y " z') },
        },
      ],
      success: [
        { request: { type: "requestPut", value: { key: bytes("a"), value: bytes("two words") } } },
        { request: { type: "requestRange", value: { key: bytes("a"), rangeEnd: bytes("c") } } },
      ],
      failure: [{ request: { type: "requestDeleteRange", value: { key: bytes("a"), rangeEnd: bytes("") } } }],
    });
  });

  test.each([
    ["no compares", "\nput a 1\n\nput b 1\n\n", [0, ["a"], ["b"]]],
    ["nothing on success", 'mod("k") = "0"\n\n\nput b 1\n\n', [1, [], ["b"]]],
    ["nothing on failure", 'mod("k") = "0"\n\nput a 1\n\n\n', [1, ["a"], []]],
    ["only on failure", "\n\nput b 1\n", [0, [], ["b"]]],
    ["nothing at all", "\n\n\n", [0, [], []]],
    ["an empty input", "", [0, [], []]],
    ["blank lines at the end", "\nput a 1\n\nput b 1\n\n\n \n\t\n", [0, ["a"], ["b"]]],
    ["no line break at the end", "\nput a 1\n\nput b 1", [0, ["a"], ["b"]]],
    ["lines that end in CR LF, and blanks", '  mod("k") = "0" \r\n \r\n\r\nput b 1\r\n', [1, [], ["b"]]],
  ])("keeps a part that is empty: %s", (_, text, expected) => {
    const { compare = [], success = [], failure = [] } = parseTxn(text);
    const keys = (operations: typeof success): readonly string[] =>
      operations.map(({ request }) => (request?.type === "requestPut" ? String(request.value.key) : "?"));
    const codes = (key: string): string => String(bytes(key));
    const [compares, ...parts] = expected as [number, string[], string[]]; // the rows above
    expect([compare.length, keys(success), keys(failure)]).toEqual([
      compares,
      ...parts.map((part) => part.map((key) => codes(key))),
    ]);
  });

  test.each([
    "mod(a) > 3",
    'mod("a") >= "3"',
    'mod("a") > "x"',
    'size("a") = "1"',
    'lease("a") = "zz"',
    "\n\nput a",
    "\n\nput a b c",
    "\n\nincrement a",
    "\ndel /a --prefix",
    "\nget --prefix /a",
    "\nput a --lease=1",
    "\ndel 'a b'",
    "\nput a 'b'",
    '\nput "\\ud83d" b',
    "value(\"a\") != 'b'",
    "\n\n\n\n\n\nget a\n\nget a\n\nget b\n\nget c",
  ])("rejects %j", (text) => {
    expect(() => parseTxn(text)).toThrow(/^Cannot read the transaction/);
  });
});

describe("joinCommand()", () => {
  const member = {
    id: 26n,
    name: "new one",
    peer: "http://127.0.0.1:7431",
    cluster: "althing",
    dir: ".althing/node-26",
    security: "none",
  } as const;

  test("names everything that the node needs, the id in decimal", () => {
    expect(joinCommand(member)).toBe(
      "node --join --id 26 --name 'new one' --cluster althing --dir .althing/node-26 --listen 127.0.0.1:7430 --peer-listen 127.0.0.1:7431",
    );
  });

  test("a non-loopback address needs a certificate; an unknown cluster name is left to the reader", () => {
    expect(joinCommand({ ...member, peer: "http://[2001:db8::1]:7401", cluster: undefined })).toMatch(
      /--cluster CLUSTER .*--listen '\[2001:db8::1\]:7400' --peer-listen '\[2001:db8::1\]:7401' --certs-dir CERTS --insecure$/,
    );
    const remote = { ...member, peer: "http://10.0.0.4:7401" };
    expect(joinCommand({ ...remote, security: "certificate" })).toMatch(/:7401 --certs-dir CERTS$/);
    expect(joinCommand({ ...remote, security: "token" })).toMatch(/:7401$/);
  });

  test("has the zone and the master key if the other members have them", () => {
    const command = joinCommand({ ...member, zones: ["east"], hasMasterKey: true });
    expect(command).toContain(" --zone ZONE --master-key-file KEYS ");
  });

  test("a member of a local cluster gets its token, and offers TLS", () => {
    const command = joinCommand({ ...member, devTokenFile: "/a b/admin.token" });
    expect(command).toMatch(/:7431 --local-tls --admin-token-file '\/a b\/admin\.token'$/);
  });
});

describe("failureReason()", () => {
  test("a failed call is its reason, without a stack", () => {
    const error = new GrpcError(14, "connection refused", { progress: "not-sent", endpoint: "http://a:1" });
    expect(failureReason(error)).toBe("connection refused");
  });
});

describe("helpAsFlag()", () => {
  test("help and --help are the same; unknown words stay, so that they are rejected", () => {
    const words = (...argv: readonly string[]): string => helpAsFlag(createProgram(), argv).join(" ");
    expect(words("help")).toBe("--help");
    expect(words("help", "kv")).toBe("kv --help");
    expect(words("help", "kv", "get", "key")).toBe("kv get --help");
    expect(words("help", "kv", "gett")).toBe("kv gett");
    expect(words("help", "stauts")).toBe("stauts");
    expect(words("kv", "help", "get")).toBe("kv get --help");
    expect(words("kv", "lease", "help")).toBe("kv lease --help");
    expect(words("kv", "put", "a", "help")).toBe("kv put a help");
    expect(words("kv", "get", "help")).toBe("kv get help");
  });
});

describe("toFailure()", () => {
  test("every operating error has an exit code that --help lists", () => {
    for (const code of Object.keys(errors) as ErrorCode[]) {
      // the table's keys are the codes
      const failure = toFailure(new AlthingError(code, "Cannot do it"));
      expect(exitCodesHelp()).toContain(String(exitCodes[failure.exit]));
      expect(failure.code).toBe(code);
    }
  });

  test("a bug has its stack, an operating error is one line", () => {
    expect(toFailure(new TypeError("x is undefined")).message).toContain("at ");
    expect(new CliFailure("failure", "Cannot\nfind it", { next: "look" }).line).toBe("Cannot find it. Next: look");
    expect(new CliFailure("usage", "Cannot do it: from 1.", { next: "look" }).line).toBe(
      "Cannot do it: from 1. Next: look",
    );
    expect(toFailure("text").exit).toBe("failure");
  });

  test("errors of the operating system get their own exit codes and next steps", () => {
    const system = (code: string): Error => Object.assign(new Error(code), { code, errno: -1 });
    expect(toFailure(system("EACCES")).exit).toBe("permission");
    expect(toFailure(system("ENOENT")).exit).toBe("notFound");
    expect(toFailure(system("EIO")).exit).toBe("failure");
    const denied = Object.assign(system("EACCES"), { message: "EACCES: permission denied, open '/a/f'", path: "/a/f" });
    expect(toFailure(denied).line).toBe(
      "Cannot use /a/f: permission denied. Next: choose another path, or change its permissions",
    );
    const directory = (errno: string): AlthingError =>
      new AlthingError("CONFIG_INVALID", "Cannot use the directory d", { details: { directory: "d", errno } });
    expect([directory("EACCES"), directory("ENOTDIR")].map((error) => toFailure(error))).toMatchObject([
      { exit: "permission", next: expect.stringContaining("change its permissions") },
      { exit: "usage", next: expect.stringContaining("another directory") },
    ]);
  });
});

describe("strings and numbers of flags", () => {
  test("duration() reads units; a bare number counts seconds", () => {
    expect([duration("500ms"), duration("5"), duration("1.5s"), duration("2m"), duration("1h")]).toEqual([
      500, 5_000, 1_500, 120_000, 3_600_000,
    ]);
    expect(duration("1d")).toBe(86_400_000);
    for (const text of ["", "x", "-1s", "0", "5 s", "1w"]) expect(() => duration(text)).toThrow("duration");
  });

  test("wholeNumber() keeps its bounds", () => {
    const parse = integerIn(1, 9);
    expect(parse("9")).toBe(9);
    for (const text of ["0", "10", "1.5", "", "x", "1e0", " 1"]) expect(() => parse(text)).toThrow("from 1 to 9");
  });

  test("a member's id is decimal as in logs and errors, unless it is one of etcd", () => {
    expect([10, -1n].map(formatMemberId)).toEqual(["10", "ffffffffffffffff"]);
    expect(["10", "0xa", "8211f1d0f64f3269"].map(memberId)).toEqual([10n, 10n, 0x8211f1d0f64f3269n]);
    expect(() => memberId("a")).toThrow("member list");
  });

  test("lease ids are hexadecimal and unsigned for people", () => {
    expect(hexId("0xff")).toBe(255n);
    expect(formatId(-1n)).toBe("ffffffffffffffff");
    for (const text of ["", "xyz", "12345678901234567"]) expect(() => hexId(text)).toThrow("hexadecimal");
  });

  test("showDuration() and showBytes() read well", () => {
    expect(showBytes(73.09)).toBe("73 B"); // a rate
    expect([0.123, 42.4, 4_200, 180_000].map(showDuration)).toEqual(["0.12 ms", "42 ms", "4.2 s", "3 min"]);
    expect([512, 2_048, 20 * 1024 * 1024].map(showBytes)).toEqual(["512 B", "2.0 KiB", "20 MiB"]);
  });

  test("common flags may come first, but are never moved behind a --", () => {
    expect(commonFlagsLast(["--json", "-q", "kv", "get", "a"])).toEqual(["kv", "get", "a", "--json", "-q"]);
    expect(commonFlagsLast(["--json", "kv", "lock", "l", "--", "ls", "--json"])).toEqual([
      "kv",
      "lock",
      "l",
      "--json",
      "--",
      "ls",
      "--json",
    ]);
    const leading = ["--endpoints", "a:1", "--timeout=2s"];
    expect(commonFlagsLast([...leading, "status"])).toEqual(["status", ...leading]);
    expect(commonFlagsLast(["--help"])).toEqual(["--help"]);
    expect(commonFlagsLast(["--json"])).toEqual(["--json"]);
  });
});

describe("bytes of keys and values", () => {
  test("text stays text, control characters become visible, the rest is hexadecimal or base64", () => {
    expect(showBytesOf(bytes("héllo\n\u001b"))).toBe("héllo\\n\\x1b");
    expect(showBytesOf(Uint8Array.of(0xff, 1))).toBe("0xff01");
    expect(fromValidUtf8(Uint8Array.of(0xff))).toBeUndefined();
    expect(jsonBytes("key", bytes("a"))).toEqual({ key: "a" });
    expect(jsonBytes("key", Uint8Array.of(0xff))).toEqual({ keyBase64: "/w==" });
  });
});
