/**
 * S3 clients of others on a real cluster: unmodified, with their default settings. What they store comes back bit for bit, also while nodes
 * are killed. A client that is not installed is named on stderr, and its tests are not run. The SDK for JavaScript is tested operation by
 * operation in `src/protocols/s3/*.test.ts`. aws, rclone and pgBackRest use TLS and verify the nodes; the others use
 * plaintext, over which clients sign their payloads.
 */
import { existsSync, mkdirSync, readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { folderDigest } from "../lib/faults/folder-digest.ts";
import { fuse } from "../lib/faults/machine.ts";
import { describeWithNeeds, isLong, whenLong } from "../lib/faults/needs.ts";
import { DEBIAN_POSTGRES, withArchivedPostgres } from "../lib/s3/pgbackrest.ts";
import { withS3fs } from "../lib/s3/s3fs.ts";
import { noise, ODD_NAME, S3Site, writeTree } from "../lib/s3/site.ts";
import { boto3, pythonWithBoto3, runTool, tool } from "../lib/s3/tools.ts";
import { sleep, until } from "../lib/until.ts";

const MIB = 1024 * 1024;
const SMALL_FILES = isLong ? 2_000 : 15;
/** More than one part for each client that uploads in parts: aws cuts at 8 MiB, s3cmd at 15. */
const BIG_BYTES = isLong ? 300 * MIB : 16 * MIB;

let site: S3Site;
let tree: string;
let original: readonly string[];

beforeAll(async () => {
  site = await S3Site.open();
  tree = join(site.scratch, "tree");
  writeTree(tree, { count: SMALL_FILES, bigBytes: BIG_BYTES });
  original = folderDigest(tree);
}, 120_000);
afterAll(async () => {
  await site?.close();
});

const inScratch = (name: string): string => join(site.scratch, name);

describeWithNeeds("aws", [tool("aws", "awscli")], () => {
  it("stores small files and one in several parts, the node that took them is killed, and all come back through another", async () => {
    writeTree(
      inScratch("holidays"),
      isLong ? { count: 194, bigBytes: 50_000_000 } : { count: 40, bigBytes: 20_000_000 },
    );
    await site.aws(1, "s3", "mb", "s3://holidays");
    await site.aws(1, "s3", "cp", "--recursive", "--only-show-errors", "holidays", "s3://holidays/2026");
    const revive = await site.kill(1);
    await site.aws(2, "s3", "cp", "--recursive", "--only-show-errors", "s3://holidays/2026", "back");
    expect(folderDigest(inScratch("back"))).toEqual(folderDigest(inScratch("holidays")));
    await revive();
  });

  it("copies nothing when nothing has changed, and reads ranges", async () => {
    expect(await site.aws(3, "s3", "sync", "holidays", "s3://holidays/2026")).toBe("");
    const range = ["--key", "2026/big", "--range", "bytes=8388600-8388699"]; // over the end of the first part
    await site.aws(3, "s3api", "get-object", "--bucket", "holidays", ...range, "range");
    const big = readFileSync(inScratch("holidays/big"));
    expect(readFileSync(inScratch("range")).equals(big.subarray(8_388_600, 8_388_700))).toBe(true);
  });

  it("signs URLs that curl can read", async () => {
    const url = (await site.aws(2, "s3", "presign", `s3://holidays/2026/${ODD_NAME}`)).trim();
    const curl = ["-sS", "--cacert", site.caFile];
    expect(await runTool("curl", [...curl, "-f", url])).toBe("hello");
    expect(await runTool("curl", [...curl, url.replace("/2026/", "/2025/")])).toContain("SignatureDoesNotMatch");
  });

  whenLong(() => {
    it("three clients copy to and fro while one node after the other is killed, and no byte is lost", async () => {
      const nodes = [1, 2, 3];
      writeTree(inScratch("storm"), { count: 100, bigBytes: 30 * MIB });
      await site.makeBucket("storm");
      let isOver = false;
      const killing = (async () => {
        for (let i = 0; !isOver; i++) {
          const revive = await site.kill(1 + (i % 3));
          await sleep(2_000);
          await revive();
          await sleep(2_000);
        }
        return "over";
      })();
      const copying = nodes.map(async (node) => {
        for (const round of [1, 2, 3]) {
          const place = `s3://storm/${node}/${round}`;
          const back = `storm-back/${node}/${round}`;
          await untilDone("an upload", () => site.aws(node, "s3", "sync", "--only-show-errors", "storm", place));
          const other = 1 + (node % 3);
          await untilDone("a download", () => site.aws(other, "s3", "sync", "--only-show-errors", place, back));
        }
      });
      await Promise.all(copying).finally(() => (isOver = true));
      expect(await killing).toBe("over");
      const expected = folderDigest(inScratch("storm"));
      for (const node of nodes) {
        for (const round of [1, 2, 3]) expect(folderDigest(inScratch(`storm-back/${node}/${round}`))).toEqual(expected);
      }
    }, 900_000);
  });
});

/** A client whose node is dead gives up, so it is started again, as its user would. */
async function untilDone(what: string, run: () => Promise<string>): Promise<void> {
  let failure = "";
  const attempt = async (): Promise<true | undefined> => {
    try {
      await run();
      return true;
    } catch (error) {
      failure = String(error);
      return undefined;
    }
  };
  await until(what, 300_000, attempt, 500).catch((error: unknown) => {
    throw new Error(failure, { cause: error });
  });
}

describeWithNeeds("s3cmd", [tool("s3cmd", "s3cmd")], () => {
  const s3cmd = async (node: number, ...args: readonly string[]): Promise<string> => {
    const address = site.cluster.node(node).endpoint;
    const config = inScratch("s3cmd.cfg");
    const { accessKeyId, secretAccessKey } = site.key;
    writeFileSync(
      config,
      `[default]\naccess_key = ${accessKeyId}\nsecret_key = ${secretAccessKey}\nuse_https = False\n`,
    );
    const to = ["-c", config, `--host=${address}`, `--host-bucket=${address}`, "--no-progress"];
    return await runTool("s3cmd", [...to, ...args], { cwd: site.scratch });
  };

  it("copies nothing the second time, although a time has changed, and fetches everything", async () => {
    await s3cmd(1, "mb", "s3://s3cmd");
    const header = "--add-header=x-amz-meta-colour: red";
    expect(await s3cmd(1, "sync", header, "tree/", "s3://s3cmd/tree/")).toContain("remote copy"); // of the twins
    utimesSync(join(tree, "big"), 1e9, 1e9);
    expect(await s3cmd(3, "sync", header, "tree/", "s3://s3cmd/tree/")).toBe("");
    expect(await s3cmd(3, "info", "s3://s3cmd/tree/big")).toContain("x-amz-meta-colour: red");
    mkdirSync(inScratch("from-s3cmd"));
    await s3cmd(2, "sync", "s3://s3cmd/tree/", "from-s3cmd/");
    expect(folderDigest(inScratch("from-s3cmd"))).toEqual(original);
  });
});

describeWithNeeds("rclone", [tool("rclone", "rclone")], () => {
  const rclone = async (node: number, ...args: readonly string[]): Promise<string> => {
    const env = {
      ...site.env,
      RCLONE_CONFIG: inScratch("rclone.conf"),
      RCLONE_CONFIG_STORE_TYPE: "s3",
      RCLONE_CONFIG_STORE_PROVIDER: "Other",
      RCLONE_CONFIG_STORE_ENV_AUTH: "true",
      RCLONE_CONFIG_STORE_ENDPOINT: site.tlsEndpoint(node),
      RCLONE_CA_CERT: site.caFile,
    };
    return await runTool("rclone", args, { cwd: site.scratch, env });
  };

  it("finds no difference after a sync, and keeps times, also those that change later", async () => {
    writeFileSync(inScratch("rclone.conf"), "");
    await rclone(1, "sync", "tree", "store:rclone/tree", "--s3-upload-cutoff", "8M");
    expect(await rclone(2, "check", "--download", "tree", "store:rclone/tree")).toContain("0 differences found");
    utimesSync(join(tree, "big"), 1_234_567_890.5, 1_234_567_890.5);
    utimesSync(join(tree, "notes"), 1_234_567_890.25, 1_234_567_890.25);
    expect(await rclone(3, "sync", "-v", "tree", "store:rclone/tree")).toContain("There was nothing to transfer");
    await rclone(2, "sync", "store:rclone/tree", "from-rclone");
    expect(folderDigest(inScratch("from-rclone"))).toEqual(original);
    for (const name of ["big", "notes", "edge"]) {
      expect([name, statSync(join(inScratch("from-rclone"), name)).mtimeMs]).toEqual([
        name,
        statSync(join(tree, name)).mtimeMs,
      ]);
    }
  });
});

describeWithNeeds("restic", [tool("restic", "restic")], () => {
  const restic = async (node: number, ...args: readonly string[]): Promise<string> => {
    const repository = `s3:${site.endpoint(node)}/restic`;
    const env = {
      ...site.env,
      RESTIC_PASSWORD: "x",
      RESTIC_REPOSITORY: repository,
      RESTIC_CACHE_DIR: inScratch("cache"),
    };
    return await runTool("restic", args, { cwd: site.scratch, env });
  };

  it("backs up while a node is killed, finds no error in its data, and restores everything", async () => {
    await restic(1, "init");
    const backup = restic(1, "backup", "tree");
    const revive = await site.kill(2);
    await backup;
    expect(await restic(3, "check", "--read-data")).toContain("no errors were found");
    await restic(3, "restore", "latest", "--target", "restored");
    expect(folderDigest(inScratch("restored/tree"))).toEqual(original);
    await revive();
  });
});

describeWithNeeds("boto3", [boto3], () => {
  it("uploads, reads, and signs URLs", async () => {
    const script = new URL("../lib/s3/boto3-client.py", import.meta.url).pathname;
    const env = { ...site.env, ENDPOINT: site.endpoint(1), OTHER_ENDPOINT: site.endpoint(2) };
    writeFileSync(inScratch("boto3.dat"), noise(9 * MIB + 1, 3));
    const output = await runTool(pythonWithBoto3() ?? "", [script, "boto3.dat"], { cwd: site.scratch, env });
    expect(output).toBe("all as expected\n");
  });
});

describeWithNeeds("s3fs", [tool("s3fs", "s3fs"), fuse], () => {
  it("mounts a bucket as a directory, in which files are written, renamed and read", async () => {
    await site.makeBucket("s3fs");
    const folder = inScratch("mounted");
    await withS3fs(site, { bucket: "s3fs", folder }, async () => {
      await runTool("cp", ["-r", tree, join(folder, "tree")]);
      await runTool("mv", [join(folder, "tree/notes-old"), join(folder, "tree/moved")]);
    });
    await withS3fs(site, { bucket: "s3fs", folder }, async () => {
      await runTool("mv", [join(folder, "tree/moved"), join(folder, "tree/notes-old")]);
      expect(folderDigest(join(folder, "tree"))).toEqual(original);
    });
  });
});

whenLong(() => {
  const postgres = { name: "PostgreSQL (Debian: postgresql)", isMet: () => existsSync(DEBIAN_POSTGRES) };

  describeWithNeeds("pgBackRest", [tool("pgbackrest", "pgbackrest"), postgres], () => {
    it("restores a backup and the WAL that was archived after it", async () => {
      await site.makeBucket("pgbackrest");
      await withArchivedPostgres(site, "pgbackrest", async (server) => {
        await server.pgbackrest("stanza-create");
        await server.sql("create table t as select generate_series(1, 1000) as n");
        await server.pgbackrest("backup", "--type=full", "--start-fast");
        await server.sql("insert into t values (0)");
        await server.pgbackrest("check"); // archives the current WAL segment
        await server.restore();
        const isRecovered = async () => (await server.sql("select pg_is_in_recovery()")) === "f\n" || undefined;
        await until("the end of recovery", 120_000, isRecovered, 200);
        expect(await server.sql("select count(*) from t")).toBe("1001\n");
      });
    }, 600_000);
  });
});
