// Joins names from `users.csv` (id,name) with page visits from `visits.jsonl` ({"user":"7","page":"/"}).
// The key's second element sorts a user's name before the visits, so the reducer holds only the name in memory.
// Run it in the directory with both files:  npx althing job run examples/join.ts --output /tmp/joined
import { csv, job, jsonl, str, tuple, u32 } from "althing/mapreduce";

type User = Readonly<Record<string, string>>;
interface Visit {
  readonly user: string;
  readonly page: string;
}

export default job<User | Visit, readonly [string, number], string>({
  name: "join",
  input: [csv("users.csv"), jsonl<Visit>("visits.jsonl")],
  key: tuple(str, u32),
  value: str,
  groupBy: 1,
  map(record, emit, { input }) {
    if (input === 0) emit([(record as User)["id"] ?? "", 0], (record as User)["name"] ?? "");
    else emit([(record as Visit).user, 1], (record as Visit).page);
  },
  reduce([id], values, emit) {
    let name = `unknown user ${id}`;
    for (const value of values) {
      if (values.key[1] === 0) name = value;
      else emit(name, value);
    }
  },
});
