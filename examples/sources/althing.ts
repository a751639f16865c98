export * from "../../src/althing.ts";
