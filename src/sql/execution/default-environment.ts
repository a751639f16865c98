/** The environment for work outside any session. Values that it formats can be parsed with any settings. */

import type { Budget } from "../budget/budget.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { MemoryRoles } from "../catalog/memory-roles.ts";
import { RoleCatalog } from "../catalog/roles.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import { SessionSettings } from "../state/settings.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { SessionNames } from "./catalog-names.ts";
import { wallMicros } from "./wall-micros.ts";

export function defaultEnvironment(options: SqlServerOptions, catalog: CatalogVersion, budget: Budget): SqlEnvironment {
  const { clock, timeZones, random, kernels, firstDatabase, roles } = options;
  const userNames = (): readonly string[] =>
    new RoleCatalog(roles ?? new MemoryRoles(), undefined, undefined).list().map(({ name }) => name);
  const settings = SessionSettings.begin(firstDatabase.owner, timeZones, new Map(), {
    checkChange: () => undefined,
    isSuperuser: () => true,
    administers: () => true,
  });
  const now = wallMicros(clock);
  return {
    transactionTimestamp: now,
    statementTimestamp: now,
    clock: () => wallMicros(clock),
    settings: settings.values,
    timeZones,
    random,
    kernels,
    types: catalog.types,
    names: new SessionNames(catalog, settings.pathOf(settings.user), userNames),
    budget,
  };
}
