/** Seeded requests to an empty etcd store, and a line for each response. Two stores that behave alike produce the same lines. */
import type {
  Compare,
  DeleteRangeRequest,
  Event,
  PutRequest,
  RangeRequest,
  RequestOp,
  TxnRequest,
} from '../../../src/kvproto/generated/etcdserverpb.js'
import type { Sent } from '../../../src/kvproto/proto-codec.js'
import { seededRandom } from '../../../src/verify/random.js'
import { bytes, Contender, prefixed, text, type EtcdClient } from './etcd-client.js'

/** etcd's sort is stable only for short lists. */
const keys = ['a', 'a\0', 'ab', 'b', 'b/1', 'b/2', 'c', '\xff']
const leases = [1n, 2n, 3n]
const ownFields: ReadonlySet<string> = new Set(['clusterId', 'memberId', 'raftTerm'])

/** Leaves out defaults, as protobuf does, and the fields that identify a server. */
export function show(value: unknown): string {
  if (value instanceof Uint8Array) return value.length === 0 ? '' : JSON.stringify(text(value))
  if (Array.isArray(value)) return value.length === 0 ? '' : `[${value.map(one => show(one) || '0').join(' ')}]`
  if (typeof value !== 'object' || value === null) return value ? `${value as string}` : ''
  const fields = Object.entries(value)
    .filter(([name]) => !ownFields.has(name))
    .map(([name, one]) => [name, show(one)])
  return `{${fields
    .filter(([, shown]) => shown !== '')
    .map(field => field.join(':'))
    .sort()
    .join(' ')}}`
}

/** If both the key and the lease are missing, etcd's Put reports the lease. Its Txn reports the key, as karst does for both. */
const withOneMistake = (put: Sent<PutRequest>): Sent<PutRequest> =>
  put.ignoreValue ? { ...put, lease: undefined } : put

class Transcript {
  readonly lines: string[] = []
  readonly #client: EtcdClient
  readonly #random: () => number
  #revision = 1n
  #compacted = 0n

  constructor(client: EtcdClient, seed: number) {
    this.#client = client
    this.#random = seededRandom(seed)
  }

  #pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.#random() * items.length)]!
  }
  #chance(probability: number): boolean {
    return this.#random() < probability
  }
  #sometimes<T>(probability: number, value: T): T | undefined {
    return this.#chance(probability) ? value : undefined
  }
  #value(): Buffer {
    return bytes(this.#pick(['', '1', '2', '10']))
  }
  #nearRevision(): bigint {
    return BigInt(Math.max(1, Number(this.#revision) - this.#pick([-1, 0, 0, 1, 2, 3, 5, 9, 20, 40])))
  }

  /** Clients omit an empty `range_end`. etcd takes one that is on the wire for "no bound". */
  #keyRange(): { key: Buffer; rangeEnd: Buffer | undefined } {
    const rangeEnd = this.#sometimes(0.6, bytes(this.#pick(['\0', 'b0', this.#pick(keys)])))
    return { key: bytes(this.#chance(0.02) ? '' : this.#pick(keys)), rangeEnd }
  }

  #range(): Sent<RangeRequest> {
    const bound = (): bigint | undefined => this.#sometimes(0.12, this.#nearRevision())
    return {
      ...(this.#chance(0.5) ? { key: bytes('\0'), rangeEnd: bytes('\0') } : this.#keyRange()),
      limit: this.#pick([0n, 0n, 1n, 2n, -1n]),
      revision: this.#sometimes(0.3, this.#nearRevision()),
      sortOrder: this.#pick([0, 1, 2]),
      sortTarget: this.#pick([0, 1, 2, 3, 4]),
      keysOnly: this.#chance(0.2),
      countOnly: this.#chance(0.1),
      serializable: this.#chance(0.2),
      minModRevision: bound(),
      maxModRevision: bound(),
      minCreateRevision: bound(),
      maxCreateRevision: bound(),
    }
  }

  #put(mayIgnore = true): Sent<PutRequest> {
    return {
      key: this.#keyRange().key,
      value: this.#value(),
      lease: this.#sometimes(0.25, this.#pick(leases)),
      prevKv: this.#chance(0.4),
      ignoreValue: mayIgnore && this.#chance(0.08),
      ignoreLease: mayIgnore && this.#chance(0.08),
    }
  }

  #delete(): Sent<DeleteRangeRequest> {
    return { ...this.#keyRange(), prevKv: this.#chance(0.5) }
  }

  #compare(): Sent<Compare> {
    const revision = this.#pick([0n, this.#nearRevision()])
    const operands = [
      { version: this.#pick([0n, 1n, 2n]) },
      { createRevision: revision },
      { modRevision: revision },
      { value: this.#value() },
      { lease: this.#pick([0n, ...leases]) },
    ]
    const target = this.#pick([0, 1, 2, 3, 4])
    return { ...this.#keyRange(), result: this.#pick([0, 1, 2, 3]), target, ...operands[target] }
  }

  /** etcd crashes when a put keeps the value or lease of a key that its transaction has deleted, so none does both. */
  #txn(isNested: boolean, mayDelete = this.#chance(0.6)): Sent<TxnRequest> {
    const some = <T>(make: () => T): T[] => Array.from({ length: this.#pick([0, 1, 1, 2, 3]) }, make)
    const put = () => ({ requestPut: this.#put(!mayDelete) })
    const range = () => ({ requestRange: this.#range() })
    const op = (): Sent<RequestOp> =>
      this.#pick<() => Sent<RequestOp>>([
        put,
        put,
        range,
        mayDelete ? () => ({ requestDeleteRange: this.#delete() }) : range,
        isNested ? range : () => ({ requestTxn: this.#txn(true, mayDelete) }),
      ])()
    return { compare: some(() => this.#compare()), success: some(op), failure: some(op) }
  }

  async #log<Request>(name: string, request: Request, send: (request: Request) => Promise<object>): Promise<void> {
    const outcome = await send(request).then(
      response => {
        this.#revision = (response as { header?: { revision: bigint } }).header?.revision ?? this.#revision
        return show(response)
      },
      (error: unknown) => (error as Error).message,
    )
    this.lines.push(`${name} ${show(request)} -> ${outcome}`)
  }

  async step(): Promise<void> {
    const { kv, leases: lease } = this.#client
    const ID = this.#pick(leases)
    const [, run] = this.#pick(
      (
        [
          [8, () => this.#log('Put', withOneMistake(this.#put()), request => kv.call('Put', request))],
          [6, () => this.#log('Range', this.#range(), request => kv.call('Range', request))],
          [1, () => this.#log('DeleteRange', this.#delete(), request => kv.call('DeleteRange', request))],
          [8, () => this.#log('Txn', this.#txn(false), request => kv.call('Txn', request))],
          [
            2,
            () =>
              this.#log('LeaseGrant', { ID, TTL: this.#pick([600n, 900n, 1n << 40n]) }, request =>
                lease.call('LeaseGrant', request),
              ),
          ],
          [1, () => this.#log('LeaseRevoke', { ID }, request => lease.call('LeaseRevoke', request))],
          [1, () => this.#log('LeaseKeepAlive', { ID }, () => this.#client.keepAlive(ID))],
          [
            1,
            () =>
              this.#log('LeaseTimeToLive', { ID, keys: this.#chance(0.8) }, async request => {
                const response = await lease.call('LeaseTimeToLive', request)
                return {
                  ...response,
                  TTL: response.TTL > 0n || response.TTL,
                  keys: response.keys.map(text).sort().map(bytes),
                }
              }),
          ],
          [
            1,
            () =>
              this.#log('LeaseLeases', {}, async () =>
                (await lease.call('LeaseLeases', {})).leases.map(one => one.ID).sort(),
              ),
          ],
          [1, () => this.#compact(this.#nearRevision() - 5n)],
          [2, () => this.#watch()],
        ] as const
      ).flatMap(choice => Array.from({ length: choice[0] }, () => choice)),
    )
    await run()
  }

  #compact(revision: bigint): Promise<void> {
    return this.#log('Compact', { revision: revision > 1n ? revision : 1n }, async request => {
      const response = await this.#client.kv.call('Compact', request)
      this.#compacted = request.revision
      return response
    })
  }

  /** A put and a delete in the watched range mark the end, whichever kind of event is filtered out. */
  #watch(): Promise<void> {
    const key = this.#pick(keys)
    const filters = this.#pick([[], [], [0], [1]])
    const near = this.#pick([0n, this.#nearRevision()])
    // etcd before 3.5.16 loses a deletion at the compacted revision itself, at a time that varies.
    const startRevision = near === this.#compacted && near > 0n ? near + 1n : near > this.#revision ? 0n : near
    const range = this.#pick([{ key: bytes(key) }, prefixed(key), { key: bytes('\0'), rangeEnd: bytes('\0') }])
    return this.#log('Watch', { ...range, startRevision, filters, prevKv: this.#chance(0.5) }, async request => {
      const watch = await this.#client.watch(request)
      const putAt = await this.#client.put(key, 'end')
      this.#revision = (await this.#client.kv.call('DeleteRange', { key: bytes(key) })).header!.revision
      const events = await watch.until(filters[0] === 1 ? putAt : this.#revision)
      watch.close()
      return Array.isArray(events) ? events : { canceled: events.canceled, compactRevision: events.compactRevision }
    })
  }
}

export async function randomTranscript(client: EtcdClient, seed: number, steps: number): Promise<string[]> {
  const transcript = new Transcript(client, seed)
  for (let step = 0; step < steps; step++) await transcript.step()
  return transcript.lines
}

/** Five contenders. Leaders leave by resigning, by revocation and by expiry, and one contender leaves while it waits. */
export async function electionTranscript(clients: readonly EtcdClient[]): Promise<string[]> {
  const client = clients[0]!
  const lines = [] as string[]
  const contenders = [] as Contender[]
  const watch = await client.watch(prefixed('owner/'))
  for (const id of [15, 14, 13, 12, 11])
    contenders.push(await Contender.join(clients[id % clients.length]!, 'owner/', BigInt(id)))
  const first = contenders[0]!.revision
  const [a, b, c, d, e] = contenders as [Contender, Contender, Contender, Contender, Contender]
  const [aLeads, bLeads, dLeads, eLeads] = [a, b, d, e].map(one =>
    one.elected().then(() => lines.push(`${one.lease} is elected`)),
  )
  await aLeads
  await c.resign()
  lines.push('15 resigns')
  await a.resign()
  await bLeads
  lines.push('14 is revoked')
  await client.leases.call('LeaseRevoke', { ID: b.lease })
  await dLeads
  // Moves the leader's key to a lease that nobody renews.
  await client.leases.call('LeaseGrant', { ID: 16n, TTL: 4n })
  lines.push('12 stops renewing')
  await client.put('owner/12', '', 16n)
  await eLeads
  lines.push(`12 can still resign: ${await d.resign()}`)
  const events = (await watch.until(await client.put('owner/end', ''))) as Event[]
  watch.close()
  return [
    ...lines,
    ...events.map(({ type, kv }) => `${type} ${text(kv!.key)} at +${kv!.modRevision - first} lease ${kv!.lease}`),
  ]
}

/** Several watchers on one stream. */
export async function watchStreamTranscript(client: EtcdClient): Promise<string[]> {
  const watch = client.stream()
  const lines = [] as string[]
  const key = bytes('w')
  const next = async (): Promise<void> => {
    lines.push(show({ ...(await watch.next()), header: undefined }))
  }
  for (const createRequest of [
    { key },
    { key: bytes('x'), watchId: 7n },
    { key, watchId: 7n },
    { key, rangeEnd: bytes('a') },
    { key: bytes('y') },
  ]) {
    watch.send({ createRequest })
    await next()
  }
  watch.send({ cancelRequest: { watchId: 0n } })
  await next()
  await client.put('w', 'not watched')
  await client.put('x', 'watched')
  await next()
  watch.send({ progressRequest: {} })
  lines.push(show(await watch.next()))
  watch.close()
  return lines
}

/** What recorded-etcd.txt holds. @param clients  of the members of an empty store */
export const recordedTranscript = async (clients: readonly EtcdClient[]): Promise<string[]> => [
  ...(await randomTranscript(clients[0]!, 1, 300)),
  ...(await watchStreamTranscript(clients[0]!)),
  ...(await electionTranscript(clients)),
]

export const recordingUrl = new URL('../../../../test/gateway/etcd/recorded-etcd.txt', import.meta.url)
