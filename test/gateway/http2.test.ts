/** The addon's HTTP/2 server: flow control, limits, the path that TLS takes, and the end of a thread. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import * as http2 from 'node:http2'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import * as tls from 'node:tls'
import { Worker } from 'node:worker_threads'
import t, { type Test } from 'tap'
import { Http2Connection } from '../../src/gateway/grpc/http2-connection.js'
import { packFields, WriteFlag, type Fields, type Http2Stream } from '../../src/gateway/grpc/http2-stream.js'
import { RawGrpc, until } from './raw-grpc.js'

const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0', 'latin1')

function frame(type: number, flags: number, stream: number, payload: Uint8Array): Buffer {
  const head = Buffer.of(0, 0, 0, type, flags, 0, 0, 0, 0)
  head.writeUIntBE(payload.length, 0, 3)
  head.writeUInt32BE(stream, 5)
  return Buffer.concat([head, payload])
}

/** TLS with a pre-shared key, which needs no certificate and therefore no openssl. */
const psk = Buffer.alloc(32, 1)
const pskOptions = { ciphers: 'PSK+HIGH', checkServerIdentity: () => undefined }

/** Echoes each request's body. With the field `paused`, it reads nothing until the test resumes the stream. */
async function start(t: Test, isRelayed: boolean, hasTls = false) {
  const seen = {
    streams: [] as Http2Stream[],
    fields: [] as Fields[],
    sockets: [] as Socket[],
    bytes: 0,
    closedStreams: 0,
    closed: 0,
  }
  const onRequest = (stream: Http2Stream, fields: Fields): void => {
    seen.streams.push(stream)
    seen.fields.push(fields)
    stream.respond(packFields({ ':status': 200 }))
    stream.setPaused(fields.has('paused'))
    stream.listener = {
      onData: chunk => {
        seen.bytes += chunk.length
        stream.write(chunk, 0)
      },
      onEnd: () => {
        stream.end(packFields({ result: 'done' }))
      },
      onWritten: () => {},
      onClose: () => {
        seen.closedStreams++
      },
      isStalledSince: () => false,
      finish: () => {},
    }
  }
  const accept = (socket: Socket): void => {
    seen.sockets.push(socket)
    // The bytes of an encrypted socket pass through JavaScript.
    new Http2Connection(isRelayed ? Object.assign(socket, { encrypted: true }) : socket, {
      onRequest,
      onClose: () => {
        seen.closed++
      },
    })
  }
  const listener = hasTls ? tls.createServer({ ...pskOptions, pskCallback: () => psk }, accept) : createServer(accept)
  listener.listen(0, '127.0.0.1')
  await once(listener, 'listening')
  t.teardown(() => {
    listener.close()
    for (const socket of seen.sockets) socket.destroy()
  })
  const { port } = listener.address() as AddressInfo
  const raw = (): Socket => connect(port, '127.0.0.1').on('error', () => {})
  return { seen, port, raw, client: () => new RawGrpc(t, `127.0.0.1:${port}`) }
}

async function echo(client: RawGrpc, body: Buffer, headers = {}): Promise<Buffer> {
  return Buffer.concat((await client.open('/echo', headers).end(body).toArray()) as Buffer[])
}

const closed = (socket: { once(event: 'close', run: () => void): unknown }): Promise<void> =>
  new Promise(resolve => {
    socket.once('close', resolve)
  })
const patterned = (bytes: number): Buffer => Buffer.alloc(bytes, 'a pattern whose length is a prime: 37')

for (const isRelayed of [false, true]) {
  t.test(isRelayed ? 'through the socket object' : 'on the descriptor', async t => {
    t.test('concurrent bodies of many windows arrive whole and in order', async t => {
      const client = (await start(t, isRelayed)).client()
      const bodies = [0, 1, 16_384, 65_536, 5_000_001].map(patterned)
      const echoed = await Promise.all(bodies.map(body => echo(client, body)))
      t.same(
        echoed.map((body, at) => body.equals(bodies[at]!)),
        bodies.map(() => true),
      )
    })

    t.test('small frames that arrive together are joined within their stream, up to the size of one frame', async t => {
      const { seen, raw } = await start(t, isRelayed)
      const socket = raw().resume()
      const request = (stream: number): Buffer => frame(1, 4, stream, Buffer.of(0x83, 0x86, 0x84, 0x01, 1, 0x61))
      socket.write(Buffer.concat([preface, request(1), request(3)]))
      await until(() => seen.streams.length === 2)
      const chunks = seen.streams.map(({ listener }) => {
        const own: Buffer[] = []
        listener!.onData = chunk => own.push(chunk)
        return own
      })
      let streamedBytes = 0
      seen.sockets[0]!.on('data', (chunk: Buffer) => (streamedBytes += chunk.length))
      const pieces = Array.from({ length: 600 }, (_, at) => ({
        stream: at < 400 || at % 5 < 2 ? 0 : 1,
        bytes: Buffer.alloc(1 + (at % 101), at),
      }))
      socket.write(Buffer.concat(pieces.map(({ stream, bytes }) => frame(0, 0, 2 * stream + 1, bytes))))
      const expected = [0, 1].map(own =>
        Buffer.concat(pieces.filter(({ stream }) => stream === own).map(({ bytes }) => bytes)),
      )
      await until(() => Buffer.concat(chunks.flat()).length >= Buffer.concat(expected).length)
      t.same(
        chunks.map((own, at) => Buffer.concat(own).equals(expected[at]!)),
        [true, true],
      )
      t.ok(chunks.flat().length < 200, `${chunks.flat().length} chunks`)
      t.ok(chunks.flat().every(({ length }) => length <= 16_384))
      t.equal(streamedBytes, 0, "the reads bypass the socket's stream")
    })

    t.test('a paused stream holds one window and does not delay the others', async t => {
      const { seen, client: open } = await start(t, isRelayed)
      const client = open()
      const body = patterned(4 << 20)
      const slow = echo(client, body, { paused: 'yes' })
      await until(() => client.session.socket.bytesWritten > 1 << 20)
      for (let round = 0; round < 20; round++) await echo(client, Buffer.of(round))
      t.equal(seen.bytes, 20)
      t.ok(
        client.session.socket.bytesWritten < 1.1 * 2 ** 20,
        `the client sent ${client.session.socket.bytesWritten} bytes`,
      )
      seen.streams[0]!.setPaused(false)
      t.ok((await slow).equals(body))
    })

    t.test('a client that stops reading its socket gets everything later', async t => {
      const { seen, raw } = await start(t, isRelayed)
      const socket = raw().pause()
      const window = Buffer.of(0, 4, 0x40, 0, 0, 0)
      const increment = Buffer.of(0x40, 0, 0, 0)
      // HPACK: POST, http, /, and the authority "a".
      const request = frame(1, 4, 1, Buffer.of(0x83, 0x86, 0x84, 0x01, 1, 0x61))
      socket.write(Buffer.concat([preface, frame(4, 0, 0, window), frame(8, 0, 0, increment), request]))
      await until(() => seen.streams.length === 1)
      const stream = seen.streams[0]!
      let isWritten = false
      stream.listener!.onWritten = () => {
        isWritten = true
      }
      t.ok(stream.write(patterned(48 << 20), 2), 'the write is queued')
      await new Promise(resolve => {
        setTimeout(resolve, 50)
      })
      t.notOk(isWritten)
      socket.resume()
      await until(() => isWritten && socket.bytesRead > 48 << 20)
      socket.destroy()
      await until(() => seen.closedStreams === 1 && seen.closed === 1)
    })

    t.test('repeated fields are joined, and a request with over 64 KiB of fields is reset alone', async t => {
      const { seen, client: open } = await start(t, isRelayed)
      const client = open()
      // The compressed block is small, because the field is indexed after its first use.
      await closed(
        client
          .open('/echo', { many: Array.from({ length: 40 }, () => 'x'.repeat(2_000)) })
          .end()
          .resume(),
      )
      t.equal(seen.streams.length, 0)
      await echo(open(), Buffer.of(1), { colour: ['red', 'green'] })
      t.equal(seen.fields[0]!.get('colour'), 'red, green')
    })

    t.test('bytes that are not HTTP/2 close their connection only', async t => {
      const { seen, raw, client: open } = await start(t, isRelayed)
      const client = open()
      const cases = [
        Buffer.from('PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n'),
        Buffer.concat([preface, frame(1, 4, 1, Buffer.alloc(20, 0xff))]),
        Buffer.concat([preface, frame(0, 0, 0, Buffer.of(1))]),
        Buffer.concat([preface, Buffer.alloc(100, 0xff)]),
      ]
      for (const bytes of cases) {
        const socket = raw().resume()
        socket.write(bytes)
        await closed(socket)
      }
      await until(() => seen.closed === cases.length)
      t.equal(seen.sockets.filter(socket => !socket.destroyed).length, 1)
      t.same(await echo(client, Buffer.of(7)), Buffer.of(7))
    })

    t.test('a connection outlives 5,000 quick cancellations', async t => {
      const { seen, raw } = await start(t, isRelayed)
      const request = (stream: number): Buffer => frame(1, 4, stream, Buffer.of(0x83, 0x86, 0x84, 0x01, 1, 0x61))
      const cancelled = Array.from({ length: 5_000 }, (_, at) => [
        request(2 * at + 1),
        frame(3, 0, 2 * at + 1, Buffer.of(0, 0, 0, 8)),
      ])
      raw()
        .resume()
        .write(Buffer.concat([preface, ...cancelled.flat(), request(10_001)]))
      await until(() => seen.streams.length === 5_001 || seen.closed > 0)
      t.same([seen.streams.length, seen.closedStreams, seen.closed], [5_001, 5_000, 0])
    })

    // gRPC for Go neither finishes nor resets a request whose response has ended, and some of its frames are still on their way.
    t.test('a connection outlives 3,000 requests that are refused before they have ended', async t => {
      const { seen, raw } = await start(t, isRelayed)
      const socket = raw().resume()
      socket.write(Buffer.concat([preface, frame(4, 1, 0, Buffer.of())]))
      for (let sent = 0; sent < 3_000 && seen.closed === 0; sent += 500) {
        const ids = Array.from({ length: 500 }, (_, at) => 2 * (sent + at) + 1)
        socket.write(Buffer.concat(ids.map(id => frame(1, 4, id, Buffer.of(0x83, 0x86, 0x84, 0x01, 1, 0x61)))))
        await until(() => seen.streams.length === sent + 500 || seen.closed > 0)
        const before = socket.bytesRead
        for (const stream of seen.streams.slice(sent)) stream.end(packFields({ result: 'refused' }))
        await until(() => socket.bytesRead > before || seen.closed > 0)
        socket.write(Buffer.concat(ids.flatMap(id => Array<Buffer>(4).fill(frame(0, 0, id, Buffer.of(1))))))
      }
      await until(() => seen.closedStreams === 3_000 || seen.closed > 0)
      t.same([seen.closedStreams, seen.closed], [3_000, 0])
    })

    t.test('the uploads of a connection do not share one window', async t => {
      const client = (await start(t, isRelayed)).client()
      await echo(client, Buffer.of())
      t.ok(client.session.state.remoteWindowSize! >= 8 * client.session.remoteSettings.initialWindowSize!)
    })

    t.test('destroying the socket closes the connection and its streams', async t => {
      const { seen, client: open } = await start(t, isRelayed)
      const client = open()
      client.open('/echo').resume()
      await until(() => seen.streams.length === 1)
      seen.sockets[0]!.destroy()
      await closed(client.session)
      await until(() => seen.closed === 1)
      t.same([seen.closedStreams, seen.streams[0]!.write(Buffer.of(1), 0)], [1, false])
    })
  })
}

t.test('an immediate response reaches the socket object in the iteration that read its request', async t => {
  const { seen, raw } = await start(t, true)
  const socket = raw().resume()
  const request = frame(1, 4, 1, Buffer.of(0x83, 0x86, 0x84, 0x01, 1, 0x61))
  socket.write(Buffer.concat([preface, request, frame(0, 0, 1, Buffer.from('first'))]))
  let received = ''
  socket.on('data', (chunk: Buffer) => (received += chunk.toString('latin1')))
  await until(() => received.includes('first'))
  const stream = seen.streams[0]!
  const served = seen.sockets[0]!
  const before = served.bytesWritten
  const written = await new Promise<number>(resolve => {
    stream.listener!.onData = chunk => {
      stream.write(chunk, WriteFlag.now)
      setImmediate(() => resolve(served.bytesWritten - before))
    }
    socket.write(frame(0, 0, 1, Buffer.alloc(1_000)))
  })
  t.equal(written, frame(0, 0, 1, Buffer.alloc(1_000)).length)
})

t.test('TLS connections that share the read buffer each get their own bytes back', async t => {
  const { seen, port } = await start(t, false, true)
  const createConnection = (): Socket =>
    tls.connect({ ...pskOptions, host: '127.0.0.1', port, pskCallback: () => ({ psk, identity: 'test' }) })
  const sessions = [0, 1, 2, 3].map(() => http2.connect(`http://127.0.0.1:${port}`, { createConnection }))
  await Promise.all(sessions.map(session => once(session, 'remoteSettings')))
  let streamedBytes = 0
  for (const socket of seen.sockets) socket.on('data', (chunk: Buffer) => (streamedBytes += chunk.length))
  const areEqual = await Promise.all(
    sessions.flatMap(session =>
      [1, 16_385, 1_500_001].map(async size => {
        const body = randomBytes(size)
        const chunks = (await session.request({ ':method': 'POST' }).end(body).toArray()) as Buffer[]
        return Buffer.concat(chunks).equals(body)
      }),
    ),
  )
  t.same(areEqual, Array<boolean>(12).fill(true))
  t.equal(streamedBytes, 0, "the reads bypass the socket's stream")
  for (const session of sessions) session.close()
  await until(() => seen.closed === sessions.length)
})

t.test('a thread that ends closes its connections', async t => {
  const module = new URL('../../src/gateway/grpc/http2-connection.js', import.meta.url).href
  const worker = new Worker(
    `
    const { parentPort } = require('node:worker_threads')
    import(${JSON.stringify(module)}).then(({ Http2Connection }) => {
      const listener = require('node:net').createServer(socket => new Http2Connection(socket, { onRequest() {}, onClose() {} }))
      listener.listen(0, '127.0.0.1', () => parentPort.postMessage(listener.address().port))
    })`,
    { eval: true },
  )
  const [port] = (await once(worker, 'message')) as [number]
  const { session } = new RawGrpc(t, `127.0.0.1:${port}`)
  await once(session, 'remoteSettings')
  const [code] = await Promise.all([worker.terminate(), closed(session)])
  t.equal(code, 1)
})
