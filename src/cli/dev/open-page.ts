/** Opens a URL in the user's browser. */
import { spawn } from "node:child_process";

const openers: Readonly<Partial<Record<NodeJS.Platform, readonly [file: string, ...args: string[]]>>> = {
  darwin: ["open"],
  win32: ["cmd", "/c", "start", ""],
};

/** Resolves with false if no opener is available, as on a headless machine. */
export async function openPage(url: string): Promise<boolean> {
  const [file, ...args] = openers[process.platform] ?? ["xdg-open"];
  return await new Promise<boolean>((resolve) => {
    const child = spawn(file, [...args, url], { stdio: "ignore", detached: true });
    child.unref(); // the browser outlives this program
    child.once("error", () => resolve(false));
    child.once("exit", (code) => resolve(code === 0));
    setTimeout(() => resolve(true), 2_000).unref(); // some openers stay until the browser ends
  }).catch(() => false);
}
