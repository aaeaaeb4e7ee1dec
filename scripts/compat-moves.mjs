/** `--moves` of scripts/compat.mjs: regions split, merge, move and change their leaders beneath the clients. */
import { setTimeout as sleep } from 'node:timers/promises'
import { connectTo } from '../dist/src/verify/cluster-access.js'
import { patienceMs, waitFor } from '../dist/src/verify/waiting.js'

/** Regions split where the clients are, by a little data or a little load, and nothing rests after a change. */
export const movingSettings = [
  'coprocessor.region-split-size=1MiB', 'coprocessor.region-split-keys=200', 'raftstore.split-region-check-tick-interval=500ms',
  'split.qps-threshold=50', 'split.detect-times=1', 'raftstore.pd-store-heartbeat-tick-interval=500ms',
  'schedule.split-merge-interval=2s', 'schedule.move-cooldown=1s', 'schedule.store-limit=600', 'schedule.tolerant-size-ratio=1',
]

const chaos = ['shuffle-leader', 'shuffle-region', 'random-merge']
const lookMs = 200

/** What differs between two looks at PD's regions. */
function count(seen, before, now) {
  for (const id of before.keys()) if (!now.has(id)) seen.merges++
  for (const [id, { region, leader }] of now) {
    const old = before.get(id)
    if (old === undefined) seen.splits++
    else if (old.region.peers.some(peer => !region.peers.some(one => one.peerId === peer.peerId))) seen.moves++
    if (old?.leader && leader && old.leader.storeId !== leader.storeId) seen.transfers++
  }
}

/** @returns what ends it, and answers whether each kind of change was seen */
export async function keepMoving({ pd: members }) {
  const connection = connectTo(members.map(({ address }) => address), 10_000)
  const { pd } = connection
  const everything = new Uint8Array()
  const look = async () => new Map((await pd.scanRegions(everything, everything, 0)).map(route => [route.region.regionId, route]))
  for (const scheduler of chaos) {
    await waitFor(scheduler, patienceMs, () => pd.changeScheduling({ action: 'add', scheduler }).then(() => true))
  }
  const seen = { splits: 0, merges: 0, moves: 0, transfers: 0 }
  let isOver = false
  const looking = (async () => {
    for (let before = await look(); !isOver; await sleep(lookMs)) {
      // With --faults PD may be without a leader.
      const now = await look().catch(() => before)
      count(seen, before, now)
      before = now
    }
  })()
  return async () => {
    isOver = true
    await looking
    connection.close()
    console.log(`# seen meanwhile: ${Object.entries(seen).map(([what, times]) => `${times} ${what}`).join(', ')}`)
    return !Object.values(seen).includes(0)
  }
}
