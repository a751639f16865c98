/**
 * Encrypts the bearer tokens of webhooks.
 *
 * webhook/sealed-token. A token is stored encrypted with the cluster secret, which is in no backup. It is bound to its
 *     URL, so a changed row cannot send it elsewhere.
 */
import { SecretBox, type SecretOwner } from "../../access/secret-box.ts";
import { fromBase64 } from "../../base/base64.ts";
import { AlthingError } from "../../base/errors.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { Ports } from "../../ports/ports.ts";
import type { StoredWebhook, Webhook } from "./subscription-rows.ts";

interface Cluster {
  readonly clusterSecret: Uint8Array | undefined;
  readonly version: FeatureGates;
}

/** No access key has a space in its id. */
const ownerOf = ({ name, url }: Webhook): SecretOwner => ({ id: `webhook ${name}`, user: JSON.stringify(url) });

/** Those of an old cluster and of the one that replaces it. */
export interface SecretBoxes {
  readonly from: SecretBox;
  readonly to: SecretBox;
}

/** Undefined: the webhook has no token that `from` can decrypt. Throws `BytesError`. */
export function withResealedToken(webhook: StoredWebhook, { from, to }: SecretBoxes): StoredWebhook | undefined {
  if (typeof webhook.sealedToken !== "string") return undefined;
  const sealed = to.reseal(fromBase64(webhook.sealedToken), ownerOf(webhook), from);
  return sealed && { ...webhook, sealedToken: sealed.toBase64() };
}

export class WebhookTokens {
  readonly #ports: Pick<Ports, "kernels" | "random">;
  readonly #cluster: Cluster;

  constructor(ports: Pick<Ports, "kernels" | "random">, cluster: Cluster) {
    this.#ports = ports;
    this.#cluster = cluster;
  }

  /** False while a node could be running that would send no token for an encrypted one. */
  get canSeal(): boolean {
    return this.#cluster.clusterSecret !== undefined && this.#cluster.version.isActive("safe-defaults");
  }

  seal(webhook: Webhook): StoredWebhook {
    const { name, url, token } = webhook;
    const sealed =
      token === undefined || !this.canSeal ? undefined : this.#box?.seal(token, ownerOf(webhook), this.#ports.random);
    return sealed === undefined ? webhook : { name, url, sealedToken: sealed.toBase64() };
  }

  /** Fails with NOT_FOUND. */
  open({ sealedToken, ...webhook }: StoredWebhook): Webhook {
    if (sealedToken === undefined) return webhook;
    const token = this.#box?.open(fromBase64(sealedToken), ownerOf(webhook));
    if (token !== undefined) return { ...webhook, token };
    const reason = "its token cannot be decrypted; its events wait for `althing events webhook set`";
    throw new AlthingError("NOT_FOUND", `Cannot call the webhook ${webhook.name}: ${reason}`);
  }

  get #box(): SecretBox | undefined {
    const { clusterSecret } = this.#cluster;
    return clusterSecret && new SecretBox(this.#ports.kernels, clusterSecret);
  }
}
