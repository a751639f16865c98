/** A node that listens only on its machine's own address gets its first user, with no request from loopback. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { runCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { namespaces } from "../lib/faults/machine.ts";
import { describeWithNeeds } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { NetNamespaces } from "../lib/net-namespaces.ts";
import { until } from "../lib/until.ts";

describeWithNeeds("a node on an address other than loopback", [namespaces], () => {
  test("takes its administrator's password and its zone from the environment", async () => {
    using network = NetNamespaces.open(0);
    const cwd = mkdtempSync(join(tmpdir(), "althing-first-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    const [host, [port = 0, peerPort = 0]] = [network.address(254), await freePorts(2)];
    const addresses = ["--listen", `${host}:${port}`, "--peer-listen", `${host}:${peerPort}`];
    const args = ["node", "--dir", "data", ...addresses, "--insecure", "--json", "--exit-with-parent"];
    const env = { ALTHING_ADMIN_PASSWORD_FILE: "password", ALTHING_ZONE: "rack-7", ALTHING_GUEST_ACCESS: "" };
    expect(await runCli(args, { cwd, env })).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("password file"),
    });

    writeFileSync(join(cwd, "password"), "pässword\n", { mode: 0o600 });
    const node = startCli(args, { cwd, env });
    try {
      await node.waitFor('"ready"');
      const target = ["--endpoints", `http://${host}:${port}`, "--token-file", "data/admin.token"];
      const shows = (text: string, ...words: readonly string[]): Promise<true> =>
        until(
          text,
          60_000,
          async () => (await runCli([...words, ...target], { cwd })).stdout.includes(text) || undefined,
        );
      await shows("admin", "user", "list");
      await shows("rack-7", "ring", "list");
      expect(await runCli(["user", "create", "ops", "--admin", ...target], { cwd })).toMatchObject({ code: 0 });
      const client = new pg.Client({ host, port, user: "admin", password: "pässword", database: "althing" });
      await client.connect();
      await client.end();
    } finally {
      node.child.kill("SIGKILL");
      await node.done;
    }
  });
});
