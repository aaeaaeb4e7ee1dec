import { compareBytes, emptyBytes, utf8 } from '../../common/encoding/bytes.js'
import { regionContains } from '../../common/cluster/region.js'
import { PackedRows } from '../../common/encoding/rows.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf, storedValue } from '../../rawkv/codec.js'
import type { RpcChannel } from '../../transport/api.js'
import { rawKeyOf } from '../gateway/stored-keys.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import { channelsFrom } from './connect-from.js'
import type { Scene } from './scene.js'

const timeoutMs = 3_000
/** The share of runs that have ingests. */
const runsShare = 1 / 3
const steps = ['ingest.staged', 'ingest.before-flush', 'ingest.flushed', 'ingest.ingested']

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
  #calmUntilMs = 0
  /** The node that is killed when it next reaches a fail-point. */
  #trap: { readonly node: SimNode; readonly step: string } | undefined

  constructor(
    readonly world: Scene,
    env: SimEnv,
  ) {
    this.#env = env
    this.#channel = channelsFrom(env)
    const random = (this.#random = world.random.fork('ingester'))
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

  stop(): void {
    this.#isStopped = true
  }

  onFailpoint(node: SimNode, name: string): void {
    if (this.#trap?.node !== node || this.#trap.step !== name) return
    this.#trap = undefined
    this.world.scheduler.after(0, () => {
      this.#kill(node, 50)
    })
  }

  #kill(node: SimNode, downMeanMs: number): void {
    if (!this.#isStopped) this.world.nemesis.killFor('ingest', node, this.#random.chance(0.5), downMeanMs)
  }

  /**
   * Now and then kills a replica at a step of the next ingest, or keeps a follower down until the others have removed the file.
   * @returns whether it does
   */
  #strike(leader: SimNode, followers: readonly SimNode[]): boolean {
    const {
      scheduler,
      plan: {
        store: { ingestIdleMs },
      },
    } = this.world
    const random = this.#random
    if (scheduler.now < this.#calmUntilMs || random.chance(0.7)) return false
    const absent = random.chance(0.3) ? random.pick(followers) : undefined
    if (absent === undefined) this.#trap = { node: random.pick([leader, ...followers])!, step: random.pick(steps)! }
    else this.#kill(absent, 2 * ingestIdleMs)
    this.#calmUntilMs = scheduler.now + (absent === undefined ? 1 : 3) * ingestIdleMs
    return true
  }

  #act(): void {
    const random = this.#random
    const replicas = this.world.infos()
    const leader = random.pick(replicas.filter(({ info }) => info.role === 'leader'))
    if (leader === undefined) return
    const { regionId, epoch } = leader.info.region
    const writes = this.world.keys
      .map(key => ({ key, wire: rawKeyOf(this.world.plan, key) }))
      .filter(({ wire }) => regionContains(leader.info.region, engineKeyOf(wire)) && random.chance(0.7))
      .map(write => ({ ...write, name: `v${this.world.nextValue()}` }))
    if (writes.length === 0) return
    const context = { regionId, epoch, peerId: leader.info.peerId, timeoutMs }
    const fileId = Uint8Array.from({ length: 16 }, () => random.below(256))
    const padding = 'x'.repeat(this.world.plan.valueBytes)
    const followers = replicas
      .filter(({ host, info }) => info.region.regionId === regionId && host !== leader.host)
      .map(({ host }) => host)
    // Add a row that no client rewrites, which exposes a replica that missed the file. Clients soon overwrite their own keys.
    const witness = { wire: rawKeyOf(this.world.plan, `${writes[0]!.key}~${writes[0]!.name}`), name: writes[0]!.name }
    const hasWitness =
      regionContains(leader.info.region, engineKeyOf(witness.wire)) &&
      this.#strike(
        leader.host.node,
        followers.map(({ node }) => node),
      )
    const rows = PackedRows.of(
      [...writes, ...(hasWitness ? [witness] : [])]
        .sort((left, right) => compareBytes(left.wire, right.wire))
        .map(({ wire, name }) => ({ key: wire, value: storedValue(utf8(`${name};${padding}`), 0) })),
    )
    const request = { context, fileId, sequence: 0, commitTs: tsZero, rows, isDelete: emptyBytes, isLast: true }
    for (const { address } of followers)
      if (random.chance(0.4)) this.#channel(address).send('StageRows', request, { timeoutMs }, () => {})
    const channel = this.#channel(leader.host.address)
    channel.send('StageRows', request, { timeoutMs }, staged => {
      if (!staged.answered || !staged.result.ok || this.#isStopped || random.chance(0.1)) return
      const ends = writes.map(({ key, name }) => this.world.history.invoke('write', key, name))
      channel.send('IngestFiles', { context, fileIds: [fileId] }, { timeoutMs }, call => {
        const isUnknown = call.answered
          ? !call.result.ok && call.result.error.kind === 'Undetermined'
          : call.failure.sent
        for (const end of ends) end(isUnknown ? 'info' : call.answered && call.result.ok ? 'ok' : 'fail')
      })
    })
  }
}
