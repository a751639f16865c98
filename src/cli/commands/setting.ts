/** `althing setting list | get | set | reset`: the cluster settings. */

import * as v from "valibot";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import type { Column } from "../table.ts";

const settingResponse = v.looseObject({
  name: v.string(),
  value: v.string(),
  default: v.string(),
  description: v.string(),
});
const settingsResponse = v.looseObject({ settings: v.array(settingResponse) });

const columns: readonly Column[] = [
  { title: "NAME" },
  { title: "VALUE" },
  { title: "DEFAULT" },
  { title: "DESCRIPTION", shrink: true },
];

const pathOf = (name: string): string => `settings/${encodeURIComponent(name)}`;

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const client = await apiClient(context, options);
  const { settings } = await client.get("settings", settingsResponse);
  context.output.record({ settings });
  context.output.table(
    columns,
    settings.map((setting) => [setting.name, setting.value, setting.default, setting.description]),
  );
}

export async function get(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  const client = await apiClient(context, options);
  const setting = await client.get(pathOf(name), settingResponse);
  context.output.record(setting);
  context.output.line(setting.value);
}

export async function set(context: CommandContext, name: string, value: string, options: ClientOptions): Promise<void> {
  await change(context, `${pathOf(name)}/set`, { value }, options);
}

export async function reset(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  await change(context, `${pathOf(name)}/reset`, {}, options);
}

async function change(context: CommandContext, path: string, body: object, options: ClientOptions): Promise<void> {
  const client = await apiClient(context, options);
  const setting = await client.post(path, body, settingResponse, { idempotent: true });
  context.output.record(setting);
  context.output.line(`${setting.name} = ${setting.value}`);
}
