import { expect, test } from "vitest";
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import { ObjectWorld } from "../../fs/testing/object-world.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { subscriptionKey, subscriptionRows } from "./subscription-rows.ts";
import { Subscriptions } from "./subscriptions.ts";

test("ledger/leaves-room: a user with 1,000 subscriptions gets no further one, and another user does", async () => {
  const world = new ObjectWorld();
  await world.bucket();
  const { db, gateway, link } = world.cluster;
  const subscriptions = new Subscriptions({
    database: db,
    logs: new ChangeLogs(gateway, { clock: link.clock, random: new NodeRandom() }),
    directory: { update: () => Promise.resolve(true) },
    tables: { attach: () => Promise.resolve(), detach: () => Promise.resolve() },
  });
  await world.until(subscriptions.setWebhook({ name: "hook", url: "http://localhost/" }));
  const notification = { id: "n", webhook: "hook", element: "", arn: "", events: [], prefix: "", suffix: "" };
  const row = { type: "webhook", log: "", user: "ada", bucket: "other", notification } as const;
  await world.until(
    db.withValues(subscriptionRows).transaction((tx) => {
      for (let i = 0; i < 1_000; i++) tx.put(subscriptionKey(`s3:other/${i}`), { ...row, name: `s3:other/${i}` });
    }),
  );
  const subscribe = (user: string) =>
    world.until(subscriptions.setNotifications("photos", [{ ...notification, types: [] }], user));
  await expect(subscribe("ada")).rejects.toThrow("this user, of the cluster's 1125, can have 1000");
  await subscribe("bob");
  expect(await world.until(subscriptions.notifications("photos"))).toHaveLength(1);
});
