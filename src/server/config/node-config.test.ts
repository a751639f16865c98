import { mkdtemp, rm, writeFile } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { editDistance, suggest } from "../../base/suggest.ts";
import { COMMAND_BYTES_MAX, defaultLimits, defaultTimings } from "../../config/limits.ts";
import type { NodeConfig } from "../../config/node-config.ts";
import { FRAME_BYTES_MAX } from "../../host/network/frame.ts";
import { STORED_KEY_BYTES_MAX } from "../../keyspace/stored-keys.ts";
import {
  completeSettings,
  configFromEnvironment,
  type NodeConfigFile,
  parseInitialCluster,
  parseNodeConfig,
  readConfigFile,
} from "./node-config.ts";

describe("parseNodeConfig()", () => {
  test.each([
    [{ lisen: "a:1" }, "there is no option lisen (did you mean listen?)"],
    [{ priority: -1 }, "priority must be an integer of at least 0, not -1"],
    [{ snapshotBytesPerSecond: 10_000 }, "snapshotBytesPerSecond must be an integer of at least 131072, not 10000"],
    [{ walSegmentBytes: 2 ** 31 }, "walSegmentBytes must be an integer from 65536 to 1073741824, not 2147483648"],
    [{ walSegmentBytes: 10_000_000 }, "walSegmentBytes must be a multiple of 512, not 10000000"],
    [{ limits: { keyByteMax: 1 } }, "there is no option limits.keyByteMax (did you mean limits.keyBytesMax?)"],
    [{ limits: { maxKeyBytes: 1 } }, "there is no option limits.maxKeyBytes (did you mean limits.keyBytesMax?)"],
    [{ timings: { heartbeat: 1 } }, "there is no option timings.heartbeat (did you mean timings.heartbeatMs?)"],
    [
      { initialCluster: [{ id: 1, peer: "a:1", nmae: "x" }] },
      "there is no option initialCluster[0].nmae (did you mean initialCluster[0].name?)",
    ],
    [{ dataDir: "x" }, "there is no option dataDir (did you mean dir?)"],
    [{ members: [] }, "there is no option members (did you mean initialCluster?)"],
    [{ zzz: 1 }, "there is no option zzz"],
    [{ id: 0 }, "id must be an integer of at least 1, not 0"],
    [{ id: Number.NaN }, "id must be an integer"],
    [{ jobSlots: 65 }, "jobSlots must be an integer from 0 to 64, not 65"],
    [{ autoCompaction: { mode: "off" } }, "autoCompaction.keep must be an integer of at least 0, and is missing"],
    [{ autoCompaction: { mode: "periodic", keep: 0 } }, "autoCompaction.keep must be at least 1; 0 does not disable"],
    [{ initialCluster: [{ id: 1 }] }, "initialCluster[0].peer must be host:port"],
    [{ id: "1" }, 'id must be an integer of at least 1, not "1"'],
    [{ listen: "127.0.0.1" }, "listen must be host:port"],
    [{ consensus: "zab" }, 'consensus must be "raft" or "paxos"'],
    [{ limits: { awakeGroupsMax: -1 } }, "limits.awakeGroupsMax must be"],
    [{ limits: { sessionsMax: 100 } }, "there is no option limits.sessionsMax"],
    [{ limits: { uncommittedEntriesMax: 0 } }, "limits.uncommittedEntriesMax must be at least 1; 0 does not disable"],
    [{ timings: { callTimeoutMs: 0 } }, "timings.callTimeoutMs must be at least 1; 0 does not disable"],
    [[], "the options must be an object, not an array"],
    ["text", "the options must be an object"],
  ])("%j: %s", (content, message) => {
    expect(() => parseNodeConfig(content, "file")).toThrow(`file: ${message}`);
  });
});

describe("completeSettings()", () => {
  test("an empty configuration is one node on loopback", () => {
    const { node, listen, dir, insecure } = completeSettings([]);
    expect(listen).toBe("127.0.0.1:7400");
    expect(dir).toBe(path.resolve(".althing/node-1"));
    expect(insecure).toBe(false);
    expect(node.peerListen).toBe("127.0.0.1:7401");
    expect(node.limits).toEqual(defaultLimits);
    expect(node.timings).toEqual(defaultTimings);
    expect(node.initialMembers).toEqual([
      { id: 1, name: "node-1", address: "127.0.0.1:7401", clientUrls: ["http://127.0.0.1:7400"] },
    ]);
  });

  test.each<[NodeConfigFile, string]>([
    [{ initialCluster: parseInitialCluster("2=b:7401,1=a:9000", "") }, "https://a:7400"],
    [{ initialCluster: parseInitialCluster("1=a:7401@public:80", "") }, "https://public:80"],
    [{ listen: "[::]:80", join: true, peerAdvertise: "[fd00::1]:7401" }, "https://[fd00::1]:80"],
    [{ advertise: "public:80", peerAdvertise: "a:7401" }, "https://public:80"],
    [{ listen: "10.0.0.1:7400", peerAdvertise: "a:7401" }, "https://10.0.0.1:7400"],
  ])("a node that listens on all addresses advertises its own: %j", (config, url) => {
    expect(completeSettings([config, { listen: "0.0.0.0:7400" }]).node.clientUrls).toEqual([url]);
  });

  test("sandbox/own-files: paths are absolute, because the worker that hides them has another directory", () => {
    const files = { certsDir: "certs", publicCertFile: "a.crt", publicKeyFile: "../ä.key", clientCaFile: "ca.crt" };
    const { adminTokenFile, certificates } = completeSettings([{ adminTokenFile: "token", ...files }]);
    expect(adminTokenFile).toBe(path.resolve("token"));
    expect(certificates).toEqual(Object.fromEntries(Object.entries(files).map(([k, name]) => [k, path.resolve(name)])));
  });

  test("the largest command fits into one frame with its header, and the longest key into the engine", () => {
    expect(COMMAND_BYTES_MAX + 2 * 1024 * 1024).toBeLessThanOrEqual(FRAME_BYTES_MAX);
    expect(defaultLimits.keyBytesMax).toBe(STORED_KEY_BYTES_MAX);
  });

  test("with Paxos, an id too large for a ballot is rejected", () => {
    const settle = (id: number, consensus: "raft" | "paxos"): unknown => completeSettings([{ id, consensus }]).node.id;
    expect(settle(1_023, "paxos")).toBe(1_023);
    expect(() => settle(1_024, "paxos")).toThrow("id must be at most 1023 with Paxos, not 1024");
    expect(settle(1_024, "raft")).toBe(1_024);
    expect(() => settle(65_536, "raft")).toThrow("id must be at most 65535, not 65536");
  });

  test("with Paxos, the same holds for the ids of the other initial members", () => {
    const initialCluster = [1, 1_024].map((id) => ({ id, peer: `127.0.0.1:${id}` }));
    const settle = (consensus: "raft" | "paxos"): unknown => completeSettings([{ id: 1, consensus, initialCluster }]);
    expect(() => settle("paxos")).toThrow("ids of initial members must be at most 1023 with Paxos, not 1024");
    expect(() => settle("raft")).not.toThrow();
  });

  describe("quorums", () => {
    const initialCluster = [1, 2, 3, 4].map((id) => ({ id, peer: `127.0.0.1:${7000 + id}` }));
    const settle = (quorums: string, more: object = {}): unknown =>
      completeSettings([{ id: 1, consensus: "paxos", initialCluster, quorums, ...more }]).node.quorums;

    test("are read from their notation", () => {
      expect(settle("sizes:3,2")).toEqual({ type: "sizes", phase1: 3, phase2: 2 });
      expect(settle("majority", { consensus: "raft" })).toEqual({ type: "majority" });
    });

    test.each<[string, object, string]>([
      ["sizes:3,2", { consensus: "raft" }, "quorums other than majorities require Paxos"],
      ["sizes:2,2", {}, "phase-1 quorum {1, 2} and phase-2 quorum {3, 4} share no voter"],
      ["grid:1,2", {}, "3 votes but is not named"],
      ["grid:1,2,3/4,5,6", {}, "5 is named but is not a voter"],
      [
        "sizes:3,2",
        { join: true },
        "quorums are for the initial members of a new cluster, and this node joins an existing one",
      ],
    ])("%s %j is rejected", (quorums, more, why) => {
      expect(() => settle(quorums, more)).toThrow(why);
    });

    test("a wrong notation is rejected, and the error names the place", () => {
      expect(() => parseNodeConfig({ quorums: "sizes:3" }, "a.json")).toThrow(
        'a.json: quorums: cannot read the quorums "sizes:3": expected two sizes',
      );
    });
  });

  test("earlier layers win, and limits merge key by key", () => {
    const { node, listen } = completeSettings([
      { listen: "127.0.0.1:1000", limits: { awakeGroupsMax: 5 } },
      { listen: "127.0.0.1:2000", name: "env", limits: { awakeGroupsMax: 6, connectionsMax: 7 } },
      { name: "file", id: 1 },
    ]);
    expect(listen).toBe("127.0.0.1:1000");
    expect(node.name).toBe("env");
    expect(node.limits).toEqual({ ...defaultLimits, awakeGroupsMax: 5, connectionsMax: 7 });
  });

  test("an initial member's public address follows from its peer address unless it is given", () => {
    const { node } = completeSettings([
      {
        id: 2,
        listen: "10.0.0.2:7400",
        initialCluster: parseInitialCluster("1=10.0.0.1:7401@web:80,2=10.0.0.2:7401,3=10.0.0.3:7501", "flag"),
      },
    ]);
    expect(node.initialMembers?.map((member) => member.clientUrls[0])).toEqual([
      "https://web:80",
      "https://10.0.0.2:7400",
      "https://10.0.0.3:7500",
    ]);
  });

  test("a joining node has no initial members", () => {
    expect(
      completeSettings([{ id: 4, join: true, initialCluster: [{ id: 1, peer: "a:1" }] }]).node.initialMembers,
    ).toBeUndefined();
  });

  test.each([
    [{ id: 2, initialCluster: [{ id: 1, peer: "a:1" }] }, "does not name this node, id 2"],
    [
      {
        initialCluster: [
          { id: 1, peer: "a:1" },
          { id: 1, peer: "b:1" },
        ],
      },
      "the same id",
    ],
    [
      {
        initialCluster: [
          { id: 1, peer: "a:1" },
          { id: 2, peer: "a:1" },
        ],
      },
      "a peer address twice",
    ],
    [{ listen: "a:1", peerListen: "a:1" }, "the public and the peer address are the same"],
    [{ listen: "127.0.0.1:0" }, "has no port"],
    [{ listen: "127.0.0.1:65535" }, "no port is available"],
    [{ timings: { electionMs: 60 } }, "electionMs"],
    [{ timings: { diskStallMs: 5_000 } }, "diskStallMs"],
    [{ timings: { leaseMs: 5_000 } }, "leaseMs"],
    [{ limits: { keyBytesMax: 3_401 } }, "keyBytesMax must be at most 3400, not 3401"],
    [{ limits: { requestBytesMax: 100_000_000 } }, "requestBytesMax must be at most 62914560, not 100000000"],
    [{ limits: { transactionBytesMax: 32_000_000 } }, "transactionBytesMax must be at most 31457280, not 32000000"],
    [{ limits: { valueBytesMax: 2 ** 24 + 1 } }, "(16777217) must not exceed transactionBytesMax (16777216)"],
  ])("rejects %j", (layer, message) => {
    expect(() => completeSettings([layer])).toThrow(message);
  });
});

test("0 is valid for an automatic limit, a reserve and a retention", () => {
  const limits = { ...defaultLimits, queryThreadsMax: 0, diskReserveBytes: 0, logRetentionBytes: 0 };
  expect(parseNodeConfig({ limits }, "a file")).toEqual({ limits });
});

describe("configFromEnvironment()", () => {
  test("reads ALTHING_* and leaves the rest alone", () => {
    const env = { ALTHING_ID: "3", ALTHING_INSECURE: "yes", ALTHING_NAME: "", ALTHING_ENDPOINTS: "a:1", PATH: "/bin" };
    expect(configFromEnvironment(env)).toEqual({ config: { id: 3, insecure: true }, mistyped: [] });
  });

  test("reads lists of domains and proxies, and rejects malformed entries", () => {
    const { config } = configFromEnvironment({
      ALTHING_DOMAINS: "localhost, s3.test",
      ALTHING_TRUSTED_PROXIES: "::1,10.0.0.0/8",
    });
    expect(completeSettings([config])).toMatchObject({
      domains: ["localhost", "s3.test"],
      trustedProxies: ["::1", "10.0.0.0/8"],
    });
    for (const domain of ["*.s3.test", "https://s3.test", "s3.test:80", "10.0.0.1", "a,,b"]) {
      expect(() => configFromEnvironment({ ALTHING_DOMAINS: domain })).toThrow(/must be a domain/);
    }
    expect(() => configFromEnvironment({ ALTHING_TRUSTED_PROXIES: "10.1.1.1/" })).toThrow(/must be an IP address/);
  });

  test("reports variables that look mistyped, and ignores those of other programs", () => {
    const env = {
      ALTHING_LISTN: "a:1",
      ALTHING_DATA_DIR: "data",
      ALTHING_SERVICE_HOST: "10.0.0.1",
      ALTHING_PORT_7400_TCP: "tcp://10.0.0.1:7400",
    };
    expect(configFromEnvironment(env)).toEqual({
      config: {},
      mistyped: [
        { name: "ALTHING_LISTN", suggestion: "ALTHING_LISTEN" },
        { name: "ALTHING_DATA_DIR", suggestion: "ALTHING_DIR" },
      ],
    });
  });

  test("a wrong value is an error", () => {
    expect(() => configFromEnvironment({ ALTHING_ID: "three" })).toThrow(
      /: ALTHING_ID must be an integer of at least 1, not "three"$/,
    );
    expect(() => configFromEnvironment({ ALTHING_JOIN: "maybe" })).toThrow("ALTHING_JOIN must be true or false");
  });
});

describe("readConfigFile()", () => {
  let folder = "";
  const put = async (name: string, text: string | Uint8Array): Promise<string> => {
    const file = path.join(folder, name);
    await writeFile(file, text);
    return file;
  };
  beforeAll(async () => {
    folder = await mkdtemp(path.join(os.tmpdir(), "althing-config-"));
  });
  afterAll(() => rm(folder, { recursive: true }));

  test("reads JSON; a relative data directory starts at the file's directory", async () => {
    expect(await readConfigFile(await put("a.json", '{"id":2,"dir":"data"}'))).toEqual({
      id: 2,
      dir: path.join(folder, "data"),
    });
  });

  test("accepts a byte order mark, and rejects another encoding, which would change a path", async () => {
    const text = '{"dir":"données"}';
    expect(await readConfigFile(await put("mark.json", `\ufeff${text}`))).toEqual({
      dir: path.join(folder, "données"),
    });
    for (const [name, start] of Object.entries({ "latin.json": "", "latin.mjs": "export default " }))
      await expect(readConfigFile(await put(name, Buffer.from(start + text, "latin1")))).rejects.toThrow("not UTF-8");
  });

  test("reads a module's config or default", async () => {
    expect(await readConfigFile(await put("a.mjs", "export const config = { id: 4 };"))).toEqual({ id: 4 });
    expect(await readConfigFile(await put("b.mjs", "export default { id: 5 };"))).toEqual({ id: 5 });
  });

  test.each([
    ["bad.json", "{", "it is not JSON"],
    ["bad.yaml", "id: 1", "neither .json, .ts nor .js"],
    ["none.mjs", "export const other = 1;", "neither config nor a default"],
    ["throws.mjs", "throw new Error('inside');", "inside"],
  ])("%s is a clear error", async (name, text, message) => {
    await expect(readConfigFile(await put(name, text))).rejects.toThrow(message);
  });

  test("a missing file is a clear error", async () => {
    await expect(readConfigFile(path.join(folder, "missing.json"))).rejects.toThrow("does not exist");
  });
});

describe("suggest()", () => {
  test("counts insertions, deletions, replacements and swaps", () => {
    expect(editDistance("abc", "abc")).toBe(0);
    expect(editDistance("abc", "acb")).toBe(1);
    expect(editDistance("", "abc")).toBe(3);
    expect(editDistance("kitten", "sitting")).toBe(3);
  });

  test("finds nothing if no key is similar", () => {
    expect(suggest("banana", ["listen", "id"])).toBeUndefined();
  });
});

describe("acceptors", () => {
  const list = parseInitialCluster("1=a:7401,2=b:7401@web:80,3=c:7401+acceptor", "flag");
  const settings = (more: NodeConfigFile): NodeConfig => completeSettings([{ initialCluster: list, ...more }]).node;

  test("are marked with +acceptor in the initial cluster, and the node reads its own role there", () => {
    expect(list.map(({ acceptor }) => acceptor)).toEqual([undefined, undefined, true]);
    expect(settings({ id: 3, peerListen: "c:7401", consensus: "paxos" }).acceptor).toBe(true);
    expect(settings({ id: 1, peerListen: "a:7401", consensus: "paxos" }).acceptor).toBe(false);
  });

  test("need Paxos, and the list and the flag must agree", () => {
    expect(() => settings({ id: 3, peerListen: "c:7401" })).toThrow("acceptors require Paxos");
    expect(() => settings({ id: 1, consensus: "paxos", acceptor: true })).toThrow("do not have this node");
    expect(() => settings({ id: 3, consensus: "paxos", acceptor: false })).toThrow(
      "have this node (id 3) as an acceptor",
    );
  });

  test("are rejected if they alone could be a quorum", () => {
    const initialCluster = parseInitialCluster("1=a:7401,2=b:7401+acceptor,3=c:7401+acceptor", "flag");
    expect(() => settings({ id: 1, consensus: "paxos", initialCluster })).toThrow("none of them holds the state");
  });
});
