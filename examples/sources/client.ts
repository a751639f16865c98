export * from "../../src/client.ts";
