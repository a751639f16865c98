/** Runs a pod of Kubernetes' API as a kubelet would: with its arguments, variables, volumes and probes. */
import { chmodSync, chownSync, mkdirSync, writeFileSync } from "node:fs";
import { get } from "node:https";
import { dirname, join } from "node:path";
import type { ControlPlane } from "../kubernetes/control-plane.ts";
import type { NodeProcess } from "../node-process.ts";
import type { ContainerEngine } from "./container-engine.ts";

type Data = Readonly<Record<string, string>>;
type ProbeName = "startupProbe" | "livenessProbe" | "readinessProbe";

interface Volume {
  readonly name: string;
  readonly configMap?: { readonly name: string; readonly defaultMode: number };
  readonly secret?: { readonly secretName: string; readonly defaultMode: number };
  readonly projected?: {
    readonly defaultMode: number;
    readonly sources: readonly {
      readonly secret: { readonly name: string; readonly items: readonly { key: string; path: string }[] };
    }[];
  };
}

interface Container extends Readonly<Record<ProbeName, { readonly httpGet: { path: string; port: string } }>> {
  readonly args: readonly string[];
  readonly env: readonly { readonly name: string; readonly valueFrom: { fieldRef: { fieldPath: string } } }[];
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string; readonly readOnly?: boolean }[];
}

export interface Pod {
  readonly metadata: { readonly name: string; readonly namespace: string; readonly labels: Data };
  readonly spec: {
    readonly hostname: string;
    readonly subdomain: string;
    readonly securityContext: { readonly fsGroup: number };
    readonly containers: readonly [Container];
    readonly volumes: readonly Volume[];
  };
}

export interface RunningPod {
  readonly container: NodeProcess;
  /** Whether the probe succeeds now. Like a kubelet, it does not verify the certificate. */
  probe(name: ProbeName): Promise<boolean>;
}

export async function runPod(
  plane: ControlPlane,
  engine: ContainerEngine,
  pod: Pod,
  host: number,
): Promise<RunningPod> {
  const { metadata, spec } = pod;
  const [container] = spec.containers;
  const dataOf = async (kind: string, name: string): Promise<Data> => {
    const { text } = await plane.api.call("GET", `/api/v1/namespaces/${metadata.namespace}/${kind}/${name}`);
    const { data = {} } = JSON.parse(text) as { readonly data?: Data };
    const decode = (value: string): string => (kind === "secrets" ? Buffer.from(value, "base64").toString() : value);
    return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, decode(value)]));
  };
  const directoryOf = (volume: string): string => engine.volume(`${metadata.name}-${volume}`);
  for (const { name, configMap, secret, projected } of spec.volumes) {
    const files: Record<string, string | undefined> = {
      ...(configMap && (await dataOf("configmaps", configMap.name))),
      ...(secret && (await dataOf("secrets", secret.secretName))),
    };
    for (const source of projected?.sources ?? []) {
      const data = await dataOf("secrets", source.secret.name);
      for (const { key, path } of source.secret.items) files[path] = data[key];
    }
    for (const [path, text] of Object.entries(files)) {
      if (text === undefined) continue;
      const file = join(directoryOf(name), path);
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(file, text);
      chownSync(file, 0, spec.securityContext.fsGroup);
      chmodSync(file, (configMap ?? secret ?? projected)?.defaultMode ?? 0);
    }
  }
  const fieldOf = (path: string): string =>
    path === "metadata.name" ? metadata.name : (metadata.labels[/\['(.*)'\]/.exec(path)?.[1] ?? ""] ?? "");
  const env = Object.fromEntries(container.env.map((one) => [one.name, fieldOf(one.valueFrom.fieldRef.fieldPath)]));
  const args = container.args.map((arg) => arg.replace(/\$\((\w+)\)/g, (all, name: string) => env[name] ?? all));
  const mounts = container.volumeMounts.map(({ name, mountPath: target, readOnly = false }) => {
    return { source: directoryOf(name), target, readOnly };
  });
  return {
    container: engine.start(metadata.name, { host, args, env, mounts }),
    probe: (name) =>
      new Promise((resolve) => {
        const { path, port: portName } = container[name].httpGet;
        const port = container.ports.find((one) => one.name === portName)?.containerPort;
        const options = { host: engine.network.address(host), port, path, rejectUnauthorized: false, agent: false };
        get(options, (response) => resolve(response.resume().statusCode === 200)).on("error", () => resolve(false));
      }),
  };
}
