// Splits a log with lines like `ann 1700000000 /home` into sessions. Half an hour of inactivity starts a new one.
// The key includes the time, so each user's pages arrive in order and need not fit in memory.
// Run it:  npx althing job run examples/sessions.ts --input access.log --output /tmp/sessions
import { job, lines, str, tuple, u32 } from "althing/mapreduce";

const AWAY_SECONDS = 30 * 60;

export default job({
  name: "sessions",
  input: lines(),
  key: tuple(str, u32),
  value: str,
  groupBy: 1,
  map(line, emit) {
    const [user = "", time = "", page = ""] = line.split(" ");
    emit([user, Number(time)], page);
  },
  reduce([user], pages, emit) {
    let visit = { begin: 0, end: 0, pages: 0 };
    for (const _ of pages) {
      const [, time] = pages.key;
      if (visit.pages > 0 && time - visit.end > AWAY_SECONDS) {
        emit(user, [visit.begin, visit.end, visit.pages]);
        visit = { begin: time, end: time, pages: 0 };
      }
      if (visit.pages === 0) visit.begin = time;
      visit.end = time;
      visit.pages++;
    }
    emit(user, [visit.begin, visit.end, visit.pages]);
  },
});
