/** The link to the console of `althing dev`, which logs the browser in as an administrator. */
import { spawn } from "node:child_process";
import { rm, writeFile } from "node:fs/promises";
import path from "node:path";
import { pathToFileURL } from "node:url";

/** The token is in the fragment, which a browser does not send. */
export function consoleLink(endpoint: string, token: string | undefined): string {
  return `${endpoint}/_althing/${token === undefined ? "" : `#/?token=${encodeURIComponent(token)}`}`;
}

/**
 * Writes a page that redirects to `link`, and returns its URL. Other users can read a browser's command line, so it
 * must not contain the token.
 */
export async function writeRedirect(directory: string, link: string): Promise<string> {
  const file = path.join(directory, "console.html");
  await rm(file, { force: true }); // an existing file would keep its mode
  const page = `<!doctype html><meta http-equiv="refresh" content="0;url=${link}"><title>Althing</title>\n`;
  await writeFile(file, page, { mode: 0o600, flag: "wx" });
  return pathToFileURL(file).href;
}

const openers: Readonly<Partial<Record<NodeJS.Platform, readonly [file: string, ...args: string[]]>>> = {
  darwin: ["open"],
  win32: ["cmd", "/c", "start", ""],
};

/** Opens a URL in the browser. Resolves with false if no opener is available, as on a headless machine. */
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
