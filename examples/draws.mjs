// What the scenarios draw from their seed. Each size spans three orders of magnitude, because a default that suits one end can fail at the other.
import { KarstError } from 'karst'

/** The options of `simulate` for a test's command line: the number of seeds, and the first one. */
export const seedsFromArguments = seeds => ({ seeds: Number(process.argv[2] ?? seeds), from: Number(process.argv[3] ?? 1) })

/** A whole number from `least` to 1,000 times that. Each order of magnitude is equally likely, so most seeds are cheap. */
export const drawSize = (random, least) => Math.floor(least * 1_000 ** random())

/** Under faults a call may fail, or its outcome may be unknown. */
export function tolerate(error) {
  if (!(error instanceof KarstError)) throw error
}

/** An actor whose process makes 1 to 1,000 concurrent calls of `call(stage)`. It is killed after 10 ms to 10 s, unless they have ended. */
export const burstOf = call => async function burst({ random, sleep, spawn, log }) {
  const [callers, lifeMs] = [drawSize(random, 1), drawSize(random, 10)]
  log(`${callers} callers, for at most ${lifeMs} ms`)
  const process = spawn(stage => Promise.all(Array.from({ length: callers }, () => call(stage).catch(tolerate))))
  await Promise.race([process.done, sleep(lifeMs)])
  process.kill()
}
