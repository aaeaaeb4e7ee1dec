import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { portOf } from '../../../src/runtime/network/advertise.js'
import { folder, karst, patientElections, program } from '../kit.js'

/** The nodes do not listen here, so it stands for a container's own address. */
const outside = '127.0.0.2'
const small = ['playground', '--stores', '1', '--pd-port', '0', '--set', 'server.graceful-shutdown-timeout=0']

interface Ready {
  readonly pd: readonly { readonly address: string; readonly statusAddress: string }[]
  readonly stores: readonly { readonly address: string; readonly statusAddress: string }[]
}

/** As through a published port, the Host header names loopback. */
function get(address: string, path: string, host = 'localhost'): Promise<string> {
  const socket = connect(portOf(address), outside)
  socket.write(`GET ${path} HTTP/1.1\r\nHost: ${host}\r\nConnection: close\r\n\r\n`)
  return text(socket)
}

for (const mode of [[], ['--in-memory']]) {
  t.test(`karst playground --expose ${mode.join()} serves clients and the dashboard on that address`, async t => {
    const args = [program, ...small, ...patientElections, ...mode, '--json', '--expose', outside]
    const playground = spawn(process.execPath, args, { cwd: folder(t), stdio: ['ignore', 'pipe', 'ignore'] })
    const exited = once(playground, 'exit')
    t.teardown(() => playground.kill('SIGKILL'))
    const [line] = (await once(createInterface({ input: playground.stdout }), 'line')) as [string]
    const { pd, stores } = JSON.parse(line) as Ready

    const pdFlag = ['--pd', `${outside}:${portOf(pd[0]!.address)}`]
    t.match(await karst(['kv', 'put', 'hello', 'world', '--timeout', '60s', ...pdFlag]), { code: 0 })
    t.match(await get(pd[0]!.statusAddress, '/dashboard/api/overview'), /^HTTP\/1.1 200/)
    t.match(
      await get(pd[0]!.statusAddress, '/dashboard/api/overview', 'example.org'),
      /^HTTP\/1.1 401/,
      'DNS rebinding',
    )
    t.match(await get(stores[0]!.statusAddress, '/ready', 'container'), /^HTTP\/1.1 200/, "the image's health check")

    const idle = connect(portOf(stores[0]!.address), outside).on('error', () => idle.destroy())
    await once(idle.resume(), 'connect')
    playground.kill('SIGTERM')
    t.same(await exited, [0, null], 'an open connection does not delay the stop')
  })
}

t.test('--expose refuses what it cannot serve', async t => {
  const refusal = (...flags: string[]) => karst([...small, '--in-memory', '--expose', ...flags])
  t.match(await refusal('somewhere'), { code: 2, err: /takes an IPv4 address/ })
  t.match(await refusal('192.0.2.1'), { code: 2, err: /Add --tls, or add --allow-plaintext/ })
  t.match(await refusal('192.0.2.1', '--tls', '--tidb'), { code: 2, err: /root needs no password/ })
  t.match(await refusal('--geo'), { code: 2, err: /cannot be used with/ })
  t.match(await refusal('127.0.0.1'), { code: 1, err: /cannot listen on 127\.0\.0\.1:\d+ \(EADDRINUSE\)/ })
})
