/** `althing setting list | get | set | reset`: the cluster settings. */

import { clusterRoutes } from "../../api/cluster.ts";
import type { SettingInfo } from "../../coordination/replicated-settings.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { shrink } from "../table.ts";

const columns = ["NAME", "VALUE", "DEFAULT", shrink("DESCRIPTION")];

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { settings } = await apiClient(context, options).call(clusterRoutes.settings);
  context.output.record({ settings });
  context.output.table(
    columns,
    settings.map((setting) => [setting.name, setting.value, setting.default, setting.description]),
  );
}

export async function get(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const setting = await apiClient(context, options).call(clusterRoutes.setting, { setting: name });
  context.output.record(setting);
  context.output.line(setting.value);
}

export async function set(context: CommandContext, name: string, value: string, options: ClientOptions): Promise<void> {
  show(context, await apiClient(context, options).call(clusterRoutes.setSetting, { setting: name, value }));
}

export async function reset(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  show(context, await apiClient(context, options).call(clusterRoutes.resetSetting, { setting: name }));
}

function show({ output }: CommandContext, setting: SettingInfo): void {
  output.record(setting);
  output.line(`${setting.name} = ${setting.value}`);
}
