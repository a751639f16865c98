/** Runs `dev` and `demo` with etcd as the nodes: `node etcd-main.ts dev --json …`. For tests. */

import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { demoSystems } from "../choices.ts";
import { runDemo } from "../commands/demo.ts";
import { runDev } from "../commands/dev.ts";
import { runCommand } from "../context.ts";
import type { NodeCommand } from "../dev/node-process.ts";
import { type ClusterPlan, nodeFlags } from "../dev/plan.ts";
import type { ProfileNode } from "../profile.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    json: { type: "boolean", default: false },
    dir: { type: "string", default: ".althing" },
    port: { type: "string" },
    nodes: { type: "string" },
    only: { type: "string" },
  },
});
const script = fileURLToPath(new URL("./etcd-node.ts", import.meta.url));
const commandFor =
  (plan: ClusterPlan) =>
  (node: ProfileNode): NodeCommand => ({ file: process.execPath, args: [script, ...nodeFlags(plan, node).slice(1)] });

if (positionals[0] === "demo") {
  const options = { json: values.json, only: demoSystems.filter((system) => system === values.only) };
  await runCommand("one-shot", options, (context) => runDemo(context, options, commandFor));
} else {
  const options = {
    json: values.json,
    dir: values.dir,
    ...(values.port === undefined ? {} : { port: Number(values.port) }),
    ...(values.nodes === undefined ? {} : { nodes: Number(values.nodes) }),
  };
  await runCommand("server", options, (context) => runDev(context, options, commandFor));
}
