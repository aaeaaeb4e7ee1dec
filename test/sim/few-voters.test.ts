import t from 'tap'
import type { RegisterLine } from '../../src/verify/linearizability/operations.js'
import { checkRegister } from '../../src/verify/linearizability/register.js'
import { runRegister } from '../../src/verify/register-workload.js'
import { classify } from '../../src/verify/waiting.js'
import { play } from '../pd/cluster-kit.js'

for (const voters of [1, 2]) {
  const pd = { maxReplicas: voters, tolerantRegions: 1, cooldownMs: 2_000 }
  const shape = { members: 1, stores: voters, pd, store: { storeHeartbeatMs: 1_000, regionHeartbeatMs: 1_000 } }
  t.test(`regions of few voters are balanced under a checked load: ${voters}`, t =>
    play(t, shape, async c => {
      const keys = 'a b c d e f g h i'.split(' ')
      await c.split(...keys.slice(1))
      const { confVer } = (await c.routes())[0]!.region.epoch
      const [{ raw }, lines, signal] = [c.client(), [] as RegisterLine[], { aborted: false }]
      const load = runRegister({
        clients: [raw, raw, raw],
        keys,
        recorder: {
          record: line => {
            lines.push(line)
          },
        },
        classify,
        random: () => c.random.float(),
        signal,
        thinkMs: 20,
        sleep: c.sleep,
      })
      await Promise.all([1, 2, 3].slice(voters).map(at => c.startStore(`store-${at}`)))
      await c.until('even stores', () => [...c.stores.values()].every(store => store.peers(0).length === 3 * voters))
      await c.sleep(2 * pd.cooldownMs)
      signal.aborted = true
      t.match(await load, { fail: 0, info: 0 }, 'clients saw no error')
      t.same(checkRegister(lines, { order: 'byIndex' }).findings, [])
      const regions = (await c.routes()).map(route => route.region)
      t.same(
        regions.map(region => region.peers.length),
        keys.map(() => voters),
      )
      // A move is three changes of members, or four by way of a joint configuration.
      t.same(
        regions.filter(({ epoch }) => ![0, 3, 4].includes(epoch.confVer - confVer)),
        [],
        'each has moved once at most',
      )
    }),
  )
}
