/** A KMS on loopback: a small imitation, or moto if KARST_TEST_MOTO names its `moto_server` program. */
import { spawn } from 'node:child_process'
import { randomBytes, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect, createServer as createRelay, type AddressInfo, type Socket } from 'node:net'
import { freePorts } from '../../../src/verify/free-ports.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'

export interface Kms {
  readonly endpoint: string
  /** While it is true, connections are reset. */
  isDown: boolean
  /** That of the last request. */
  accessKey: string
  close(): void
}

type Fields = Readonly<Record<string, string>>

async function startImitation(): Promise<{ port: number; close: () => void }> {
  const enabled = new Map<string, boolean>()
  const aliases = new Map<string, string>()
  const respond = (action: string, fields: Fields): object => {
    const { KeyId: given = '', CiphertextBlob = '', AliasName = '', TargetKeyId = '' } = fields
    const KeyId = aliases.get(given) ?? given
    if (action.endsWith('Alias')) return aliases.set(AliasName, TargetKeyId) && {}
    if (action === 'CreateKey') {
      const id = randomUUID()
      enabled.set(id, true)
      return { KeyMetadata: { KeyId: id } }
    }
    if (!enabled.has(KeyId)) return { __type: 'NotFoundException' }
    if (action.endsWith('ableKey')) return enabled.set(KeyId, action === 'EnableKey') && {}
    if (enabled.get(KeyId) === false) return { __type: 'DisabledException' }
    const fresh = randomBytes(32).toString('base64')
    if (action === 'GenerateDataKey') return { Plaintext: fresh, CiphertextBlob: btoa(`${KeyId} ${fresh}`) }
    const [owner, Plaintext] = atob(CiphertextBlob).split(' ')
    return owner === KeyId ? { Plaintext, KeyId } : { __type: 'IncorrectKeyException' }
  }
  const server = createServer((request, response) => {
    void request.toArray().then(chunks => {
      const body = respond(
        String(request.headers['x-amz-target']).split('.')[1]!,
        JSON.parse(chunks.join('')) as Fields,
      )
      response
        .writeHead('__type' in body ? 400 : 200, { 'content-type': 'application/x-amz-json-1.1' })
        .end(JSON.stringify(body))
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return { port: (server.address() as AddressInfo).port, close: () => void server.close() }
}

async function startMoto(program: string): Promise<{ port: number; close: () => void }> {
  const port = (await freePorts(1))[0]!
  const child = spawn(program, ['-H', '127.0.0.1', '-p', String(port)], { stdio: 'ignore' })
  process.on('exit', () => child.kill())
  await waitFor('moto', patienceMs, () => fetch(`http://127.0.0.1:${port}/moto-api/`).then(() => true))
  return { port, close: () => void child.kill() }
}

export async function startKms(): Promise<Kms> {
  const moto = process.env['KARST_TEST_MOTO']
  const server = await (moto === undefined ? startImitation() : startMoto(moto))
  const sockets = new Set<Socket>()
  const relay = createRelay(socket => {
    if (kms.isDown) return void socket.resetAndDestroy()
    const upstream = connect(server.port, '127.0.0.1')
    for (const one of [socket, upstream]) sockets.add(one.on('error', () => {}))
    socket.pipe(upstream).pipe(socket)
    socket.on(
      'data',
      (data: Buffer) => (kms.accessKey = /Credential=(\w+)/.exec(data.toString())?.[1] ?? kms.accessKey),
    )
  })
  await once(relay.listen(0, '127.0.0.1'), 'listening')
  const kms: Kms = {
    endpoint: `http://127.0.0.1:${(relay.address() as AddressInfo).port}`,
    isDown: false,
    accessKey: '',
    close: () => {
      for (const socket of sockets) socket.destroy()
      relay.close()
      server.close()
    },
  }
  return kms
}
