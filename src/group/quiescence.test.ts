/**
 * A postponed replica, with a clock that advances within an event-loop iteration. The simulator's clock does not;
 * `test/sim/many-tablets.test.ts` has the rest.
 */
import { expect, test } from "vitest";
import { nodeId } from "../base/ids.ts";
import type { ConsensusCore, Input } from "../consensus/contract/core.ts";
import type { Ports } from "../ports/ports.ts";
import { AwakeGroups } from "./awake-groups.ts";
import { CoreDriver } from "./driver.ts";
import type { GroupSettings } from "./group-options.ts";
import { Quiescence, type QuiescencePort } from "./quiescence.ts";

const nothing = (): void => undefined;

test("a postponed core learns of broken connections before any other input, and its time never goes back (quiescence/postponed-is-paused)", () => {
  let nowMs = 0;
  const clock = { monotonicMs: () => ++nowMs, timer: () => ({ cancel: nothing }), afterIteration: nothing };
  const ports = { clock, observer: { observe: nothing } } as unknown as Ports;
  const steps: { readonly type: string; readonly atMs: number }[] = [];
  const step = ({ type }: Input, atMs: number): unknown => {
    steps.push({ type, atMs });
    return { send: [], committed: [], reads: [], events: [] };
  };
  const awake = new AwakeGroups(ports.clock, { countMax: 1, heartbeatMs: 50 });
  awake.add({ admit: nothing });
  const settings = { awake, mayPostponeWake: true } as GroupSettings;
  const driver = new CoreDriver(ports, settings, { step } as ConsensusCore, {
    ...{ committed: nothing, granted: nothing, event: nothing, stepped: nothing, runBatch: nothing },
    mustWake: () => quiescence.wake("something to do"),
  });
  const quiescence: Quiescence = new Quiescence(driver, { woken: nothing } as QuiescencePort);
  quiescence.begin();
  quiescence.connectionChanged(nodeId(2), "broke");
  quiescence.connectionChanged(nodeId(2), "made");
  expect(steps).toEqual([]);

  driver.step({ type: "disk", stalled: true });
  expect(steps.map(({ type }) => type)).toEqual(["peer-lost", "disk"]);
  expect(steps).toEqual(steps.toSorted((a, b) => a.atMs - b.atMs));
});
