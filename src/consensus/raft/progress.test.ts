/** What the leader knows about one follower: windows, probing, and a follower that lost entries. */
import { describe, expect, test } from "vitest";
import { logIndex } from "../../base/ids.ts";
import { Progress } from "./progress.ts";

const limits = { inflightMessagesMax: 2, inflightBytesMax: 100 };
const made = (next = 10): Progress => new Progress(limits, { next: logIndex(next), nowMs: 0 });

/** A follower whose log equals the leader's up to 9. */
function replicating(): Progress {
  const progress = made();
  progress.sent(logIndex(9), 0, 0);
  progress.accepted(logIndex(9));
  return progress;
}

describe("Progress", () => {
  test("sends one probe at a time, and replicates once it is accepted", () => {
    const progress = made();
    expect([progress.state, progress.open]).toEqual(["probe", true]);
    progress.sent(logIndex(12), 10, 5);
    expect([progress.open, progress.next, progress.pendingSinceMs]).toEqual([false, 10, 5]);
    progress.accepted(logIndex(12));
    expect([progress.state, progress.match, progress.next]).toEqual(["replicate", 12, 13]);
  });

  test("the window of messages closes when it is full, and opens when messages are accepted, also several immediately", () => {
    const progress = replicating();
    progress.sent(logIndex(10), 10, 1);
    expect(progress.open).toBe(true);
    progress.sent(logIndex(11), 10, 2);
    expect(progress.open).toBe(false);
    expect(() => progress.sent(logIndex(12), 10, 3)).toThrow("within the window");
    progress.accepted(logIndex(11));
    expect([progress.open, progress.pendingSinceMs, progress.next]).toEqual([true, undefined, 12]);
  });

  test("underWay() starts the time for a response again, because the message has not arrived yet", () => {
    const progress = replicating();
    progress.sent(logIndex(10), 10, 1);
    progress.markInFlight(500);
    expect(progress.pendingSinceMs).toBe(500);
    progress.accepted(logIndex(10));
    expect(progress.pendingSinceMs).toBeUndefined();
  });

  test("the window of bytes closes when it is full, but lets a single larger message through", () => {
    const progress = replicating();
    progress.sent(logIndex(10), 1_000, 1);
    expect(progress.open).toBe(false);
    progress.accepted(logIndex(10));
    expect(progress.open).toBe(true);
  });

  test("accepted() never lowers match", () => {
    const progress = replicating();
    progress.accepted(logIndex(4));
    expect([progress.match, progress.next]).toEqual([9, 10]);
  });

  test("rejected() goes back to the hint, but not below match", () => {
    const progress = replicating();
    progress.sent(logIndex(20), 10, 1);
    expect(progress.rejected(logIndex(20), logIndex(15))).toBe(true);
    expect([progress.state, progress.next]).toEqual(["probe", 16]);
    progress.sent(logIndex(20), 10, 2);
    expect(progress.rejected(logIndex(15), logIndex(3))).toBe(true);
    expect(progress.next).toBe(10);
  });

  test("rejected() ignores the response to an old probe", () => {
    const progress = made();
    progress.sent(logIndex(12), 10, 0);
    expect(progress.rejected(logIndex(5), logIndex(2))).toBe(false);
    expect(progress.next).toBe(10);
  });

  test("a follower that rejects several times what it once acknowledged has lost it", () => {
    const progress = replicating();
    const refuse = (): boolean => progress.rejected(logIndex(9), logIndex(3));
    expect([refuse(), refuse()], "it may be an old frame").toEqual([false, false]);
    progress.probe();
    expect(refuse(), "a timeout in between does not reset the count").toBe(true);
    expect([progress.match, progress.next, progress.state]).toEqual([0, 4, "probe"]);
  });

  test("nothing is sent during a snapshot transfer; afterwards the log continues behind the snapshot", () => {
    const progress = replicating();
    progress.snapshot();
    expect([progress.open, progress.rejected(logIndex(30), logIndex(1))]).toEqual([false, false]);
    progress.probe();
    expect(progress.state).toBe("snapshot");
    progress.snapshotEnded(logIndex(40), logIndex(30));
    expect([progress.state, progress.next]).toEqual(["probe", 41]);
    progress.snapshot();
    progress.snapshotEnded(undefined, logIndex(5));
    expect(progress.next, "a failure proves nothing").toBe(10);
    progress.snapshot();
    progress.snapshotEnded(undefined, logIndex(30));
    expect(progress.next, "it may be that the follower has more: the log is tried first").toBe(30);
  });

  test("forget() resets what the follower is known to have", () => {
    const progress = replicating();
    progress.round = 5;
    progress.forget();
    expect([progress.match, progress.round, progress.state]).toEqual([0, 0, "probe"]);
  });

  test("a silent follower keeps its position, so it does not get a snapshot", () => {
    const progress = replicating();
    progress.forget();
    expect(progress.next).toBe(10);
    progress.forget();
    progress.probe();
    progress.probe();
    expect([progress.match, progress.next, progress.open]).toEqual([0, 10, true]);
  });
});
