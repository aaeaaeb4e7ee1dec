import { Client, credentials, type ClientDuplexStream, type ServiceError } from '@grpc/grpc-js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'

const same = (bytes: Buffer): Buffer => bytes

/** A client of TiKV that nobody wrote but we: calls by their names. */
export class GrpcClient<
  Service extends { readonly [Name in keyof Service]: { readonly request: unknown; readonly response: unknown } },
> {
  readonly #client: Client
  readonly #service: string

  constructor(address: string, service: string, responseBytesMax = 4 << 20) {
    this.#client = new Client(address.replace('http://', ''), credentials.createInsecure(), {
      'grpc.max_receive_message_length': responseBytesMax,
    })
    this.#service = service
  }

  #method(name: string): ReturnType<typeof methodsOf>[number] {
    const method = methodsOf(this.#service).find(one => one.name === name)
    if (method === undefined) throw new Error(`no call ${name}`)
    return method
  }

  call<Name extends keyof Service & string>(
    name: Name,
    request: Sent<Service[Name]['request']>,
  ): Promise<Service[Name]['response']> {
    const { path, request: asked, response } = this.#method(name)
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        path,
        same,
        same,
        asked.encode(request as Sent<unknown>),
        (error: ServiceError | null, bytes?: Buffer) => {
          if (error !== null) reject(error)
          else resolve(response.decode(bytes ?? new Uint8Array()) as Service[Name]['response'])
        },
      )
    })
  }

  /** Bytes in both directions. */
  stream(name: keyof Service & string): ClientDuplexStream<Buffer, Buffer> {
    return this.#client.makeBidiStreamRequest(this.#method(name).path, same, same)
  }

  close(): void {
    this.#client.close()
  }
}

/** So many answers of a stream, decoded. */
export async function answersOf<Message>(
  stream: ClientDuplexStream<Buffer, Buffer>,
  type: string,
  count: number,
): Promise<Message[]> {
  const codec = codecOf<Message>(type)
  const found: Message[] = []
  for await (const bytes of stream) {
    found.push(codec.decode(bytes as Buffer))
    if (found.length === count) break
  }
  return found
}
