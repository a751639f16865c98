/** An environment for tests of values and functions: a fixed time, a seeded random source, the real time zones. */
import { Prng } from "../../../base/prng.ts";
import { nodeKernels } from "../../../host/node-kernels.ts";
import { nodeTimeZones } from "../../../host/node-time-zones.ts";
import type { Kernels } from "../../../ports/kernels.ts";
import { seededRandom } from "../../../ports/random.ts";
import { simKernels } from "../../../sim/sim-kernels.ts";
import { Budget } from "../../budget/budget.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlEnvironment } from "../sql-environment.ts";
import { builtinTypes } from "../type-registry.ts";
import { type CatalogNames, defaultValueSettings, type ValueSettings } from "../value-environment.ts";

/** 2024-07-15 12:34:56.789012 UTC. */
const TEST_NOW = 774_362_096_789_012n;

const noNames: CatalogNames = { textOf: () => undefined, oidOf: () => undefined };

/** Tests advance a manual clock while they wait, so work in another thread would race with their timeouts. */
const kernels: Kernels = {
  ...nodeKernels,
  bcrypt: (...args) => simKernels.bcrypt(...args),
  pbkdf2Sha256: (...args) => simKernels.pbkdf2Sha256(...args),
};

export function testEnvironment(settings: Partial<ValueSettings> = {}): SqlEnvironment {
  const prng = new Prng(1);
  return {
    transactionTimestamp: TEST_NOW,
    statementTimestamp: TEST_NOW,
    clock: () => TEST_NOW,
    settings: { ...defaultValueSettings, ...settings },
    timeZones: nodeTimeZones,
    random: seededRandom(prng),
    kernels,
    types: builtinTypes,
    names: noNames,
    budget: new Budget(),
  };
}

/** The result as text, or the SQLSTATE. */
export function outcomeOf(compute: () => string | null): string {
  try {
    return compute() ?? "NULL";
  } catch (error) {
    if (error instanceof SqlError) return error.sqlState;
    throw error;
  }
}
