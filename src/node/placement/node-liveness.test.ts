/** The liveness records under leaders that change and pause. */
import { expect, test } from "vitest";
import { logIndex, nodeId } from "../../base/ids.ts";
import { defaultSettings } from "../../config/cluster-settings.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { ObservedEvent } from "../../ports/observer.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { downRecord, NodeLiveness } from "./node-liveness.ts";
import { MapDirectory } from "./testing/map-directory.ts";

const THIRD = nodeId(3);
const members = [1, 2, 3].map((id): Member => {
  return { id: nodeId(id), incarnation: id, role: "voter", promote: false, name: "", address: "", clientUrls: [] };
});

function world() {
  const [clock, directory] = [new ManualClock(), new MapDirectory()];
  const events: ObservedEvent[] = [];
  const state = { isThirdUp: false, pausedMs: 0, survey: "missed" };
  const contact = (id: number): number =>
    id === 2 || state.isThirdUp ? clock.monotonicMs() : Number.NEGATIVE_INFINITY;
  const peers = () =>
    [2, 3].map((id) => ({ peer: nodeId(id), match: logIndex(0), state: "probe" as const, lastContactMs: contact(id) }));
  const paused = {
    timer: clock.timer.bind(clock),
    wallMs: () => clock.wallMs(),
    monotonicMs: () => clock.monotonicMs() + state.pausedMs,
  };
  /** A new leader, which knows only the directory. */
  const lead = async (forMs: number, halfway = (): void => undefined): Promise<void> => {
    const meta = { members, status: () => ({ peers: peers() }) };
    const ports = { clock: paused, observer: { observe: (event: ObservedEvent) => void events.push(event) } };
    const liveness = new NodeLiveness({
      ports,
      directory,
      settings: defaultSettings,
      meta,
      isActive: () => true,
      surveyed: () => [
        { node: THIRD, state: state.survey === "live" ? "live" : "down", isStalled: state.survey === "stalled" },
      ],
    });
    await clock.advance(forMs / 2);
    halfway();
    await clock.advance(forMs / 2);
    await liveness.close();
  };
  return { clock, directory, events, state, lead };
}

test("liveness/survives-leaders: a node is dead after five minutes, under leaders that last 20 s each", async () => {
  const { directory, lead } = world();
  for (let leaders = 0; leaders < 15; leaders++) await lead(20_000);
  expect(downRecord(directory, THIRD)?.isDead).toBe(false);
  for (let leaders = 0; leaders < 3; leaders++) await lead(20_000);
  expect(downRecord(directory, THIRD)?.isDead).toBe(true);
  expect(downRecord(directory, nodeId(2))).toBeUndefined();
  const { version } = directory;
  await lead(60_000);
  expect(directory.version, "a dead node causes no further writes").toBe(version);
});

test("liveness/observed-silence: neither a day without a leader nor a paused leader makes a node dead", async () => {
  const { clock, directory, state, lead } = world();
  await lead(30_000);
  await clock.advance(86_400_000);
  await lead(30_000, () => {
    state.pausedMs = 3_600_000;
  });
  expect(downRecord(directory, THIRD)?.downMs).toBeLessThan(62_000);
});

test("liveness/contact-revives: one response deletes the record", async () => {
  const { directory, state, lead } = world();
  await lead(320_000);
  expect(downRecord(directory, THIRD)?.isDead).toBe(true);
  state.isThirdUp = true;
  await lead(2_000);
  expect(downRecord(directory, THIRD)).toBeUndefined();
});

test.each([
  ["missed", true],
  ["live", undefined],
])("liveness/stall-persists: a dead node with a stalled disk, whose next surveys are %s", async (survey, isDead) => {
  const { directory, state, lead } = world();
  Object.assign(state, { isThirdUp: true, survey: "stalled" });
  await lead(640_000, () => {
    expect(downRecord(directory, THIRD)?.isDead).toBe(true);
    state.survey = survey;
  });
  expect(downRecord(directory, THIRD)?.isDead).toBe(isDead);
});

test("the events name the other node as `peer`, because `node` in a log line is its writer", async () => {
  const { events, state, lead } = world();
  await lead(320_000);
  state.isThirdUp = true;
  await lead(2_000);
  expect(events.filter(({ type }) => type.startsWith("node-"))).toEqual([
    { type: "node-dead", level: "warn", peer: THIRD, downMs: expect.any(Number) },
    { type: "node-returned", level: "info", peer: THIRD },
  ]);
});
