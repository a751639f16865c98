/** Plays the scripts of `test/sql/isolation/` on in-memory tablets, with sessions on two nodes. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { SqlServerOptions } from "../../contract/sql-server-options.ts";
import { levels, parseScenarios, playScenario, type ScriptedServer } from "./isolation-script.ts";
import { MemoryServer } from "./memory-server.ts";

type Scenario = ReturnType<typeof parseScenarios>[number];

export interface IsolationSetup {
  readonly splits?: readonly string[];
  readonly options?: Partial<SqlServerOptions>;
}

const folder = join(import.meta.dirname, "../../../../test/sql/isolation");
/** Longer than a deadlock takes to be found. */
const WAIT_MS = 2_000;

export const isolationFiles = (): readonly string[] => readdirSync(folder);

export const scenariosOf = (file: string): readonly Scenario[] =>
  parseScenarios(readFileSync(join(folder, file), "utf8"));

/** The results that differ from the recorded ones, at all levels. Empty if there are none. */
export async function differencesOf(scenario: Scenario, setup: IsolationSetup = {}): Promise<string> {
  const differences: string[] = [];
  for (const level of levels) {
    const results = await playScenario(scenario, level, scripted(setup));
    for (const [i, { session, sql, results: recorded, own }] of scenario.steps.entries()) {
      const wanted = own.get(level) ?? recorded.get(level);
      if (results[i] !== wanted)
        differences.push(`${level}\n${session}: ${sql}\nwanted ${wanted}\ngot    ${results[i]}`);
    }
  }
  return differences.join("\n\n");
}

function scripted({ splits, options }: IsolationSetup): ScriptedServer {
  const memory = new MemoryServer(splits, options);
  const servers = [memory.server, memory.newServer(2, options)];
  let count = 0;
  return {
    connect: async (level) => {
      const session = await memory.connect(servers[count++ % servers.length]);
      await session.run(`set default_transaction_isolation = '${level}'`);
      if (options?.catalogLeases !== undefined) await session.lease();
      return {
        run: async (sql) => {
          const [result = ""] = await session.start(sql);
          // The tag as clients show it.
          const short = result
            .replace(/^INSERT 0 /, "INSERT ")
            .replace(/^(CREATE|ALTER|DROP|LOCK|REFRESH|TRUNCATE) .*/, "$1");
          return short === "" ? "no rows" : short.replaceAll("\n", " ");
        },
      };
    },
    settle: async (running) => {
      for (let ms = 0; ms < WAIT_MS && running.some(({ result }) => result === undefined); ms++)
        await memory.cluster.pass(1);
    },
  };
}
