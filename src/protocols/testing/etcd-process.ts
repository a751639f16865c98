/**
 * Runs Debian's etcd, to compare with ours: one node on loopback, with its data in a temporary directory that `stop`
 * deletes.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../../test/e2e/lib/free-ports.ts";

export interface EtcdProcess {
  /** `host:port` of the client port. */
  readonly address: string;
  stop(): Promise<void>;
}

/** Starts etcd and waits until it responds. Fails if it is not installed (Debian: etcd-server). */
export async function startEtcd(): Promise<EtcdProcess> {
  const directory = await mkdtemp(join(tmpdir(), "althing-etcd-oracle-"));
  const [client, peer] = await freePorts(2);
  const clientUrl = `http://127.0.0.1:${client}`;
  const peerUrl = `http://127.0.0.1:${peer}`;
  const child = spawn(
    "etcd",
    [
      ...["--data-dir", directory, "--name", "oracle", "--log-level", "error", "--unsafe-no-fsync"],
      ...["--listen-client-urls", clientUrl, "--advertise-client-urls", clientUrl],
      ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
      ...["--initial-cluster", `oracle=${peerUrl}`],
    ],
    { stdio: "ignore" },
  );
  let failure: Error | undefined;
  child.once("error", (error) => {
    failure = new Error(`Cannot start etcd: ${error.message}; on Debian, install etcd-server`, { cause: error });
  });
  const stop = async (): Promise<void> => {
    if (child.exitCode === null && child.signalCode === null && child.pid !== undefined) {
      child.kill("SIGKILL");
      await once(child, "exit");
    }
    await rm(directory, { recursive: true, force: true });
  };
  for (let i = 0; i < 1_200; i++) {
    if (failure !== undefined) throw failure;
    if (await isHealthy(clientUrl)) return { address: `127.0.0.1:${client}`, stop };
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  await stop();
  throw new Error("Cannot start etcd: it did not respond within a minute");
}

async function isHealthy(url: string): Promise<boolean> {
  try {
    const response = await fetch(`${url}/health`);
    return (await response.text()).includes('"true"');
  } catch {
    return false;
  }
}
