/** What only a client in a process of its own shows. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import t from 'tap'
import { startCluster } from '../../src/server/cluster.js'
import { folder } from '../cli/kit.js'
import { testCertificate } from '../../src/security/test-authority.js'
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

t.test(
  'a process that exits right after a commit and after close() leaves nothing locked, even under fake timers',
  async t => {
    const cluster = await startCluster({ stores: 1 })
    t.teardown(() => cluster.close())
    const library = new URL('../../src/index.js', import.meta.url).href
    const run = async (body: string): Promise<void> => {
      const program = `
      import { mock } from 'node:test'
      import { connect } from ${JSON.stringify(library)}
      mock.timers?.enable()
      const client = await connect(${JSON.stringify(cluster.pdAddresses[0])})
      ${body}
      process.exit(0)`
      const child = spawn(process.execPath, ['--no-warnings', '--input-type=module', '-e', program], {
        stdio: 'inherit',
      })
      t.same(await once(child, 'exit'), [0, null])
    }
    const client = cluster.client()
    await run(`await client.transact(txn => txn.put('committed', 'yes'), { onePc: false, lockTtlMs: 600_000 })`)
    t.ok(await client.snapshot().get('committed'))
    await run(`
    await client.election('leader').campaign('me', { ttlMs: 600_000 })
    await client.begin({ pessimistic: true, lockTtlMs: 600_000 }).lock(['row'])
    await client.close()`)
    t.equal(await client.election('leader').leader(), undefined)
    await t.resolves(client.begin({ pessimistic: true }).lock(['row'], { waitMs: 0 }))
  },
)

t.test('a cluster with TLS and a disk runs under fake timers, and a simulation does not keep them', async t => {
  const tls = await testCertificate(folder(t), 'node')
  const url = (path: string): string => JSON.stringify(new URL(path, import.meta.url).href)
  const program = `
    import assert from 'node:assert/strict'
    import { mock } from 'node:test'
    import { setImmediate } from 'node:timers'
    import { setTimeout } from 'node:timers/promises'
    import { startCluster } from ${url('../../src/index.js')}
    import { simulate } from ${url('../../src/sim/program/simulate.js')}
    const before = [setImmediate, setTimeout]
    mock.timers?.enable()
    await simulate({ seeds: 1, faults: false }, ({ client }) => client.raw.put('key', 'value'))
    const cluster = await startCluster({ stores: 1, ...${JSON.stringify({ dataDir: folder(t), tls })} })
    await cluster.client().raw.put('key', 'value')
    await cluster.close()
    mock.timers?.reset()
    assert.deepEqual([setImmediate, setTimeout], before)`
  const child = spawn(process.execPath, ['--no-warnings', '--input-type=module', '-e', program], { stdio: 'inherit' })
  t.same(await once(child, 'exit'), [0, null])
})
