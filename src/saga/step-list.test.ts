import { expect, it } from "vitest";
import { SagaAbort } from "./failure.ts";
import { saga } from "./saga.ts";
import { SagaRig, withoutInstance } from "./testing/saga-rig.ts";

interface Order {
  readonly item: string;
  readonly isSafe: boolean;
}

it("a list of steps is a saga with the results of all, and compensates in reverse order", async () => {
  const rig = new SagaRig("memory");
  const undone: unknown[] = [];
  const order = saga<Order>("order", { version: 2 }, [
    {
      name: "reserve",
      action: (_, { input }) => `${input.item}-1`,
      compensate: (_, { output }) => void undone.push(output),
    },
    { name: "charge", action: () => 99, compensate: (_, { output }) => void undone.push(output) },
    {
      name: "ship",
      action: ({ key }, { input, results }) => {
        if (!input.isSafe) throw new SagaAbort("the road is closed");
        return [results["reserve"], withoutInstance(key)];
      },
    },
  ]);
  const engine = await rig.engine([order]);
  const good = await rig.until(engine.start(order, { item: "chair", isSafe: true }, { id: "good" }));
  expect(await rig.until(good.result())).toEqual({ reserve: "chair-1", charge: 99, ship: ["chair-1", "good/ship"] });
  const bad = await rig.until(engine.start(order, { item: "lamp", isSafe: false }));
  expect(await rig.failureOf(bad.result())).toMatchObject({ code: "SAGA_ABORTED" });
  expect(undone).toEqual([99, "lamp-1"]);
  await rig.until(engine.close());
});

it("keeps the result of a step named __proto__", async () => {
  const rig = new SagaRig("memory");
  const odd = saga("odd", [
    { name: "__proto__", action: () => 1 },
    { name: "names", action: (_, { results }) => Object.keys(results) },
  ]);
  const run = await rig.until((await rig.engine([odd])).start(odd, undefined));
  expect(JSON.stringify(await rig.until(run.result()))).toBe('{"__proto__":1,"names":["__proto__"]}');
});

it("rejects lists that cannot be executed", () => {
  const step = { name: "a", action: () => 1 };
  expect(() => saga("order", [])).toThrow("the list of steps is empty");
  expect(() => saga("order", [step, step])).toThrow("two steps have the name a");
  expect(() => saga("order", [{ ...step, name: "a/b" }])).toThrow("must not contain /");
});
