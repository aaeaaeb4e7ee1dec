/** Real nodes under a service manager that is a real datagram socket: ready when they serve, silent when they hang, deaf to no signal. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import type { Connection } from '../../src/client/connect/connection.js'
import { connectTo, leaderNode, waitCaughtUp } from '../../src/verify/cluster-access.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { sleep, waitFor } from '../../src/verify/waiting.js'
import { folder, patientElections, serve } from '../cli/kit.js'
import { buildShim } from '../../bench/harness/fault-io.js'
import { listenNotify, type NotifySocket } from '../runtime/notify-socket.js'
import { operationMsMax, patientStops, readyMsMax, startLoad, startProcesses } from './kit.js'
import { rounds } from '../long.js'

const watchMs = 2_000
/** So many beats are more than the watchdog's time. */
const watchBeats = 5

interface Host {
  readonly pd: NotifySocket
  readonly store: NotifySocket
  readonly text: { readonly err: string }
  readonly connection: Connection
  /** Switches of the store's disk. */
  control(text: string): void
}

/** A store that is watched, started before its PD. */
async function startHost(t: Test, flags: readonly string[] = []): Promise<Host> {
  const dir = folder(t)
  const shim = buildShim(dir)
  const [pdPort = 0, peerPort = 0] = await freePorts(2)
  const pdAddress = `127.0.0.1:${pdPort}`
  const pd = await listenNotify(t, `@karst-pd-${process.pid}-${pdPort}`)
  const store = await listenNotify(t, join(dir, 'store.notify'))
  const env = (socket: NotifySocket): NodeJS.ProcessEnv => ({
    ...process.env,
    HOME: dir,
    NOTIFY_SOCKET: socket.address,
    WATCHDOG_USEC: String(watchMs * 1_000),
  })
  const control = join(dir, 'control')
  const service = serve(
    t,
    [
      'store',
      '--addr',
      '127.0.0.1:0',
      '--status-addr',
      '',
      '--pd',
      pdAddress,
      '--data-dir',
      join(dir, 'store'),
      ...flags,
    ],
    {
      env: {
        ...env(store),
        LD_PRELOAD: shim,
        KARST_SHIM_PATH: join(dir, 'store', 'raft'),
        KARST_SHIM_CONTROL: control,
      },
    },
  )
  await store.heard(/STATUS=registering with PD at/)
  await store.heard(/EXTEND_TIMEOUT_USEC/, 3)
  t.notMatch(store.messages.join('\n'), /READY/, 'not without PD')
  serve(
    t,
    [
      'pd',
      '--client-urls',
      `http://${pdAddress}`,
      '--peer-urls',
      `http://127.0.0.1:${peerPort}`,
      '--data-dir',
      join(dir, 'pd'),
    ],
    { env: env(pd) },
  )
  await pd.heard(/READY=1\nSTATUS=PD leader at/)
  await store.heard(/READY=1\nSTATUS=store 1 serves at/)
  const connection = connectTo([pdAddress], operationMsMax)
  t.teardown(() => {
    // What hangs is not asked to end in order.
    service.signal('SIGKILL')
    connection.close()
  })
  await connection.client.raw.put('served', 'yes')
  return {
    pd,
    store,
    text: service.text,
    connection,
    control: text => {
      writeFileSync(control, text)
    },
  }
}

/** Nothing of the store while PD is heard for longer than a watchdog waits. Its last words may be a while on their way. */
async function isSilent(t: Test, { pd, store }: Host): Promise<void> {
  let heard = ''
  for (let tries = 0; tries < 5; tries++) {
    const from = store.messages.length
    await pd.heard(/WATCHDOG=1/, watchBeats, pd.messages.length)
    heard = store.messages.slice(from).join('\n')
    if (!heard.includes('WATCHDOG')) break
  }
  t.notMatch(heard, /WATCHDOG/, 'silent')
}

t.test(
  'a store is ready when it serves; idle, it feeds the watchdog; a disk that hangs under its log silences it',
  async t => {
    const host = await startHost(t)
    await host.store.heard(/WATCHDOG=1/, watchBeats, host.store.messages.length)
    host.control('syncDelayMs 3600000')
    host.connection.client.raw.put('hangs', 'yes').catch(() => {})
    await host.store.heard(/STATUS=the disk of the raft log has not responded/)
    await isSilent(t, host)
  },
)

t.test('a loop that hangs silences the watchdog', async t => {
  const host = await startHost(t, ['--failpoint', 'store.durable=200*sleep:3600000'])
  await host.store.heard(/WATCHDOG=1/, 2, host.store.messages.length)
  const isHanging = (): boolean => host.text.err.includes('failpoint store.durable: sleep')
  while (!isHanging())
    await Promise.race([host.connection.client.raw.put('hangs', 'yes').catch(() => {}), sleep(1_000)])
  await isSilent(t, host)
})

t.test('HUP and a stop under load: no client notices', async t => {
  const dir = folder(t)
  const file = join(dir, 'karst.toml')
  writeFileSync(file, '')
  const socket = await listenNotify(t, join(dir, 'notify'))
  const flags = ['--config', file, ...patientElections, ...patientStops]
  const running = await startProcesses(t, { flags, environment: { NOTIFY_SOCKET: socket.address } })
  const { cluster, connection } = running
  await socket.heard(/READY=1/, 4)
  const load = startLoad(t, running, 'hup/', 16)
  await load.goesOn()
  writeFileSync(file, 'log.level = "debug"\nraftstore.raft-heartbeat-ticks = 3\n')
  for (let round = 1; round <= rounds(2, 5); round++) {
    for (const node of cluster.nodes) node.child?.kill('SIGHUP')
    await socket.heard(/RELOADING=1\nMONOTONIC_USEC=/, round * 4)
    await load.goesOn()
  }
  const leader = await waitFor('a leader', readyMsMax, () => leaderNode(cluster, connection, 'hup/0'))
  t.match(
    readFileSync(cluster.logPath(leader), 'utf8'),
    /node\.reloaded changed=log\.level waitsForRestart=raftstore\.raft-heartbeat-ticks/,
  )
  t.equal(await cluster.stop(leader), 0)
  await socket.heard(/STOPPING=1\n/)
  await load.goesOn()
  cluster.launch(leader)
  await waitCaughtUp(cluster, connection, readyMsMax)
  await load.stop()
  const { acknowledged, refused, unknown, failures } = load.survival
  t.same([refused.length, unknown, failures], [0, 0, []], `of ${acknowledged.length} writes none failed`)
  t.same((await load.survival.check(connection.client)).slice(0, 3), [])
})
