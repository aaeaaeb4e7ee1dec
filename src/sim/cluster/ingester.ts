import { compareBytes, emptyBytes, utf8 } from '../../common/bytes.js'
import { regionContains } from '../../common/region.js'
import { PackedRows } from '../../common/rows.js'
import { tsZero } from '../../common/ts-codec.js'
import { engineKeyOf, storedValue, wireKeyOfText } from '../../rawkv/codec.js'
import type { RpcChannel } from '../../transport/api.js'
import type { SimRandom } from '../random.js'
import type { SimEnv } from '../sim-env.js'
import { channelsFrom } from './connect-from.js'
import type { Scene } from './scene.js'

const timeoutMs = 3_000
/** The share of runs that have ingests. */
const runsShare = 1 / 3

/**
 * Ingests files over the keys that the clients use. Each row counts as a write in the history, so the check of linearizability covers it.
 * Only some followers get a file from here, so that the others fetch it, and some files are never ingested.
 */
export class Ingester {
  readonly #env: SimEnv
  readonly #channel: (address: string) => RpcChannel
  readonly #random: SimRandom
  readonly #meanMs: number
  #isStopped = false

  constructor(readonly world: Scene, env: SimEnv) {
    this.#env = env
    this.#channel = channelsFrom(env)
    const random = this.#random = world.random.fork('ingester')
    this.#meanMs = random.chance(runsShare) ? random.pick([60, 250, 1_000])! : 0
  }

  start(): void {
    if (this.#meanMs === 0) return
    this.#env.post(this.#random.exponential(this.#meanMs), () => {
      if (this.#isStopped) return
      this.#act()
      this.start()
    })
  }

  stop(): void { this.#isStopped = true }

  #act(): void {
    const random = this.#random
    const replicas = this.world.infos()
    const leader = random.pick(replicas.filter(({ info }) => info.role === 'leader'))
    if (leader === undefined) return
    const { regionId, epoch } = leader.info.region
    const writes = this.world.keys.map(key => ({ key, wire: wireKeyOfText(0, key) }))
      .filter(({ wire }) => regionContains(leader.info.region, engineKeyOf(wire)) && random.chance(0.7))
      .sort((left, right) => compareBytes(left.wire, right.wire)).map(write => ({ ...write, name: `v${this.world.nextValue()}` }))
    if (writes.length === 0) return
    const context = { regionId, epoch, peerId: leader.info.peerId, timeoutMs }
    const fileId = Uint8Array.from({ length: 16 }, () => random.below(256))
    const padding = 'x'.repeat(this.world.plan.valueBytes)
    const rows = PackedRows.of(writes.map(({ wire, name }) => ({ key: wire, value: storedValue(utf8(`${name};${padding}`), 0) })))
    const request = { context, fileId, sequence: 0, commitTs: tsZero, rows, isDelete: emptyBytes, isLast: true }
    for (const { host, info } of replicas) {
      if (info.region.regionId !== regionId || host === leader.host || random.chance(0.6)) continue
      this.#channel(host.address).send('StageRows', request, { timeoutMs }, () => {})
    }
    const channel = this.#channel(leader.host.address)
    channel.send('StageRows', request, { timeoutMs }, staged => {
      if (!staged.answered || !staged.result.ok || this.#isStopped || random.chance(0.1)) return
      const ends = writes.map(({ key, name }) => this.world.history.invoke('write', key, name))
      channel.send('IngestFiles', { context, fileIds: [fileId] }, { timeoutMs }, call => {
        const isUnknown = call.answered ? !call.result.ok && call.result.error.kind === 'Undetermined' : call.failure.sent
        for (const end of ends) end(isUnknown ? 'info' : call.answered && call.result.ok ? 'ok' : 'fail')
      })
    })
  }
}
