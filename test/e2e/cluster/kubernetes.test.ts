/**
 * Kubernetes' control plane on three Althing nodes, unmodified and started as the guide says. While clients create,
 * change and delete objects, the leader is killed twice, and still:
 *
 * - Every acknowledged object is there, with its last acknowledged content.
 * - Resource versions never go back, neither for writers nor in lists, and no list misses an acknowledged write.
 * - A watch gets every change once, in order.
 * - The API server serves lists from its watch cache, so it trusts the progress responses (watch/safe-progress of
 *   `watch-hub.ts`).
 *
 * The API server uses TLS and a client certificate, and has only the permissions that the guide grants.
 *
 * Only with ALTHING_LONG=1: it takes minutes, and installs Kubernetes if it is not on the PATH.
 */
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { ClusterCertificates } from "../lib/cluster-certificates.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { ControlPlane, userCommandsOfGuide } from "../lib/kubernetes/control-plane.ts";
import type { KubeAnswer, KubeApi, KubeList, KubeObject } from "../lib/kubernetes/kube-api.ts";
import { KubeWatch } from "../lib/kubernetes/kube-watch.ts";
import { installKubernetes, kubernetes } from "../lib/kubernetes/programs.ts";
import { sleep, until } from "../lib/until.ts";

const WRITERS = 4;
const OBJECTS_BETWEEN_KILLS = 80;
const MEMORY_BYTES_MAX = 300 * 1024 * 1024;
const LIMIT_MS = 240_000;
/** By default the API server compacts the history every five minutes. */
const COMPACTION_SECONDS = 15;
const configMaps = "/api/v1/namespaces/load/configmaps";

/** What the API server has acknowledged. */
interface Known {
  /** The last revision of each object; undefined after its deletion. */
  readonly objects: Map<string, number | undefined>;
  /** Each change as a watch should show it. */
  readonly changes: string[];
  newest: number;
}

const revisionOf = ({ metadata }: KubeObject | KubeList): number => Number(metadata.resourceVersion);
const parsed = <T>({ text }: KubeAnswer): T => JSON.parse(text) as T; // from the API server
const stateOf = ({ data }: KubeObject): string | undefined => data?.["state"];

/** Repeats a request until its outcome is known. Each request here may be repeated. */
async function certainly(api: KubeApi, method: "POST" | "PUT" | "DELETE", name: string, state = ""): Promise<number> {
  const path = `${configMaps}/${name}`;
  return await until(`${method} ${name}`, LIMIT_MS, async () => {
    const body = { apiVersion: "v1", kind: "ConfigMap", metadata: { name, namespace: "load" }, data: { state } };
    const answer =
      method === "DELETE"
        ? await api.call(method, path)
        : await api.call(method, method === "POST" ? configMaps : path, body);
    if (answer.status === 200 || answer.status === 201) return method === "DELETE" ? 0 : revisionOf(parsed(answer));
    if (method === "DELETE" && answer.status === 404) return 0; // by an earlier attempt
    if (method !== "POST" || answer.status !== 409) return undefined;
    const own = await api.call("GET", path); // created by an earlier attempt
    return own.status === 200 ? revisionOf(parsed(own)) : undefined;
  });
}

describeWithNeeds("Kubernetes' control plane on Althing", [kubernetes], () => {
  let cluster: Cluster;
  let plane: ControlPlane;

  async function althing(...args: readonly string[]): Promise<string> {
    const result = await runCli([...args, "--endpoints", cluster.endpoints.join()]);
    expect(result, args.join(" ")).toMatchObject({ code: 0 });
    return result.stdout;
  }

  beforeAll(async () => {
    const path = installKubernetes();
    const certificates = new ClusterCertificates();
    cluster = await Cluster.start(althingSpec({ preferBuilt: true, certificates }), { ports: await freePorts(6) });
    for (const args of userCommandsOfGuide()) await althing(...args);
    plane = await ControlPlane.start({
      endpoints: cluster.endpoints,
      folder: join(cluster.folder, "kube"),
      path,
      tls: { caFile: certificates.caFile, ...certificates.user("kubernetes") },
      flags: [`--etcd-compaction-interval=${COMPACTION_SECONDS}s`],
    });
  }, 1_200_000);

  afterAll(async () => {
    await plane?.close();
    await cluster?.close();
  });

  async function write(writer: number, known: Known, isOver: () => boolean): Promise<void> {
    let last = 0;
    const note = (name: string, what: string, revision: number): void => {
      expect(revision, "resource versions never go back").toBeGreaterThan(last);
      last = revision;
      known.newest = Math.max(known.newest, revision);
      known.objects.set(name, revision);
      known.changes.push(`${name} ${what} ${revision}`);
    };
    for (let i = 0; !isOver(); i++) {
      const name = `w${writer}-${i}`;
      note(name, "ADDED", await certainly(plane.api, "POST", name, "new"));
      note(name, "MODIFIED", await certainly(plane.api, "PUT", name, "changed"));
      if (i % 3 !== 0) continue;
      known.objects.delete(name); // while its deletion is under way, a list may show it or not
      await certainly(plane.api, "DELETE", name);
      known.objects.set(name, undefined);
      known.changes.push(`${name} DELETED`);
    }
  }

  /** Lists without a stated resource version must be as new as the newest acknowledged write. Returns their number. */
  async function list(known: Known, isOver: () => boolean): Promise<number> {
    let last = 0;
    let lists = 0;
    while (!isOver()) {
      const due = new Map(known.objects);
      const { newest } = known;
      const answer = await plane.api.call("GET", configMaps);
      if (answer.status !== 200) continue;
      const found = parsed<KubeList>(answer);
      expect(revisionOf(found)).toBeGreaterThanOrEqual(Math.max(last, newest));
      last = revisionOf(found);
      const revisions = new Map(found.items.map((item) => [item.metadata.name, revisionOf(item)]));
      for (const [name, revision] of due) {
        if (revision === undefined) expect(revisions.has(name), `${name} was deleted`).toBe(false);
        // A later change may be there already, before its writer knows of it.
        else if (known.objects.get(name) !== undefined)
          expect(revisions.get(name), name).toBeGreaterThanOrEqual(revision);
      }
      lists++;
      await sleep(20);
    }
    return lists;
  }

  it("loses nothing when the leader is killed, and shows every change once", async () => {
    plane.kubectl("create", "namespace", "load");
    plane.kubectl("create", "deployment", "web", "--image=nginx", "--replicas=3");
    const start = parsed<KubeList>(await plane.api.call("GET", configMaps)).metadata.resourceVersion;
    const watch = new KubeWatch(configMaps, start, plane.env);
    const known: Known = { objects: new Map(), changes: [], newest: 0 };
    let over = false;
    const isOver = (): boolean => over;
    const writers = Array.from({ length: WRITERS }, (_, i) => write(i, known, isOver));
    const lists = list(known, isOver);
    const load = Promise.all([...writers, lists]);
    const moreObjects = async (): Promise<void> => {
      const goal = known.objects.size + OBJECTS_BETWEEN_KILLS;
      const reached = until(`${goal} objects`, LIMIT_MS, () => (known.objects.size >= goal ? true : undefined));
      await Promise.race([reached, load]); // a failure of the load ends the wait
    };
    try {
      for (const replicas of [5, 6]) {
        await moreObjects();
        const leader = await cluster.ready(LIMIT_MS);
        await leader.process.kill();
        plane.kubectl("scale", "deployment", "web", `--replicas=${replicas}`);
        await moreObjects();
        leader.process.start();
        await cluster.ready(LIMIT_MS);
      }
    } finally {
      over = true;
      await load;
    }
    expect(await lists).toBeGreaterThan(20);

    const wanted = [...known.objects].filter(([, revision]) => revision !== undefined);
    const { items } = parsed<KubeList>(await plane.api.call("GET", configMaps));
    const own = items.filter((item) => item.metadata.name?.startsWith("w") === true);
    expect(new Map(own.map((item) => [item.metadata.name, revisionOf(item)]))).toEqual(new Map(wanted));
    for (const item of own) expect(stateOf(item)).toBe("changed");

    const changes = (): readonly string[] =>
      watch.events
        .filter(({ object }) => object.metadata.name?.startsWith("w") === true)
        .map(
          ({ type, object }) => `${object.metadata.name} ${type}${type === "DELETED" ? "" : ` ${revisionOf(object)}`}`,
        );
    await until("every event", 60_000, () => (changes().length >= known.changes.length ? true : undefined));
    await watch.close();
    expect(watch.events.filter(({ type }) => type === "ERROR")).toEqual([]);
    expect([...changes()].sort()).toEqual([...known.changes].sort());
    const revisions = watch.events.map(({ object }) => revisionOf(object));
    expect(revisions).toEqual([...revisions].sort((a, b) => a - b));
    expect(new Set(revisions).size).toBe(revisions.length);

    const pods = (): number => plane.kubectl("get", "pods", "-l", "app=web", "-o", "name").trim().split("\n").length;
    await until("six pods", LIMIT_MS, () => (pods() === 6 ? true : undefined), 500);
  }, 900_000);

  it("compacts the history", async () => {
    const old = `${configMaps}?resourceVersion=2&resourceVersionMatch=Exact`;
    await until("a list that is too old", LIMIT_MS, async () => {
      const { status } = await plane.api.call("GET", old);
      return status === 410 ? true : undefined;
    });
  });

  it("has logged in with its certificate, and none of its requests was denied", async () => {
    const records = jsonLines(await althing("audit", "list", "--user", "kubernetes", "--json"));
    expect(records).toContainEqual(expect.objectContaining({ action: "etcd.login" }));
    expect(records.filter(({ outcome }) => outcome !== "success")).toEqual([]);
  });

  it("has its lists served from the watch cache, and stays small", async () => {
    const { text } = await plane.api.call("GET", "/metrics");
    const reads = (success: boolean): number =>
      text
        .split("\n")
        .filter((line) => line.startsWith("apiserver_watch_cache_consistent_read_total{"))
        .filter((line) => line.includes('resource="configmaps"') && line.includes(`success="${success}"`))
        .reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
    expect(reads(true)).toBeGreaterThan(20);
    for (const { process } of cluster.nodes) expect(process.rssBytes()).toBeLessThan(MEMORY_BYTES_MAX);
  });
});
