/** Erasure coding on three real nodes, with the WebAssembly kernel and blobs of their real size. */
import { randomBytes } from "node:crypto";
import { mkdtempDisposable } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { expect, test } from "vitest";
import { runInProcess } from "../../../src/cli/testing/run-in-process.ts";
import { connect } from "../../../src/client.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { until } from "../lib/until.ts";

test("files are encoded, and are read and backed up while a node is down", async () => {
  await using folder = await mkdtempDisposable(path.join(os.tmpdir(), "althing-erasure-"));
  await using cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  const endpoints = cluster.endpoints.slice(0, 2);
  await using client = await connect(endpoints);
  const { files } = client;
  const run = (...args: readonly string[]) => runInProcess([...args, "--endpoints", endpoints.join()]);
  const ok = async (...args: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await run(...args);
    expect(code, stdout + stderr).toBe(0);
    return stdout;
  };

  const film = randomBytes(19_000_001);
  await files.createBucket("films");
  await files.write("films/Þing 語", film);
  expect((await run("fs", "erasure", "films", "4+2")).stderr).toContain("4+2 needs 6 nodes, and 3 can hold shards");
  expect(await ok("fs", "erasure", "films", "2+1")).toContain("takes 1.5 times the data");
  {
    await using file = await files.open("films/sparse", "w");
    await file.pwrite(film.subarray(0, 8_000_000), 5_000_000);
    await file.pwrite(film.subarray(0, 1_500_000), 6_000_000);
  }
  const sparse = Buffer.concat([Buffer.alloc(5_000_000), film.subarray(0, 8_000_000)]);
  film.copy(sparse, 6_000_000, 0, 1_500_000);
  const isEncoded = async (): Promise<true | undefined> => {
    const { healthy, nodes } = await files.health();
    return (healthy && nodes.every(({ state }) => state?.blobs === 5 && state.shards === 5)) || undefined;
  };
  await until("the end of the encoding", 120_000, isEncoded, 500);
  const stored = (await files.health()).nodes.reduce((sum, { state }) => sum + (state?.bytes ?? 0), 0);
  expect(stored / (film.length + 9_500_000)).toBeCloseTo(1.5, 1);
  expect(await ok("fs", "doctor")).toMatch(/SHARDS.*films: erasure-coded 2\+1/s);
  expect((await run("member", "ok-to-stop", "2", "3")).stdout).toContain("too few shards");

  await cluster.node(3).process.kill();
  await cluster.ready();
  expect(film.equals(await files.bytes("films/Þing 語"))).toBe(true);
  expect(await run("fs", "doctor")).toMatchObject({ code: 3 });
  const target = path.join(folder.path, "backups");
  await ok("backup", "create", target);
  await ok("restore", "bucket", target, "films", "--new-name", "old");
  expect(sparse.equals(await files.bytes("old/sparse"))).toBe(true);
  expect(await files.erasureCoding("old")).toEqual({ dataShards: 2, parityShards: 1 });
}, 300_000);
