export * from "../../src/two-phase-commit.ts";
