export * from "../../src/sim.ts";
