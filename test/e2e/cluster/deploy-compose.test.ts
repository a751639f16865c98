/** The services of `deploy/compose.yaml`, as Docker Compose resolves them. Only with ALTHING_LONG=1. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, onTestFailed, onTestFinished, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { ContainerEngine, type ContainerSpec, containers } from "../lib/deploy/container-engine.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { installKubernetes, kubernetes } from "../lib/kubernetes/programs.ts";
import { until } from "../lib/until.ts";

interface Service {
  readonly entrypoint: readonly string[] | null;
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly healthcheck?: { readonly test: readonly string[] };
  readonly volumes: readonly {
    readonly source: string;
    readonly target: string;
    readonly read_only?: boolean;
    readonly volume: { readonly subpath?: string };
  }[];
}

const nodes = { "node-1": 1, "node-2": 2, "node-3": 3 };
const LIMIT_MS = 120_000;

describeWithNeeds("deploy/compose.yaml", [kubernetes, ...containers], () => {
  test("forms a cluster, and keeps its data across `down` and `up`", { timeout: 1_200_000 }, async () => {
    const env = { PATH: installKubernetes(), ALTHING_ADMIN_PASSWORD: "pässword $1" };
    const args = ["-f", join(root, "deploy/compose.yaml"), "--profile", "cli", "config", "--format", "json"];
    const text = execFileSync("docker-compose", args, { env, encoding: "utf8" }).replaceAll("$$", "$");
    const { services } = JSON.parse(text) as { readonly services: Readonly<Record<string, Service>> };
    const engine = new ContainerEngine(4);
    let logs = "";
    onTestFailed(() => void process.stderr.write(logs));
    onTestFinished(async () => {
      logs = engine.logs();
      await engine.close();
    });
    await engine.build();
    engine.setNames(nodes);
    const specOf = (name: string, host = 4): ContainerSpec => {
      const { entrypoint, command, environment, volumes } = services[name] ?? expect.unreachable(name);
      const mounts = volumes.map(({ source, target, read_only: readOnly = false, volume }) => {
        return { source: join(engine.volume(source), volume.subpath ?? ""), target, readOnly };
      });
      return { host, entrypoint, args: command, env: environment, mounts };
    };
    const cli = (...words: readonly string[]): Promise<string> => engine.run({ ...specOf("cli"), args: words });
    const up = async () => {
      await engine.run(specOf("init"));
      const started = Object.entries(nodes).map(([name, host]) => engine.start(name, specOf(name, host)));
      for (const [name, host] of Object.entries(nodes)) {
        const check = { ...specOf(name, host), entrypoint: services[name]?.healthcheck?.test.slice(1) ?? [], args: [] };
        await until(`${name} to be healthy`, LIMIT_MS, () => engine.run(check).catch(() => undefined), 1_000);
      }
      await until("the status", LIMIT_MS, () => engine.run(specOf("cli")).catch(() => undefined), 1_000);
      return started;
    };

    const first = await up();
    await cli("kv", "put", "greeting", "grüezi");
    for (const node of first) engine.terminate(node);
    await until("the nodes to stop", LIMIT_MS, async () => (first.some(({ running }) => running) ? undefined : true));
    await up();
    expect(await cli("kv", "get", "greeting")).toContain("grüezi");
  });
});
