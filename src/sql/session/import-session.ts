/** A session whose commits also record the progress of an import or a subscription (import/once). */
import { assert } from "../../base/assert.ts";
import { equalBytes } from "../../base/bytes.ts";
import type { ImportSession } from "../contract/import-session.ts";
import type { Session } from "./session.ts";

export const importSession = (session: Session): ImportSession => ({
  session,
  async commit(fence, rows) {
    const isOwner = await session.guarded(async () => {
      assert(session.transaction === "open", "import/once: the changes have not committed yet");
      const statement = session.begin().transaction.statement(true);
      const [found] = await statement.getLocked([fence.key], "share");
      if (found === undefined || !equalBytes(found, fence.value)) return false;
      const keys = rows.map(({ key }) => key);
      await statement.getLocked(keys, "update");
      for (const { key, value } of rows) statement.update(key, value);
      await statement.finish();
      return true;
    });
    await Array.fromAsync(session.query(isOwner ? "COMMIT" : "ROLLBACK"));
    return isOwner;
  },
});
