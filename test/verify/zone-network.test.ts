import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import t, { type Test } from 'tap'
import { portOf } from '../../src/runtime/network/advertise.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { ZoneLink } from '../../src/verify/zones/zone-link.js'
import { ZoneNetwork } from '../../src/verify/zones/zone-network.js'

/** A link of 8 Mbit/s (1,000 bytes per ms) and 70 ms in virtual time. `send` returns the arrival time of its last byte so far. */
function virtualLink(): { link: ZoneLink; runUntil(ms: number): void; send(size: number): { atMs: number } } {
  let nowMs = 0
  let next: { atMs: number; run: () => void } | undefined
  const link = new ZoneLink({
    nowMs: () => nowMs,
    setTimer: (delayMs, run) => {
      next = { atMs: nowMs + delayMs + 1e-6, run }
      return {
        cancel: () => {
          next = undefined
        },
      }
    },
  })
  link.shape = { rttMs: 70 }
  const runUntil = (endMs: number): void => {
    for (let due = next; due !== undefined && due.atMs <= endMs; due = next) {
      ;[nowMs, next] = [due.atMs, undefined]
      due.run()
    }
    nowMs = endMs
  }
  const send = (total: number): { atMs: number } => {
    const arrival = { atMs: NaN }
    let left = total
    link.offer({
      take: bytesMax => {
        const size = Math.min(left, bytesMax)
        left -= size
        return size === 0
          ? undefined
          : {
              size,
              deliver: () => {
                arrival.atMs = Math.round(nowMs)
              },
            }
      },
    })
    return arrival
  }
  return { link, runUntil, send }
}

t.test('a link that drops packets delivers nothing, and then everything', async t => {
  const { link, runUntil, send } = virtualLink()
  const early = send(1_000)
  runUntil(10)
  link.isDropping = true
  const late = send(1_000)
  runUntil(1_010)
  t.equal(link.bytes, 0)
  link.isDropping = false
  runUntil(2_000)
  t.same([early.atMs, late.atMs], [1_035, 1_045])
})

/** An echo server in zone a and another in zone b. */
async function echoes(t: Test): Promise<{ network: ZoneNetwork; a: string; b: string; accepted: Socket[] }> {
  const accepted: Socket[] = []
  const server = createServer(socket => accepted.push(socket.on('error', () => {}).pipe(socket))).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const network = new ZoneNetwork(['a', 'b', 'c'])
  const [a, b] = (await freePorts(2)).map(port => `127.0.0.1:${port}`) as [string, string]
  for (const [zone, address] of [
    ['a', a],
    ['b', b],
  ] as const) {
    await network.open(zone, address, `127.0.0.1:${(server.address() as AddressInfo).port}`)
  }
  t.teardown(() => {
    network.close()
    server.close()
  })
  return { network, a, b, accepted }
}

const echo = async (address: string, bytes: Buffer): Promise<Buffer> =>
  Buffer.concat((await connect(portOf(address), '127.0.0.1').end(bytes).toArray()) as Buffer[])

t.test('data crosses zones whole, after a handshake, and is counted by direction', async t => {
  const { network, a } = await echoes(t)
  network.shape('a', 'c', { rttMs: 20 })
  const sent = randomBytes(6_000_000)
  const startMs = performance.now()
  t.ok(sent.equals(await echo(network.addressFrom('c', a), sent)))
  t.ok(performance.now() - startMs >= 40)
  t.ok(sent.equals(await echo(a, sent)), 'this process is outside the network')
  t.same([network.bytes('c', 'a'), network.bytes('a', 'c'), network.bytes('b', 'a')], [sent.length, sent.length, 0])
  t.throws(() => network.bytes('a', 'x'), /the zones are a, b, c/)
})

t.test('while one direction drops packets no connection opens, and an abandoned one never arrives', async t => {
  const { network, a, accepted } = await echoes(t)
  network.drop('a', 'b')
  const waiting = echo(network.addressFrom('b', a), Buffer.alloc(0))
  t.equal((await waiting).length, 0, 'a caller that ends before the handshake has given up')
  const patient = connect(portOf(network.addressFrom('b', a)), '127.0.0.1')
  patient.write('late')
  t.equal(String(await echo(network.addressFrom('c', a), Buffer.from('c'))), 'c')
  t.same([accepted.length, network.bytes('b', 'a')], [1, 0])
  network.heal()
  t.equal(String((await once(patient, 'data'))[0]), 'late')
  t.equal(accepted.length, 2)
  patient.destroy()
})

t.test('another program is in the zone where it was placed, or else in the zone that it dialled first', async t => {
  const { network, a, b } = await echoes(t)
  const script = 'read -r _; for port in "$@"; do exec 3<>/dev/tcp/127.0.0.1/$port; echo 1234 >&3; read -r _ <&3; done'
  for (const zone of ['c', undefined]) {
    const child = spawn('bash', ['-c', script, 'bash', String(portOf(b)), String(portOf(a))], {
      stdio: ['pipe', 'ignore', 'inherit'],
    })
    if (zone !== undefined) network.place(child.pid!, zone)
    child.stdin.end('\n')
    await waitFor('the program exits', patienceMs, () => child.exitCode ?? undefined)
  }
  t.same(
    [network.bytes('c', 'b'), network.bytes('c', 'a'), network.bytes('b', 'b'), network.bytes('b', 'a')],
    [5, 5, 10, 5],
    'within a zone, the request and its echo use one link',
  )
})
