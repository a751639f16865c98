/** What `docs/` says of limits, metrics, commands and invariants is what the code has. Each check is seen to fail. */

import { Command } from "commander";
import { describe, expect, it } from "vitest";
import {
  invariantsOf,
  invariantsPage,
  modulesWithInvariants,
  testsOf,
  witnesses,
} from "../../scripts/lib/invariants-page.ts";
import { Ledger } from "../../src/base/ledger.ts";
import { createProgram } from "../../src/cli/program.ts";
import { clusterSettings } from "../../src/config/cluster-settings.ts";
import { defaultLimits, defaultTimings } from "../../src/config/limits.ts";
import type { Setting } from "../../src/config/setting-types.ts";
import { counters, gauges, histograms } from "../../src/host/observers/metrics.ts";
import { Traffic } from "../../src/protocols/request-metrics.ts";
import { certificateMetrics } from "../../src/server/certificates.ts";
import { branchMetrics } from "../../src/server/monitoring/branch-metrics.ts";
import { changeLogMetrics } from "../../src/server/monitoring/change-log-upkeep.ts";
import {
  backupMetrics,
  diskMetrics,
  encryptionMetrics,
  eventMetrics,
  ledgerMetrics,
  replicationMetrics,
  scrubMetrics,
  versionMetrics,
} from "../../src/server/monitoring/service-metrics.ts";
import { workloadMetrics } from "../../src/server/monitoring/workload-metrics.ts";
import {
  accessMetrics,
  catalogLeaseMetrics,
  gcMetrics,
  readMetrics,
  requestMetrics,
  runMetrics,
  sqlMetrics,
  taskMetrics,
  transactionMetrics,
} from "../../src/server/node-metrics.ts";
import { ManualClock } from "../../src/sim/testing/manual-clock.ts";
import { MemoryPool } from "../../src/sql/budget/memory-pool.ts";
import { section, undocumentedCommands, undocumentedDefaults, undocumentedMetrics } from "./lib/documented.ts";
import { existsInRepository, repositoryTree } from "./lib/tree.ts";

const repository = repositoryTree();
const pageAt = (path: string): string => repository.get(`docs/${path}`) ?? "";
const configuration = pageAt("guide/configuration.md");

describe("undocumentedDefaults()", () => {
  it("finds none among the limits", () => {
    expect(
      undocumentedDefaults(section(pageAt("reference/limits.md"), "Configurable limits"), { ...defaultLimits }),
    ).toEqual([]);
  });
  it("finds none among the timings", () => {
    expect(undocumentedDefaults(section(configuration, "Timings"), { ...defaultTimings })).toEqual([]);
  });
  it("finds a name that is missing, one that is gone, and a default that has changed", () => {
    const page = "| Name | Default |\n|---|---|\n| `a`, `b` | 5, 2 MiB |\n| `c` | 0 (off) |\n| `gone` | 1 |\n";
    expect(undocumentedDefaults(page, { a: 5, b: 3 * 2 ** 20, c: 0, d: 1 })).toEqual([
      "b is 3145728, the page says 2 MiB",
      "d is not there",
      "gone does not exist",
    ]);
  });
});

it("the page of cluster settings has each setting with its default", () => {
  const rows = [...pageAt("reference/settings.md").matchAll(/^\| `(.+?)` \| `(.*?)` \|/gm)];
  const settings = Object.entries<Setting<unknown>>(clusterSettings);
  expect(Object.fromEntries(rows.map(([, name, text]) => [name, text]))).toEqual(
    Object.fromEntries(settings.map(([name, setting]) => [name, setting.format(setting.default)])),
  );
});

describe("undocumentedMetrics()", async () => {
  const catalogue = new Map<string, string>();
  for (const { name } of Object.values(counters)) catalogue.set(name, "counter");
  for (const { name } of Object.values(gauges)) catalogue.set(name, "gauge");
  for (const { name } of Object.values(histograms)) catalogue.set(name, "histogram");
  const counted = transactionMetrics({ committed: 0, retry: 0, aborted: 0, unknown: 0 }, 0);
  for (const { name, type } of [
    ...requestMetrics(new Traffic()),
    ...counted,
    ...versionMetrics({ build: { version: "", commit: "", clusterVersions: { min: 1, max: 1 } }, known: 1 }),
    ...gcMetrics(undefined),
    ...runMetrics({ transactions: 0, flushedBytes: 0, runs: 0 }),
    ...readMetrics({
      fresh: { served: 0, declined: 0 },
      follower: { local: 0, missed: 0 },
      proofs: { lease: 0, call: 0, round: 0 },
    }),
    ...taskMetrics([]),
    ...(await branchMetrics({}, false)),
    ...diskMetrics([]),
    ...replicationMetrics({ report: undefined, moves: { repair: 0, zone: 0, disk: 0, load: 0, bytes: 0, leaders: 0 } }),
    ...backupMetrics({ state: undefined, ended: new Map() }, { writtenBytes: 0 }, 0),
    ...workloadMetrics({}),
    ...ledgerMetrics(new Ledger(new ManualClock())),
    ...changeLogMetrics([]),
    ...encryptionMetrics({ failures: 0 }),
    ...eventMetrics({
      counts: { saga: { delivered: 0, failures: 0 }, webhook: { delivered: 0, failures: 0 } },
      failing: [],
    }),
    ...scrubMetrics({ running: null, last: null }, {}),
    ...certificateMetrics({ certificates: [], reloadError: undefined }),
    ...accessMetrics(
      { events: new Map(), logins: new Map(), denials: new Map(), dropped: 0 },
      { checks: 0, revocations: 0 },
    ),
    ...sqlMetrics(MemoryPool.unlimited(), { synchronous: 0, suspended: 0, fromTemplate: 0 }),
    ...catalogLeaseMetrics({ acquired: 0, returned: 0, lost: 0, expired: 0 }),
  ])
    catalogue.set(name, type);

  it("finds none", () =>
    expect(undocumentedMetrics(section(pageAt("guide/monitoring.md"), "Metrics"), catalogue)).toEqual([]));
  it("finds a metric that is missing, one that is gone, and one of another type", () => {
    const page = "| Metric | Type |\n|---|---|\n| `x_a_one`, `…_two` | gauge, counter |\n| `x_b_old` | gauge |\n";
    const metrics = new Map([
      ["x_a_one", "gauge"],
      ["x_a_two", "gauge"],
      ["x_b_new", "gauge"],
    ]);
    expect(undocumentedMetrics(page, metrics)).toEqual([
      "x_a_two is a gauge, the page says counter",
      "x_b_old does not exist",
      "x_b_new is not there",
    ]);
  });
});

describe("undocumentedCommands()", () => {
  it("finds none", () => {
    const page = repository.get("docs/reference/cli.md") ?? "";
    const node = section(configuration, "Settings");
    expect(undocumentedCommands(page, createProgram(), { node })).toEqual([]);
  });
  it("finds commands and flags that are missing, flags that are gone, and a default that has changed", () => {
    const program = new Command("althing");
    program.command("run").option("--fast").option("--count <n>", "how many", "3").option("--json");
    program.command("stop").option("--now");
    const group = program.command("set");
    group.command("one").option("--as <name>");
    group.command("two");
    const page = [
      "### `althing run`",
      "| `--count N` | 5 |",
      "`--slow`",
      "### `althing set`",
      "| `one NAME [--as NAME]` | |",
      "```",
      "althing set one --not-a-flag-of-ours",
      "```",
    ].join("\n");
    expect(undocumentedCommands(page, program)).toEqual([
      "run: --fast is not there",
      "run: the default of --count is 3, the page says another",
      "stop is not there",
      "set two is not there",
      "`althing run: --slow does not exist",
    ]);
  });
});

describe("the site's page of invariants", () => {
  it("has the invariants of the headers", () => {
    expect(invariantsPage(repository)).toMatch(/## Raft\n[^]*consensus\/raft\/log\.ts/);
  });
  it("names at least one test for each invariant", () => {
    const alone: string[] = [];
    for (const [module, invariants] of modulesWithInvariants(repository)) {
      for (const { name } of invariants) {
        if (testsOf(module, name, repository).length === 0) alone.push(`${module} ${name}`);
      }
    }
    expect(alone, "name a test in scripts/lib/invariants-page.ts").toEqual([]);
  });
  it("names tests and modules that exist", () => {
    const gone = Object.entries(witnesses).flatMap(([place, tests]) => [
      ...tests.filter((test) => !existsInRepository(test)),
      ...(existsInRepository(`src/${place.split(" ")[0] ?? ""}`) ? [] : [place]),
    ]);
    expect(gone).toEqual([]);
  });
  it("reads an invariant of several lines, and none in plain comments", () => {
    const text = [
      "/**",
      " * A module.",
      " *",
      " * a/first. The first, which",
      " *     continues.",
      " * a/second. The second.",
      " * Not a part of it.",
      " */",
      "// a/third. no",
      "/** b/first. Of a class. */",
    ].join("\n");
    expect(invariantsOf(text)).toEqual([
      { name: "a/first", text: "The first, which continues." },
      { name: "a/second", text: "The second." },
    ]);
  });
});
