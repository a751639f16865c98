/**
 * Kubernetes' own programs, Helm and Docker Compose: from the `PATH`, or from conda-forge, installed by micromamba into a directory for
 * temporary files. That takes 600 MB. The directory stays for later runs.
 */
import { spawnSync } from "node:child_process";
import { accessSync, constants } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import type { Need } from "../faults/machine.ts";

const programs = ["kube-apiserver", "kube-controller-manager", "kubectl", "helm", "docker-compose"] as const;
const installed = join(tmpdir(), "althing-kubernetes");
const INSTALL_LIMIT_MS = 900_000;

export const kubernetes: Need = {
  name: `${programs.join(", ")} on the PATH, or micromamba, which installs them`,
  isMet: () => kubernetesPath() !== undefined || spawnSync("micromamba", ["--version"]).status === 0,
};

/** The `PATH` with Kubernetes' programs on it. Installs them if they are missing. */
export function installKubernetes(): string {
  const found = kubernetesPath();
  if (found !== undefined) return found;
  const packages = ["kubernetes-server", "kubernetes-client", "kubernetes-helm", "docker-compose"];
  const args = ["create", "-y", "-p", installed, "-c", "conda-forge", ...packages];
  const { status, stdout, stderr } = spawnSync("micromamba", args, { encoding: "utf8", timeout: INSTALL_LIMIT_MS });
  const path = kubernetesPath();
  if (path !== undefined) return path;
  const output = `${stdout}${stderr}`.trimEnd().split("\n").slice(-10).join("\n");
  throw new Error(`Cannot install Kubernetes: micromamba ${args.join(" ")} ended with ${status}\n${output}`);
}

function kubernetesPath(): string | undefined {
  const path = process.env["PATH"] ?? "";
  const paths = [path, `${join(installed, "bin")}${delimiter}${path}`];
  return paths.find((candidate) => programs.every((program) => isOn(candidate, program)));
}

function isOn(path: string, program: string): boolean {
  return path.split(delimiter).some((folder) => {
    try {
      accessSync(join(folder, program), constants.X_OK);
      return true;
    } catch {
      return false;
    }
  });
}
