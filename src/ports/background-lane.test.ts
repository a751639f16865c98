import { expect, test } from "vitest";
import type { Steps } from "../base/slices.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { BackgroundLane, type JobResult } from "./background-lane.ts";

/** A lane whose turns the test takes one by one. */
class Rig {
  readonly turns: (() => void)[] = [];
  readonly log: string[] = [];
  readonly lane: BackgroundLane;

  constructor() {
    const clock = new ManualClock();
    clock.sliceUnits = 100;
    clock.afterIteration = (callback) => void this.turns.push(callback);
    clock.laterIteration = clock.afterIteration;
    this.lane = new BackgroundLane(clock);
  }

  /** A job of `rows`; each uses up `units` of a slice of 100. */
  *job(name: string, rows: number, units = 100): Steps<string> {
    try {
      for (let row = 0; row < rows; row++) {
        this.log.push(name);
        if (this.lane.meter.spend(units)) yield;
      }
      return name;
    } finally {
      this.log.push(`${name} closed`);
    }
  }

  start(name: string, rows: number, units?: number): void {
    this.lane.run(name, this.job(name, rows, units), (end: JobResult<string>) => {
      this.log.push(end.type === "done" ? `${end.value} done` : `${name} ${String((end.error as Error).message)}`);
    });
  }

  /** What happened since the last call, after one more turn. */
  turn(): string {
    const before = this.turns.splice(0);
    for (const callback of before) callback();
    return this.log.splice(0).join(", ");
  }
}

test("run() does small jobs immediately, as long as the turn has a slice left (lane/one-slice-per-turn)", () => {
  const rig = new Rig();
  rig.start("a", 1, 40);
  rig.start("b", 1, 70);
  rig.start("c", 1, 10);
  expect(rig.log.splice(0).join(", ")).toBe("a, a closed, a done, b");
  expect(rig.turn()).toBe("b closed, b done, c, c closed, c done");
  expect([rig.turn(), rig.turn(), rig.turns.length]).toEqual(["", "", 0]); // an idle lane wants no turns
});

test("one turn has one slice, and a short job does not wait for a long one (lane/short-jobs-first)", () => {
  const rig = new Rig();
  rig.start("long", 20);
  for (let i = 0; i < 5; i++) rig.turn();
  rig.start("short", 2);
  const slices = Array.from({ length: 6 }, () => rig.turn());
  expect(slices).toEqual(["short", "long", "short", "long", "short closed, short done, long", "long"]);
});

test("of many long jobs only the oldest continues (lane/one-long-job)", () => {
  const rig = new Rig();
  for (const name of ["a", "b", "c"]) rig.start(name, 10);
  const order: string[] = [];
  for (let i = 0; i < 60; i++) order.push(...rig.turn().split(", "));
  expect(order.filter((line) => line.endsWith("done"))).toEqual(["a done", "b done", "c done"]);
  const begun = order.indexOf("a done");
  expect(order.slice(0, begun).filter((line) => line === "c").length).toBeLessThanOrEqual(4);
});

test("a job ends once, with its result, its error or CLOSED, and releases what it holds (lane/ends-once)", async () => {
  const rig = new Rig();
  const failing = function* (): Steps<string> {
    yield;
    throw new Error("broken");
  };
  const ends: unknown[] = [];
  rig.lane.run("failing", failing(), (end) => ends.push(end));
  rig.turn();
  expect(ends).toMatchObject([{ type: "failed", error: { message: "broken" } }]);
  rig.start("a", 5);
  expect(rig.turn()).toBe("a, a");
  const paused = rig.lane.pause("a checkpoint");
  rig.lane.close();
  const late = rig.lane.do("late", rig.job("late", 1));
  expect(rig.log.join(", ")).toBe("a closed, a Cannot finish: the node is being closed; nothing was changed");
  rig.turn();
  await expect(late).rejects.toMatchObject({ code: "CLOSED" });
  await paused; // a checkpoint is written while the node is being closed
  const after = rig.lane.pause("a checkpoint");
  rig.turn();
  await after;
});

test("a long job that waits for a later one lets it go first (lane/one-long-job)", () => {
  const rig = new Rig();
  let isDone = false;
  const waiting = function* (): Steps<void> {
    while (!isDone) yield;
  };
  const ends: string[] = [];
  rig.lane.run("waiting", waiting(), () => ends.push("waiting"));
  for (let i = 0; i < 10; i++) rig.turn();
  rig.lane.run("awaited", rig.job("a", 20), () => {
    isDone = true;
    ends.push("awaited");
  });
  for (let i = 0; i < 100; i++) rig.turn();
  expect(ends).toEqual(["awaited", "waiting"]);
});
