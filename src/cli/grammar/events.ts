/** The grammar of `events`: subscriptions to tables and buckets, and webhooks. */
import type { Command } from "commander";
import { clientCommand, group, oneShot } from "./command.ts";

const commands = () => import("../commands/events.ts");
const WEBHOOK = "the webhook's name, as in arn:althing:sqs::NAME:webhook";

export function defineEvents(program: Command): void {
  const events = group(program, "events", "show and delete subscriptions to tables and buckets");
  clientCommand(events.command("list"))
    .description("list the subscriptions of sagas and webhooks, and the replication slots, with their backlogs")
    .action(oneShot(async () => (await commands()).list));
  clientCommand(events.command("delete"))
    .description("delete a subscription or a slot, and discard its undelivered events")
    .argument("<name>", "the subscription's name, as `events list` prints it")
    .action(oneShot(async () => (await commands()).remove));
  const webhook = group(events, "webhook", "manage the URLs that bucket notifications may use");
  clientCommand(webhook.command("list"))
    .description("list the webhooks with their ARNs")
    .action(oneShot(async () => (await commands()).listWebhooks));
  clientCommand(webhook.command("set"))
    .description("add a webhook, or replace its URL and token")
    .argument("<name>", WEBHOOK)
    .argument("<url>", "the URL that receives POST requests")
    .option("--bearer-file <file>", "a file with the token for the Authorization header")
    .action(oneShot(async () => (await commands()).setWebhook));
  clientCommand(webhook.command("delete"))
    .description("delete a webhook that no notification uses")
    .argument("<name>", WEBHOOK)
    .action(oneShot(async () => (await commands()).removeWebhook));
}
