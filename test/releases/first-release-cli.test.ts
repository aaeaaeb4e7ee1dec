/** Behaviour of e87673d's command line that the surface test cannot see. */
import { cpSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startCluster } from '../../src/index.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { CliSession } from '../cli/cli-session.js'
import { runCli } from './nodes.js'
import { currentRoot } from './releases.js'

useSteadyClock()

const cli = new CliSession(currentRoot, folder(t))
t.teardown(() => cli.close())

t.test('sim --plant stops at the first failing seed and prints a replay line with the bug', async t => {
  const { code, out } = await cli.run(['sim', '--seeds', '300', '--level', 'raft', '--plant', 'P2,forgetful'])
  t.equal(code, 1)
  t.match(out, /^ {2}replay .* --seed \d+ .* --plant P2,forgetful$/m)
  t.match(out, /runs, 1 failed/)
})

t.test('sim --plant explains an unknown bug, and an installation without the bugs', async t => {
  const home = folder(t)
  t.match(await cli.run(['sim', '--plant', 'P2,P0']), {
    code: 2,
    err: /no injected bug is named "P0"; choose from .* P47/,
  })
  for (const path of ['bin', 'dist/src', 'package.json', 'scripts/install']) {
    cpSync(join(currentRoot, path), join(home, path), { recursive: true, filter: name => !name.endsWith('.map') })
  }
  symlinkSync(join(currentRoot, 'node_modules'), join(home, 'node_modules'))
  t.match(await runCli(home, home, ['sim', '--plant', 'P2']), {
    code: 2,
    err: /--plant needs test\/injected-bugs.* git checkout/,
  })
})

t.test('ctl region add-peer --json has the id of the new replica', async t => {
  const pdConfig = {
    'replication.max-replicas': 1,
    'schedule.replica-schedule-limit': 0,
    'schedule.region-schedule-limit': 0,
  }
  const cluster = await startCluster({ stores: 2, pdConfig, timeoutMs: patienceMs })
  t.teardown(() => cluster.close())
  const { pd } = cluster.connection()
  // Otherwise PD removes the surplus replica, perhaps before the test has seen it.
  await waitFor('PD to enable scheduling commands', patienceMs, () =>
    pd.changeScheduling({ action: 'pause', scheduler: 'all' }).then(
      () => true,
      () => undefined,
    ),
  )
  const { regionId, peers } = (await pd.getRegion(new Uint8Array(0)))!.region
  const { storeId } = cluster.stores.find(store => store.storeId !== peers[0]!.storeId)!
  const { out } = await cli.run([
    'ctl',
    'region',
    'add-peer',
    '--region',
    String(regionId),
    '--store',
    String(storeId),
    '--pd',
    cluster.pdAddresses.join(),
    '--json',
  ])
  const added = await waitFor('PD to list the new replica', patienceMs, async () =>
    (await pd.getRegionById(regionId))!.region.peers.find(peer => peer.storeId === storeId),
  )
  t.same(JSON.parse(out), { ok: true, kind: 'addLearner', region: regionId, store: storeId, peer: added.peerId })
})
