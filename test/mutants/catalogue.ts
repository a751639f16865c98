/** Every mutant, in the order in which they are hunted and listed. */

import { accessMutants } from "./access.ts";
import { auditMutants } from "./audit.ts";
import { availabilityMutants } from "./availability.ts";
import { backupMutants } from "./backups.ts";
import { branchIsolationMutants } from "./branch-isolation.ts";
import { catalogLeaseMutants } from "./catalog-leases.ts";
import { changeFeedMutants } from "./change-feed.ts";
import { confinementMutants } from "./confinement.ts";
import { diskMutants } from "./disks.ts";
import { encryptionMutants } from "./encryption.ts";
import { erasureMutants } from "./erasure.ts";
import { eventMutants } from "./events.ts";
import { fileApiMutants } from "./file-api.ts";
import { fileSessionMutants } from "./file-sessions.ts";
import { fileSnapshotMutants } from "./file-snapshots.ts";
import { fileSpaceMutants } from "./file-space.ts";
import { filesMutants } from "./files.ts";
import { forkMutants } from "./forks.ts";
import { formatMutants } from "./formats.ts";
import { groupMutants } from "./group.ts";
import { inodeMutants } from "./inodes.ts";
import { jobSqlMutants } from "./jobs-and-sql.ts";
import { keyspaceMutants } from "./keyspace.ts";
import { largeStatementMutants } from "./large-statements.ts";
import { largeTransactionMutants } from "./large-transactions.ts";
import { largeValueMutants } from "./large-values.ts";
import { livenessMutants } from "./liveness.ts";
import { localCoordinatorMutants } from "./local-coordinator.ts";
import { localTransactionMutants } from "./local-transactions.ts";
import { lockAndBatchMutants } from "./locks-and-batches.ts";
import { loopMutants } from "./loops.ts";
import { mapreduceMutants } from "./mapreduce.ts";
import { monitoringMutants } from "./monitoring.ts";
import { mountMutants } from "./mount.ts";
import type { Mutant } from "./mutant.ts";
import { nodeMutants } from "./node.ts";
import { objectMutants } from "./objects.ts";
import { openMutants } from "./open.ts";
import { oracleMutants } from "./oracle.ts";
import { paxosMutants } from "./paxos.ts";
import { plannerMutants } from "./planner.ts";
import { pointProgramMutants } from "./point-programs.ts";
import { preparedTransactionMutants } from "./prepared-transactions.ts";
import { raftElections } from "./raft-elections.ts";
import { raftLog } from "./raft-log.ts";
import { raftMembers } from "./raft-members.ts";
import { raftReads } from "./raft-reads.ts";
import { readMutants } from "./reads.ts";
import { removalMutants } from "./removal.ts";
import { replicationMutants } from "./replication.ts";
import { rowLockMutants } from "./row-locks.ts";
import { s3Mutants } from "./s3.ts";
import { sagaMutants } from "./saga.ts";
import { sagaApiMutants } from "./saga-api.ts";
import { sagaBoundaryMutants } from "./saga-boundaries.ts";
import { sagaFlowMutants } from "./saga-flow.ts";
import { sagaJournalMutants } from "./saga-journals.ts";
import { scaleMutants } from "./scale.ts";
import { sqlMutants } from "./sql.ts";
import { sqlObjectMutants } from "./sql-objects.ts";
import { sqlSagaMutants } from "./sql-sagas.ts";
import { threadMutants } from "./threads.ts";
import { tlsMutants } from "./tls.ts";
import { tmMutants } from "./tm.ts";
import { tmHttpMutants } from "./tm-http.ts";
import { txnMutants } from "./txn.ts";
import { unitMutants } from "./unit.ts";
import { upgradeMutants } from "./upgrades.ts";
import { walMutants } from "./wal.ts";

export const mutants: readonly Mutant[] = [
  ...raftElections,
  ...raftLog,
  ...raftMembers,
  ...raftReads,
  ...paxosMutants,
  ...groupMutants,
  ...walMutants,
  ...oracleMutants,
  ...txnMutants,
  ...largeTransactionMutants,
  ...localTransactionMutants,
  ...localCoordinatorMutants,
  ...rowLockMutants,
  ...pointProgramMutants,
  ...preparedTransactionMutants,
  ...readMutants,
  ...lockAndBatchMutants,
  ...plannerMutants,
  ...largeStatementMutants,
  ...largeValueMutants,
  ...changeFeedMutants,
  ...keyspaceMutants,
  ...livenessMutants,
  ...nodeMutants,
  ...scaleMutants,
  ...forkMutants,
  ...sagaMutants,
  ...sagaJournalMutants,
  ...sagaBoundaryMutants,
  ...sqlSagaMutants,
  ...tmHttpMutants,
  ...sagaFlowMutants,
  ...sagaApiMutants,
  ...threadMutants,
  ...unitMutants,
  ...objectMutants,
  ...fileSpaceMutants,
  ...branchIsolationMutants,
  ...diskMutants,
  ...inodeMutants,
  ...encryptionMutants,
  ...fileSnapshotMutants,
  ...backupMutants,
  ...accessMutants,
  ...tlsMutants,
  ...removalMutants,
  ...replicationMutants,
  ...formatMutants,
  ...mapreduceMutants,
  ...tmMutants,
  ...jobSqlMutants,
  ...auditMutants,
  ...availabilityMutants,
  ...upgradeMutants,
  ...monitoringMutants,
  ...confinementMutants,
  ...filesMutants,
  ...erasureMutants,
  ...fileApiMutants,
  ...eventMutants,
  ...fileSessionMutants,
  ...mountMutants,
  ...s3Mutants,
  ...openMutants,
  ...sqlMutants,
  ...sqlObjectMutants,
  ...catalogLeaseMutants,
  ...loopMutants,
];
