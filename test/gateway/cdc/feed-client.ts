/** One call of the change feed over HTTP/2, with all that it has received. */
import type { ClientHttp2Stream, IncomingHttpHeaders } from 'node:http2'
import {
  LogType,
  type ChangeDataEvent,
  type ChangeDataRequest,
  type Event,
  type Row,
} from '../../../src/kvproto/generated/cdcpb.js'
import { codecOf, type Sent } from '../../../src/kvproto/proto-codec.js'
import { framed, until, type RawGrpc } from '../raw-grpc.js'

const requests = codecOf<ChangeDataRequest>('cdcpb.ChangeDataRequest')
const responses = codecOf<ChangeDataEvent>('cdcpb.ChangeDataEvent')

export type FeedRequest = Sent<ChangeDataRequest>

export const multiplexed = { features: 'stream-multiplexing' }
export const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1')
export const bytes = (string: string): Buffer => Buffer.from(string, 'latin1')

export class FeedClient {
  readonly stream: ClientHttp2Stream
  readonly responses: ChangeDataEvent[] = []
  readonly sizes: number[] = []
  status: { readonly code: number; readonly details: string } | undefined

  /** @param headers  if given, the call is `EventFeedV2` */
  constructor(grpc: RawGrpc, headers?: Record<string, string>) {
    this.stream = grpc.open(`/cdcpb.ChangeData/EventFeed${headers === undefined ? '' : 'V2'}`, headers)
    let rest: Buffer = Buffer.alloc(0)
    this.stream.on('data', (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk])
      while (rest.length >= 5 && rest.length >= 5 + rest.readUInt32BE(1)) {
        const size = rest.readUInt32BE(1)
        this.sizes.push(size)
        this.responses.push(responses.decode(rest.subarray(5, 5 + size)))
        rest = rest.subarray(5 + size)
      }
    })
    for (const event of ['response', 'trailers'])
      this.stream.on(event, ({ 'grpc-status': code, 'grpc-message': details = '' }: IncomingHttpHeaders) => {
        if (code !== undefined) this.status = { code: Number(code), details: decodeURI(String(details)) }
      })
  }

  send(...all: readonly FeedRequest[]): void {
    this.stream.write(Buffer.concat(all.map(request => framed(requests.encode(request)))))
  }

  get events(): Event[] {
    return this.responses.flatMap(({ events }) => events)
  }
  /** The rows with changes. */
  get rows(): Row[] {
    return this.events
      .flatMap(({ entries }) => entries?.entries ?? [])
      .filter(({ type }) => type !== LogType.INITIALIZED)
  }
  get errors(): Event[] {
    return this.events.filter(({ error }) => error !== undefined)
  }
  get batches(): NonNullable<ChangeDataEvent['resolvedTs']>[] {
    return this.responses.flatMap(({ resolvedTs }) => resolvedTs ?? [])
  }

  /** @throws Error if a subscription fails first */
  async untilResolved(ts: bigint): Promise<void> {
    await until(() => this.status !== undefined || this.errors.length > 0 || this.batches.some(batch => batch.ts >= ts))
    if (this.status !== undefined) throw new Error(`the call ended: ${this.status.details}`)
    if (this.errors.length > 0)
      throw new Error(`the subscription failed: ${Object.keys(this.errors[0]!.error!).join()}`)
  }

  async untilEnded(): Promise<NonNullable<FeedClient['status']>> {
    await until(() => this.status !== undefined)
    return this.status!
  }
}
