export * from "../../src/mapreduce.ts";
