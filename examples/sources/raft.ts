export * from "../../src/raft.ts";
