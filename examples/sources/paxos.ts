export * from "../../src/paxos.ts";
