/**
 * `althing kv txn` reads its three parts like `etcdctl txn`: with the same text, both take the same branch and leave
 * the same keys, even if a part is empty. Needs etcdctl (Debian: etcd-client).
 */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startAlthing } from "../../../src/cli/testing/real-althing.ts";
import type { RealServer } from "../../../src/cli/testing/real-etcd.ts";
import { runCli } from "../../../src/cli/testing/run-cli.ts";
import { Etcdctl } from "../lib/etcdctl.ts";

interface Told {
  readonly branch: string | undefined;
  /** `key=value` without the prefix, in key order. */
  readonly keys: readonly string[];
}

/** `P` is replaced by each program's own prefix. `P/k` has the value 1 before. */
const cases: readonly { readonly name: string; readonly text: string; readonly branch: string }[] = [
  { name: "no compares", text: "\nput P/a 1\n\nput P/b 1\n\n", branch: "SUCCESS" },
  { name: "nothing on success", text: 'value("P/k") = "1"\n\n\nput P/b 1\n\n', branch: "SUCCESS" },
  { name: "nothing on success, not held", text: 'value("P/k") = "2"\n\n\nput P/b 1\n\n', branch: "FAILURE" },
  { name: "nothing on failure", text: 'value("P/k") = "1"\n\nput P/a 1\n\n\n', branch: "SUCCESS" },
  { name: "nothing on failure, not held", text: 'value("P/k") = "2"\n\nput P/a 1\n\n\n', branch: "FAILURE" },
  { name: "only on failure", text: "\n\nput P/b 1\n\n", branch: "SUCCESS" },
  { name: "nothing at all", text: "\n\n\n", branch: "SUCCESS" },
  { name: "blank lines at the end", text: 'value("P/k") = "2"\n\nput P/a 1\n\nput P/b 1\n\n\n\n\n', branch: "FAILURE" },
  { name: "blanks in the blank lines", text: 'value("P/k") = "2"\n \n\t\nput P/b 1\n  \n', branch: "FAILURE" },
];

describe("kv txn compared with etcdctl txn", () => {
  let server: RealServer;
  let ctl: Etcdctl;
  beforeAll(async () => {
    server = await startAlthing();
    ctl = new Etcdctl(server.endpoint);
  });
  afterAll(async () => {
    await server?.close();
  });

  async function left(prefix: string, stdout: string): Promise<Told> {
    const { stdout: listed } = await ctl.run(["get", `${prefix}/`, "--prefix"]);
    const lines = listed.trimEnd().split("\n");
    const keys = lines.flatMap((line, i) => (i % 2 === 0 ? [`${line.slice(prefix.length)}=${lines[i + 1]}`] : []));
    return { branch: /SUCCESS|FAILURE/i.exec(stdout)?.[0].toUpperCase(), keys };
  }

  test.each(cases)("$name", async ({ name, text, branch }) => {
    const ours = `${name}/ours`.replaceAll(/[ ,]/g, "-");
    const theirs = `${name}/ctl`.replaceAll(/[ ,]/g, "-");
    for (const prefix of [ours, theirs]) await ctl.run(["put", `${prefix}/k`, "1"]);
    const did = await ctl.run(["txn"], { stdin: text.replaceAll("P/", `${theirs}/`) });
    expect(did.code).toBe(0);
    const done = await runCli(["kv", "txn", "--endpoints", server.endpoint], {
      input: text.replaceAll("P/", `${ours}/`),
    });
    expect(done).toMatchObject({ code: 0, stderr: "" });
    const told = await left(ours, done.stdout);
    expect(told).toEqual(await left(theirs, did.stdout));
    expect(told.branch).toBe(branch);
  });
});
