import { AlthingError } from "../../base/errors.ts";

/** A key is missing or wrong. It rejects one request, and not the others in its transaction. */
export class EncryptionError extends AlthingError {}

export const needsCustomerKey = (what: string): EncryptionError =>
  new EncryptionError(
    "REQUEST_INVALID",
    `Cannot use ${what}: it is encrypted with a customer-provided key (SSE-C); send that key to S3 over TLS`,
  );
