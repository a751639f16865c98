/** The checks of `althing doctor`. Each one undoes its changes and never throws: an inconclusive check is a warning. */

import { mkdtemp, rm } from "node:fs/promises";
import os from "node:os";
import path from "node:path";
import { messageOf } from "../../base/errors.ts";
import { clock } from "../../client/clock.ts";
import { defaultLimits, defaultTimings } from "../../config/limits.ts";
import { errnoOf } from "../../host/disk-error.ts";
import { diskSpace } from "../../host/disk-space.ts";
import { probeConfinement } from "../../host/job-sandbox.ts";
import { openLmdb } from "../../host/lmdb/lmdb-native.ts";
import { affordableConnections, OPEN_FILES_MIN, openFileLimit } from "../../host/open-file-limit.ts";
import { open } from "../../host/open-file.ts";
import { hasErrno } from "../../host/system-error.ts";
import { sleep } from "../../ports/clock.ts";
import { portHolder, portProblem } from "../dev/port-check.ts";
import { toFailure } from "../failure.ts";
import { showBytes, showDuration } from "../show.ts";
import { type Finding, findingsOf, nearestExisting } from "./finding.ts";

/** The supported versions are those of `engines` in package.json; `main.ts` has already rejected older ones. */
export function checkNode(): Finding {
  return findingsOf("node").ok(`Node.js ${process.versions.node} on ${process.platform} ${process.arch}`);
}

/** Opens the storage engine as a node does, and performs one durable write in a temporary directory. */
export async function checkEngine(): Promise<Finding> {
  const { ok, fail } = findingsOf("engine");
  const directory = await mkdtemp(path.join(os.tmpdir(), "althing-doctor-"));
  try {
    const store = await openLmdb(directory);
    const probe = Uint8Array.of(7);
    store.transactionSync(() => {
      store.putSync(probe, probe);
    });
    const found = store.getBinaryFast(probe)?.[0];
    await store.close();
    return found === probe[0]
      ? ok("LMDB loads, writes and reads")
      : fail("LMDB lost a write", "report this with the platform's name");
  } catch (error) {
    const platform = `${process.platform}-${process.arch}`;
    return fail(
      `LMDB does not work here: ${toFailure(error).message.split("\n")[0]}`,
      `install again without --omit=optional; the binary is the package @lmdb/lmdb-${platform}`,
    );
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
}

export async function checkDiskSpace(directory: string): Promise<Finding> {
  const { ok, warn, fail } = findingsOf("disk space");
  try {
    const { freeBytes: free } = await diskSpace(await nearestExisting(directory));
    const text = `${showBytes(free)} free`;
    if (free < defaultLimits.diskReserveBytes) {
      return fail(
        `${text}, less than the reserve of ${showBytes(defaultLimits.diskReserveBytes)}: writes are rejected`,
        "free some space",
      );
    }
    if (free < 16 * defaultLimits.diskReserveBytes) return warn(text, "free some space before it is full");
    return ok(text);
  } catch (error) {
    return warn(`cannot be measured: ${toFailure(error).message}`);
  }
}

const SYNCS = 40;
/** These errors say nothing about the disk. `checkDataDirectory` reports missing permissions. */
const INCONCLUSIVE = new Set(["EACCES", "EMFILE", "ENFILE"]);

/** Measures write and fdatasync in the log's directory, because every acknowledged write waits for one. */
export async function checkSync(directory: string): Promise<Finding> {
  const { ok, warn, fail } = findingsOf("disk sync");
  let probe: string | undefined;
  try {
    probe = await mkdtemp(path.join(await nearestExisting(directory), ".althing-doctor-"));
    const file = await open(path.join(probe, "sync"), "w");
    const times: number[] = [];
    try {
      const block = Buffer.alloc(4096, 1);
      await file.write(Buffer.alloc(SYNCS * block.length)); // allocates the whole file first, as the log does
      await file.datasync();
      for (let i = 0; i < SYNCS; i++) {
        const start = performance.now();
        await file.write(block, 0, block.length, i * block.length);
        await file.datasync();
        times.push(performance.now() - start);
      }
    } finally {
      await file.close();
    }
    times.sort((a, b) => a - b);
    const median = times[Math.floor(SYNCS / 2)] ?? 0;
    const worst = times.at(-1) ?? 0;
    const text = `median ${showDuration(median)}, worst ${showDuration(worst)} of ${SYNCS}`;
    if (worst > defaultTimings.diskStallMs) {
      return fail(
        `${text}: a leader here would step down`,
        "use a local disk, or raise timings.diskStallMs and electionMs",
      );
    }
    if (median > 10) return warn(`${text}: each write waits for it`, "use an SSD with a power-loss-protected cache");
    if (median < 0.02)
      return warn(`${text}: too fast to be durable`, "is this a memory file system? choose a disk with --dir");
    return ok(text);
  } catch (error) {
    if (!hasErrno(error) || INCONCLUSIVE.has(error.code))
      return warn(`cannot be measured: ${toFailure(error).message}`);
    return fail(
      `a durable write failed with ${errnoOf(error)}`,
      "check the disk's free space, quota and mount options, and the kernel log, or choose another disk with --dir",
    );
  } finally {
    // A disk that has failed may reject this too.
    if (probe !== undefined) await rm(probe, { recursive: true, force: true }).catch(() => undefined);
  }
}

export async function checkPort(port: number): Promise<Finding> {
  const { ok, warn, fail } = findingsOf("port");
  for (const candidate of [port, port + 1]) {
    const problem = await portProblem("127.0.0.1", candidate);
    if (problem === "not-permitted") return fail(`${candidate} is not permitted`, "choose one above 1023 with --port");
    if (problem === "in-use") {
      const who = await portHolder(candidate);
      return warn(`${candidate} is held by ${who}`, "unless that is your own node, choose another port with --port");
    }
  }
  return ok(`${port} and ${port + 1} are free`);
}

export function checkDescriptors(): Finding {
  const { ok, warn } = findingsOf("open files");
  const limit = openFileLimit();
  if (limit === undefined) return ok("the limit is not known on this system");
  const text = `limit ${Number.isFinite(limit) ? limit : "unlimited"}`;
  const connections = affordableConnections("clients", defaultLimits.connectionsMax);
  if (connections === defaultLimits.connectionsMax) return ok(text);
  const limited = `${text}, so a node accepts at most ${connections} connections`;
  return limit >= OPEN_FILES_MIN ? ok(limited) : warn(limited, "ulimit -n 65536, or LimitNOFILE in the unit");
}

const MEMORY_BYTES_MIN = 512 * 1024 * 1024;

export function checkMemory(): Finding {
  const { ok, warn } = findingsOf("memory");
  const bound = process.constrainedMemory();
  const total = bound > 0 && bound < os.totalmem() ? bound : os.totalmem();
  const text = `${showBytes(process.availableMemory())} of ${showBytes(total)} available, ${os.availableParallelism()} cores`;
  if (process.availableMemory() < MEMORY_BYTES_MIN) return warn(text, "a node needs 512 MiB");
  return ok(text);
}

/** Detects a wall clock that is far off, and a monotonic clock that has stopped or runs too fast. */
export async function checkClock(): Promise<Finding> {
  const { ok, warn, fail } = findingsOf("clock");
  const wallStart = Date.now();
  const start = performance.now();
  await sleep(clock, 50);
  const elapsed = performance.now() - start;
  const wallElapsed = Date.now() - wallStart;
  if (elapsed < 40)
    return fail(
      `the monotonic clock moved ${showDuration(elapsed)} in 50 ms`,
      "check the clock source of the virtual machine",
    );
  if (Math.abs(elapsed - wallElapsed) > 500) {
    return warn("the wall clock jumps", "run chrony or systemd-timesyncd; protocol timing does not depend on it");
  }
  if (new Date().getFullYear() < 2025)
    return warn(`the wall clock shows ${new Date().toISOString()}`, "set the clock: log timestamps depend on it");
  return ok(new Date().toISOString());
}

export async function checkConfinement(): Promise<Finding> {
  const { ok, warn } = findingsOf("job sandbox");
  const confinement = await probeConfinement().catch(messageOf);
  if (typeof confinement === "string") return warn(confinement, "run this command again");
  if (confinement.type !== "none") return ok("jobs are confined with bubblewrap");
  const next = "install the package bubblewrap, and allow unprivileged user namespaces";
  return warn(`jobs cannot be confined, so only administrators may submit them: ${confinement.reason}`, next);
}
