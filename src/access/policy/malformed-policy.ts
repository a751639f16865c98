/** A bucket policy that cannot be enforced completely. S3 reports it as MalformedPolicy. */
export class MalformedPolicy extends Error {
  override readonly name = "MalformedPolicy";
}
