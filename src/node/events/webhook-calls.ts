/**
 * Sends a page of a bucket's events to a webhook.
 *
 * webhook/at-least-once. An event is acknowledged only after the webhook has responded with a status of 2xx. After a
 *     crash, or a response that was lost, it is sent again.
 * webhook/in-order. The next event is sent only after that response.
 */
import { AlthingError, hasCode, messageOf } from "../../base/errors.ts";
import type { ChangeLogs, LogPage } from "../../database/changes/change-logs.ts";
import type { LogPosition } from "../../database/changes/log-rows.ts";
import type { ObjectEncryption } from "../../fs/encryption/object-encryption.ts";
import { decodeObjectEvent, type ObjectEvent } from "../../fs/objects/object-events.ts";
import type { Clock } from "../../ports/clock.ts";
import { withDeadline } from "../../ports/deadline.ts";
import type { Outbound } from "../../ports/outbound.ts";
import type { Webhook, WebhookSubscription } from "./subscription-rows.ts";

export interface WebhookCallsOptions {
  readonly logs: ChangeLogs;
  readonly clock: Clock;
  readonly outbound: Outbound;
  readonly encryption: Pick<ObjectEncryption, "withEtag">;
  readonly webhook: (name: string) => Promise<Webhook | undefined>;
  /** The body of the request. Undefined: the notification does not include the event. */
  readonly bodyOf: (subscription: WebhookSubscription, event: ObjectEvent, at: LogPosition) => string | undefined;
}

const TIMEOUT_MS = 10_000;
const RESPONSE_BYTES_MAX = 1024 * 1024;

/** Calls `onSent` for each request that has succeeded. Fails with AlthingError at the first one that has not. */
export async function callWebhook(
  options: WebhookCallsOptions,
  subscription: WebhookSubscription,
  { entries }: LogPage,
  { signal, onSent }: { readonly signal: AbortSignal; readonly onSent: () => void },
): Promise<void> {
  const { logs, encryption, bodyOf } = options;
  const name = subscription.notification.webhook;
  const webhook = await options.webhook(name);
  if (webhook === undefined) {
    const reason = "it has no URL, as after a restore; its events wait for `althing events webhook set`";
    throw new AlthingError("NOT_FOUND", `Cannot call the webhook ${name}: ${reason}`);
  }
  let sent: LogPosition | undefined;
  try {
    for (const { bytes, position } of entries) {
      const body = bodyOf(subscription, await encryption.withEtag(decodeObjectEvent(bytes)), position);
      if (body !== undefined) await post(options, webhook, body, signal).then(onSent); // webhook/in-order
      sent = position; // webhook/at-least-once
    }
  } finally {
    if (sent !== undefined) await logs.advance(subscription.log, sent);
  }
}

/** Errors show neither the URL, which may contain a secret, nor the response. Managers of the bucket see them. */
async function post(
  { clock, outbound }: WebhookCallsOptions,
  { name, url, token }: Webhook,
  body: string,
  stop: AbortSignal,
): Promise<void> {
  const headers = {
    "content-type": "application/json",
    ...(token !== undefined && { authorization: `Bearer ${token}` }),
  };
  const failed = (why: string, cause?: unknown): AlthingError =>
    new AlthingError("UNREACHABLE", `Cannot call the webhook ${name}: ${why}; the event will be sent again`, { cause });
  const { status } = await withDeadline(clock, "call it", { signal: stop, timeoutMs: TIMEOUT_MS }, (signal = stop) =>
    outbound.send({ method: "POST", url, headers, body, signal, responseBytesMax: RESPONSE_BYTES_MAX }),
  ).catch((error: unknown) => {
    if (hasCode(error, "REQUEST_TOO_LARGE")) return { status: Number(error.details["status"]) }; // the body is not used
    const { code = messageOf(error) }: { readonly code?: string } = error ?? {};
    throw failed(code === "TIMEOUT" ? `it did not respond within ${TIMEOUT_MS / 1_000} seconds` : code, error);
  });
  if (!(status >= 200 && status <= 299)) throw failed(`it responded with the status ${status}`);
}
