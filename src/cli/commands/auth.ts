/** `althing auth status | enable | disable`: who the caller is, and whether clients need credentials on loopback. */
import { loginRoutes } from "../../api/users.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";

const guestTexts = {
  none: "Every client of this node needs credentials",
  data: "Clients without credentials may use all data, but not submit jobs or administer",
  all: "Clients without credentials have all permissions",
} as const;

export async function status(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output } = context;
  const identity = await apiClient(context, options).call(loginRoutes.whoami);
  output.record(identity);
  output.line(`You are ${identity.user}${identity.admin ? ", an administrator" : ""}`);
  output.line(guestTexts[identity.guests]);
}

export async function set(
  change: "enable" | "disable",
  context: CommandContext,
  options: ClientOptions,
): Promise<void> {
  const { output } = context;
  await apiClient(context, options).call(loginRoutes[change]);
  output.record({ enabled: change === "enable" });
  output.line(
    change === "enable" ? "every client needs credentials now" : "nodes that listen on loopback admit guests again",
  );
}
