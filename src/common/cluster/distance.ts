/** Two round-trip times count as equal if they differ by at most this plus half of the shorter one: busy machines add that noise. */
const noiseMs = 15

/** Orders two round-trip times, shortest first. Similar times are equal, and so is 0, which stands for an unmeasured one. */
export function compareDistances(leftMs: number, rightMs: number): number {
  const shorter = Math.min(leftMs, rightMs)
  const longer = Math.max(leftMs, rightMs)
  return shorter > 0 && longer > 1.5 * shorter + noiseMs ? Math.sign(leftMs - rightMs) : 0
}
