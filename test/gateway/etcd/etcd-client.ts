import type { ClientDuplexStream } from '@grpc/grpc-js'
import type {
  Event,
  KVService,
  LeaseResponse,
  LeaseService,
  WatchCreateRequest,
  WatchRequest,
  WatchResponse,
  WatchService,
} from '../../../src/kvproto/generated/etcdserverpb.js'
import { codecOf, type Sent } from '../../../src/kvproto/proto-codec.js'
import { answersOf, GrpcClient } from '../grpc-client.js'

export const bytes = (text: string): Buffer => Buffer.from(text, 'latin1')
export const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString('latin1')
export const prefixed = (prefix: string): { key: Buffer; rangeEnd: Buffer } => ({
  key: bytes(prefix),
  rangeEnd: bytes(`${prefix}\xff`),
})

const requests = codecOf<WatchRequest>('etcdserverpb.WatchRequest')
const responses = codecOf<WatchResponse>('etcdserverpb.WatchResponse')

export class Watch {
  readonly #stream: ClientDuplexStream<Buffer, Buffer>
  readonly #incoming: AsyncIterator<Buffer>

  constructor(stream: ClientDuplexStream<Buffer, Buffer>) {
    this.#stream = stream.on('error', () => {})
    this.#incoming = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer>
  }

  send(request: Sent<WatchRequest>): void {
    this.#stream.write(requests.encode(request))
  }
  async next(): Promise<WatchResponse> {
    return responses.decode((await this.#incoming.next()).value as Buffer)
  }

  /** @returns all events up to that revision, or the response that cancels the watcher */
  async until(revision: bigint): Promise<Event[] | WatchResponse> {
    const events: Event[] = []
    while ((events.at(-1)?.kv?.modRevision ?? 0n) < revision) {
      const response = await this.next()
      if (response.canceled) return response
      events.push(...response.events)
    }
    return events
  }

  close(): void {
    this.#stream.cancel()
  }
}

/** Talks to etcd and to PD alike. */
export class EtcdClient {
  readonly kv: GrpcClient<KVService>
  readonly leases: GrpcClient<LeaseService>
  readonly #watches: GrpcClient<WatchService>

  constructor(address: string) {
    this.kv = new GrpcClient(address, 'etcdserverpb.KV')
    this.leases = new GrpcClient(address, 'etcdserverpb.Lease')
    this.#watches = new GrpcClient(address, 'etcdserverpb.Watch')
  }

  /** @returns the revision */
  async put(key: string, value: string, lease = 0n): Promise<bigint> {
    return (await this.kv.call('Put', { key: bytes(key), value: bytes(value), lease })).header!.revision
  }

  async get(key: string): Promise<string | undefined> {
    const [kv] = (await this.kv.call('Range', { key: bytes(key) })).kvs
    return kv && text(kv.value)
  }

  async keepAlive(ID: bigint): Promise<LeaseResponse> {
    const stream = this.leases.stream('LeaseKeepAlive')
    stream.end(codecOf<{ ID: bigint }>('etcdserverpb.LeaseRequest').encode({ ID }))
    return (await answersOf<LeaseResponse>(stream, 'etcdserverpb.LeaseResponse', 1))[0]!
  }

  stream(): Watch {
    return new Watch(this.#watches.stream('Watch'))
  }

  /** Resolves when the watcher is created. */
  async watch(createRequest: Sent<WatchCreateRequest>): Promise<Watch> {
    const watch = this.stream()
    watch.send({ createRequest })
    const { created, cancelReason } = await watch.next()
    if (!created || cancelReason !== '') throw new Error(`the watcher was not created: ${cancelReason}`)
    return watch
  }

  close(): void {
    for (const client of [this.kv, this.leases, this.#watches]) client.close()
  }
}

/** A contender in an election, by the recipe of etcd's Go client: the oldest key under the prefix leads. */
export class Contender {
  private constructor(
    readonly client: EtcdClient,
    readonly prefix: string,
    readonly lease: bigint,
    readonly revision: bigint,
  ) {}

  static async join(client: EtcdClient, prefix: string, ID: bigint, TTL = 600n): Promise<Contender> {
    await client.leases.call('LeaseGrant', { ID, TTL })
    const key = bytes(`${prefix}${ID}`)
    const { header } = await client.kv.call('Txn', {
      compare: [{ key, target: 1 }],
      success: [{ requestPut: { key, lease: ID } }],
    })
    return new Contender(client, prefix, ID, header!.revision)
  }

  /** Resolves when all older keys are deleted. */
  async elected(): Promise<void> {
    for (;;) {
      const {
        kvs: [older],
        header,
      } = await this.client.kv.call('Range', {
        ...prefixed(this.prefix),
        maxCreateRevision: this.revision - 1n,
        sortTarget: 2,
        sortOrder: 2,
        limit: 1n,
      })
      if (older === undefined) return
      const watch = await this.client.watch({ key: older.key, startRevision: header!.revision, filters: [0] })
      await watch.until(1n)
      watch.close()
    }
  }

  async resign(): Promise<boolean> {
    const key = bytes(`${this.prefix}${this.lease}`)
    const compare = [{ key, target: 1, createRevision: this.revision }]
    return (await this.client.kv.call('Txn', { compare, success: [{ requestDeleteRange: { key } }] })).succeeded
  }
}
