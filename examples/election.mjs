// A leader election: of all processes that run `runScheduler`, one at a time hands out numbered jobs.
import { codecs, integer, KarstError, txnKeys } from 'karst'

export const jobs = txnKeys('job', integer).withValues(codecs.json())
/** Campaigning again does not fix these errors. */
const lasting = ['Closed', 'InvalidArgument', 'InvalidValue', 'LimitExceeded', 'PermissionDenied']

/**
 * Campaigns, leads, and campaigns again after losing the leadership, until `signal` aborts.
 * @param name  what observers see, such as this process's address
 * @param sleep  (ms) => Promise, such as setTimeout of node:timers/promises
 */
export async function runScheduler(client, name, { signal, sleep, ttlMs = 10_000, everyMs = 1_000 }) {
  const election = client.election('scheduler')
  while (!signal.aborted) {
    let leadership
    try {
      leadership = await election.campaign(name, { ttlMs, signal })
      // Only the leader writes jobs, so it reads the last number once and then counts in memory.
      const [last] = await client.snapshot().reverseScan(jobs.range(), { limit: 1 }).toArray()
      let number = last === undefined ? 0 : jobs.parse(last.key)[0]
      while (leadership.isHeld && !signal.aborted) {
        const job = { by: name, term: String(leadership.token) }
        // This process may be paused right here and replaced. The fence then keeps it from overwriting its successor's job.
        await client.transact(txn => { txn.put(jobs.key(number + 1), job) }, { fence: leadership })
        number++
        await sleep(everyMs)
      }
    } catch (error) {
      // The leadership is lost, or a commit has failed or has an unknown outcome. The next term reads the number again.
      if (!(error instanceof KarstError) || lasting.includes(error.code)) throw error
      await sleep(everyMs)
    } finally {
      await leadership?.resign()
    }
  }
}

/** Calls `onLeader` with the name of each leader, or with undefined while there is none. @returns a function that stops it */
export function followLeader(client, onLeader, onError) {
  const leaders = client.election('scheduler').observe()
  const follow = async () => { for await (const leader of leaders) onLeader(leader?.value) }
  follow().catch(onError)
  return () => { leaders.close() }
}
