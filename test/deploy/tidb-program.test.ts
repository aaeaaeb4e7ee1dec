/** What `karst cluster` says about the pinned TiDB before it installs or replaces it. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { tidbCommit } from '#scripts/install/tidb.mjs'
import { Findings } from '../../src/deploy/checks.js'
import type { ExtensionInput } from '../../src/deploy/extension.js'
import { chooseProgram, pinnedTidb } from '../../src/deploy/services/tidb-program.js'
import type { Surveyed } from '../../src/deploy/steps.js'
import { folder } from '../cli/kit.js'
import { program } from './services-model.js'

const path = folder(t)
writeFileSync(join(path, 'tidb-server'), program('1'))
const pinned = `pinned-${tidbCommit()}`

/** @param origins  of the program on each TiDB host; undefined: it has none yet */
async function warningsOf(command: string, tidbProgram: string | undefined, ...origins: (string | undefined)[]) {
  const found = new Findings()
  const servers = origins.map(origin => ({
    host: { address: '10.0.0.1' },
    facts: { architecture: 'amd64', lines: () => (origin === undefined ? [] : [[origin]]) },
  }))
  const input = { folder: { path, topology: { tidbProgram } }, command, found }
  await chooseProgram(input as unknown as ExtensionInput, servers as unknown as Surveyed[])
  return found.warnings
}

t.test('the stated bootstrap version belongs to the pinned commit', async t => {
  t.equal(pinnedTidb.commit, tidbCommit())
})

t.test('the first use of the pinned TiDB warns of a later downgrade, and recommends tidb.program', async t => {
  const warning = /calls itself v8\.5\.0, .* master branch.* version 239, .* 227, .* downgrade.* set tidb\.program/
  t.match(await warningsOf('deploy', undefined, undefined, undefined), [warning], 'a new cluster')
  t.match(await warningsOf('upgrade', undefined, 'sha256-1'), [warning], 'an upgrade after the key was removed')
  t.strictSame(await warningsOf('deploy', undefined, pinned, undefined), [], 'another host')
  t.strictSame(await warningsOf('deploy', undefined, 'sha256-1'), [], 'no change')
  t.strictSame(await warningsOf('deploy', 'tidb-server', undefined), [], 'a named program')
})

t.test('a program that replaces the pinned TiDB warns of the downgrade', async t => {
  t.match(await warningsOf('deploy', 'tidb-server', pinned), [/^tidb\.program tidb-server replaces .* 239.* downgrade/])
  t.strictSame(await warningsOf('deploy', 'tidb-server', 'sha256-1'), [])
})
