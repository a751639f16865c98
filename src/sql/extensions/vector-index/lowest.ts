/** Returns the positions of the `count` lowest of the first `length` scores, the lowest first. It skips NaN. */
export function lowest(scores: Float32Array, length: number, count: number): number[] {
  if (count > INSERTED_MAX) {
    const limit = scores.slice(0, length).sort()[count - 1] ?? Number.NaN;
    const found = [...scores.subarray(0, length).keys()].filter(
      (i) => !((scores[i] as number) > limit) && !Number.isNaN(scores[i]),
    );
    return found.sort((a, b) => (scores[a] as number) - (scores[b] as number)).slice(0, count);
  }
  const best: number[] = [];
  let limit = Number.POSITIVE_INFINITY;
  for (let i = 0; i < length; i++) {
    const score = scores[i] as number;
    if (!(score < limit)) continue;
    let at = Math.min(best.length, count - 1);
    for (; at > 0 && (scores[best[at - 1] as number] as number) > score; at--) best[at] = best[at - 1] as number;
    best[at] = i;
    if (best.length === count) limit = scores[best[count - 1] as number] as number;
  }
  return best;
}

/** Above this, a sort is faster than insertions. */
const INSERTED_MAX = 512;

/** Like `lowest`, and replaces those scores with NaN. */
export function takeLowest(scores: Float32Array, length: number, count: number): number[] {
  const best = lowest(scores, length, count);
  for (const position of best) scores[position] = Number.NaN;
  return best;
}
