// A trip whose car is not to be had, so hotel and flight are given back. It is slow enough to kill a node meanwhile, or this process.
//
//   npm start                                                        in another terminal; press k there while the trip is booked
//   npx althing saga run examples/trip-saga.ts --id rome   after Ctrl-C, the same command goes on where it was
//   npx althing saga show rome
import { SagaAbort, saga } from "../src/saga.ts"; // in your project: "althing/saga"

export const holiday = saga("holiday", async (ctx, pauseMs: number | undefined) => {
  for (const what of ["flight", "hotel"]) {
    await ctx.step(what, () => console.log(`the ${what} is booked`), {
      compensate: () => console.log(`the ${what} is given back`),
    });
    await ctx.sleep(pauseMs ?? 4_000);
  }
  await ctx.step("car", () => Promise.reject(new SagaAbort("there is no car left")));
});
