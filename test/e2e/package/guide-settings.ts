/** What the text of each page provides for its shell, SQL and Python blocks, and the blocks that cannot run. */

import { operationsPages } from "./guide-settings/operations.ts";
import { servicesPages } from "./guide-settings/services.ts";
import { sqlPages } from "./guide-settings/sql.ts";
import type { PageSetting } from "./guide-settings/page-setting.ts";

/** A piece of a block, and why the block does not run. */
export const cannotRun: Readonly<Record<string, string>> = {
  "npm ci": "it is for a clone; CI runs it",
  "npm run lab": "it is for a clone; lab/lab.test.ts builds the page",
  "npx vitest": "it is for a clone, and runs tests",
  "npm install": "it needs npm's registry; `npm run release` installs the tarball",
  "docker ": "it needs Docker; the tests cluster/deploy-* emulate it",
  "kubectl ": "it needs Kubernetes; etcd/kubernetes.test.ts and cluster/deploy-chart.test.ts run these pages",
  ".althing/kube/": "it belongs to a Kubernetes control plane; etcd/kubernetes.test.ts runs it",
  "systemctl enable": "it creates a user and a service on the machine",
  "--engine spark": "it needs Spark; jobs/spark.test.ts runs such jobs",
  pyspark: "it needs Spark; jobs/spark.test.ts runs such programs",
  "OLD=postgres": "it names other servers; sql/sql-migration.test.ts sets these variables",
  $OLD: "it needs PostgreSQL; sql/sql-migration.test.ts runs it",
  "import cutover": "it continues the previous block; sql/sql-migration.test.ts runs it",
  "old/src/cli/main.ts": "it needs an old build; releases/data-format-2.test.ts runs it",
  "--dir new-data": "it runs beside an old build; releases/data-format-2.test.ts runs it",
  "CREATE SUBSCRIPTION": "it needs a PostgreSQL server; sql/import.test.ts runs it",
  "restore table TARGET": "it is a synopsis",
  "tx why 3fa85f64": "it shows one incident; two-phase tests create such transactions",
  "tx resolve 3fa85f64": "it shows one incident; two-phase tests create such transactions",
  "Session 2097153 blocks": "it shows one incident",
  "read_csv($1": "it needs a parameter, which psql 15 cannot bind",
  "#!/usr/bin/env python3": "it is a file, which the next block runs",
};

export const settings: Readonly<Record<string, PageSetting>> = { ...sqlPages, ...servicesPages, ...operationsPages };
