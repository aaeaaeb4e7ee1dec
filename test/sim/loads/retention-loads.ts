// Loads for the thresholds of src/store/raft-log/retention.ts, on three stores whose limits are scaled down to KiB.
import { regionId } from '../../../src/common/ids.js'
import type { StoreConfig } from '../../../src/store/api.js'
import { Stores } from '../../store/situation-kit.js'
import { each, none, type Loads } from './load.js'

const kib = 1 << 10
const logGcBytesLimit = 16 * kib
const keptLogBytesMax = 256 * kib

/** Store 1 leads the regions of the keys a, b and c. */
class SmallLogs extends Stores {
  readonly ids: readonly number[]
  readonly #ends: readonly number[]
  mostLogBytes = 0

  constructor(config: Partial<StoreConfig>) {
    super(3, { logGcBytesLimit, checksInvariants: false, ...config })
    this.ids = [this.splitOff('b'), this.splitOff('c'), 1]
    for (const id of this.ids) this.lead(id, 1)
    this.world.runFor(500)
    this.#ends = this.ids.map(id => this.on(3).log!.region(regionId(id))!.lastIndex)
  }

  override bootstrap(...call: Parameters<Stores['bootstrap']>): ReturnType<Stores['bootstrap']> {
    for (const { disk } of this.machines) disk.segmentBytes = logGcBytesLimit / 2
    return super.bootstrap(...call)
  }

  /** Overwrites each key with 3 KiB in each round. */
  fill(keys: string, rounds: number, pauseMs = 300): void {
    for (let round = 0; round < rounds; round++) {
      for (const key of keys) this.mustPut(key, 'v'.padEnd(3 * kib))
      this.world.runFor(pauseMs)
      for (const id of [1, 2]) this.mostLogBytes = Math.max(this.mostLogBytes, this.on(id).log!.space.pinnedBytes)
    }
  }

  /** The regions in which the leader has truncated an entry that store 3 lacked at the start. */
  get lostRegions(): number {
    return this.ids.filter((id, at) => this.infoOn(1, id)!.firstIndex > this.#ends[at]! + 1).length
  }

  dropEntries(): void {
    this.keeps = ({ to, message }) => to.storeId === 3 && message.entries.length > 0
  }
}

const absences = {
  'is down': (stores: SmallLogs) => stores.kill(stores.on(3)),
  'responds but takes no entries': (stores: SmallLogs) => stores.dropEntries(),
}

export const retentionLoads: Loads = {
  ...each('one hot region fills the disk budget three times, while a store', absences, leave => {
    const stores = new SmallLogs({ keptLogBytesMax })
    leave(stores)
    stores.fill('bc', 4)
    const log = stores.on(1).log!
    const rewrite = log.rewrite.bind(log)
    let rewrites = 0
    log.rewrite = (id, done) => {
      rewrites++
      rewrite(id, done)
    }
    stores.fill('aaa', 85)
    return {
      'regions that need a snapshot': [stores.lostRegions, '=', 1],
      'the largest log ÷ the budget': [stores.mostLogBytes / keptLogBytesMax, '<', 1.5],
      'rewrites of the two cold regions': [rewrites, '<=', 6],
    }
  }),

  'a follower lags while the log is a tenth above its budget': () => {
    const stores = new SmallLogs({ keptLogBytesMax })
    stores.dropEntries()
    stores.fill('abc', 30)
    stores.world.runFor(3_000)
    return {
      'the largest log ÷ the budget': [stores.mostLogBytes / keptLogBytesMax, '>', 1],
      'regions that need a snapshot': none(stores.lostRegions),
    }
  },

  'a follower lags for a moment, and the budget is no more than the size limit': () => {
    const stores = new SmallLogs({ keptLogBytesMax: logGcBytesLimit })
    stores.dropEntries()
    stores.fill('abc', 5)
    return { 'regions that need a snapshot': none(stores.lostRegions) }
  },

  'writes outrun the checks of the budget while a store is down': () => {
    const stores = new SmallLogs({ keptLogBytesMax })
    stores.kill(stores.on(3))
    stores.fill('abc', 150, 10)
    return { 'the largest log ÷ the budget': [stores.mostLogBytes / keptLogBytesMax, '<', 2.5] }
  },
}
