import { IncomingMessage } from "node:http";
import { Socket } from "node:net";
import { expect, test } from "vitest";
import { NODE } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import { keyPageRoutes } from "../../api/console.ts";
import { utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { logIndex, sessionId, term } from "../../base/ids.ts";
import { runToEnd, SliceMeter } from "../../base/slices.ts";
import { DeleteRangeRequest, PutRequest } from "../../coordination/messages.ts";
import { CommandTag, command } from "../../coordination/store/command.ts";
import { Store } from "../../coordination/store/store.ts";
import { fakePorts } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { memoryEngineOpener } from "../../storage/engine/memory-engine.ts";
import { bindRoutes } from "../api/route.ts";
import { keyPageHandlers } from "./key-routes.ts";

test.each(["console/keys", "console/leases"])(
  "kv-store/no-read-in-install: %s fails with a retryable error while a snapshot is being installed",
  async (path) => {
    const ports = fakePorts({ clock: new ManualClock() });
    const newStore = async (name: string) =>
      new Store({ ...ports, engine: await memoryEngineOpener(ports).open(name) });
    const [leader, store] = [await newStore("leader"), await newStore("follower")];
    const route = bindRoutes(keyPageRoutes, keyPageHandlers(store, memoryAccess().access)).find(
      (one) => one.path === path,
    );
    const [request, { signal }] = [new IncomingMessage(new Socket()), new AbortController()];
    const list = () => route?.handle({ names: [], input: {}, signal, principal: NODE, request });
    const arrival = new Deferred<void>();
    const installed = store.restore(
      (async function* () {
        await arrival.promise;
        yield* leader.snapshot().chunks();
      })(),
    );
    await expect(list()).rejects.toMatchObject({ code: "UNREACHABLE", retry: "safe" });
    arrival.resolve();
    await installed;
    expect(await list()).toMatchObject({ total: 0 });
  },
);

test("kv-store/sliced-command: a page never shows half of a deletion", async () => {
  const ports = fakePorts({ clock: new ManualClock() });
  const store = new Store({ ...ports, engine: await memoryEngineOpener(ports).open("store") });
  const point = { index: logIndex(1), term: term(1), session: sessionId(1), sequence: 1 };
  for (const key of ["a", "b", "c"]) store.apply(command(CommandTag.put, PutRequest, { key: utf8(key) }), point);
  const deletion = command(CommandTag.deleteRange, DeleteRangeRequest, { key: utf8("a"), rangeEnd: utf8("z") });
  const steps = store.applyInSlices(deletion, point, new SliceMeter(1));
  expect(steps?.next().done).toBe(false);
  const route = bindRoutes(keyPageRoutes, keyPageHandlers(store, memoryAccess().access)).find(
    ({ path }) => path === "console/keys",
  );
  const [request, { signal }] = [new IncomingMessage(new Socket()), new AbortController()];
  const page = route?.handle({ names: [], input: {}, signal, principal: NODE, request });
  if (steps !== undefined) runToEnd(steps);
  expect(await page).toMatchObject({ rows: [], revision: 5 });
});

test("deleted keys are not counted, also after a snapshot is installed", async () => {
  const ports = fakePorts({ clock: new ManualClock() });
  const newStore = async (name: string) => new Store({ ...ports, engine: await memoryEngineOpener(ports).open(name) });
  const [store, copy] = [await newStore("store"), await newStore("copy")];
  const point = { index: logIndex(1), term: term(1), session: sessionId(1), sequence: 1 };
  const put = (key: string) => store.apply(command(CommandTag.put, PutRequest, { key: utf8(key) }), point);
  for (const key of ["a", "b", "c", "d", "d"]) put(key);
  store.apply(command(CommandTag.deleteRange, DeleteRangeRequest, { key: utf8("a"), rangeEnd: utf8("d") }), point);
  put("a");
  copy.apply(command(CommandTag.put, PutRequest, { key: utf8("replaced") }), point);
  await copy.restore(store.snapshot().chunks());
  expect([store.mvcc.liveKeyCount, copy.mvcc.liveKeyCount]).toEqual([2, 2]);
});
