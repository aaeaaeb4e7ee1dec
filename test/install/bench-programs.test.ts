/** An installed `karst bench` builds its load programs from files that every package has, and writes nothing into the package. */
import { cpSync, readFileSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { manifest, packageRoot } from '#package'
import { programFiles } from '#scripts/package/debian-contents.mjs'
import { runNode, temporaryFolder, writeFiles } from './kit.js'

t.test('the Go loads are built from packaged sources, into the cache', async t => {
  const installed = temporaryFolder(t)
  const cache = temporaryFolder(t)
  const commands = temporaryFolder(t)
  const ofNpm = (manifest as unknown as { files: readonly string[] }).files
  const isPacked = (path: string): boolean =>
    [ofNpm, programFiles()].every(list => list.some(entry => `${path}/`.startsWith(`${entry}/`)))
  const paths = ['bench/native', 'scripts/install', 'dist/bench/systems', 'dist/bench/harness', 'dist/bench/workloads']
  t.strictSame(paths.filter(isPacked), paths)
  for (const path of [...paths, 'package.json'])
    cpSync(join(packageRoot, path), join(installed, path), { recursive: true })
  for (const path of ['node_modules', 'dist/src']) symlinkSync(join(packageRoot, path), join(installed, path))
  // This compiler checks that its input exists, and creates its output.
  writeFiles(commands, {
    go: `#!/bin/sh
      cd "$3" && [ -f go.mod ] && [ -f go.sum ] || exit 1
      while [ "$1" != -o ]; do shift; done
      case "$3" in ./*) [ -f "$3/main.go" ] || exit 1;; esac
      : > "$2"`,
  })
  const program = `import { buildGoProgram } from './dist/bench/systems/go-load.js'
    import { buildGoTpc } from './dist/bench/systems/tpcc.js'
    const { signal } = new AbortController()
    for (const name of ['load', 'geo', 'feed', 'overload']) await buildGoProgram(name, signal)
    await buildGoTpc(signal)`
  const env = { PATH: commands, KARST_CACHE_DIR: cache }
  const { status, stderr } = runNode(['--input-type=module', '-e', program], env, installed)
  t.equal(status, 0, stderr)
  t.strictSame(readdirSync(cache).sort(), ['go-feed', 'go-geo', 'go-load', 'go-overload', 'go-tpc'])
  t.strictSame(readdirSync(join(installed, 'dist')).sort(), ['bench', 'src'])
})

t.test('the loads pin the same Go modules as the compatibility test of client-go', async t => {
  const pinsOf = (folder: string): string[] =>
    ['go.mod', 'go.sum'].map(name => readFileSync(join(packageRoot, folder, name), 'utf8').replace(/^module .*/, ''))
  t.strictSame(pinsOf('bench/native/client-go'), pinsOf('test/compat/client-go'))
})
