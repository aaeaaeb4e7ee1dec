/** Who may see the dashboard's data and press its buttons; the demo; `karst top`. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import t from 'tap'
import { playScenes } from '../../src/cli/playground/demo.js'
import { PlaygroundControl } from '../../src/cli/playground/playground-control.js'
import type { Overview } from '../../src/dashboard/api.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst, program, serve } from '../cli/kit.js'

function controlOf(count: number, story: string[]): PlaygroundControl {
  const control = new PlaygroundControl(['kill', 'slow', 'cut'])
  const stores = Array.from({ length: count }, (_, at) => {
    const note = async (what: string) => story.push(`${what} ${at + 1}`)
    return {
      storeId: at + 1,
      isUp: () => true,
      kill: () => note('kill'),
      restart: () => note('restart'),
      suffer: (fault: string) => void note(fault),
    }
  })
  control.cluster = {
    stores,
    connect: () => {
      throw new Error('no cluster')
    },
  }
  return control
}

t.test(
  'the demo: a load, a hot spot and faults in turn within three minutes; never a fault that would stop the cluster',
  async t => {
    const play = async (stores: number, before = async (_control: PlaygroundControl) => {}): Promise<string> => {
      const story: string[] = []
      const control = controlOf(stores, story)
      let second = 0
      await before(control)
      await playScenes(control, async ({ seconds, stress = 'load' }) => {
        story.push(`${stress} until ${(second += seconds)}`)
      })
      return story.join(', ')
    }
    t.equal(
      await play(3),
      'load until 20, hot reads until 60, kill 3, load until 85, restart 3, hot lock until 115, slow 2, load until 145, none 2, ' +
        'load until 180',
    )
    t.notMatch(await play(2), /kill|slow/)
    t.notMatch(await play(3, control => control.act({ action: 'cut', id: 1 })), /kill|slow/)
  },
)

t.test('a store has one fault at a time, and is started once however often that is asked', async t => {
  const story: string[] = []
  const control = controlOf(2, story)
  await t.rejects(control.act({ action: 'heal', id: 1 }), /has no fault/)
  await t.rejects(control.act({ action: 'pause', id: 1 }), /supports only these faults: kill, slow, cut/)
  await control.act({ action: 'kill', id: 1 })
  await t.rejects(control.act({ action: 'slow', id: 1 }), /heal it first/)
  await Promise.allSettled([control.act({ action: 'heal', id: 1 }), control.act({ action: 'heal', id: 1 })])
  t.same(story, ['kill 1', 'restart 1'])
})

t.test('an in-memory demo shows in top, refuses faults from remote clients, and stops on request', async t => {
  const demo = serve(t, ['playground', '--demo', '--in-memory', '--json', '--pd-port', '0'])
  const url = (await demo.line).dashboard as string
  const untilLoad = (overview: () => Promise<unknown>): Promise<unknown> =>
    waitFor(
      'load on the keys of the demo',
      patienceMs,
      async () =>
        ((await overview()) as Overview).hottest.find(one => one.start.text.startsWith('demo/') && one.reads > 0),
      500,
    )
  // Each run of top costs a process, so it starts when there is something to show.
  await untilLoad(async () => await (await fetch(`${url}dashboard/api/overview`)).json())
  await t.resolves(
    untilLoad(async () => JSON.parse((await karst(['top', '--json', '--status-addr', url])).out) as unknown),
  )
  const press = async (query: string, headers = {}): Promise<number> =>
    (await fetch(`${url}dashboard/api/playground?${query}`, { method: 'POST', headers })).status
  t.same(
    await Promise.all([
      press('action=kill&id=1', { origin: 'http://example.com' }),
      press('action=kill&id=1', { 'x-forwarded-for': '192.0.2.1' }),
      press('action=burn&id=1'),
      press('action=kill'),
      press('action=kill&id=999999'),
      press('action=split&id=999999'),
    ]),
    [403, 403, 400, 400, 409, 409],
  )

  // Python, which the build needs anyway, gives it a terminal.
  const top = spawn('python3', [
    '-c',
    'import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)',
    process.execPath,
    program,
    'top',
    '--interval',
    '100ms',
    '--status-addr',
    url,
  ])
  t.teardown(() => {
    top.kill()
  })
  let screens = ''
  top.stdout.on('data', (chunk: Buffer) => {
    screens += String(chunk)
  })
  await waitFor('a second screen', patienceMs, () => screens.split('STORES')[2])
  demo.signal('SIGTERM')
  t.match(await demo.ended, { code: 0 })
  await t.resolves(
    waitFor('top says that PD is gone', patienceMs, () => screens.includes('address to --status-addr') || undefined),
  )
  top.stdin.write('q')
  t.same(await once(top, 'close'), [0, null])
  t.match(screens, '\x1b[?25h\x1b[?1049l', 'the terminal is given back')
})

t.test('each PD member serves the data to loopback only, and none injects faults', async t => {
  const cluster = await startCluster({ stores: 1, pd: 3 })
  t.teardown(() => cluster.close())
  for (const address of cluster.pdStatusAddresses) {
    const api = `http://${address}/dashboard/api/`
    const members = await waitFor(
      'an overview',
      patienceMs,
      async () => ((await (await fetch(`${api}overview`)).json()) as Overview).members,
    )
    t.equal(members.length, 3)
    t.equal((await fetch(`${api}overview`, { headers: { 'x-forwarded-for': '192.0.2.1' } })).status, 401)
    t.equal((await fetch(`${api}playground?action=kill&id=1`, { method: 'POST' })).status, 405)
    t.equal((await fetch(`http://${address}/dashboard/..%2f..%2fpackage.json`)).status, 404)
  }
  t.match(await karst(['top', '--status-addr', cluster.stores[0]!.statusAddress]), {
    code: 1,
    err: /Pass the dashboard's address to --status-addr/,
  })
  t.match(await karst(['top', '--interval', 'soon']), { code: 2, err: /a duration such as/ })
})
