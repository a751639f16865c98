/** All systems of the laboratory, in the recommended reading order. */
import { files } from "./files.ts";
import { hashing } from "./hashing.ts";
import { mapreduce } from "./mapreduce.ts";
import { paxos } from "./paxos.ts";
import { raft } from "./raft.ts";
import { sagas } from "./sagas.ts";
import { sharding } from "./sharding.ts";
import type { System } from "./system.ts";
import { twoPhaseCommit } from "./two-phase-commit.ts";

export const systems: readonly System[] = [raft, paxos, twoPhaseCommit, sagas, hashing, files, mapreduce, sharding];
