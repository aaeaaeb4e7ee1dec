/** The calls of this tree's `karst-client` work against the servers of the previous release. */
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import t from 'tap'
import { bundleClient } from '#scripts/package/client-bundle.mjs'
import { folder } from '../cli/kit.js'
import { startService } from './nodes.js'
import { buildRelease, currentRoot, floorCommit } from './releases.js'

t.test('the calls of the client work against the servers of the previous release', async t => {
  const home = folder(t)
  const client = join(home, 'client.mjs')
  const program = join(home, 'calls.cjs')
  writeFileSync(client, (await bundleClient()).code)
  await build({
    entryPoints: [join(currentRoot, 'scripts/package/consumer/client-calls.mts')],
    alias: { 'karst-client': client },
    bundle: true,
    platform: 'node',
    target: 'node26',
    outfile: program,
  })
  const args = ['playground', '--stores', '1', '--pd-port', '0', '--data-dir', join(home, 'data')]
  const playground = startService(buildRelease(floorCommit), home, args)
  try {
    const { endpoints } = (await playground.ready) as { endpoints: string[] }
    const { stdout } = await promisify(execFile)(process.execPath, [program, endpoints.join(',')])
    t.same(stdout.trim().split('\n'), ['ok values', 'ok locks', 'ok watches', 'ok tables'])
  } finally {
    await playground.stop()
  }
})
