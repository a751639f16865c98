/**
 * The Helm chart, installed by the commands of `docs/guide/containers.md` on a real API server. The test takes the
 * place of the scheduler, the kubelets and DNS. The tests build on each other. Only with ALTHING_LONG=1.
 */
import { execFile } from "node:child_process";
import { readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import pg from "pg";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { ClusterCertificates } from "../lib/cluster-certificates.ts";
import { ContainerEngine, containers } from "../lib/deploy/container-engine.ts";
import { type Pod, type RunningPod, runPod } from "../lib/deploy/kubelet.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { ControlPlane, userCommandsOfGuide } from "../lib/kubernetes/control-plane.ts";
import { installKubernetes, kubernetes } from "../lib/kubernetes/programs.ts";
import { until } from "../lib/until.ts";

const PASSWORD = "pässword of admin";
const LIMIT_MS = 120_000;
const timeout = 600_000;
const guide = readFileSync(join(root, "docs/guide/containers.md"), "utf8");
const block = (start: string): string => guide.split(/^```\n/m).find((text) => text.startsWith(start)) ?? "false";

describeWithNeeds("deploy/helm/althing", [kubernetes, ...containers], () => {
  let store: Cluster;
  let plane: ControlPlane;
  let engine: ContainerEngine;
  const names: Record<string, number> = {};
  const pods: RunningPod[] = [];

  /** `npx althing` runs in the first pod's network namespace, which has the effect of `kubectl port-forward`. */
  async function shell(script: string): Promise<string> {
    const { file, args } = engine.network.wrap(1, process.execPath, [join(engine.directory, "local/bin/althing")]);
    const variables = block("kubectl -n db port-forward").split("\n")[1];
    const text = `npx() { shift; ${file} ${args.join(" ")} "$@"; }\n${pods.length > 0 ? variables : ""}\n${script}`;
    const options = { cwd: engine.directory, env: { ...process.env, ...plane.env } };
    return (await promisify(execFile)("sh", ["-ec", text], options)).stdout;
  }

  async function start(ordinal: number, host: number): Promise<void> {
    const path = `/api/v1/namespaces/db/pods/althing-${ordinal}`;
    await until(path, LIMIT_MS, async () => ((await plane.api.call("GET", path)).status === 200 ? true : undefined));
    const binding = { metadata: { name: `althing-${ordinal}` }, target: { kind: "Node", name: `machine-${ordinal}` } };
    await plane.api.call("POST", `${path}/binding`, binding);
    const pod = JSON.parse((await plane.api.call("GET", path)).text) as Pod;
    expect(pod.metadata.labels).toHaveProperty(["topology.kubernetes.io/zone"]);
    pods[ordinal] = await runPod(plane, engine, pod, host);
    await expect.poll(() => pods[ordinal]?.probe("startupProbe"), { timeout: LIMIT_MS, interval: 250 }).toBe(true);
    // As in a real cluster, a name resolves only after its pod has started.
    names[`${pod.spec.hostname}.${pod.spec.subdomain}.db.svc.cluster.local`] = host;
    engine.setNames(names);
  }

  async function allReady(): Promise<void> {
    for (const pod of pods) {
      await expect.poll(() => pod.probe("readinessProbe"), { timeout: LIMIT_MS, interval: 250 }).toBe(true);
      expect(await pod.probe("livenessProbe")).toBe(true);
    }
  }

  async function sql(host: number, text: string): Promise<unknown> {
    const ssl = { ca: readFileSync(join(engine.directory, "althing-cluster/ca.crt")), servername: "althing.db.svc" };
    const login = { user: "admin", password: PASSWORD, database: "althing" };
    const client = new pg.Client({ host: engine.network.address(host), port: 7400, ssl, ...login });
    await client.connect();
    try {
      return (await client.query(text)).rows;
    } finally {
      await client.end();
    }
  }

  beforeAll(async () => {
    engine = new ContainerEngine(5);
    await engine.build();
    symlinkSync(join(root, "deploy"), join(engine.directory, "deploy"));
    writeFileSync(join(engine.directory, "password"), `${PASSWORD}\n`, { mode: 0o600 });
    const certificates = new ClusterCertificates();
    store = await Cluster.start(althingSpec({ preferBuilt: true, certificates }), { ports: await freePorts(6) });
    for (const args of userCommandsOfGuide()) await runCli([...args, "--endpoints", store.endpoints.join()]);
    plane = await ControlPlane.start({
      endpoints: store.endpoints,
      folder: join(store.folder, "kube"),
      path: installKubernetes(),
      tls: { caFile: certificates.caFile, ...certificates.user("kubernetes") },
      flags: ["--feature-gates=PodTopologyLabelsAdmission=true", "--enable-admission-plugins=PodTopologyLabels"],
    });
    for (const ordinal of [0, 1, 2, 3]) {
      const labels = { "topology.kubernetes.io/zone": `zone-${ordinal % 3}` };
      await plane.api.call("POST", "/api/v1/nodes", { metadata: { name: `machine-${ordinal}`, labels } });
    }
  }, 1_200_000);

  afterEach(({ task }) => {
    if (task.result?.state === "fail") process.stderr.write(engine.logs());
  });

  afterAll(async () => {
    await engine?.close();
    await plane?.close();
    await store?.close();
  });

  test("three restricted pods form a cluster, with their zones and the password", { timeout }, async () => {
    const restrict = "\nkubectl label namespace db pod-security.kubernetes.io/enforce=restricted\n";
    await shell(block("kubectl create namespace").replace("\n", restrict));
    for (const ordinal of [0, 1, 2]) await start(ordinal, ordinal + 1);
    await allReady();
    await until("a login", LIMIT_MS, () => sql(2, "select").catch(() => undefined), 2_000);
    await sql(2, "create table visits as select 'grüezi' as greeting");
    await expect.poll(() => shell("npx althing ring list"), { timeout: LIMIT_MS }).toMatch(/zone-0.*zone-1.*zone-2/s);
  });

  test("a fourth pod joins, and the others are not replaced", { timeout }, async () => {
    const template = (): string => plane.kubectl("-n", "db", "get", "sts/althing", "-o=jsonpath={.spec.template}");
    const before = template();
    await shell(block("pod=althing-3"));
    expect(template()).toBe(before);
    await start(3, 4);
    await allReady();
    expect(await sql(4, "table visits")).toEqual([{ greeting: "grüezi" }]);
  });

  test("a pod stops at SIGTERM, and returns at another address without the password's secret", {
    timeout,
  }, async () => {
    const { container } = pods[1] ?? expect.unreachable();
    engine.terminate(container);
    await expect.poll(() => container.running, { timeout: LIMIT_MS }).toBe(false);
    await shell("kubectl -n db delete secret althing-admin; rm volumes/althing-1-administrator/password");
    await start(1, 5);
    await allReady();
    expect(await sql(5, "table visits")).toEqual([{ greeting: "grüezi" }]);
  });

  test("the API server accepts the optional parts, and Helm rejects wrong values", { timeout }, async () => {
    const render = (values: string): string => `helm template other deploy/helm/althing --set ${values}`;
    const options = "antiAffinity=soft,tls.publicSecret=web,storage.className=fast,podLabels.team=a,nodeIds.1=9";
    await shell(`helm lint --strict deploy/helm/althing; ${render(options)} | kubectl apply --dry-run=server -f -`);
    const monitored = render("serviceMonitor.enabled=true,serviceMonitor.tokenSecret=prometheus");
    expect(await shell(monitored)).toContain("serverName: other-althing.default.svc");
    for (const [values, message] of Object.entries({
      "replica=3": "'replica' not allowed",
      "replicas=1": "lower both",
      "nodeIds.2=1": "Cannot give node id 1 to both",
      "config.shutdownGraceMs=60000": "raise terminationGracePeriodSeconds above 125",
      "config.id=7": "the chart sets it",
      "serviceMonitor.enabled=true": "set serviceMonitor.tokenSecret",
    })) {
      await expect(shell(render(values))).rejects.toThrow(message);
    }
  });
});
