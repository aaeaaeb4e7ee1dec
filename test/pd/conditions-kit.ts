/** A cluster whose three stores lead two regions each, for the tests of conditions. */
import type { Test } from 'tap'
import type { Leadership } from '../../src/pd/leadership.js'
import { play, type Cluster, type Shape } from './cluster-kit.js'

const names = ['store-1', 'store-2', 'store-3']

export const leadershipOf = (c: Cluster): Leadership | undefined => c.members.get('pd-1')?.leadership
export const leaderCounts = (c: Cluster): number[] => names.map(name => c.stores.get(name)?.stats().leaderCount ?? 0)
export const elections = (c: Cluster): number =>
  [...c.figures.values()].reduce((sum, figures) => sum + figures()['raft_elections_total']!, 0)

/** Delays the links between these stores and all other stores. */
export function slowLinks(c: Cluster, slowed: readonly string[], rttMs: number): void {
  for (const name of slowed) {
    for (const other of names.filter(one => one !== name)) {
      c.links.slowDown(name, other, rttMs / 2)
      c.links.slowDown(other, name, rttMs / 2)
    }
  }
}

/** @param writeMs  the pause between two writes, which all go to one region */
export function playSpread(
  t: Test,
  script: (c: Cluster) => Promise<void>,
  { writeMs = 900, ...more }: Partial<Shape> & { readonly writeMs?: number } = {},
): Promise<void> {
  const pd = { tolerantRegions: 1, cooldownMs: 1_000, maxStoreDownMs: 25_000 }
  return play(t, { members: 1, stores: 3, hasDiskSpace: true, hasEvents: true, pd, ...more }, async c => {
    await c.split(...'bcdef')
    await c.until('even leaders', () => c.sleep(450).then(() => leaderCounts(c).join() === '2,2,2'))
    const { raw } = c.client()
    c.load(() => raw.put('a', '1', { retryUndetermined: true, timeoutMs: 30_000 }), writeMs)
    await c.sleep(3_000)
    await script(c)
  })
}
