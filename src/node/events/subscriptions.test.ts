import { expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import { ObjectWorld } from "../../fs/testing/object-world.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { Subscriptions } from "./subscriptions.ts";

type Change = (subscriptions: Subscriptions) => Promise<void>;

const setUrl =
  (url: string): Change =>
  (it) =>
    it.setWebhook({ name: "hook", url });
const notification = { id: "n", webhook: "hook", element: "", arn: "", events: [], prefix: "", suffix: "", types: [] };

test.each<[string, Change, Change]>([
  ["setWebhook", setUrl("older"), setUrl("newer")],
  ["removeWebhook", (it) => it.removeWebhook("hook"), setUrl("newer")],
  [
    "setNotifications",
    (it) => it.setNotifications("photos", [], ""),
    (it) => it.setNotifications("photos", [notification], ""),
  ],
])("subscription/no-retry: %s does not undo a newer change after its response was lost", async (_, older, newer) => {
  const world = new ObjectWorld();
  await world.bucket();
  const { db, gateway, link } = world.cluster;
  const subscriptions = new Subscriptions({
    database: db,
    logs: new ChangeLogs(gateway, { clock: link.clock, random: new NodeRandom() }),
    directory: { update: () => Promise.resolve(true) },
    tables: { attach: () => Promise.resolve(), detach: () => Promise.resolve() },
  });
  const read = () => Promise.all([subscriptions.webhooks(), subscriptions.notifications("photos")]);
  await world.until(setUrl("first")(subscriptions));
  let expected: unknown;
  const begin = gateway.begin.bind(gateway);
  const spy = vi.spyOn(gateway, "begin").mockImplementation((options) => {
    const plain = begin(options);
    return {
      run: (writes, asked) => plain.run(writes, asked),
      abort: () => plain.abort(),
      commit: async (writes) => {
        spy.mockRestore();
        await plain.commit(writes);
        await newer(subscriptions);
        expected = await read();
        throw new AlthingError("OUTCOME_UNKNOWN", "Cannot determine whether the transaction has committed");
      },
    };
  });
  const failure = await world.until(older(subscriptions).catch((error: unknown) => error));
  expect(await world.until(read())).toEqual(expected);
  expect(failure).toMatchObject({ code: "OUTCOME_UNKNOWN" });
});
