// A trip whose car booking fails, so the saga compensates the hotel and flight steps.
// It runs slowly enough for you to kill a node or this process in the meantime.
//
//   npm start                                              in another terminal; press k there during the booking
//   npx althing saga run examples/trip-saga.ts --id rome   after Ctrl-C, the same command resumes the run
//   npx althing saga show rome
import { SagaAbort, saga } from "althing/saga";

export const holiday = saga("holiday", async (ctx, pauseMs: number | undefined) => {
  for (const what of ["flight", "hotel"]) {
    await ctx.step(what, () => console.log(`the ${what} is booked`), {
      compensate: () => console.log(`the ${what} is given back`),
    });
    await ctx.sleep(pauseMs ?? 4_000);
  }
  await ctx.step("car", () => Promise.reject(new SagaAbort("there is no car left")));
});
