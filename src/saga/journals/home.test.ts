/**
 * Entries in the homes of embedded nodes, and where a home is placed. On whole nodes: `test/sim/saga-homes.test.ts`.
 */
import { describe, expect, it } from "vitest";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { groupId, nodeId } from "../../base/ids.ts";
import { textValues } from "../../database/value-codec.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { JournalChange } from "../journal.ts";
import { endedBefore } from "../testing/ended-before.ts";
import { clusterWithHomes } from "../testing/saga-rig.ts";
import { DatabaseJournal } from "./database-journal.ts";
import { type HomeKeyspace, homeRange, NodeHome } from "./home.ts";

const none = { entries: "", received: [], endedMs: undefined, releases: false };
const step = (id: string, from: number): JournalChange => ({ ...none, id, from, entries: `entry\n${from}` });
const first = (id: string): JournalChange => ({
  ...step(id, 0),
  header: { id, saga: "a", version: 1, input: "1", seed: "s", createdMs: 1 },
  isNewId: true,
});
const texts = (...numbers: readonly number[]): readonly string[] => numbers.map((from) => step("", from).entries);

async function open() {
  const cluster = clusterWithHomes();
  const [one, two] = [1, 2].map((node) => ({ node, isPlaced: true, close: () => undefined }));
  const journals = {
    one: new DatabaseJournal(cluster.db, one),
    two: new DatabaseJournal(cluster.db, two),
    client: new DatabaseJournal(cluster.db),
  };
  for (const [worker, journal] of Object.entries(journals)) await cluster.until(journal.join(worker));
  const write = (worker: keyof typeof journals, ...changes: readonly JournalChange[]) =>
    cluster.until(journals[worker].write(worker, changes));
  const takeOver = async (dead: string, worker: keyof typeof journals) => {
    await cluster.until(journals[worker].end(dead));
    while (!(await cluster.until(journals[worker].release(dead, 10))));
    return (await cluster.until(journals[worker].claim(worker, ["r"])))[0]?.entries;
  };
  return { cluster, journals, home: one, write, takeOver };
}

describe("entries in a home", () => {
  it("are one commit in its tablet, also concurrently with a run that begins", async () => {
    const { cluster, write } = await open();
    for (const change of [first("r"), step("r", 1)]) await write("one", change); // each reads its fence once
    await cluster.pass(1_000);
    const { link } = cluster;
    link.commitsLocally = false;
    const requests: string[] = [];
    const send = link.send.bind(link);
    link.send = (key, request, ...rest) => {
      requests.push(`${request.type}${Buffer.from(key).includes("at 0000000001") ? " at home" : ""}`);
      return send(key, request, ...rest);
    };
    await write("one", step("r", 2));
    expect(requests.splice(0)).toEqual(["one-phase-commit at home"]);
    await write("one", step("r", 3), first("q"));
    expect(requests.toSorted()).toEqual(["one-phase-commit", "one-phase-commit at home"]);
  });

  it("saga-journal/fenced: are rejected when a process without this home has ended the worker", async () => {
    const { cluster, journals, write, takeOver } = await open();
    for (const change of [first("r"), step("r", 1)]) await write("one", change);
    expect(await takeOver("one", "client")).toEqual(texts(0, 1));
    await expect(write("one", step("r", 2))).rejects.toMatchObject({ code: "SESSION_EXPIRED" });
    expect(await cluster.until(journals.client.entries("r"))).toEqual(texts(0, 1));
  });

  it.each([2, 12])(
    "saga-home/speed-only: are found by each next owner, once and in order, with %i of each",
    async (count) => {
      const { write, home, takeOver } = await open();
      const numbers = Array.from({ length: 2 * count + 1 }, (_, number) => number);
      await write("one", first("r"));
      for (const from of numbers.slice(1, count + 1)) await write("one", step("r", from));
      if (home !== undefined) home.isPlaced = false;
      await write("one", step("r", count)); // repeated, and elsewhere
      expect(await takeOver("one", "two")).toEqual(texts(...numbers.slice(0, count + 1)));
      for (const from of numbers.slice(count + 1)) await write("two", step("r", from));
      expect(await takeOver("two", "client")).toEqual(texts(...numbers));
    },
  );

  it("are trimmed together with the first row, and deleted with their run", async () => {
    const { cluster, journals, write, takeOver } = await open();
    await write("one", first("r"));
    for (let from = 1; from < 12; from++) await write("one", step("r", from));
    await cluster.until(journals.one.trim("r", 10));
    expect(await takeOver("one", "two")).toEqual(texts(10, 11));
    await write("two", step("r", 12));
    const status = { status: "completed", data: undefined, note: undefined } as const;
    await write("two", { ...step("r", 13), status, endedMs: 5, releases: true });
    await takeOver("two", "client");
    while (await cluster.until(journals.client.purge(endedBefore(10), 100)));
    const rows = await cluster.collect(cluster.db.withValues(textValues).scan({ prefix: ["althing saga"] }));
    expect(rows.map(([row]) => row.at(-1))).toEqual(["", "client", "client"]); // a channel, and the worker that lives
  });
});

describe("the home of node 4", () => {
  const all = { from: EMPTY_BYTES, to: undefined };
  const zones = ["a", "b", "c", "b"];

  /** What it asks of a keyspace with one tablet. */
  async function placed(tablet: { readonly replicas: readonly number[]; readonly pinned?: boolean }, drained = 0) {
    const asked: string[] = [];
    let range: Awaited<ReturnType<HomeKeyspace["tablets"]>>[number]["range"] = all;
    const keyspace: HomeKeyspace = {
      nodes: () => Promise.resolve(zones.map((zone, i) => ({ node: nodeId(i + 1), zone, drained: i + 1 === drained }))),
      tablets: () =>
        Promise.resolve([
          { tablet: groupId(7), range, pinned: false, ...tablet, replicas: tablet.replicas.map(nodeId) },
        ]),
      split: (_, at) => {
        range = range === all ? { from: at, to: undefined } : { ...range, to: at };
        return Promise.resolve(asked.push("split"));
      },
      move: (_, to) => Promise.resolve(void asked.push(`move to ${to.join()}`)),
    };
    const clock = new ManualClock();
    const home = new NodeHome(nodeId(4), keyspace, clock, (error) => void asked.push(String(error)));
    await clock.advance(1_000);
    home.close();
    return { asked, range, isPlaced: home.isPlaced };
  }

  it("is cut out, and takes the replica of its zone", async () => {
    const asked = ["split", "split", "move to 4,1,3"];
    expect(await placed({ replicas: [1, 2, 3] })).toEqual({ asked, range: homeRange(4), isPlaced: true });
  });

  it("saga-home/operator-wins: is not made in a pinned tablet, on a drained node, or with too few replicas", async () => {
    const nothing = { asked: [], range: all, isPlaced: false };
    expect(await placed({ replicas: [1, 2, 3], pinned: true })).toEqual(nothing);
    expect(await placed({ replicas: [1, 2, 3] }, 4)).toEqual(nothing);
    expect(await placed({ replicas: [4, 1] })).toEqual(nothing);
  });
});
