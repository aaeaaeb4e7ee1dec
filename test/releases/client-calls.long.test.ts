/** The calls that this tree's `karst-client` has added since 0.5.0 work against the servers of that release. */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import t from 'tap'
import { bundleClient } from '#scripts/package/client-bundle.mjs'
import { connect, openTable } from '../../src/index.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { folder } from '../cli/kit.js'
import { startService } from './nodes.js'
import { buildRelease, currentRoot, libraryOf } from './releases.js'

t.test('the new calls of the client work against the servers of 0.5.0', async t => {
  const home = folder(t)
  const [client, program] = [join(home, 'client.mjs'), join(home, 'calls.cjs')]
  writeFileSync(client, (await bundleClient()).code)
  await build({
    entryPoints: [join(currentRoot, 'scripts/package/consumer/client-calls.mts')],
    alias: { 'karst-client': client },
    bundle: true,
    platform: 'node',
    target: 'node20',
    outfile: program,
  })
  const args = ['playground', '--stores', '1', '--pd-port', '0', '--data-dir', join(home, 'data')]
  const release = buildRelease('30611a33')
  const playground = startService(release, home, args)
  try {
    const { endpoints } = (await playground.ready) as { endpoints: string[] }
    const { stdout } = await promisify(execFile)(process.execPath, [program, endpoints.join(',')])
    t.same(stdout.trim().split('\n'), ['ok values', 'ok locks', 'ok watches', 'ok tables'])

    const old = await libraryOf(release)
    const options = { pd: endpoints, timeoutMs: patienceMs }
    const [ours, theirs] = [await connect(options), await old.connect(options)]
    t.teardown(() => [ours, theirs].forEach(one => one.close()))
    const definition = { name: 'alterable', columns: { id: 'integer' }, primaryKey: ['id'] } as const
    await openTable(ours, { ...definition, alterable: true })
    await t.rejects(
      old.openTable(theirs, definition),
      { code: 'InvalidArgument' },
      'its client opens no alterable table',
    )
    t.ok(await old.openTable(theirs, { ...definition, name: 'fixed' }))
  } finally {
    await playground.stop()
  }
})
