import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import t, { type Test } from 'tap'
import { freePorts } from '../../src/verify/free-ports.js'
import { disturbances, Relays, type Disturbance } from '../../src/verify/relays.js'

const sent = randomBytes(300_000)

/** @param draw  what the relay's random source always returns @returns what has arrived behind the relay when the connection is over */
async function through(t: Test, kind: Disturbance, draw: number): Promise<Buffer> {
  const [front, back] = (await freePorts(2)) as [number, number]
  const address = `127.0.0.1:${front}`
  const server = createServer().listen(back, '127.0.0.1')
  await once(server, 'listening')
  const relays = new Relays()
  await relays.open(address, `127.0.0.1:${back}`)
  relays.disturb({ address, nodeId: 1 }, kind, () => draw)
  const caller = connect(front, '127.0.0.1').on('error', () => {})
  const [callee] = (await once(server, 'connection')) as [Socket]
  const pieces: Buffer[] = []
  caller.end(sent)
  await new Promise(resolve =>
    callee
      .on('data', (bytes: Buffer) => pieces.push(bytes))
      .on('error', () => {})
      .on('close', resolve),
  )
  t.same([relays.heal(), relays.heal()], [true, false], 'it bit')
  caller.destroy()
  relays.close()
  server.close()
  return Buffer.concat(pieces)
}

t.test('what a relay holds up or cuts in pieces arrives whole and in order', async t => {
  for (const kind of disturbances) t.ok(sent.equals(await through(t, kind, 0.02)), kind)
})

t.test('of a connection that a relay breaks, a beginning arrives and nothing else', async t => {
  t.equal((await through(t, 'loss', 0.005)).length, 0)
  const half = await through(t, 'half-frames', 0.005)
  t.ok(half.length > 0 && half.length < sent.length && half.equals(sent.subarray(0, half.length)))
})
