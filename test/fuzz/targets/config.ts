/** A node's configuration, from a file and from the environment. */
import { defaultLimits, defaultTimings } from "../../../src/config/limits.ts";
import { checkNodeConfig } from "../../../src/config/node-config.ts";
import {
  completeSettings,
  configFromEnvironment,
  type NodeConfigFile,
  parseNodeConfig,
} from "../../../src/server/config/node-config.ts";
import { mutateText, mutateValue } from "../lib/mutate.ts";
import { outcomeOfParser, type Target } from "../lib/target.ts";

const initialCluster = [1, 2, 3, 4].map((id) => ({
  id,
  name: `n${id}`,
  peer: `h${id}:7401`,
  client: `[::${id}]:7400`,
}));
const quorums = ["sizes:3,2", "weighted:4,2/1=2,2=1,3=1,4=1", "grid:1,2/3,4", "zones:0/1,2/3,4"];

/** Each is valid alone. */
const files: readonly NodeConfigFile[] = [
  { id: 1, name: "a", cluster: "c", dir: "data", blobDirs: ["/a", "/b"], zone: "z", priority: 1, logLevel: "info" },
  { listen: "0.0.0.0:7400", advertise: "a.test:7400", peerListen: "[::]:7401", peerAdvertise: "a.test:7401" },
  { insecure: true, domains: ["s3.a.test"], trustedProxies: ["10.0.0.0/8", "::1"], guestAccess: "none" },
  { certsDir: "certs", publicCertFile: "a.crt", publicKeyFile: "a.key", clientCaFile: "ca.crt", masterKeyFile: "k" },
  { jobSlots: 2, jobConfinement: "off", shutdownDelayMs: 1, shutdownGraceMs: 1, clusterVersionMax: 1, join: true },
  { autoCompaction: { mode: "off", keep: 0 }, snapshotBytesPerSecond: 1e6, walSegmentBytes: 2 ** 24 },
  { limits: defaultLimits, timings: defaultTimings },
  ...quorums.map((text) => ({ consensus: "paxos" as const, quorums: text, initialCluster })),
];

const variables = Object.entries({
  ...{ ID: "1", BLOB_DIRS: "/a,/b", LISTEN: "127.0.0.1:7400", JOIN: "false", INSECURE: "1", JOB_SLOTS: "2" },
  ...{ DOMAINS: "a.test,b.test", TRUSTED_PROXIES: "10.0.0.0/8", SHUTDOWN_DELAY_MS: "5", CONSENSUS: "paxos" },
  INITIAL_CLUSTER: "1=a:7401@a:7400,2=[::2]:7401,3=c:7401+acceptor",
});

function load(file: unknown, environment: Readonly<Record<string, string>>): void {
  const layers = [configFromEnvironment(environment).config, parseNodeConfig(file, "althing.json")];
  checkNodeConfig(completeSettings(layers).node);
}

export const config: Target = (probe) =>
  Promise.resolve({
    run: (random) => {
      const valid = { ...random.pick(files), ...(random.chance(0.3) && random.pick(files)) };
      const isFileChanged = random.chance(0.7);
      const file: unknown = JSON.parse(JSON.stringify(isFileChanged ? mutateValue(random, valid) : valid));
      const chosen = variables.filter(() => random.chance(isFileChanged ? 0.03 : 0.2));
      const change = (text: string, probability: number): string =>
        random.chance(probability) ? mutateText(random, text) : text;
      const environment = Object.fromEntries(
        chosen.map(([name, value]) => [`ALTHING_${change(name, 0.1)}`, change(value, 0.6)]),
      );
      probe.sending(JSON.stringify([file, environment]));
      return outcomeOfParser(["CONFIG_INVALID"], () => load(file, environment));
    },
    check: () => Promise.resolve(files.forEach((file) => load(file, {}))),
    close: () => Promise.resolve(),
  });
