// @ts-check
// Usage: npm run qualify [-- [--minutes N] [ROW…] | --report]
// Runs the long checks of rows.mjs on the pinned runtime. test/TOOLS.md describes it.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { manifest, packageRoot } from '../install/package-root.mjs'
import { pinnedNode } from '../install/pinned-node.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { qualify } from './qualify.mjs'
import { rows } from './rows.mjs'

function build() {
  const { status } = spawnSync(process.execPath, [join(packageRoot, 'scripts/bootstrap.mjs'), '--pinned'], { stdio: 'inherit' })
  if (status !== 0 || pinnedNode() === undefined) throw new SetupError('the checkout was not built for the pinned runtime, so no row has run')
}

process.exitCode = await qualify({ root: packageRoot, version: manifest.version, rows, build }, process.argv.slice(2))
