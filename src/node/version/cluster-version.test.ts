/** The steps of a finalization, in orders that `test/sim/mixed-versions.test.ts` reaches only by chance. */
import { expect, onTestFinished, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { versionMismatch } from "../../group/peers/hello.ts";
import { FakeObserver } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { checkDataVersion } from "../data-directory.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { VersionFloor } from "../version-floor.ts";
import { ClusterVersion } from "./cluster-version.ts";

type Handler = (request: Uint8Array) => Promise<Uint8Array>;

/** A cluster at version 1. Its clock stands still, so no background task runs. */
async function clusterAtOne() {
  const directory = new MapDirectory();
  await directory.update({ expect: [], changes: [{ name: "cluster-version", bytes: utf8('{"active":1}') }] });
  const handlers = new Map<number, Handler>();
  const members: { readonly id: number; readonly name: string }[] = [];
  const join = (max: number) => {
    const id = members.length + 1;
    members.push({ id, name: `node-${id}` });
    const identity = {
      current: { clusterVersion: 1 },
      storeClusterVersion: async (clusterVersion: number) => void (identity.current = { clusterVersion }),
    };
    const floor = new VersionFloor(identity as never, { min: 1, max });
    const disconnected: number[] = [];
    const version = new ClusterVersion({
      ...{ floor, directory },
      ports: { clock: new ManualClock(), observer: new FakeObserver() },
      build: { version: `0.${max}.0`, commit: "unknown", clusterVersions: floor.supported },
      calls: {
        handle: (_: unknown, handler: Handler) => handlers.set(id, handler),
        call: (to: number, _: unknown, request: Uint8Array) => handlers.get(to)?.(request),
      } as never,
      peers: { disconnectOlderThan: (required) => void disconnected.push(required) },
      meta: { isReadyLeader: false, members: members as never, onChange: () => () => undefined },
    });
    onTestFinished(() => version.close());
    return { identity, floor, version, disconnected };
  };
  return { join, members };
}

test("cluster-version/rollback-until-pending: a rejected finalization raises no floor", async () => {
  const { join } = await clusterAtOne();
  const [first] = [join(2), join(1)];
  await expect(first.version.finalize()).rejects.toThrow("node 2 (0.1.0) supports only 1; nothing was changed");
  expect(first.floor.versions.floor).toBe(1);
});

test("cluster-version/floors-first: after concurrent finalizations, no member can be downgraded", async () => {
  const { join } = await clusterAtOne();
  const nodes = [join(2), join(2)];
  for (const result of await Promise.all(nodes.map(({ version }) => version.finalize())))
    expect(result).toEqual({ from: 1, to: 2 });
  for (const { identity } of nodes)
    expect(() => checkDataVersion(identity.current, { min: 1, max: 1 })).toThrow("it has cluster version 2");
});

test("cluster-version/floors-first: a full disk keeps the version pending", async () => {
  const { join } = await clusterAtOne();
  const [first, second] = [join(2), join(2)];
  second.identity.storeClusterVersion = () => Promise.reject(new AlthingError("DISK_FULL", "Cannot write"));
  await expect(first.version.finalize()).rejects.toThrow("node 2 cannot store the version");
  expect(first.version.active).toBe(1);
});

test("version-floor/too-old-stops: an old node that joins after the check stops, and blocks until it is removed", async () => {
  const { join, members } = await clusterAtOne();
  const first = join(2);
  const finalizing = first.version.finalize();
  await Promise.resolve(); // the check has called the members
  const late = join(1);
  await expect(finalizing).rejects.toThrow("supports only 1; the finalization has begun");
  expect(await Promise.race([late.floor.failed, Promise.resolve("runs")])).toMatchObject({ code: "DATA_NEWER" });
  expect([first.disconnected, late.identity.current.clusterVersion]).toEqual([[2], 1]);
  members.pop();
  expect(await first.version.finalize()).toEqual({ from: 1, to: 2 });
});

test("version-floor/compatible-peers, version-floor/only-rises: a hello passes the floor on", async () => {
  const { floor } = (await clusterAtOne()).join(2);
  const old = { id: nodeId(3), versions: { min: 1, max: 1, floor: 1 } };
  const mismatch = (): string | undefined => versionMismatch({ nodeId: 1, floor } as never, old as never);
  expect(mismatch()).toBeUndefined();
  floor.onHello(nodeId(2), { min: 1, max: 2, floor: 2 });
  floor.onHello(old.id, old.versions);
  expect(mismatch()).toBe("node 1 requires cluster version 2, and node 3 supports only 1");
});
