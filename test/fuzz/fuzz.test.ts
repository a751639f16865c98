/** The engine detects planted faults, and a few inputs of every target find none. `npm run fuzz` runs more. */
import { afterAll, expect, test } from "vitest";
import { defaultLimits, Engine, type Failure, type Limits, type TargetSource } from "./lib/engine.ts";
import { targets } from "./targets.ts";

/** A busy machine is slow, not wrong. */
const patient: Limits = { ...defaultLimits, cpuMsMax: 60_000, hangMs: 200_000 };
const engine = new Engine(patient);
afterAll(() => engine.close());

async function runPlanted(
  name: string,
  limits: Partial<Limits>,
  seed: number,
  inputs: number,
  more?: Partial<TargetSource>,
) {
  const [own, failures] = [new Engine({ ...patient, ...limits }), [] as Failure[]];
  const source = { module: import.meta.resolve("./lib/planted.ts"), name, ...more };
  const result = await own.run(source, { seed, inputs, onFailure: (failure) => failures.push(failure) });
  await own.close();
  return { result, failures };
}

const PLANTED_INPUTS = 200;

test("a correct target has no failures", async () => {
  expect((await runPlanted("correct", {}, 1, 2_500)).result).toMatchObject({ inputs: 2_500, failures: 0 });
});

test.for<[string, Partial<Limits>, RegExp]>([
  ["throws", {}, /^RangeError/],
  ["leaksError", {}, /an error of the runtime/],
  ["logsError", {}, /logs an error/],
  ["stopsServing", {}, /a valid request fails/],
  ["crashes", {}, /^uncaught Error: an assertion/],
  ["hangs", { hangMs: 700 }, /no response/],
  ["spins", { cpuMsMax: 100 }, /does not stop running/],
  ["allocates", { memoryBytesMax: 16 * 1024 * 1024 }, /bytes of memory/],
])("a target that %s is reported, and the run continues", async ([name, limits, message]) => {
  const { result, failures } = await runPlanted(name, limits, 1, PLANTED_INPUTS);
  expect(failures.map((failure) => failure.message)).toContainEqual(expect.stringMatching(message));
  expect(result.inputs).toBe(PLANTED_INPUTS);
});

test("the seed and the count of a failure repeat it as the last input", async () => {
  const [failure] = (await runPlanted("crashes", {}, 1, PLANTED_INPUTS)).failures;
  const { seed, inputs, input } = failure ?? expect.unreachable();
  expect(input).toBe("limit -1");
  expect((await runPlanted("crashes", {}, seed, inputs)).failures).toEqual([failure]);
  expect((await runPlanted("crashes", {}, seed, inputs - 1)).failures).toEqual([]);
});

test.for<[RegExp, RegExp, boolean]>([
  [/^limit -1$/, /an assertion/, true],
  [/^limit 1$/, /an assertion/, false],
  [/^limit -1$/, /another error/, false],
])("a stop is permitted only if both the input %s and the error %s match", async ([input, error, isPermitted]) => {
  const { result } = await runPlanted("crashes", {}, 1, PLANTED_INPUTS, { mayStop: { input, error } });
  expect([result.failures === 0, result.outcomes.has("an assertion")]).toEqual([isPermitted, isPermitted]);
});

// The seed does not fix the frames that a member sends, so only the long tests include them.
const included = Object.entries(targets).filter(([name]) => name !== "peers" || process.env["ALTHING_LONG"] === "1");

test("frames without the certificate of a member cause no failures", async () => {
  const failures: Failure[] = [];
  const source = { module: import.meta.resolve("./targets/peers.ts"), name: "strangers" };
  const result = await engine.run(source, { seed: 1, inputs: 120, onFailure: (failure) => failures.push(failure) });
  expect([failures, result.inputs]).toEqual([[], 120]);
});

test.for(included)("%s has no failures, and accepts and rejects inputs", async ([, source]) => {
  const failures: Failure[] = [];
  const result = await engine.run(source, { seed: 1, inputs: 120, onFailure: (failure) => failures.push(failure) });
  expect(failures).toEqual([]);
  expect(result.accepted).toBeGreaterThan(0);
  expect(result.accepted).toBeLessThan(result.inputs);
});
