/** `althing events list | remove | webhook …`. */

import { readFile } from "node:fs/promises";
import { eventRoutes } from "../../api/events.ts";
import { messageOf } from "../../base/errors.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";

const arnOf = (name: string): string => `arn:althing:sqs::${name}:webhook`;

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const { subscriptions } = await apiClient(context, options).call(eventRoutes.subscriptions);
  output.record({ subscriptions });
  if (subscriptions.length === 0) return output.line("There are no subscriptions.");
  output.table(
    ["NAME", "SOURCE", "TARGET", "STATE", "BACKLOG"],
    subscriptions.map(({ name, source, target, state, backlogBytes }) => [
      name,
      source,
      target,
      state,
      `${backlogBytes} B`,
    ]),
  );
  for (const { name, state, failure } of subscriptions) {
    if (state === "overflowed") output.line(`${name}: its events were discarded; delete it, and subscribe again`);
    else if (failure !== null) output.line(`${name}: ${failure}`);
  }
}

export async function remove(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  await apiClient(context, options).call(eventRoutes.unsubscribe, { name });
  context.output.record({ removed: name });
  context.output.line(`Removed the subscription ${name}.`);
}

export async function listWebhooks(context: CommandContext, options: ClientOptions): Promise<void> {
  const found = await apiClient(context, options).call(eventRoutes.webhooks);
  const webhooks = found.webhooks.map((webhook) => ({ ...webhook, arn: arnOf(webhook.name) }));
  context.output.record({ webhooks });
  context.output.table(
    ["NAME", "ARN", "URL"],
    webhooks.map(({ name, arn, url }) => [name, arn, url]),
  );
}

export async function setWebhook(
  context: CommandContext,
  name: string,
  url: string,
  options: ClientOptions & { readonly bearerFile?: string },
): Promise<void> {
  const token = options.bearerFile === undefined ? undefined : await readToken(options.bearerFile);
  await apiClient(context, options).call(eventRoutes.setWebhook, { name, url, token }); // subscription/no-retry
  context.output.record({ name, arn: arnOf(name) });
  context.output.line(arnOf(name));
  if (token === undefined)
    context.output.note("It has no bearer token, even if it had one before. --bearer-file sets one");
}

export async function removeWebhook(context: CommandContext, name: string, options: ClientOptions): Promise<void> {
  await apiClient(context, options).call(eventRoutes.removeWebhook, { name });
  context.output.record({ removed: name });
  context.output.line(`Removed the webhook ${name}.`);
}

async function readToken(file: string): Promise<string> {
  try {
    return (await readFile(file, "utf8")).trim();
  } catch (error) {
    throw new CliFailure("usage", `Cannot read --bearer-file: ${messageOf(error)}`);
  }
}
