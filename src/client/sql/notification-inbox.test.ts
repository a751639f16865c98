import { expect, test } from "vitest";
import { NotificationInbox } from "./notification-inbox.ts";

test("sql-listen/gaps-are-reported: a warning of the node fails the inbox, after what has arrived", async () => {
  const inbox = new NotificationInbox();
  inbox.push({ channel: "a", payload: "before" });
  inbox.notice("WARNING", "some notifications are missing");
  inbox.push({ channel: "a", payload: "after" });
  expect(await inbox.take()).toEqual([{ channel: "a", payload: "before" }]);
  await expect(inbox.take()).rejects.toThrow("some notifications are missing");
});

test("an inbox that is not read fails at its limit", async () => {
  const inbox = new NotificationInbox();
  const payload = "a".repeat(7_999);
  for (let i = 0; i < 3_000; i++) inbox.push({ channel: "a", payload });
  expect((await inbox.take()).length).toBeLessThan(3_000);
  await expect(inbox.take()).rejects.toMatchObject({ code: "54000" });
});
