/**
 * Replays a laboratory permalink without a browser. It prints the event log, the tables and the hash of the run, which
 * equals the hash in a browser.
 *
 * Usage: `node lab/replay.ts '#raft?seed=1&at=4000&commands=1700-stop-1'`
 */
import { nodeHost } from "../src/sim.ts";
import { parsePermalink } from "./page/permalink.ts";
import { systems } from "./systems/systems.ts";

async function replay(fragment: string): Promise<string> {
  const address = parsePermalink(fragment, systems);
  const system = systems.find(({ id }) => id === address?.system);
  if (address === undefined || system === undefined) {
    throw new Error(`Pass a laboratory permalink, for example '#${systems[0]?.id ?? ""}?at=4000'`);
  }
  const exhibit = system.open({ ...address, host: nodeHost });
  await exhibit.run.advance(address.atMs);
  const lines = exhibit.journal.log.map(({ atMs, text }) => `${(atMs / 1_000).toFixed(2).padStart(6)} s  ${text}`);
  for (const { title, rows } of exhibit.tables()) {
    lines.push("", title);
    for (const { head, cells } of rows) {
      lines.push(`  ${head}  ${cells.map(({ text, isOpen }) => text + (isOpen ? "?" : "")).join(" | ")}`);
    }
  }
  lines.push("", `tasks done: ${exhibit.journal.tasksDone} of ${system.tasks(address.size).length}`);
  return `${lines.join("\n")}\n\nhash ${exhibit.run.hash}\n`;
}

if (import.meta.main) {
  process.stdout.write(await replay(process.argv[2] ?? ""));
  process.exit(); // the simulated nodes are still running
}
