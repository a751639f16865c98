/** The credentials for S3 servers outside the cluster. */
import type { S3Access } from "../client/s3-client.ts";
import type { CommandContext } from "./context.ts";

/** Reads the environment variables of the AWS tools. */
export function s3AccessOf(env: CommandContext["env"]): S3Access {
  const first = (...names: readonly string[]): string | undefined =>
    names.map((name) => env[name]).find((value) => value !== undefined && value !== "");
  const [id, secret] = [first("AWS_ACCESS_KEY_ID"), first("AWS_SECRET_ACCESS_KEY")];
  return {
    endpoint: first("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"),
    region: first("AWS_REGION", "AWS_DEFAULT_REGION"),
    accessKey: id === undefined || secret === undefined ? undefined : { id, secret },
    sessionToken: first("AWS_SESSION_TOKEN"),
  };
}
