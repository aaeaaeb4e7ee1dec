import type { CallResult, RpcChannel } from '../../../transport/api.js'
import { fromUtf8, utf8 } from '../../../common/encoding/bytes.js'
import { regionContains, type Region } from '../../../common/cluster/region.js'
import { engineKeyOf } from '../../../rawkv/codec.js'
import type { PeerInfo, RequestContext } from '../../../wire/messages.js'
import { rawKeyOf } from '../../gateway/stored-keys.js'
import type { SimEnv } from '../../sim-env.js'
import { channelsFrom } from '../connect-from.js'
import type { StoreMachine } from './oracles.js'
import type { Scene } from '../scene.js'

const timeoutMs = 1_500
const burstRequests = 3

/**
 * A client that bypasses the library and uses the simulator's knowledge of which peers claim to lead. It reads from any of
 * them, including deposed ones, and writes to the newest, which exposes bugs in leases and read indexes.
 */
export class Prober {
  readonly #env: SimEnv
  readonly #channel: (address: string) => RpcChannel
  #isStopped = false

  constructor(
    readonly world: Scene,
    env: SimEnv,
    readonly meanMs: number,
  ) {
    this.#env = env
    this.#channel = channelsFrom(env)
  }

  start(): void {
    if (this.meanMs > 0) this.#next()
  }
  stop(): void {
    this.#isStopped = true
  }

  /** Sends a few requests at once, with the stores' current epochs. */
  burst(): void {
    this.world.scheduler.after(0, () => {
      if (this.#isStopped || this.meanMs === 0) return
      this.#env.node.enter(this.#env, () => {
        for (let left = burstRequests; left > 0; left--) this.#act()
      })
    })
  }

  keysOf(region: Region): readonly string[] {
    return this.world.keys.filter(key => regionContains(region, engineKeyOf(rawKeyOf(this.world.plan, key))))
  }

  /** Reads or writes each key once on the selected replicas that claim to lead. */
  sweep(what: 'read' | 'write', isMeant: (host: StoreMachine, info: PeerInfo) => boolean): void {
    this.#env.post(0, () => {
      for (const { host, info } of this.#isStopped ? [] : this.world.infos()) {
        if (info.role !== 'leader' || !isMeant(host, info)) continue
        for (const key of this.keysOf(info.region)) {
          const wire = rawKeyOf(this.world.plan, key)
          if (what === 'write') this.#write(host, contextOf(info), key, wire)
          else this.#read(host, contextOf(info), key, wire)
        }
      }
    })
  }

  #next(): void {
    this.world.scheduler.after(this.world.random.exponential(this.meanMs), () => {
      if (this.#isStopped) return
      this.#env.node.enter(this.#env, () => {
        this.#act()
      })
      this.#next()
    })
  }

  #act(): void {
    const { random } = this.world
    const key = random.pick(this.world.keys)!
    const wire = rawKeyOf(this.world.plan, key)
    const engineKey = engineKeyOf(wire)
    const claims = this.world
      .infos()
      .filter(({ info }) => info.role === 'leader' && regionContains(info.region, engineKey))
    if (claims.length === 0) return
    const isWrite = random.chance(0.35)
    const newest = claims.reduce((best, one) => (one.info.term > best.info.term ? one : best))
    const oldest = claims.reduce((best, one) => (one.info.term < best.info.term ? one : best))
    const { host, info } = isWrite ? newest : random.chance(0.7) ? oldest : newest
    if (isWrite) this.#write(host, contextOf(info), key, wire)
    else this.#read(host, contextOf(info), key, wire)
  }

  #read(host: StoreMachine, context: RequestContext, key: string, wire: Uint8Array): void {
    const end = this.world.history.invoke('read', key)
    this.#channel(host.address).send('RawGet', { context, key: wire }, { timeoutMs }, result => {
      if (!result.answered || !result.result.ok) return end('fail')
      const { value } = result.result.value
      end('ok', value === undefined ? null : fromUtf8(value).split(';')[0])
    })
  }

  #write(host: StoreMachine, context: RequestContext, key: string, wire: Uint8Array): void {
    const name = `v${this.world.nextValue()}`
    const end = this.world.history.invoke('write', key, name)
    const value = utf8(`${name};${'x'.repeat(this.world.plan.valueBytes)}`)
    const request = { context, key: wire, value, ttlSeconds: 0 }
    this.#channel(host.address).send('RawPut', request, { timeoutMs }, result => {
      end(outcomeOf(result))
    })
  }
}

const contextOf = ({ region, peerId }: PeerInfo): RequestContext => ({
  regionId: region.regionId,
  epoch: region.epoch,
  peerId,
  timeoutMs,
})

function outcomeOf(result: CallResult<'RawPut'>): 'ok' | 'fail' | 'info' {
  if (!result.answered) return result.failure.sent ? 'info' : 'fail'
  if (result.result.ok) return 'ok'
  return result.result.error.kind === 'Undetermined' ? 'info' : 'fail'
}
