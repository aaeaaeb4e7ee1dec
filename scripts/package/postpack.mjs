// @ts-check
// Runs after `npm pack`. If dist/ was missing or out of date, builds it and replaces the tarball. A `prepack` script would be the usual
// place, but its presence breaks global installs from a git URL (see entry/README.md).
import { existsSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'
import { run, runScript, say, withProgress } from '../install/steps.mjs'

const stampPath = join(packageRoot, 'dist/.karst-stamp')
const stamp = () => existsSync(stampPath) ? readFileSync(stampPath, 'utf8') : undefined

await runScript(async () => {
  const { INIT_CWD: cwd = '.', npm_config_pack_destination: destination = '.', npm_config_dry_run: isDryRun, npm_command: command } = process.env
  if (isDryRun === 'true' || command !== 'pack') return
  const packed = stamp()
  await withProgress('checking dist/', () => run('the build', process.execPath, ['scripts/bootstrap.mjs', '--dist'], packageRoot))
  if (stamp() === packed) return
  await run('packing again', 'npm', ['pack', '--ignore-scripts', '--pack-destination', resolve(cwd, destination)], packageRoot)
  say('dist/ was rebuilt and the tarball replaced; the file list and checksums that npm prints describe the first attempt')
})
