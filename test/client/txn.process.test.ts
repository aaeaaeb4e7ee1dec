/** What only a client in a process of its own shows. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

t.test('open transactions do not keep a process alive, and release their locks if they can', async t => {
  const cluster = await startCluster()
  t.teardown(() => cluster.close())
  const library = new URL('../../src/index.js', import.meta.url).href
  const program = (end: string): string => `
    import { connect } from ${JSON.stringify(library)}
    const client = await connect({ pd: ${JSON.stringify(cluster.pdAddresses[0])} })
    await client.begin({ pessimistic: true }).getForUpdate('left open')
    ${end}`
  const child = spawn(process.execPath, ['--input-type=module', '-e', program('client.close()')], { stdio: 'inherit' })
  t.same(await once(child, 'exit'), [0, null])
  await t.resolves(cluster.client().begin({ pessimistic: true }).getForUpdate('left open', { waitMs: 5_000 }))
})
