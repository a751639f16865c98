/** The part of the contract of `journal.ts` on which evictions and admission stand, on each journal. */
import { describe, expect, it } from "vitest";
import { COMMON, dueEntries } from "../admission/due-list.ts";
import { TIME_MS_MAX } from "../admission/start-options.ts";
import type { Admission, InboxMessage, JournalChange, RunHeader } from "../journal.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";

const running = { status: "running", data: undefined, note: undefined } as const;
const header = (id: string): RunHeader => ({ id, saga: "a", version: 1, input: "1", seed: "s", createdMs: 1 });
const change = (id: string, more: Partial<JournalChange>): JournalChange => ({
  ...{ id, from: 0, entries: "", received: [], endedMs: undefined, releases: false },
  ...more,
});
const eviction = (id: string, wakeMs: number, seen: readonly string[] = []): JournalChange =>
  change(id, { status: running, releases: true, eviction: { wakeMs, seen } });
const signal = (id: string): InboxMessage => ({ id, type: "signal", name: "go", data: undefined, sentMs: 1 });

describe.each(journalKinds)("the %s journal", (kind) => {
  const open = async (...runs: readonly string[]) => {
    const rig = new SagaRig(kind);
    const journal = rig.openJournal();
    const served = [{ saga: "a", version: 1 }];
    const started = runs.map((id) => change(id, { header: header(id) }));
    await rig.until(journal.join("w", served));
    await rig.until(journal.write("w", started));
    return {
      rig,
      journal,
      write: (changes: readonly JournalChange[], isRetry = false) => rig.until(journal.write("w", changes, isRetry)),
      admit: (admission: Admission) => rig.until(journal.admit(() => Promise.resolve(admission))),
      free: async () => (await rig.until(journal.poll("w", served, 10))).free.toSorted(),
      due: async () =>
        (await rig.until(journal.share((rows) => dueEntries(rows, COMMON, 10)))).map(({ atMs, name }) => [atMs, name]),
    };
  };

  it("saga-journal/wake: an evicted run is claimable only when its timer is due, and outlives its worker", async () => {
    const { rig, journal, write, admit, free, due } = await open("früh", "spät", "nie");
    await write([eviction("spät", 2_000), eviction("früh", 1_000), eviction("nie", TIME_MS_MAX)]);
    expect(await rig.until(journal.views(["früh"]))).toMatchObject([{ status: "running", owner: "", wakeMs: 1_000 }]);
    expect(await due()).toEqual([
      [1_000, "früh"],
      [2_000, "spät"],
    ]);
    expect(await rig.until(journal.claim("w", ["früh", "nie"]))).toEqual([]);
    await rig.until(journal.end("w", 0));
    while (!(await rig.until(journal.release("w", 10))));
    expect([await free(), await rig.until(journal.waiting())]).toEqual([[], []]);
    await admit({ woken: ["früh", "spät", "nie", "missing"], begun: ["spät"], nowMs: 1_999.5 });
    expect(await free()).toEqual(["früh"]);
    await rig.until(journal.join("v"));
    const [claimed] = await rig.until(journal.claim("v", ["früh"]));
    expect([claimed?.owner, claimed?.wakeMs, claimed?.crashes]).toEqual(["v", undefined, undefined]);
  });

  it("saga-journal/wake: a message wakes it and deletes its timer, whether it arrives before the eviction or after", async () => {
    const { rig, journal, write, free, due } = await open("after", "before", "seen", "received");
    for (const run of ["before", "seen", "received"]) await rig.until(journal.send(run, signal("1")));
    await rig.until(journal.send("before", signal("2")));
    await rig.until(journal.inbox("w", "before")); // read, but too late for the run
    await write([
      eviction("after", 5),
      eviction("before", 5, ["1"]),
      eviction("seen", 5, ["1"]),
      { ...eviction("received", 5), received: ["1"] },
    ]);
    await rig.until(journal.send("after", signal("1")));
    expect(await free()).toEqual(["after", "before"]);
    expect(await due()).toEqual([
      [5, "received"],
      [5, "seen"],
    ]);
  });

  it("saga-journal/atomic-write: a retried write neither evicts a run again nor repeats its shared writes", async () => {
    const { rig, journal, write, free } = await open("evicted", "parked");
    const writes = [{ key: "slot/parked" }, { key: "entry/parked", value: "1" }];
    const changes = [
      eviction("evicted", 5),
      change("parked", { status: { ...running, status: "parked" }, releases: true, writes }),
    ];
    const rows = () => rig.until(journal.share((shared) => Promise.all(writes.map(({ key }) => shared.get(key)))));
    const reset = () =>
      journal.share((shared) => {
        shared.put("slot/parked", "held");
        return Promise.resolve(shared.delete("entry/parked"));
      });
    await rig.until(reset());
    await write(changes);
    expect(await rows()).toEqual([undefined, "1"]);
    await rig.until(Promise.all([reset(), journal.send("evicted", signal("1"))]));
    await write(changes, true);
    expect([await rows(), await free()]).toEqual([["held", undefined], ["evicted"]]);
  });

  it("saga-journal/fenced: a worker that was ended evicts nothing", async () => {
    const { rig, journal, due } = await open("r");
    await rig.until(journal.end("w"));
    expect(await rig.failureOf(journal.write("w", [eviction("r", 5)]))).toMatchObject({ code: "SESSION_EXPIRED" });
    expect(await due()).toEqual([]);
  });

  it("saga-due/with-cause: creates a delayed run together with its entry, once, and keeps its header", async () => {
    const { rig, journal, admit, free, due } = await open();
    const delayed = { ...header("r"), key: "kunde/\0ü", startMs: 7, parent: "p" };
    const starts = [delayed, delayed, { ...delayed, seed: "other", startMs: 8 }];
    const created = await rig.until(Promise.all(starts.slice(0, 2).map((one) => journal.create(one))));
    expect([...created, await rig.until(journal.create(starts[2] ?? delayed))]).toEqual([true, true, false]);
    expect(await rig.until(journal.views(["r"]))).toMatchObject([{ ...delayed, status: "queued" }]);
    expect((await due()).map(([atMs]) => atMs)).toEqual([7]);
    await admit({ woken: ["r"], nowMs: 9 });
    expect(await free()).toEqual([]);
    await admit({ begun: ["r"] });
    expect(await rig.until(journal.views(["r"]))).toMatchObject([{ status: "running", note: undefined }]);
    expect(await free()).toEqual(["r"]);
  });
});
