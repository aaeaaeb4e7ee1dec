import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import type { Ts } from '../../common/ids.js'
import { OracleFailure } from '../failure.js'
import type { SimRandom } from '../random.js'
import type { SimNode } from '../sim-env.js'
import { connectFrom } from './connect-from.js'
import type { Scene } from './scene.js'

const file = 'sim/cluster/client-host.ts'
const clientTimeoutMs = 4_000
const lateMsMax = 100
const fleetingKeys = 30

const textOf = (bytes: Uint8Array | undefined): string | null => (bytes === undefined ? null : fromUtf8(bytes))
/** A value is a name plus padding. Only the name goes into the history. */
const nameOf = (value: string | null): string | null => (value === null ? null : value.slice(0, value.indexOf(';')))

/** A machine that runs the client library and a workload of register operations, scans and timestamp requests. */
export class ClientHost {
  readonly client: KarstClient
  #isStopped = false

  constructor(
    readonly world: Scene,
    readonly node: SimNode,
  ) {
    const env = node.boot()
    const protocol = world.gateway?.protocolOf(env, 'raw')
    this.client = connectFrom(env, world.pdAddresses, { timeoutMs: clientTimeoutMs, pdTimeoutMs: 3_000, protocol })
  }

  /** As in a default TiKV, the V1 view refuses a TTL. */
  get #hasTtls(): boolean {
    return this.world.plan.gateway?.v1 !== 'raw'
  }

  start(): void {
    for (let loop = 0; loop < this.world.plan.loops; loop++) this.#think(new Map())
    this.#thinkOfTime()
    this.#thinkOfFleeting(this.world.random.fork(`fleeting-${this.node.name}`))
    if (this.#hasTtls) this.#thinkOfExpiry()
    // A row that is never rewritten, so no log replay restores it on a replica that lost it. Splits move it to a new region.
    this.#later(
      1,
      async () => {
        await this.write('cold')
      },
      () => {},
    )
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Starts a multi-key request just as a region is about to change, to test how such requests handle partial failure. */
  stir(): void {
    const { world, node } = this
    const env = node.env!
    const batch = (): Promise<void> => this.#batch(world.keys, new Map())
    const act = world.random.pick([batch, batch, () => this.#deleteRange(), () => this.scan(world.random.chance(0.5))])!
    env.post(world.random.exponential(world.random.pick([2, 20])!), () => {
      if (!this.#isStopped) world.watch(node, env, act())
    })
  }

  /** Sends a conditional write to every key with a TTL, so that each replica has to read those rows while it applies. */
  putAllIfAbsent(): void {
    const { world, node } = this
    const env = node.env!
    env.post(0, () => {
      for (let at = 0; at < fleetingKeys && !this.#isStopped; at++) {
        world.watch(
          node,
          env,
          this.client.raw.putIfAbsent(`t${at}`, this.#fresh().value).catch((error: unknown) => {
            if (!(error instanceof KarstError)) throw error
          }),
        )
      }
    })
  }

  #later(meanMs: number, run: () => Promise<void>, next: () => void): void {
    const { world } = this
    world.scheduler.after(world.random.exponential(meanMs), () => {
      if (this.#isStopped) return
      const { env } = this.node
      this.node.enter(env!, () => {
        world.watch(this.node, env!, run().then(next))
      })
    })
  }

  #think(seen: Map<string, string | null>): void {
    this.#later(
      this.world.plan.thinkMs,
      () => this.#act(seen),
      () => {
        this.#think(seen)
      },
    )
  }

  #thinkOfTime(): void {
    this.#later(
      200,
      () => this.#requestTime(),
      () => {
        this.#thinkOfTime()
      },
    )
  }

  #thinkOfFleeting(random: SimRandom): void {
    this.#later(
      this.world.plan.fleetingMs,
      () => this.#writeFleeting(random),
      () => {
        this.#thinkOfFleeting(random)
      },
    )
  }

  /** Writes rows with TTLs, which stay out of the history. RegionAudit checks that all replicas agree on them. */
  async #writeFleeting(random: SimRandom): Promise<void> {
    const key = `t${random.below(fleetingKeys)}`
    const { value } = this.#fresh()
    const ttl = { ttlSeconds: this.#hasTtls ? random.below(4) : 0 }
    try {
      if (random.chance(0.3)) await this.client.raw.putIfAbsent(key, value, ttl)
      else await this.client.raw.put(key, value, ttl)
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
    }
  }

  #thinkOfExpiry(): void {
    this.#later(
      250,
      () => this.world.expiringValues.act(this.client),
      () => {
        this.#thinkOfExpiry()
      },
    )
  }

  async #requestTime(): Promise<void> {
    const { times } = this.world
    const above = times.highest
    const count = 1 + this.world.random.below(20)
    let first: Ts
    try {
      first = await this.client.pd.tso(count)
    } catch {
      return
    }
    times.granted(first, count, above)
  }

  async #act(seen: Map<string, string | null>): Promise<void> {
    const { random, keys } = this.world
    const draw = random.float()
    if (draw < 0.06) return await this.scan(random.chance(0.3))
    if (draw < 0.12) return await this.#batch(random.shuffled(keys).slice(0, 1 + random.below(keys.length)), seen)
    const key = random.pick(keys)!
    if (draw < 0.5) seen.set(key, (await this.read(key)) ?? null)
    else if (draw < 0.75) await this.write(key)
    else if (draw < 0.93) await this.#swap(key, seen)
    else if (draw < 0.98) await this.#settle('delete', key, undefined, () => this.client.raw.delete(key))
    else await this.#deleteRange()
  }

  #fresh(): { readonly name: string; readonly value: string } {
    const name = `v${this.world.nextValue()}`
    return { name, value: `${name};${'x'.repeat(this.world.plan.valueBytes)}` }
  }

  /** @returns undefined if the call failed */
  async #settle<T>(
    f: string,
    on: string | readonly string[],
    value: unknown,
    run: () => Promise<T>,
    describe?: (result: T) => unknown,
  ): Promise<T | undefined> {
    const end = this.world.history.invoke(f, on, value)
    const { clock } = this.node
    const startedMs = clock.monotonicMs()
    const checkTime = (): void => {
      // A scan makes one call per page, and each call has its own timeout.
      const tookMs = clock.monotonicMs() - startedMs
      if (f === 'scan' || tookMs <= clientTimeoutMs + lateMsMax) return
      throw new OracleFailure(
        'a call of the client ends in its time',
        file,
        `${f} took ${Math.round(tookMs)} of ${clientTimeoutMs} ms`,
      )
    }
    try {
      const result = await run()
      end('ok', describe?.(result))
      checkTime()
      return result
    } catch (error) {
      if (error instanceof OracleFailure) throw error
      checkTime()
      if (!(error instanceof KarstError)) {
        const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
        throw new OracleFailure('the client rejects with KarstError only', file, text)
      }
      end(error.isUndetermined || error.code === 'PartialWrite' ? 'info' : 'fail')
      return undefined
    }
  }

  async read(key: string): Promise<string | null | undefined> {
    const found = await this.#settle(
      'read',
      key,
      undefined,
      async () => nameOf(textOf(await this.client.raw.get(key))),
      value => value,
    )
    return found
  }

  /** @returns true if the write certainly succeeded */
  async write(key: string): Promise<boolean> {
    const { name, value } = this.#fresh()
    const done = await this.#settle(
      'write',
      key,
      name,
      async () => {
        await this.client.raw.put(key, value)
        return true
      },
      () => undefined,
    )
    return done === true
  }

  async #swap(key: string, seen: Map<string, string | null>): Promise<void> {
    const { name, value } = this.#fresh()
    const expected = seen.get(key) ?? null
    const filler = 'x'.repeat(this.world.plan.valueBytes)
    const result = await this.#settle(
      'cas',
      key,
      [expected, name],
      async () => {
        const before = expected === null ? undefined : `${expected};${filler}`
        const { swapped, previous } = await this.client.raw.compareAndSwap(key, before, value)
        return { swapped, previous: nameOf(textOf(previous)) }
      },
      ({ swapped, previous }) => (swapped ? { succeed: true } : { succeed: false, previous }),
    )
    if (result !== undefined) seen.set(key, result.swapped ? name : result.previous)
  }

  async #batch(keys: readonly string[], seen: Map<string, string | null>): Promise<void> {
    const draw = this.world.random.float()
    if (draw < 0.4) {
      const values = await this.#settle(
        'batch_read',
        keys,
        undefined,
        async () => (await this.client.raw.batchGet(keys)).map(value => nameOf(textOf(value))),
        found => found,
      )
      values?.forEach((value, at) => {
        seen.set(keys[at]!, value)
      })
    } else if (draw < 0.85) {
      const fresh = keys.map(() => this.#fresh())
      await this.#settle(
        'batch_write',
        keys,
        fresh.map(one => one.name),
        () => this.client.raw.batchPut(keys.map((key, at) => [key, fresh[at]!.value] as const)),
      )
    } else {
      await this.#settle('batch_delete', keys, undefined, () => this.client.raw.batchDelete(keys))
    }
  }

  async #deleteRange(): Promise<void> {
    const { random, keys } = this.world
    const from = random.below(keys.length)
    const to = from + 1 + random.below(keys.length - from)
    const range = { start: keys[from]!, end: keys[to] ?? 'l' }
    await this.#settle('batch_delete', keys.slice(from, to), undefined, () => this.client.raw.deleteRange(range))
  }

  /** Checks that rows are in order, unique and within the range, and records the scan as a read of each key. */
  async scan(isReverse: boolean): Promise<void> {
    const { random, keys } = this.world
    const from = random.below(keys.length)
    const to = from + 1 + random.below(keys.length - from)
    const range = { start: keys[from]!, end: keys[to] ?? 'l' }
    const options = { pageRows: random.pick([1, 2, 1024])! }
    await this.#settle(
      'scan',
      keys.slice(from, to),
      undefined,
      async () => {
        const { raw } = this.client
        const rows = await (isReverse ? raw.reverseScan(range, options) : raw.scan(range, options)).toArray()
        const found = rows.map(row => fromUtf8(row.key))
        const sorted = [...new Set(found)].sort()
        if (isReverse) sorted.reverse()
        if (sorted.join() !== found.join() || found.some(key => key < range.start || key >= range.end)) {
          throw new OracleFailure(
            'a scan gives each key of its range once, in order',
            file,
            `[${range.start}, ${range.end})${isReverse ? ' downwards' : ''}: ${found.join(' ')}`,
          )
        }
        const values = new Map(rows.map((row, at) => [found[at]!, nameOf(textOf(row.value))]))
        return keys.slice(from, to).map(key => values.get(key) ?? null)
      },
      values => values,
    )
  }
}
