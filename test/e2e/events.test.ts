/** What a plain store reports about itself. test/dashboard/history.browser.test.ts has the events of a node and of PD. */
import { execFileSync } from 'node:child_process'
import { packageRoot } from '#package'
import t from 'tap'
import { repeat } from '../../bench/dashboard/browser.js'
import { storeEventOf } from '../../src/health/events/log-events.js'
import { karst, karstUntil } from '../cli/kit.js'
import { NodeCluster } from './node-kit.js'

t.test('a store reports the error that stopped it when it starts again', async t => {
  const cluster = await NodeCluster.start(t, ['--set', 'replication.max-replicas=1'])
  const pd = ['--pd', cluster.pdAddress]
  const flags = ['store', ...pd, '--data-dir', 's', '--addr', '127.0.0.1:0', '--status-addr', '127.0.0.1:0']
  const store = cluster.serve([...flags, '--failpoint', 'store.before-apply=20*throw'])
  await store.line
  repeat(t, 10, () => cluster.connection.client.raw.put('key', 'value', { timeoutMs: 1_000 }))
  t.equal((await store.ended).code, 70)
  await cluster.serve(flags).line
  const crash = /store-crashed +store \d+ did not stop cleanly: a bug: Error: failpoint \S+\n.*store-restarted/
  t.match((await karstUntil(['ctl', 'events', '--kind', 'store', ...pd], ({ out }) => crash.test(out))).out, crash)
})

t.test('karst cluster can add an event with its author, and may repeat that', async t => {
  const cluster = await NodeCluster.start(t, [])
  const events = ['ctl', 'events', '--pd', cluster.pdAddress]
  const event = {
    id: 7,
    atMs: Date.now(),
    level: 'info',
    kind: 'config-pd',
    storeId: 0,
    node: 'db',
    text: 'x = 1',
    by: 'alice@laptop',
  }
  for (let round = 0; round < 2; round++)
    t.match(await karst([...events, `--record=${JSON.stringify([event])}`]), { code: 0 })
  t.match(await karst([...events, '--record=[{"id":8}]']), { code: 2, err: /a JSON list of events/ })
  t.match(
    (await karst([...events, '--kind', 'config'])).out,
    /^time .*\n.* config-pd +db +x = 1, by alice@laptop\n(!.*\n)?$/,
  )
})

t.test("a store's damage and repairs are events, without the reason, which may quote a key", async t => {
  const kinds = {
    'peer.damaged': 'disk-damage',
    'peer.lost': 'disk-damage',
    'store.file-damaged': 'disk-damage',
    'store.file-dropped': 'repair-file',
    'store.disk-hangs': 'disk-hung',
    'region.inconsistent': 'regions-inconsistent',
    'region.salvage': 'repair-unsafe',
    'backup.failed': 'backup-failed',
  }
  const fields = { region: 7, store: 2, file: '000012.sst', seconds: 5, action: 'drop', reason: 'key 6b6579' }
  for (const [event, kind] of Object.entries(kinds)) {
    const draft = storeEventOf(event, fields)
    t.same([draft?.kind, /6b6579|undefined/.test(draft?.text ?? '')], [kind, false], event)
    const logged = ['-rlF', '--exclude-dir=events', '-e', `, '${event}'`, '-e', `log: ['${event}'`, 'src']
    t.doesNotThrow(() => execFileSync('grep', logged, { cwd: packageRoot }), 'which a store logs')
  }
  t.equal(storeEventOf('store.ready', fields), undefined)
})
