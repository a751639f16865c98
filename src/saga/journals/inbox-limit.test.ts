import { describe, expect, it } from "vitest";
import type { InboxMessage } from "../journal.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { INBOX_MAX } from "./inbox-limit.ts";

async function inboxOn(rig: SagaRig) {
  const journal = rig.openJournal();
  const header = { id: "r", saga: "a", version: 1, input: "1", seed: "s", createdMs: 1 };
  const change = { id: "r", from: 0, entries: "", received: [], endedMs: undefined, releases: false };
  await rig.until(journal.join("w"));
  await rig.until(journal.write("w", [{ ...change, header }]));
  return {
    send: (id: string, data?: string, type: InboxMessage["type"] = "signal") =>
      journal.send("r", { id, type, name: "go", data, sentMs: 1 }),
    receive: (received: readonly string[]) => journal.write("w", [{ ...change, received }]),
  };
}

describe("saga-inbox/bounded", () => {
  it.each(journalKinds)("a full inbox of the %s journal takes only retries and commands", async (kind) => {
    const rig = new SagaRig(kind);
    const { send, receive } = await inboxOn(rig);
    const data = JSON.stringify("x".repeat(INBOX_MAX.chars / 16));
    for (let i = 0; i < 16; i++) await rig.until(send(`m${i}`, data));
    expect(await rig.failureOf(send("more", data))).toMatchObject({ code: "QUOTA_EXCEEDED" });
    let accepted = 0;
    const flood = async (): Promise<never> => {
      for (; ; accepted++) await send(`short-${accepted}`);
    };
    expect(await rig.failureOf(flood())).toMatchObject({ code: "QUOTA_EXCEEDED" });
    expect(accepted).toBeLessThan(INBOX_MAX.count / 10);
    await rig.until(send("m0", data));
    await rig.until(send("stop", undefined, "cancel"));
    await rig.until(receive(["m0"]));
    await rig.until(send("more", data));
  });
});
