/** All routes of the JSON API. A client imports only the family that it calls, and the console only these types. */

import { auditRoutes } from "./audit.ts";
import { backupRoutes } from "./backups.ts";
import { branchDiffRoutes } from "./branch-diff.ts";
import { branchRoutes } from "./branches.ts";
import { clusterRoutes } from "./cluster.ts";
import {
  devRoutes,
  filePageRoutes,
  jobPageRoutes,
  keyPageRoutes,
  sagaPageRoutes,
  schedulePageRoutes,
  sqlPageRoutes,
} from "./console.ts";
import { accessPageRoutes } from "./console-access.ts";
import { consoleTokenRoutes } from "./console-token.ts";
import { eventRoutes } from "./events.ts";
import { fileSessionRoutes } from "./file-sessions.ts";
import { fileRoutes, linkRoutes } from "./files.ts";
import { importRoutes } from "./imports.ts";
import { inodeRoutes } from "./inodes.ts";
import { jobRoutes, jobSqlRoutes, snapshotRoutes } from "./jobs.ts";
import { joinRoutes } from "./join.ts";
import { debugRoutes, taskRoutes } from "./node.ts";
import { runRoutes } from "./saga-runs.ts";
import { sagaRoutes } from "./sagas.ts";
import { sessionRoutes } from "./sessions.ts";
import { tabletRoutes } from "./tablets.ts";
import { transactionRoutes } from "./transactions.ts";
import { twoPhaseCommitRoutes } from "./two-phase-commit.ts";
import { loginRoutes, roleRoutes, userRoutes } from "./users.ts";

export const apiRoutes = {
  transactions: transactionRoutes,
  tablets: tabletRoutes,
  cluster: clusterRoutes,
  sessions: sessionRoutes,
  tasks: taskRoutes,
  runs: runRoutes,
  sagas: sagaRoutes,
  jobs: jobRoutes,
  snapshots: snapshotRoutes,
  jobSql: jobSqlRoutes,
  twoPhaseCommit: twoPhaseCommitRoutes,
  events: eventRoutes,
  backups: backupRoutes,
  imports: importRoutes,
  branches: branchRoutes,
  branchDiff: branchDiffRoutes,
  audit: auditRoutes,
  users: userRoutes,
  roles: roleRoutes,
  login: loginRoutes,
  join: joinRoutes,
  files: fileRoutes,
  links: linkRoutes,
  inodes: inodeRoutes,
  fileSessions: fileSessionRoutes,
  debug: debugRoutes,
  accessPage: accessPageRoutes,
  keyPage: keyPageRoutes,
  filePage: filePageRoutes,
  sqlPage: sqlPageRoutes,
  jobPage: jobPageRoutes,
  sagaPage: sagaPageRoutes,
  schedulePage: schedulePageRoutes,
  dev: devRoutes,
  consoleToken: consoleTokenRoutes,
};

export type ApiRoutes = typeof apiRoutes;

type AnyRoute = { [Family in keyof ApiRoutes]: ApiRoutes[Family][keyof ApiRoutes[Family]] }[keyof ApiRoutes];

/** Each route by its method and path. */
export type RouteAt = { readonly [R in AnyRoute as R["line"]]: R };
