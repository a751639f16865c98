/** Explains why the other side's certificate failed verification, with the next step. */

const UNKNOWN_ISSUER = [
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "CERT_SIGNATURE_FAILURE",
];

/** `code` is that of a `node:tls` error. Undefined: it is not about a certificate. */
export function certificateProblem(code: unknown): string | undefined {
  if (UNKNOWN_ISSUER.includes(String(code)))
    return "its certificate is not signed by a trusted CA; give both sides the cluster's ca.crt, and use a certificate from that CA";
  switch (code) {
    case "CERT_HAS_EXPIRED":
      return "its certificate has expired; renew it with `althing cert renew`, or correct this machine's clock";
    case "CERT_NOT_YET_VALID":
      return "its certificate is not valid yet; synchronize the clocks of both machines";
    case "INVALID_PURPOSE":
      return "its certificate was issued for another purpose; issue one with `althing cert issue`";
    case "ERR_TLS_CERT_ALTNAME_INVALID":
      return "its certificate does not name this host; use one of its names, or add it with `althing cert issue --id ID --alt-names LIST --force`";
    default:
      return undefined;
  }
}
