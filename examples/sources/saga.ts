export * from "../../src/saga.ts";
